import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { batchesOf, eventsOf, type LogRecord, openRecord, RECORD_HEADER_BYTES } from '../../src/codecs/index.ts';
import { recordsInDatabase } from '../../src/offline/repair/salvage/found-records.ts';
import { piecesOfDatabase } from '../../src/storage/level/raw-scan.ts';
import { leavesOf } from './index-leaves.ts';

/** A text that no compressor shortens and that occurs nowhere by chance. */
export function newMarker(): string {
  return randomBytes(12).toString('hex');
}

/**
 * Returns, for each marker, the files below a directory that hold it. It searches their bytes, the decompressed blocks
 * of LevelDB tables and index runs, and the decompressed data of the records in databases, journals and backups.
 */
export async function filesHolding(root: string, markers: readonly string[]): Promise<Map<string, string[]>> {
  const found = new Map(markers.map((marker): [string, string[]] => [marker, []]));
  const paths = readdirSync(root, { recursive: true, encoding: 'utf8' }).map((name) => join(root, name));
  // Closing any descriptor of a lock file would release the lock of a node in this process.
  for (const path of paths.filter((each) => basename(each) !== 'LOCK' && basename(dirname(each)) !== 'lock')) {
    const contents = (await contentsOf(path)).map((bytes) =>
      Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength),
    );
    for (const marker of markers)
      if (contents.some((bytes) => bytes.includes(marker))) found.get(marker)?.push(relative(root, path));
  }
  return found;
}

async function contentsOf(path: string): Promise<Uint8Array[]> {
  try {
    if (statSync(path).isFile()) {
      const bytes = readFileSync(path);
      if (path.endsWith('.part')) return [bytes, ...(await indexLeavesOf(path, bytes))];
      return basename(path) === 'ballast' ? [bytes] : [bytes, ...recordsIn(bytes).flatMap(dataOf)];
    }
    if (basename(path) !== 'db') return [];
    const records = [...(await recordsInDatabase(path, 1, Number.POSITIVE_INFINITY)).values()];
    const pieces = await piecesOfDatabase(path);
    return [
      ...pieces.map(({ bytes }) => bytes),
      ...records.flatMap(({ record, isIntact }) => (isIntact ? dataOf(record) : [])),
    ];
  } catch (error) {
    // A running node has deleted it since the listing.
    if (Reflect.get(new Object(error), 'code') === 'ENOENT') return [];
    throw error;
  }
}

function indexLeavesOf(path: string, bytes: Buffer): Promise<Uint8Array[]> {
  const [folder, own] = [dirname(path), basename(path)];
  return leavesOf(own, readdirSync(folder), (name) => (name === own ? bytes : readFileSync(join(folder, name))));
}

function recordsIn(bytes: Buffer): LogRecord[] {
  const records: LogRecord[] = [];
  for (let at = 0; at + RECORD_HEADER_BYTES < bytes.byteLength; at++) {
    if (bytes[at] === 0 || (bytes[at] ?? 0) > 2 || bytes[at + 1] !== 2 || bytes.readUInt16LE(at + 2) !== 0) continue;
    try {
      records.push(openRecord(bytes.subarray(at, at + RECORD_HEADER_BYTES + bytes.readUInt32LE(at + 4))));
    } catch {
      // These bytes only resemble the start of an events record.
    }
  }
  return records;
}

function dataOf(record: LogRecord): Uint8Array[] {
  return record.kind === 'events' ? batchesOf(record).flatMap((batch) => eventsOf(batch).map(({ data }) => data)) : [];
}
