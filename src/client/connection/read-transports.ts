import { LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { CARRIED } from '../../grpc-transport/index.ts';
import type { ClientContext } from './client-context.ts';
import type { PlainAttempt, Responses } from './plain-calls.ts';
import { RequestCall } from './session/session-call.ts';

/** One attempt at a read, on one node. */
export interface ReadAttempt extends PlainAttempt {
  readonly context: ClientContext;
}

/** `reads` share the main session. `bulk` reads have a separate one, so that they do not delay small messages. */
type ReadLane = 'reads' | 'bulk';

/** Reads events within a session. */
export function eventResponses(
  { context, address, connectTimeoutMs, beginTimeoutMs: timeoutMs, signals }: ReadAttempt,
  request: proto.ReadRequest,
  lane = laneOf(request),
): Responses<proto.ReadResponse> {
  const session = context.pool.session(address, lane === 'bulk' ? 'scans' : 'main');
  const terms = { method: CARRIED.read, connectTimeoutMs, timeoutMs, closing: context.closing };
  const windowBytes = lane === 'bulk' ? LIMITS.readWindowBytes : LIMITS.readAheadBytes;
  const call = new RequestCall<proto.ReadResponse>(session, terms, request, windowBytes);
  call.stream = request.stream;
  session.start(call).cancelOnAbort(signals);
  return call;
}

/** A read of at most this many events counts as small. */
const SMALL_READ_EVENTS = 1000;

const STARTS_WITH_NAME = /^\/?[^/*?[]/;

/** Guesses the size of the result. A wrong guess only affects speed. */
export function laneOf({ tail, limit, last, filter }: proto.ReadRequest): ReadLane {
  if (tail) return 'bulk';
  const count = limit || last;
  if (count > 0) return count <= SMALL_READ_EVENTS ? 'reads' : 'bulk';
  if (filter === undefined) return 'bulk';
  return isNarrow(filter) || (filter.anyOf.length > 0 && filter.anyOf.every(isNarrow)) ? 'reads' : 'bulk';
}

function isNarrow({ globs, subtrees, templates, tags }: proto.QueryItem): boolean {
  if (tags.length > 0) return true;
  return (
    templates.length === 0 && globs.length + subtrees.length > 0 && globs.every((glob) => STARTS_WITH_NAME.test(glob))
  );
}
