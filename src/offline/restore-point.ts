import { FlotillaError, LIMITS } from '../base/index.js';
import { type EventId, formatEventId, type StoredBatch } from '../event/index.js';
import type { Erased } from '../machine/stream/index.js';
import { asRestored, purgeRecord } from '../stream/index.js';
import { type LogRecord, type LogTail, partsOf, sealRecord, tailAfter } from '../wire/index.js';
import { type BackupFolder, tailOf } from './backup-folder.js';

/** The last event or time to restore. */
export type RestorePoint =
  /** Restores through the batch that contains this event. */
  | { readonly kind: 'event'; readonly counter: number; readonly id?: EventId | undefined }
  /** Stops before the first batch with a later timestamp. Batch timestamps are not necessarily increasing. */
  | { readonly kind: 'time'; readonly utcMs: number };

/** Throws INVALID_ARGUMENT if the restore point is an event that the backup does not contain. */
export function requireWithin(backup: BackupFolder, point: RestorePoint | undefined): void {
  if (point?.kind !== 'event') return;
  const { begin } = backup.requireManifest();
  const [first, last] = [begin.nextCounter, tailOf(backup.requireManifest()).nextCounter - 1];
  if (point.counter >= first && point.counter <= last) return;
  const held = last < first ? 'it has none' : `it has ${first} to ${last}`;
  throw new FlotillaError('INVALID_ARGUMENT', `the backup has no event ${point.counter}: ${held}`);
}

/** Yields a backup's records up to the restore point, in chunks sized for one write. */
export async function* recordsThrough(
  backup: BackupFolder,
  point: RestorePoint | undefined,
  erased?: Erased,
): AsyncGenerator<readonly LogRecord[], void, undefined> {
  const { begin } = backup.requireManifest();
  let tail = begin;
  for await (const records of backup.records()) {
    let waiting: LogRecord[] = [];
    let bytes = 0;
    for (const stored of records) {
      const record = asRestored(erased === undefined ? stored : purgeRecord(stored, erased));
      const cut = point === undefined ? undefined : cutRecord(record, tail, point);
      const kept = cut === undefined ? record : cut.kept;
      if (kept !== undefined) {
        waiting.push(kept);
        tail = tailAfter(kept);
        bytes += kept.bytes.byteLength;
      }
      if (cut !== undefined) {
        // A time before the first event is almost certainly a mistake.
        if (tail.nextCounter === begin.nextCounter)
          throw new FlotillaError('INVALID_ARGUMENT', 'the backup has no event at or before that time');
        yield waiting;
        return;
      }
      if (bytes < LIMITS.writeGroupBytes) continue;
      yield waiting;
      waiting = [];
      bytes = 0;
    }
    yield waiting;
  }
}

/**
 * If the restore point is in this record, returns the part to keep: the whole record, a resealed record with the
 * batches up to that point, or nothing. Returns undefined if the point is later, so the record is kept unchanged.
 * `before` is the log position before the record.
 */
function cutRecord(
  record: LogRecord,
  before: LogTail,
  point: RestorePoint,
): { readonly kept: LogRecord | undefined } | undefined {
  if (record.kind !== 'events') return undefined;
  const batches = partsOf(record);
  const count = point.kind === 'event' ? countThrough(batches, point) : countUntil(batches, point.utcMs);
  if (count === undefined) return undefined;
  if (count === batches.length) return { kept: record };
  return { kept: count === 0 ? undefined : sealed(record, before, batches.slice(0, count)) };
}

function countThrough(
  batches: readonly StoredBatch[],
  { counter, id }: RestorePoint & { kind: 'event' },
): number | undefined {
  const position = batches.findIndex(({ header }) => counter < header.baseCounter + header.count);
  const batch = batches[position];
  if (batch === undefined) return undefined;
  if (id !== undefined && batch.header.actor !== id.actor) {
    const there = formatEventId({ counter: id.counter, actor: batch.header.actor });
    throw new FlotillaError(
      'INVALID_ARGUMENT',
      `event ${counter} of the backup is ${there}, not ${formatEventId(id)}: is it the id of another stream?`,
    );
  }
  return position + 1;
}

function countUntil(batches: readonly StoredBatch[], utcMs: number): number | undefined {
  const position = batches.findIndex(({ header }) => header.timestampMs > utcMs);
  return position === -1 ? undefined : position;
}

function sealed({ kind, term }: LogRecord, before: LogTail, batches: readonly StoredBatch[]): LogRecord {
  const payload = Buffer.concat(batches.map(({ bytes }) => bytes));
  const eventCount = batches.reduce((sum, { header }) => sum + header.count, 0);
  const timestampMs = Math.max(...batches.map(({ header }) => header.timestampMs));
  return sealRecord(
    before,
    { kind, term, eventCount, payloadBytes: payload.byteLength, appendedMs: timestampMs },
    (target) => target.set(payload),
  );
}
