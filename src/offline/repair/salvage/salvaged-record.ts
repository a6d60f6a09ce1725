import { asciiBytes } from '../../../base/index.ts';
import { follows, type LogRecord, type LogTail, partsOf } from '../../../codecs/index.ts';
import {
  BATCH_HEADER_BYTES,
  DIGESTS_FLAG,
  IMPORT_FLAG,
  JOB_KEY_BODY_BYTES,
  KEY_BODY_BYTES,
  KEY_FLAG,
  keysIn,
  originalDigestsIn,
  PROGRESS_FLAG,
  SCHEDULE_FLAG,
  type StoredBatch,
  writeBatchHeader,
} from '../../../event/index.ts';
import type { CounterRange } from '../../../state-machines/stream/index.ts';
import { type FoundRecord, isCorruptBatch } from './found-records.ts';
import { placeholderBatch, resealed } from './placeholders.ts';

/** A record of the salvaged log, with the events lost at its index. */
export interface SalvagedRecord {
  readonly record: LogRecord;
  readonly missing: readonly CounterRange[];
  /** The batches that are known to have lost their idempotency key. */
  readonly lostKeys: readonly CounterRange[];
  /** Whether other data may have been lost. */
  readonly isUnreadable: boolean;
}

/**
 * Chains a record to `tail`, and replaces its corrupt batches with placeholders. Those keep their producer stamps, so
 * that sequences have no gaps. They lose their keys and acknowledgements, so that the events can be appended again.
 */
export function salvagedAfter(tail: LogTail, { record, isIntact, isRestIntact = false }: FoundRecord): SalvagedRecord {
  if (isIntact) {
    const chained = follows(tail, record) ? record : resealed(tail, record, record.payload);
    return { record: chained, missing: [], lostKeys: [], isUnreadable: false };
  }
  const parts = partsOf(record);
  const corrupt = new Set(parts.filter(isCorruptBatch));
  const missing = [...corrupt].map(countersOf);
  const orphans = new Set(parts.flatMap((part, at) => (corrupt.has(part) ? attachedTo(parts, at) : [])));
  const pieces: Uint8Array[] = [];
  const lostKeys: CounterRange[] = [];
  let isUnreadable = !isRestIntact && parts.some(({ header }) => header.count === 0);
  for (const [at, part] of parts.entries()) {
    const { count, flags } = part.header;
    const next = parts[at + 1];
    if (count > 0) pieces.push(corrupt.has(part) ? placeholderBatch(part.header) : part.bytes);
    else if (
      flags === KEY_FLAG &&
      part.body.byteLength !== JOB_KEY_BODY_BYTES &&
      next !== undefined &&
      next.header.count > 0
    ) {
      // An unverified key is worth keeping: a wrong hash matches no append, and a wrong digest rejects the retry.
      if (!orphans.has(part) && isKeyOf(part, next)) pieces.push(part.bytes);
      else lostKeys.push(countersOf(next));
    } else if (!isRestIntact || orphans.has(part)) isUnreadable = true;
    else pieces.push(flags === DIGESTS_FLAG ? digestsWithout(part, missing) : part.bytes);
  }
  return { record: resealed(tail, record, Buffer.concat(pieces)), missing, lostKeys, isUnreadable };
}

/** Returns the parts that may have been written by the same command as the batch at this position. */
function attachedTo(parts: readonly StoredBatch[], position: number): StoredBatch[] {
  let first = position;
  for (const flags of [KEY_FLAG, IMPORT_FLAG, SCHEDULE_FLAG, PROGRESS_FLAG])
    if (parts[first - 1]?.header.flags === flags) first--;
  return parts.slice(first, position);
}

function isKeyOf({ body, bytes }: StoredBatch, { header }: StoredBatch): boolean {
  const [key] = body.byteLength === KEY_BODY_BYTES ? keysIn(bytes) : [];
  return key?.firstCounter === header.baseCounter && key.count === header.count && key.actor === header.actor;
}

/** With its original digest, a retry of a lost batch would be acknowledged as a duplicate. */
function digestsWithout({ header, bytes }: StoredBatch, missing: readonly CounterRange[]): Uint8Array {
  const kept = (originalDigestsIn(bytes) ?? []).filter(([base]) => !missing.some(([first]) => first === base));
  const body = asciiBytes(JSON.stringify(kept));
  const part = Buffer.concat([Buffer.alloc(BATCH_HEADER_BYTES), body]);
  writeBatchHeader(part, 0, { ...header, bodyLength: body.byteLength });
  return part;
}

function countersOf({ header }: StoredBatch): CounterRange {
  return [header.baseCounter, header.baseCounter + header.count - 1];
}
