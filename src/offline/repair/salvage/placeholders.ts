import { type ActorId, counter, LIMITS } from '../../../base/index.ts';
import { type LogRecord, type LogTail, packBody, sealRecord } from '../../../codecs/index.ts';
import { BATCH_HEADER_BYTES, type BatchHeader, NO_PRODUCER, writeBatchHeader } from '../../../event/index.ts';

/** Each unreadable event is replaced with an empty event in this system namespace, so that its id stays a position. */
export const LOST_NAMESPACE = '/$lost';

/** Returns a record with `count` placeholder events, to replace an unreadable one. */
export function placeholderRecord(tail: LogTail, term: LogTail['term'], count: number, actor: ActorId): LogRecord {
  const batches: Uint8Array[] = [];
  for (let done = 0; done < count; done += LIMITS.eventsPerBatch) {
    const range = {
      baseCounter: counter(tail.nextCounter + done),
      count: Math.min(LIMITS.eventsPerBatch, count - done),
    };
    batches.push(placeholderBatch({ ...NO_PRODUCER, ...range, actor, timestampMs: tail.timeMs }));
  }
  return resealed(
    tail,
    { kind: 'events', term, firstCounter: tail.nextCounter, eventCount: count, timeMs: tail.timeMs },
    Buffer.concat(batches),
  );
}

/** Gives a record the index and chained checksum that follow `tail`. */
export function resealed(
  tail: LogTail,
  {
    kind,
    term,
    firstCounter,
    eventCount,
    timeMs,
  }: Pick<LogRecord, 'kind' | 'term' | 'firstCounter' | 'eventCount' | 'timeMs'>,
  payload: Uint8Array,
): LogRecord {
  const isEmpty = kind === 'events' && payload.byteLength === 0;
  const unsealed = { term, firstCounter, eventCount, payloadBytes: payload.byteLength, appendedMs: timeMs };
  return sealRecord(tail, { kind: isEmpty ? 'no-op' : kind, ...unsealed }, (target) => target.set(payload));
}

export function placeholderBatch(header: Omit<BatchHeader, 'flags' | 'bodyLength' | 'bodyChecksum'>): Uint8Array {
  const event = { namespace: LOST_NAMESPACE, data: new Uint8Array(0) };
  const { body, checksum } = packBody(Array.from({ length: header.count }, () => event));
  const bytes = Buffer.concat([Buffer.alloc(BATCH_HEADER_BYTES), body]);
  writeBatchHeader(bytes, 0, { ...header, flags: 0, bodyLength: body.byteLength, bodyChecksum: checksum });
  return bytes;
}
