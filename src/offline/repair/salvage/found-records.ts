import { crc32 } from 'node:zlib';
import { uint64At, viewOf } from '../../../base/index.ts';
import {
  follows,
  type LogRecord,
  openRecord,
  PURGED_RECORD_FORMAT,
  RECORD_HEADER_BYTES,
  TRAILER_BYTES,
  tailAfter,
} from '../../../codecs/index.ts';
import { readBatch, type StoredBatch } from '../../../event/index.ts';
import { traitsOf } from '../../../state-machines/index.ts';
import { piecesOfDatabase } from '../../../storage/level/index.ts';

/** A record found during salvage. If it is not intact, its headers are consistent but a batch body is corrupt. */
export interface FoundRecord {
  readonly record: LogRecord;
  readonly isIntact: boolean;
  /** Set if the record's checksum proves that nothing but the bodies of event batches is corrupt. */
  readonly isRestIntact?: boolean;
}

const CHECKSUM_AT = RECORD_HEADER_BYTES - 4;

/** Returns undefined unless the bytes are one usable record. Throws UPGRADE_NEEDED if a newer release wrote it. */
export function examineRecord(bytes: Uint8Array): FoundRecord | undefined {
  if (lengthAt(bytes, 0) !== bytes.byteLength) return undefined;
  const stored = viewOf(bytes).getUint32(CHECKSUM_AT, true);
  const actual = crc32(bytes.subarray(RECORD_HEADER_BYTES), crc32(bytes.subarray(0, CHECKSUM_AT)));
  if (stored === actual) return { record: openRecord(bytes), isIntact: true };
  // Unless a corrupt batch body explains the checksum mismatch, a header may be corrupt, so ids and timestamps cannot
  // be trusted.
  const corrupt = consistentBatches(bytes)?.filter(isCorruptBatch) ?? [];
  if (corrupt.length === 0) return undefined;
  const patched = Buffer.from(bytes);
  patched.writeUInt32LE(actual, CHECKSUM_AT);
  const record = openRecord(patched);
  return {
    record: record.purgedBy === undefined ? { ...record, checksum: stored } : record,
    isIntact: false,
    isRestIntact: checksumWithOriginalBodies(bytes, corrupt) === stored,
  };
}

/** Parts without events have no checksum of their own, so they never count as corrupt. */
export function isCorruptBatch({ header, body }: StoredBatch): boolean {
  return header.count > 0 && crc32(body) !== header.bodyChecksum;
}

/**
 * Computes the checksum that the record would have if these batches were intact. CRC-32 is linear, so a body affects it
 * only through its length and its own checksum, and the batch header has both.
 */
function checksumWithOriginalBodies(bytes: Uint8Array, corrupt: readonly StoredBatch[]): number {
  let checksum = crc32(bytes.subarray(0, CHECKSUM_AT));
  let at = RECORD_HEADER_BYTES;
  for (const { header, body } of corrupt) {
    const end = body.byteOffset - bytes.byteOffset + body.byteLength;
    checksum = (crc32(bytes.subarray(at, end), checksum) ^ crc32(body) ^ header.bodyChecksum) >>> 0;
    at = end;
  }
  return at === bytes.byteLength ? checksum : crc32(bytes.subarray(at), checksum);
}

/** Finds the records with indexes from `first` to `last` in the files of a segment's database. */
export async function recordsInDatabase(path: string, first: number, last: number): Promise<Map<number, FoundRecord>> {
  const records = new Map<number, FoundRecord>();
  for (const { kind, bytes } of await piecesOfDatabase(path)) {
    for (const found of recordsIn(bytes, first, last)) {
      const { index, checksum } = found.record;
      const earlier = records.get(index);
      const before = records.get(index - 1);
      const supersedes = continues(before, found) || found.record.term > (earlier?.record.term ?? 0);
      if (earlier === undefined || (found.isIntact && earlier.record.checksum === checksum)) records.set(index, found);
      else if (kind === 'log' && earlier.record.checksum !== checksum && supersedes) {
        // A new leader truncated the log here.
        for (const later of records.keys()) if (later > index) records.delete(later);
        records.set(index, found);
      }
    }
  }
  // A truncated record is still found if its replacement is unreadable. Drop it if the next record does not continue
  // it.
  for (const [index, found] of [...records].sort(([left], [right]) => right - left)) {
    const next = records.get(index + 1);
    if (next?.isIntact && next.record.term > found.record.term && !continues(found, next)) records.delete(index);
  }
  return records;
}

function continues(before: FoundRecord | undefined, { record }: FoundRecord): boolean {
  return before === undefined || follows(tailAfter(before.record), record);
}

/** Skips the payload of each recognized record, because event data may itself contain records. */
function* recordsIn(content: Uint8Array, first: number, last: number): Generator<FoundRecord> {
  for (let at = 0; at < content.byteLength; at++) {
    const length = lengthAt(content, at);
    if (length === undefined) continue;
    const index = uint64At(content, at + 8);
    const bytes = content.subarray(at, at + length);
    const found = index >= first && index <= last ? examineRecord(bytes) : undefined;
    if (found !== undefined) yield found;
    if (found !== undefined || consistentBatches(bytes) !== undefined) at += length - 1;
  }
}

/** Returns the length of the record at this offset, or undefined if the fixed header bytes do not match. */
function lengthAt(content: Uint8Array, at: number): number | undefined {
  if (at + RECORD_HEADER_BYTES > content.byteLength) return undefined;
  if ((content[at] !== 1 && content[at] !== PURGED_RECORD_FORMAT) || content[at + 2] !== 0 || content[at + 3] !== 0)
    return undefined;
  const length = RECORD_HEADER_BYTES + viewOf(content).getUint32(at + 4, true);
  return at + length <= content.byteLength ? length : undefined;
}

/** Returns the batches of an events record, if their lengths and counters agree with its envelope. */
function consistentBatches(bytes: Uint8Array): StoredBatch[] | undefined {
  if (bytes[1] !== traitsOf('events').code) return undefined;
  const view = viewOf(bytes);
  const firstCounter = uint64At(bytes, 24);
  const batches: StoredBatch[] = [];
  let count = 0;
  const end = bytes.byteLength - (bytes[0] === PURGED_RECORD_FORMAT ? TRAILER_BYTES : 0);
  for (let at = RECORD_HEADER_BYTES; at < end;) {
    const batch = readBatch(bytes, at);
    if (batch === undefined) return undefined;
    if (batch.header.count > 0 && batch.header.baseCounter !== firstCounter + count) return undefined;
    batches.push(batch);
    count += batch.header.count;
    at += batch.bytes.byteLength;
  }
  return batches.length > 0 && count === view.getUint32(32, true) ? batches : undefined;
}
