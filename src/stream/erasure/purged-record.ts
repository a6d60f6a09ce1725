import { asciiBytes, type CounterSet, counter, finish, logIndex, type Work } from '../../base/index.ts';
import {
  batchesOf,
  compressingBody,
  eventIn,
  type LogRecord,
  openingStoredBatch,
  packBody,
  partsOf,
  sha256Hex,
  withPurgedPayload,
} from '../../codecs/index.ts';
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  DIGESTS_FLAG,
  ERASED_NAMESPACE,
  isCompressed,
  type NewEvent,
  NO_PRODUCER,
  type OriginalDigest,
  originalDigestsIn,
  PROGRESS_FLAG,
  plainChecksumOf,
  plainLengthOf,
  type StoredBatch,
  writeBatchHeader,
} from '../../event/index.ts';
import {
  type CounterRange,
  decodeProgress,
  type Erased,
  encodeProgress,
  hasEventContent,
  hashedCursors,
  isPurgedSnapshot,
  purgedRecurringChange,
  purgedReport,
  withoutFailures,
  withoutLinksOf,
} from '../../state-machines/stream/index.ts';
import type { RecordPurge } from '../base/ports.ts';
import { mayQuoteEvents } from './quoting-records.ts';

/**
 * The `purgedBy` of a record that was restored with blanks. Their erasure need not be in this log: it may follow the
 * restore point, or have been applied only to the backup. Later purges keep this value.
 */
export const RESTORED_PURGE = logIndex(0);

/** Unlinks a record of a backup from the erasure for which it was purged, if any. */
export function asRestored(record: LogRecord): LogRecord {
  return record.purgedBy === undefined ? record : withPurgedPayload(record, [record.payload], RESTORED_PURGE);
}

/** Finds the counters of a record's blanks, in order. */
export function* findingBlanks(record: LogRecord): Work<CounterRange[]> {
  const ranges: [number, number][] = [];
  for (const batch of record.kind === 'events' ? batchesOf(record) : []) {
    const reader = yield* openingStoredBatch(batch);
    const blank = reader.namespaces.indexOf(ERASED_NAMESPACE);
    for (let position = 0; blank !== -1 && position < reader.count; position++) {
      if (reader.namespaceIndexOf(position) !== blank) continue;
      const found = batch.header.baseCounter + position;
      const last = ranges.at(-1);
      if (last?.[1] === found - 1) last[1] = found;
      else ranges.push([found, found]);
    }
  }
  return ranges;
}

export function countBlanks(record: LogRecord): number {
  return finish(findingBlanks(record)).reduce((sum, [first, last]) => sum + last - first + 1, 0);
}

/**
 * Removes erased events from a record, along with the derived data that may quote them. Returns the same object if it
 * holds none. Applying the result yields the same state as the original, once the erasure is applied too (ADR 40).
 */
export function purgeRecord(record: LogRecord, erased: Erased): LogRecord {
  return finish(purgingRecord(record, erased));
}

export function recordPurgeOf(erased: Erased): RecordPurge {
  const { through, counters, recurring, erasesErrorsFrom } = erased;
  return { through, counters, recurring, erasesErrorsFrom, purging: (record) => purgingRecord(record, erased) };
}

/** Like {@link purgeRecord}, but yields periodically. */
export function* purgingRecord(record: LogRecord, erased: Erased): Work<LogRecord> {
  const { through, counters, recurring, erasesErrorsFrom = 0 } = erased;
  const { kind, index, payload } = record;
  if (index >= through) return record;
  if (kind === 'aggregate-snapshot' || kind === 'attributed-snapshot')
    return isPurgedSnapshot(payload)
      ? record
      : withPurgedPayload(record, [new Uint8Array(payload.byteLength)], through);
  const emptied = kind === 'job-failures' ? withoutFailures(payload) : undefined;
  if (emptied !== undefined) return withPurgedPayload(record, [emptied], through);
  const links = kind === 'tag-links' ? withoutLinksOf(payload, counters) : undefined;
  if (links !== undefined) return withPurgedPayload(record, [links], through);
  const change = kind === 'recurring' && recurring.has(index) ? purgedRecurringChange(payload) : undefined;
  if (change !== undefined) return withPurgedPayload(record, [change], through);
  if (kind !== 'events') return record;
  // Until a purge has finished, this runs for every record that is read.
  const hasErased = counters.overlaps(record.firstCounter, record.firstCounter + record.eventCount - 1);
  if (!hasErased && !mayQuoteEvents(record)) return record;

  const parts = partsOf(record).filter(({ header }) => header.flags !== DIGESTS_FLAG);
  const digests = new Map(originalDigestsIn(payload)?.map((digest) => [digest[0], digest]));
  const pieces: Uint8Array[] = [];
  let isChanged = false;
  for (const part of parts) {
    const { count, baseCounter, producer } = part.header;
    const purged =
      count === 0 ? withoutEventContent(part, through < erasesErrorsFrom) : yield* withBlanks(part, counters);
    pieces.push(purged ?? part.bytes);
    if (purged === undefined) continue;
    isChanged = true;
    if (count > 0 && producer !== 0 && !digests.has(baseCounter)) digests.set(baseCounter, digestOf(part));
  }
  const last = parts.at(-1)?.header;
  if (!isChanged || last === undefined) return record;
  const header = {
    ...last,
    ...NO_PRODUCER,
    flags: DIGESTS_FLAG,
    count: 0,
    baseCounter: counter(last.baseCounter + last.count),
  };
  pieces.push(encodePart(header, asciiBytes(JSON.stringify([...digests.values()])), 0));
  // A restore or a salvage that recomputes the checksums drops the trailer, but keeps the blanks.
  const { purgedBy } = record;
  const isRestored = purgedBy === undefined ? (yield* findingBlanks(record)).length > 0 : purgedBy === RESTORED_PURGE;
  return withPurgedPayload(record, pieces, isRestored ? RESTORED_PURGE : through);
}

const NO_DATA = new Uint8Array(0);
const EVENTS_PER_YIELD = 512;
/** Decoding an event can decompress its data. */
const DATA_BYTES_PER_YIELD = 256 * 1024;

/** Replaces a batch's erased events with empty placeholders. Returns undefined if none are left to replace. */
function* withBlanks(batch: StoredBatch, counters: CounterSet): Work<Uint8Array | undefined> {
  const { baseCounter, count } = batch.header;
  const end = baseCounter + count;
  let next = counters.firstFrom(baseCounter);
  if (next >= end) return undefined;
  const reader = yield* openingStoredBatch(batch);
  while (next < end && reader.namespaceOf(next - baseCounter) === ERASED_NAMESPACE) next = counters.firstFrom(next + 1);
  if (next >= end) return undefined;

  const events: NewEvent[] = [];
  for (let position = 0, bytes = 0; position < count; position++) {
    // The replicated schedule is derived from the delivery times, so placeholders keep them.
    const { deliverAt, delayMs } = reader.scheduleOf(position);
    const event = counters.has(baseCounter + position)
      ? { namespace: ERASED_NAMESPACE, data: NO_DATA }
      : eventIn(batch, reader, position);
    events.push(reader.columns.schedules === undefined ? event : { ...event, deliverAt, delayMs });
    bytes += event.data.byteLength;
    if (events.length % EVENTS_PER_YIELD !== 0 && bytes < DATA_BYTES_PER_YIELD) continue;
    bytes = 0;
    yield;
  }
  const plain = packBody(events);
  yield;
  const { body, checksum } = isCompressed(batch.body) ? yield* compressingBody(plain) : plain;
  return encodePart(batch.header, body, checksum);
}

/**
 * Removes webhook responses and namespaces from a consumer group's progress. Returns undefined if the batch has none.
 */
function withoutEventContent({ header, body }: StoredBatch, keepsErrors: boolean): Uint8Array | undefined {
  if (header.flags !== PROGRESS_FLAG) return undefined;
  const progress = decodeProgress(body);
  const { reports, deferred } = progress;
  if (!hasEventContent(progress, keepsErrors)) return undefined;
  const purged = {
    ...progress,
    ...(deferred && { deferred: hashedCursors(deferred, sha256Hex) }),
    ...(reports && { reports: reports.map((report) => purgedReport(report, keepsErrors)) }),
  };
  return encodePart(header, encodeProgress(purged), 0);
}

function digestOf({ header, body }: StoredBatch): OriginalDigest {
  return [header.baseCounter, plainLengthOf(body), plainChecksumOf(body, header.bodyChecksum)];
}

function encodePart(header: BatchHeader, body: Uint8Array, bodyChecksum: number): Uint8Array {
  const bytes = new Uint8Array(BATCH_HEADER_BYTES + body.byteLength);
  writeBatchHeader(bytes, 0, { ...header, bodyLength: body.byteLength, bodyChecksum });
  bytes.set(body, BATCH_HEADER_BYTES);
  return bytes;
}
