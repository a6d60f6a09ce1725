import { type GroupId, groupId, invalidArgument, logIndex, present, term, unreachable } from '../../base/index.js';
import type { Append, EntryInfo, HeartbeatResult, Message } from '../../raft/index.js';
import { LATEST_TIMESTAMP_MS } from '../batch/batch-events.js';
import { entryInfoOf, follows, type LogRecord, openRecord, tailAfter } from '../batch/record.js';
import type * as proto from '../protobuf/proto.js';

/** A Raft message between two nodes, including the records of an append. */
export interface PeerMessage {
  readonly group: GroupId;
  readonly message: Message;
  readonly records: readonly LogRecord[];
}

type WireMessage = NonNullable<proto.DeliverRequest['message']>;

export function peerMessageToProto({ group, message, records }: PeerMessage): proto.DeliverRequest {
  const { fromReplica = 0, toReplica = 0 } = message;
  const replicas = fromReplica === 0 && toReplica === 0 ? undefined : { fromReplica, toReplica };
  return { group, message: toWire(message, records), more: [], replicas };
}

/** Creates a message that only signals that the sending node is alive. */
export function nodeHeartbeat(): proto.DeliverRequest {
  return { group: 0, message: { $case: 'nodeHeartbeat', value: {} }, more: [], replicas: undefined };
}

/** Combines one or more requests into a frame, preserving their order. */
export function frameOf(requests: readonly proto.DeliverRequest[]): proto.DeliverRequest {
  const [first, ...more] = requests;
  return { ...present(first, 'a frame must contain at least one message'), more };
}

/** Splits a frame into its requests, omitting node heartbeats. Throws INVALID_ARGUMENT if frames are nested. */
export function requestsOf(frame: proto.DeliverRequest): proto.DeliverRequest[] {
  if (frame.more.some(({ more }) => more.length > 0)) throw invalidArgument('more: must not contain nested frames');
  return [frame, ...frame.more].filter(({ message }) => message?.$case !== 'nodeHeartbeat');
}

function toWire(message: Message, records: readonly LogRecord[]): WireMessage {
  switch (message.type) {
    case 'vote-request':
      return { $case: 'voteRequest', value: message };
    case 'vote-response':
      return { $case: 'voteResponse', value: message };
    case 'append':
      return { $case: 'append', value: appendToWire(message, records) };
    case 'append-result':
      return { $case: 'appendResult', value: message };
    case 'heartbeat':
      return { $case: 'heartbeat', value: { sparse: false, ...message } };
    case 'heartbeat-result':
      return { $case: 'heartbeatResult', value: heartbeatResultToWire(message) };
    case 'timeout-now':
      return { $case: 'timeoutNow', value: message };
    case 'read-index-request':
      return { $case: 'readIndexRequest', value: message };
    case 'read-index-response':
      return { $case: 'readIndexResponse', value: message };
    case 'snapshot':
      return { $case: 'snapshot', value: message };
    case 'snapshot-result':
      return { $case: 'snapshotResult', value: message };
    case 'replica-notice':
      return {
        $case: 'replicaNotice',
        value: { rejected: message.rejected ?? 0, isRejection: message.rejected !== undefined },
      };
    default:
      return unreachable(message);
  }
}

/**
 * Decodes and validates a peer's message. Throws DATA_LOSS if a record is corrupt, UPGRADE_NEEDED if it has a newer
 * format, and INVALID_ARGUMENT if the message is invalid or its records are out of order.
 */
export function peerMessageFromProto(request: proto.DeliverRequest): PeerMessage {
  const group = groupId(request.group);
  const wire = request.message;
  if (wire === undefined) throw invalidArgument('message: is of a kind that this version does not know');
  if (wire.$case === 'nodeHeartbeat' || wire.$case === 'clockRequest' || wire.$case === 'clockAnswer')
    throw invalidArgument(`message: ${wire.$case} belongs to no group`);
  if (wire.$case === 'proof') throw invalidArgument('message: a proof must be sent first and only once');
  if (wire.$case === 'append') {
    const records = openRecords(wire.value);
    return { group, message: addressed(appendFromWire(wire.value, records), request), records };
  }
  return { group, message: addressed(fromWire(wire), request), records: [] };
}

function addressed(message: Message, { replicas }: proto.DeliverRequest): Message {
  if (replicas === undefined) return message;
  return { ...message, fromReplica: replicas.fromReplica || undefined, toReplica: replicas.toReplica || undefined };
}

/** The fields of a message type as they arrive, with plain numbers instead of branded ones. */
type WireFields<Type extends Message['type'], Fields = Omit<Extract<Message, { type: Type }>, 'type'>> = {
  [Field in keyof Fields]: Fields[Field] extends number ? number : Fields[Field];
};

function received<Type extends Message['type']>(type: Type, value: WireFields<Type>): Message {
  return { type, ...value } as unknown as Message;
}

function fromWire(
  wire: Exclude<WireMessage, { $case: 'append' | 'proof' | 'nodeHeartbeat' | `clock${string}` }>,
): Message {
  switch (wire.$case) {
    case 'voteRequest':
      return received('vote-request', wire.value);
    case 'voteResponse':
      return received('vote-response', wire.value);
    case 'appendResult':
      return received('append-result', wire.value);
    case 'heartbeat': {
      const { sparse, ...value } = wire.value;
      return received('heartbeat', sparse ? wire.value : value);
    }
    case 'heartbeatResult': {
      const { diskPressure: sent, ...value } = wire.value;
      const diskPressure = DISK_PRESSURES[sent];
      return received('heartbeat-result', diskPressure === undefined ? value : { ...value, diskPressure });
    }
    case 'timeoutNow':
      return received('timeout-now', wire.value);
    case 'readIndexRequest':
      return received('read-index-request', wire.value);
    case 'readIndexResponse':
      return received('read-index-response', wire.value);
    case 'snapshot':
      return received('snapshot', wire.value);
    case 'snapshotResult':
      return received('snapshot-result', wire.value);
    case 'replicaNotice':
      return received('replica-notice', {
        rejected: wire.value.isRejection ? wire.value.rejected : undefined,
        term: 0,
      });
    default:
      return unreachable(wire);
  }
}

/** Indexed by the value on the wire. */
const DISK_PRESSURES: readonly HeartbeatResult['diskPressure'][] = [undefined, 'low', 'full'];

function heartbeatResultToWire({ term, round, quiesced, diskPressure }: HeartbeatResult): proto.HeartbeatResult {
  return { term, round, quiesced, diskPressure: DISK_PRESSURES.indexOf(diskPressure) };
}

function appendToWire(append: Append, records: readonly LogRecord[]): proto.Append {
  const { term, previousIndex, previousTerm, commitIndex } = append;
  return { term, previousIndex, previousTerm, commitIndex, records: records.map(({ bytes }) => bytes) };
}

function appendFromWire(wire: proto.Append, records: readonly LogRecord[]): Append {
  return {
    type: 'append',
    term: term(wire.term),
    previousIndex: logIndex(wire.previousIndex),
    previousTerm: term(wire.previousTerm),
    commitIndex: logIndex(wire.commitIndex),
    entries: records.map(entryInfo),
  };
}

/** A valid checksum does not prove that the sender wrote a well-formed configuration. */
function entryInfo(record: LogRecord): EntryInfo {
  try {
    return entryInfoOf(record);
  } catch (cause) {
    throw invalidArgument(`records: record ${record.index} holds no configuration`, { cause });
  }
}

/** Verifies that the records of an append are intact and form one consecutive history. */
function openRecords(append: proto.Append): LogRecord[] {
  const records = append.records.map(openRecord);
  let before: LogRecord | undefined;
  for (const record of records) {
    const fits =
      before === undefined
        ? record.index === append.previousIndex + 1 && record.term >= append.previousTerm
        : follows(tailAfter(before), record);
    if (!fits || record.term > append.term) {
      const place = before === undefined ? `the previous index ${append.previousIndex}` : `record ${before.index}`;
      throw invalidArgument(`records: record ${record.index} of term ${record.term} does not follow ${place}`);
    }
    before = record;
  }
  return records;
}

/** A clock comparison between nodes. The response holds the wall-clock time at which the request arrived. */
export type ClockMessage =
  | { readonly type: 'clock-request'; readonly requestId: number }
  | { readonly type: 'clock-answer'; readonly requestId: number; readonly utcMs: number };

export function clockMessageToProto(message: ClockMessage): proto.DeliverRequest {
  const { requestId } = message;
  if (message.type === 'clock-request')
    return { group: 0, message: { $case: 'clockRequest', value: { requestId } }, more: [], replicas: undefined };
  return {
    group: 0,
    message: { $case: 'clockAnswer', value: { requestId, utcMs: message.utcMs } },
    more: [],
    replicas: undefined,
  };
}

/** Returns undefined if the request is not a clock message. Throws INVALID_ARGUMENT if its time is invalid. */
export function clockMessageFromProto({ message }: proto.DeliverRequest): ClockMessage | undefined {
  if (message?.$case === 'clockRequest') return { type: 'clock-request', requestId: message.value.requestId };
  if (message?.$case !== 'clockAnswer') return undefined;
  const { requestId, utcMs } = message.value;
  if (utcMs > LATEST_TIMESTAMP_MS) throw invalidArgument(`clock_answer.utc_ms: ${utcMs} is not a valid time`);
  return { type: 'clock-answer', requestId, utcMs };
}

/** Whether a frame contains only clock messages. */
export function isAllClocks(frame: proto.DeliverRequest): boolean {
  return [frame, ...frame.more].every(
    ({ message }) => message?.$case === 'clockRequest' || message?.$case === 'clockAnswer',
  );
}
