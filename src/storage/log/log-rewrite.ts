import { LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import { bytesToOpen, unlessDataLoss } from '../disk/index.ts';
import type { LogParts } from './segment-list.ts';

/*
 * Retention normally deletes whole segments, so a stream that retains little would keep up to a segment of expired
 * records. Such a log is rewritten instead: its remaining records are copied into a new segment, which replaces the
 * log in the same way as a snapshot (segment-swap.ts).
 */

/** Whether a rewrite without the records up to `index` is cheap, and frees at least as much as it copies. */
export async function isWorthRewriting({ segments, settings }: LogParts, index: LogIndex): Promise<boolean> {
  const { oldest } = segments;
  if (index <= oldest.before.index || index > oldest.tail.index) return false;
  const laterBytes = segments.bytes - oldest.bytes;
  const maxBytes = Math.min(LIMITS.rewrittenBytes, settings.segmentBytes / 2);
  if (laterBytes > maxBytes) return false;
  const expiredBytes = await oldest.bytesThrough(index);
  const keptBytes = oldest.bytes - expiredBytes + laterBytes;
  if (expiredBytes < LIMITS.reclaimedBytesMin || keptBytes > Math.min(expiredBytes, maxBytes)) return false;
  return settings.repair.disk.hasSpaceFor(LIMITS.newGroupFreeBytes + 2 * bytesToOpen(keptBytes));
}

/**
 * Returns the records that a rewrite must copy. Returns undefined if the rewrite is no longer worthwhile, or if a
 * record is corrupt, because all of the node's writes would have to wait for its repair.
 */
export async function recordsToKeep(parts: LogParts, index: LogIndex): Promise<LogRecord[] | undefined> {
  const { segments } = parts;
  if ((await unlessDataLoss(isWorthRewriting(parts, index))) !== true) return undefined;
  const records: LogRecord[] = [];
  while (index + records.length < segments.newest.tail.index) {
    const next = logIndex(index + records.length + 1);
    const segment = segments.containing(next);
    const part = await unlessDataLoss(segment.read(next, segment.tail.index, LIMITS.readChunkBytes));
    if (part === undefined) return undefined;
    for (const record of part) records.push(record);
  }
  return records;
}
