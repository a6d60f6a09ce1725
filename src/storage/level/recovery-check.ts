import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { FlotillaError, messageOf, viewOf } from '../../base/index.ts';
import { type IndexRange, systemCodeOf } from '../disk/index.ts';
import { FormatReader } from './format.ts';
import { type LogFile, parseLogFile } from './log-format.ts';
import type { LiveTable } from './manifest.ts';

/**
 * Rejects with DATA_LOSS if opening a database would destroy records that could still be salvaged.
 *
 * LevelDB's recovery skips the rest of a block after a bad checksum, deletes the write-ahead log, and deletes every
 * table that the manifest does not list. That is correct after an interrupted write, and such a write is always the
 * last one and lies outside the `required` range.
 */
export async function requireLosslessRecovery(
  directory: string,
  tables: readonly LiveTable[],
  required: IndexRange,
): Promise<void> {
  const paths = (await readdir(directory)).map((name) => join(directory, name));
  const unlisted = paths.filter((path) => path.endsWith('.ldb') && !tables.some((table) => table.path === path));
  const discarded = unlisted.map((path) => `the manifest does not list ${path}`);
  const logs: LogFile[] = [];
  for (const path of paths.filter((each) => each.endsWith('.log'))) {
    const log = parseLogFile(await readLog(path));
    logs.push(log);
    if (log.fault === undefined) continue;
    const problem = `${path} is corrupt at byte ${log.fault.offset}`;
    if (log.fault.isFollowed) throw new FlotillaError('DATA_LOSS', problem);
    discarded.push(problem);
  }
  if (discarded.length === 0) return;
  const logged = new Set(logs.flatMap(({ records }) => records.flatMap(indexesPutBy)));
  for (let index = required.first; index <= required.last; index++) {
    if (logged.has(index) || tables.some(({ first, last }) => first <= index && index <= last)) continue;
    throw new FlotillaError('DATA_LOSS', `record ${index} is missing: ${discarded.join('; ')}`);
  }
}

export async function readLog(path: string): Promise<Uint8Array> {
  try {
    return await readFile(path);
  } catch (cause) {
    if (systemCodeOf(cause) !== 'EIO' && systemCodeOf(cause) !== 'EISDIR') throw cause;
    throw new FlotillaError('DATA_LOSS', `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
}

/** A write batch starts with a sequence number (8 bytes) and a count (4). */
const BATCH_HEADER_BYTES = 12;
const PUT = 1;

export function indexesPutBy(batch: Uint8Array): number[] {
  const reader = new FormatReader(batch.subarray(BATCH_HEADER_BYTES));
  const indexes: number[] = [];
  while (!reader.isAtEnd) {
    const operation = reader.varint();
    const key = reader.prefixed();
    if (operation !== PUT) continue;
    reader.prefixed();
    indexes.push(Number(viewOf(key).getBigUint64(0)));
  }
  return indexes;
}
