import { type GroupId, groupId, invalidArgument, logIndex, present, term, unreachable } from '../../base/index.ts';
import type { Append, AppendResult, EntryInfo, Heartbeat, HeartbeatResult, Message } from '../../raft/index.ts';
import { LATEST_TIMESTAMP_MS } from '../batch/batch-events.ts';
import { entryInfoOf, follows, type LogRecord, openRecord, tailAfter } from '../batch/record.ts';
import type * as proto from '../protobuf/proto.ts';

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
  const first = present(requests[0], 'a frame must contain at least one message');
  if (requests.length === 1) return first;
  return { group: first.group, message: first.message, more: requests.slice(1), replicas: first.replicas };
}

/** Splits a frame into its requests, omitting node heartbeats. Throws INVALID_ARGUMENT if frames are nested. */
export function requestsOf(frame: proto.DeliverRequest): proto.DeliverRequest[] {
  const requests = frame.message?.$case === 'nodeHeartbeat' ? [] : [frame];
  for (const request of frame.more) {
    if (request.more.length > 0) throw invalidArgument('more: must not contain nested frames');
    if (request.message?.$case !== 'nodeHeartbeat') requests.push(request);
  }
  return requests;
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
      return { $case: 'appendResult', value: appendResultToWire(message) };
    case 'heartbeat':
      return { $case: 'heartbeat', value: heartbeatToWire(message) };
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
      return appendResultFromWire(wire.value);
    case 'heartbeat':
      return heartbeatFromWire(wire.value);
    case 'heartbeatResult':
      return heartbeatResultFromWire(wire.value);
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
  return { term, round, quiesced, diskPressure: DISK_PRESSURES.indexOf(diskPressure) as proto.DiskPressure };
}

function heartbeatResultFromWire(wire: proto.HeartbeatResult): HeartbeatResult {
  const { round, quiesced } = wire;
  const result: HeartbeatResult = { type: 'heartbeat-result', term: term(wire.term), round, quiesced };
  const diskPressure = DISK_PRESSURES[wire.diskPressure];
  return diskPressure === undefined ? result : { diskPressure, ...result };
}

function heartbeatToWire({ term, commitIndex, round, quiesce, sparse = false }: Heartbeat): proto.Heartbeat {
  return { term, commitIndex, round, quiesce, sparse };
}

function heartbeatFromWire(wire: proto.Heartbeat): Heartbeat {
  const { round, quiesce, sparse } = wire;
  const commitIndex = logIndex(wire.commitIndex);
  const heartbeat: Heartbeat = { type: 'heartbeat', term: term(wire.term), commitIndex, round, quiesce };
  return sparse ? { sparse, ...heartbeat } : heartbeat;
}

function appendResultToWire(result: AppendResult): proto.AppendResult {
  const { term, accepted, index, hintIndex, hintTerm, passive = false, unapplied = 0 } = result;
  return { term, accepted, index, hintIndex, hintTerm, passive, unapplied };
}

function appendResultFromWire(wire: proto.AppendResult): AppendResult {
  return {
    type: 'append-result',
    term: term(wire.term),
    accepted: wire.accepted,
    index: logIndex(wire.index),
    hintIndex: logIndex(wire.hintIndex),
    hintTerm: term(wire.hintTerm),
    ...(wire.passive && { passive: true }),
    ...(wire.unapplied > 0 && { unapplied: wire.unapplied }),
  };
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
  return isClock(frame) && frame.more.every(isClock);
}

function isClock({ message }: proto.DeliverRequest): boolean {
  return message?.$case === 'clockRequest' || message?.$case === 'clockAnswer';
}
