/** What both ends of a session agree on. See proto/flotilla/v1/session_service.proto. */
import { present } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { methodPath, type RpcMethod, type RpcService } from '../service.ts';

/** A request header. Its value `bulk` turns off the splitting of large messages. */
export const SESSION_HEADER = 'flotilla-session';

export const NO_PAYLOAD = new Uint8Array(0);

export interface CarriedMethod {
  readonly id: proto.SessionMethod;
  readonly path: string;
  readonly definition: RpcMethod;
}

function carried<Service extends RpcService>(
  id: proto.SessionMethod,
  service: Service,
  name: keyof Service['methods'] & string,
): CarriedMethod {
  const definition = present(service.methods[name], name);
  return { id, path: methodPath(service, definition), definition };
}

const { SessionMethod: Id, EventServiceDefinition: EVENTS, ProjectionServiceDefinition: PROJECTIONS } = proto;

/** Each of these can be repeated after an unknown outcome, because a session may turn out to be dead at any time. */
export const CARRIED = {
  get: carried(Id.GET, EVENTS, 'get'),
  read: carried(Id.READ, EVENTS, 'read'),
  produce: carried(Id.PRODUCE, EVENTS, 'produce'),
  consume: carried(Id.CONSUME, proto.GroupServiceDefinition, 'consume'),
  acquireProjection: carried(Id.ACQUIRE_PROJECTION, PROJECTIONS, 'acquireProjection'),
  updateProjection: carried(Id.UPDATE_PROJECTION, PROJECTIONS, 'updateProjection'),
  getProjection: carried(Id.GET_PROJECTION, PROJECTIONS, 'getProjection'),
  saveSnapshot: carried(Id.SAVE_SNAPSHOT, proto.AggregateServiceDefinition, 'saveSnapshot'),
  listMembers: carried(Id.LIST_MEMBERS, proto.ClusterServiceDefinition, 'listMembers'),
  findReceipt: carried(Id.FIND_RECEIPT, EVENTS, 'findReceipt'),
  waitForJobs: carried(Id.WAIT_FOR_JOBS, proto.GroupServiceDefinition, 'waitForJobs'),
} as const;

/** The memory that a queued message takes in addition to its bytes. */
const MESSAGE_OVERHEAD_BYTES = 256;

/** The credit that a message uses. */
export function weightOf({ byteLength }: Uint8Array): number {
  return byteLength + MESSAGE_OVERHEAD_BYTES;
}

export function frameOf(
  callId: number,
  kind: proto.FrameKind,
  payload: Uint8Array = NO_PAYLOAD,
  creditBytes = 0,
): proto.SessionFrame {
  return { callId, kind, payload, method: Id.UNSPECIFIED, creditBytes };
}
