import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { uncompress } from 'snappyjs';
import { unlessCode } from '../../platform/index.ts';
import { rethrowEnvironmentFailure } from '../disk/index.ts';
import { BlockCursor } from './block-cursor.ts';
import { masked, maskedChecksum } from './format.ts';
import { CorruptTableError, dataBlocks, TableFile } from './table-check.ts';

/**
 * Part of a database's files. A `value` is the newest version of a key in the intact table blocks. A `block` is a
 * corrupt part of a table, and a `log` is a write-ahead log; the caller must search these two for values.
 */
export interface DatabasePiece {
  readonly kind: 'value' | 'block' | 'log';
  readonly bytes: Uint8Array;
}

/** The newest version of each key. A deletion has no value. */
type Versions = Map<number, { readonly sequence: bigint; readonly value: Uint8Array | undefined }>;

const PAGE_BYTES = 4096;
const LOG_BLOCK_BYTES = 32 * 1024;
const LOG_HEADER_BYTES = 7;
/** Compression type (1 byte) and checksum (4). */
const TRAILER_BYTES = 5;
/** Snappy cannot expand data more than this, so a larger length is corrupt. */
const EXPANSION_MAX = 32;

/**
 * Reads a possibly corrupt database without LevelDB and without its manifest. Returns the values in key order, then
 * the corrupt blocks, then the logs from oldest to newest.
 */
export async function piecesOfDatabase(path: string): Promise<DatabasePiece[]> {
  const entries = (await unlessCode(readdir(path, { withFileTypes: true }), ['ENOENT', 'ENOTDIR', 'EIO'])) ?? [];
  const names = entries
    .filter((entry) => !entry.isDirectory())
    .map(({ name }) => name)
    .sort();
  const versions: Versions = new Map();
  const searched: DatabasePiece[] = [];
  for (const name of names.filter((each) => each.endsWith('.ldb'))) {
    for (const block of await withFile(join(path, name), blocksOf)) {
      const bytes = contentOf(block);
      if (isIntact(block)) addVersions(bytes, versions);
      else searched.push({ kind: 'block', bytes });
    }
  }
  for (const name of names.filter((each) => each.endsWith('.log')))
    searched.push({ kind: 'log', bytes: withoutBlockHeaders(await withFile(join(path, name), readableBytes)) });
  const values = [...versions]
    .sort(([left], [right]) => left - right)
    .flatMap(([, { value }]) => (value ? [value] : []));
  return [...values.map((bytes) => ({ kind: 'value' as const, bytes })), ...searched];
}

async function withFile<Result>(path: string, read: (file: TableFile) => Promise<Result>): Promise<Result> {
  await using handle = await open(path, 'r');
  return await read(new TableFile(handle, (await handle.stat()).size));
}

/** Pages that the disk cannot read become zeros. */
async function readableBytes(file: TableFile): Promise<Buffer> {
  const whole = await file.read(0, file.bytes);
  if (whole !== undefined) return whole;
  const content = Buffer.alloc(file.bytes);
  for (let at = 0; at < file.bytes; at += PAGE_BYTES)
    (await file.read(at, Math.min(PAGE_BYTES, file.bytes - at)))?.copy(content, at);
  return content;
}

/** Strips the header of each block. A write is split only at block boundaries, so every value becomes contiguous. */
function withoutBlockHeaders(log: Buffer): Buffer {
  const parts: Buffer[] = [];
  for (let at = 0; at < log.byteLength; at += LOG_BLOCK_BYTES)
    parts.push(log.subarray(at + LOG_HEADER_BYTES, at + LOG_BLOCK_BYTES));
  return Buffer.concat(parts);
}

/** Returns the blocks of a table file, each including its trailer. */
async function blocksOf(file: TableFile): Promise<Buffer[]> {
  const content = await readableBytes(file);
  try {
    const blocks = await dataBlocks(file, { path: '', level: 0, bytes: file.bytes, first: 0, last: 0 });
    return blocks.map(({ offset, bytes }) => content.subarray(offset, offset + bytes + TRAILER_BYTES));
  } catch (error) {
    if (error instanceof CorruptTableError) return blocksByChecksum(content);
    throw error;
  }
}

/** Without the table's index, a block ends at the first position that holds the checksum of the bytes before it. */
function blocksByChecksum(content: Buffer): Buffer[] {
  const blocks: Buffer[] = [];
  let start = 0;
  let summed = 0;
  let crc = 0;
  for (let at = 0; at + TRAILER_BYTES <= content.byteLength; at++) {
    if (at < start || content.readUInt8(at) > 1) continue;
    crc = crc32c(content.subarray(summed, at + 1), crc);
    summed = at + 1;
    if (masked(crc) !== content.readUInt32LE(summed)) continue;
    blocks.push(content.subarray(start, at + TRAILER_BYTES));
    [start, summed, crc] = [at + TRAILER_BYTES, at + TRAILER_BYTES, 0];
  }
  return [...blocks, content.subarray(start)];
}

function isIntact(block: Buffer): boolean {
  const end = block.byteLength - 4;
  return end > 0 && maskedChecksum(block.subarray(0, end)) === block.readUInt32LE(end);
}

function contentOf(block: Buffer): Uint8Array {
  const stored = block.subarray(0, -TRAILER_BYTES);
  if (isIntact(block) && block.at(-TRAILER_BYTES) === 0) return stored;
  try {
    const content = uncompress(stored, EXPANSION_MAX * stored.byteLength);
    return content.byteLength > 0 ? content : block;
  } catch (error) {
    rethrowEnvironmentFailure(error);
    // The block is either not compressed or too corrupt to decompress.
    return block;
  }
}

/** An index block's values are two numbers, which are shorter than any record. */
const BLOCK_HANDLE_BYTES_MAX = 20;

function addVersions(block: Uint8Array, versions: Versions): void {
  try {
    for (const entry = new BlockCursor(block); entry.next();) {
      const value = entry.value.byteLength === 0 ? undefined : entry.value;
      if (!entry.hasRecordKey || (value !== undefined && value.byteLength <= BLOCK_HANDLE_BYTES_MAX)) return;
      const { index, version: sequence } = entry;
      if (sequence > (versions.get(index)?.sequence ?? -1n)) versions.set(index, { sequence, value });
    }
  } catch (error) {
    rethrowEnvironmentFailure(error);
    // A search by checksum also finds the filter block, which has another layout.
    if (!(error instanceof RangeError)) throw error;
  }
}
