import { crc32 } from 'node:zlib';
import { actorId, counter, seededRandom, term } from '../../src/base/index.ts';
import {
  EMPTY_LOG_TAIL,
  type LogRecord,
  type LogTail,
  packBody,
  sealRecord,
  tailAfter,
} from '../../src/codecs/index.ts';
import { BATCH_HEADER_BYTES, type NewEvent, writeBatchHeader } from '../../src/event/index.ts';
import type { RecordKind } from '../../src/state-machines/index.ts';

export interface TestBatch {
  readonly events: readonly NewEvent[];
  readonly actor?: number;
  readonly timestampMs?: number;
}

/** Builds the record after `tail` from these batches, or a no-op record if there are none. */
export function sealBatches(tail: LogTail, batches: readonly TestBatch[]): LogRecord {
  const bodies = batches.map(({ events }) => packBody(events));
  const kind: RecordKind = batches.length === 0 ? 'no-op' : 'events';
  const eventCount = bodies.reduce((sum, { count }) => sum + count, 0);
  const payloadBytes = bodies.reduce((sum, { body }) => sum + BATCH_HEADER_BYTES + body.byteLength, 0);
  return sealRecord(tail, { kind, term: term(Math.max(1, tail.term)), eventCount, payloadBytes }, (payload) => {
    let offset = 0;
    let baseCounter: number = tail.nextCounter;
    for (const [at, { body, count }] of bodies.entries()) {
      const batch = batches[at];
      writeBatchHeader(payload, offset, {
        flags: 0,
        actor: actorId(batch?.actor ?? 1),
        count,
        baseCounter: counter(baseCounter),
        timestampMs: batch?.timestampMs ?? 1_700_000_000_000,
        producer: 0,
        epoch: 0,
        sequence: 0,
        bodyLength: body.byteLength,
        bodyChecksum: crc32(body),
      });
      payload.set(body, offset + BATCH_HEADER_BYTES);
      offset += BATCH_HEADER_BYTES + body.byteLength;
      baseCounter += count;
    }
  });
}

/** Builds a log of `count` records, each with ten events in namespaces picked at random from `names`. */
export function recordsOf(names: readonly string[], count: number): LogRecord[] {
  const random = seededRandom(7);
  let tail = EMPTY_LOG_TAIL;
  return Array.from({ length: count }, () => {
    const events = Array.from({ length: 10 }, () => ({
      namespace: names[Math.floor(random() * names.length)] ?? '',
      data: new Uint8Array(Math.floor(random() * 60)),
    }));
    const record = sealBatches(tail, [{ events }]);
    tail = tailAfter(record);
    return record;
  });
}
