import { open } from 'node:fs/promises';
import { uncompress } from 'snappyjs';
import { FlotillaError, messageOf, present, viewOf } from '../../base/index.ts';
import { logSizesIn, rethrowEnvironmentFailure, systemCodeOf } from '../disk/index.ts';
import { BlockCursor } from './block-cursor.ts';
import { FormatReader, maskedChecksum } from './format.ts';
import type { LiveTable } from './manifest.ts';

/** The corrupt ranges of a closed database, and the write buffer size that allows opening it safely. */
export interface Inspection {
  /** Sorted by start index. */
  readonly holes: readonly Hole[];
  readonly writeBufferBytes: number;
}

/**
 * Verifies all tables before LevelDB opens them, so that keys in corrupt blocks are never looked up. LevelDB ignores
 * table checksums, and a corrupt key or length crashes the process with an assertion or a huge allocation.
 *
 * Compaction would read corrupt blocks anyway, so this rejects with DATA_LOSS if the database is corrupt and would
 * compact on opening. Lookups can also trigger a compaction, but only for keys that one table covers and only an older
 * table contains. That does not happen in a segment.
 */
export async function inspect(
  path: string,
  tables: readonly LiveTable[],
  writeBufferBytes: number,
): Promise<Inspection> {
  const holes: Hole[] = [];
  for (const table of tables) holes.push(...(await holesIn(table)));
  const [hole] = holes.sort((one, other) => one.from - other.from);
  if (hole === undefined) return { holes, writeBufferBytes };
  const logs = (await logSizesIn(path)).filter((bytes) => bytes > 0);
  const buffer = Math.max(writeBufferBytes, BYTES_IN_MEMORY * logs.reduce((sum, bytes) => sum + bytes, 0));
  if (buffer > WRITE_BUFFER_BYTES_MAX || wouldCompact(tables, logs.length))
    throw new FlotillaError('DATA_LOSS', hole.what);
  return { holes, writeBufferBytes: buffer };
}

/** The number of tables in level 0, where they may overlap, that triggers a compaction. */
const TABLES_TO_MERGE = 4;
/**
 * The size that triggers a compaction of level 1, where tables do not overlap. Each further level allows ten times as
 * much.
 */
const LEVEL_BYTES = 10 * 1024 * 1024;

/**
 * Whether LevelDB would compact tables right after opening. Opening adds one table per write-ahead log, provided that
 * the log fits in the write buffer.
 */
export function wouldCompact(tables: readonly LiveTable[], logs: number): boolean {
  if (tables.filter(({ level }) => level === 0).length + logs >= TABLES_TO_MERGE) return true;
  return tables.some((table) => {
    const sameLevel = tables.filter(({ level }) => level === table.level);
    const bytes = sameLevel.reduce((sum, each) => sum + each.bytes, 0);
    // A table that overlaps nothing in the next level is moved there without being read.
    const overlaps = tables.some(
      (next) => next.level === table.level + 1 && next.first <= table.last && next.last >= table.first,
    );
    return table.level > 0 && overlaps && bytes >= LEVEL_BYTES * 10 ** (table.level - 1);
  });
}

/**
 * The worst-case memtable size per byte of write-ahead log. A deletion is the worst case, at 42 bytes for a 10-byte
 * key.
 */
const BYTES_IN_MEMORY = 5;
/** The largest write buffer that LevelDB accepts. */
const WRITE_BUFFER_BYTES_MAX = 2 ** 30;

/** A range of keys that must not be looked up, because their block is corrupt. */
export interface Hole {
  readonly from: number;
  readonly to: number;
  readonly what: string;
}

/** Removes the range `from`..`to` from the holes. */
export function subtractRange(holes: readonly Hole[], from: number, to: number): Hole[] {
  return holes
    .flatMap((hole) => [
      { ...hole, to: Math.min(hole.to, from - 1) },
      { ...hole, from: Math.max(hole.from, to + 1) },
    ])
    .filter((hole) => hole.from <= hole.to);
}

/**
 * Verifies the checksum of every block in a table, which LevelDB does not do (see its doc/table_format.md). Returns the
 * corrupt ranges in ascending order.
 */
export async function holesIn(table: LiveTable): Promise<Hole[]> {
  const hole = (from: number, to: number, what: string): Hole => ({ from, to, what: `${table.path}: ${what}` });
  try {
    await using handle = await open(table.path, 'r');
    const file = new TableFile(handle, table.bytes);
    await file.preloadIfSmall();
    const damaged = await corruptBlocks(file, await dataBlocks(file, table));
    return damaged.map((block) => hole(block.from, block.to, `the block at ${block.offset} is corrupt`));
  } catch (error) {
    // LevelDB detects a missing table itself, before it reads any.
    if (systemCodeOf(error) === 'ENOENT') return [];
    if (error instanceof CorruptTableError || systemCodeOf(error) === 'EISDIR')
      return [hole(table.first, table.last, messageOf(error))];
    throw error;
  }
}

export class CorruptTableError extends Error {}

/** A table of up to this size is verified with one read instead of five. An idle stream has several such tables. */
const PRELOADED_BYTES = 64 * 1024;

interface OpenFile {
  read(target: Buffer, offset: number, length: number, position: number): Promise<{ readonly bytesRead: number }>;
}

/** A table file with its expected size. */
export class TableFile {
  readonly bytes: number;
  private readonly handle: OpenFile;
  private preloaded: Buffer | undefined;

  constructor(handle: OpenFile, bytes: number) {
    this.handle = handle;
    this.bytes = bytes;
  }

  async preloadIfSmall(): Promise<void> {
    if (this.bytes <= PRELOADED_BYTES) this.preloaded = await this.read(0, this.bytes);
  }

  /**
   * Returns undefined if the range is outside the file or on an unreadable sector. LevelDB maps tables into memory, so
   * such a read would raise SIGBUS there.
   */
  async read(offset: number, bytes: number): Promise<Buffer | undefined> {
    if (offset < 0 || offset + bytes > this.bytes) return undefined;
    const content = Buffer.allocUnsafeSlow(bytes);
    if (this.preloaded?.copy(content, 0, offset, offset + bytes) === bytes) return content;
    try {
      for (let done = 0; done < bytes;) {
        const { bytesRead } = await this.handle.read(content, done, bytes - done, offset + done);
        if (bytesRead === 0) return undefined;
        done += bytesRead;
      }
      return content;
    } catch (error) {
      if (systemCodeOf(error) === 'EIO') return undefined;
      throw error;
    }
  }
}

interface Block {
  readonly offset: number;
  readonly bytes: number;
}

/** A block with its index key, which sorts at or after the block's last key. */
interface IndexedBlock extends Block {
  readonly lastIndex: number;
}

interface DataBlock extends Block {
  readonly from: number;
  readonly to: number;
}

export const FOOTER_BYTES = 48;
export const MAGIC = 0xdb4775248b80fb57n;
/** Each block is followed by its compression type (1 byte) and a checksum of both (4 bytes). */
export const TRAILER_BYTES = 5;
export const UNCOMPRESSED = 0;

/**
 * Locates the data blocks through the table's index. Throws {@link CorruptTableError} if the footer, index or filter is
 * corrupt.
 */
export async function dataBlocks(file: TableFile, table: LiveTable): Promise<DataBlock[]> {
  const footer = await file.read(file.bytes - FOOTER_BYTES, FOOTER_BYTES);
  if (footer === undefined || viewOf(footer).getBigUint64(FOOTER_BYTES - 8, true) !== MAGIC)
    throw new CorruptTableError('invalid table footer');
  try {
    const reader = new FormatReader(footer);
    const meta = blockOf(reader);
    const index = blockOf(reader);
    for (const filter of parseIndexBlock(await readVerifiedBlock(file, meta))) await readVerifiedBlock(file, filter);
    let from = table.first;
    return parseIndexBlock(await readVerifiedBlock(file, index)).map(({ offset, bytes, lastIndex }) => {
      const block = { offset, bytes, from, to: Math.min(lastIndex, table.last) };
      from = block.to + 1;
      return block;
    });
  } catch (error) {
    rethrowEnvironmentFailure(error);
    throw error instanceof RangeError ? new CorruptTableError(`its index can't be read: ${error.message}`) : error;
  }
}

function blockOf(reader: FormatReader): Block {
  return { offset: reader.varint(), bytes: reader.varint() };
}

/** Parses an index block, which maps keys to block locations. */
function parseIndexBlock(block: Uint8Array): IndexedBlock[] {
  const blocks: IndexedBlock[] = [];
  for (const entry = new BlockCursor(block); entry.next();) {
    const { offset, bytes } = blockOf(new FormatReader(entry.value));
    blocks.push({ lastIndex: entry.index, offset, bytes });
  }
  return blocks;
}

async function readVerifiedBlock(file: TableFile, { offset, bytes }: Block): Promise<Uint8Array> {
  const read = await file.read(offset, bytes + TRAILER_BYTES);
  if (read === undefined || !hasValidChecksum(read, 0, bytes))
    throw new CorruptTableError(`the index block at ${offset} is corrupt`);
  const block = read.subarray(0, bytes);
  try {
    return read[bytes] === UNCOMPRESSED ? block : uncompress(block);
  } catch (error) {
    rethrowEnvironmentFailure(error);
    throw new CorruptTableError(`the block at ${offset} is not valid Snappy data: ${messageOf(error)}`);
  }
}

export function hasValidChecksum(content: Buffer, from: number, bytes: number): boolean {
  const end = from + bytes + 1;
  return maskedChecksum(content.subarray(from, end)) === content.readUInt32LE(end);
}

/** Returns the corrupt blocks. Blocks are contiguous, so each read covers many of them. */
async function corruptBlocks(file: TableFile, blocks: readonly DataBlock[]): Promise<DataBlock[]> {
  const damaged: DataBlock[] = [];
  for (let first = 0, end = 0; first < blocks.length; first = end) {
    const { offset } = present(blocks[first], 'block index out of range');
    let length = 0;
    for (
      let next = blocks[end];
      next !== undefined && (end === first || endOf(next) - offset <= READ_BYTES);
      next = blocks[++end]
    )
      length = endOf(next) - offset;
    const content = await file.read(offset, length);
    for (const block of blocks.slice(first, end)) {
      const sound =
        content === undefined
          ? await verifySingleBlock(file, block)
          : hasValidChecksum(content, block.offset - offset, block.bytes);
      if (!sound) damaged.push(block);
    }
  }
  return damaged;
}

async function verifySingleBlock(file: TableFile, { offset, bytes }: Block): Promise<boolean> {
  const content = await file.read(offset, bytes + TRAILER_BYTES);
  return content !== undefined && hasValidChecksum(content, 0, bytes);
}

function endOf({ offset, bytes }: Block): number {
  return offset + bytes + TRAILER_BYTES;
}

/** Checksumming this many bytes takes half a millisecond, so it does not stall the event loop. */
const READ_BYTES = 1024 * 1024;
