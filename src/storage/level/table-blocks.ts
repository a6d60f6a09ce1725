import { compressSync } from 'snappy';
import { ByteSink, FlotillaError, messageOf } from '../../base/index.ts';
import type { DatabaseEntry, StoredBlocks } from '../disk/index.ts';
import { openBlocks } from './adjacent-blocks.ts';
import { BlockCursor, PUT, RECORD_KEY_BYTES } from './block-cursor.ts';
import { maskedChecksum } from './format.ts';
import { TRAILER_BYTES, UNCOMPRESSED } from './table-check.ts';

/** LevelDB's defaults, so that a read costs the same in any table. */
const BLOCK_BYTES = 4096;
const RESTART_INTERVAL = 16;
const SNAPPY = 1;

/** Builds one block of a table (see LevelDB's doc/table_format.md). Keys share no prefixes, which Snappy removes. */
export class BlockBuilder {
  private readonly content = new ByteSink(2 * BLOCK_BYTES);
  private restarts = [0];
  private entries = 0;

  get bytes(): number {
    return this.content.byteLength;
  }

  add(index: number, sequence: number, value: Uint8Array): void {
    const { content } = this;
    if (this.entries > 0 && this.entries % RESTART_INTERVAL === 0) this.restarts.push(content.byteLength);
    this.entries++;
    content.varint(0);
    content.varint(RECORD_KEY_BYTES);
    content.varint(value.byteLength);
    writeKey(content, index, sequence);
    content.append(value, 0, value.byteLength);
  }

  /** Returns the block as it is stored, with its trailer, and starts the next one. */
  take(): Buffer {
    const { content, restarts } = this;
    for (const offset of [...restarts, restarts.length]) content.uint32(offset);
    const compressed = compressSync(content.bytes, { copyOutputData: true });
    // As in LevelDB, a small saving is not worth decompressing the block for each read.
    const isWorthIt = compressed.byteLength < (7 / 8) * content.byteLength;
    const body = isWorthIt ? compressed : content.bytes;
    const stored = Buffer.allocUnsafe(body.byteLength + TRAILER_BYTES);
    stored.set(body);
    stored[body.byteLength] = isWorthIt ? SNAPPY : UNCOMPRESSED;
    stored.writeUInt32LE(maskedChecksum(stored.subarray(0, body.byteLength + 1)), body.byteLength + 1);
    content.clear();
    this.restarts = [0];
    this.entries = 0;
    return stored;
  }
}

const KEY = Buffer.alloc(RECORD_KEY_BYTES);

/** Of two keys with the same index, the one with the higher sequence number sorts first. */
export function writeKey(sink: ByteSink, index: number, sequence: number): void {
  KEY.writeUInt32BE(Math.floor(index / 2 ** 32), 0);
  KEY.writeUInt32BE(index % 2 ** 32, 4);
  KEY[8] = PUT;
  KEY.writeUIntLE(sequence, 9, 6);
  sink.append(KEY, 0, RECORD_KEY_BYTES);
}

/** A block with one value for each index from `first` to `last`. */
export interface TableBlock {
  /** Includes the trailer. */
  readonly stored: Uint8Array;
  readonly first: number;
  readonly last: number;
  readonly highestSequence: number;
}

/** Packs consecutive entries into blocks. */
export class BlockPacker {
  private readonly builder = new BlockBuilder();
  private readonly onBlock: (block: TableBlock) => void;
  private first = 0;
  private last = 0;

  constructor(onBlock: BlockPacker['onBlock']) {
    this.onBlock = onBlock;
  }

  add({ index, bytes }: DatabaseEntry): void {
    if (this.builder.bytes === 0) this.first = index;
    this.last = index;
    this.builder.add(index, 1, bytes);
    if (this.builder.bytes >= BLOCK_BYTES) this.flush();
  }

  flush(): void {
    const { builder, first, last } = this;
    if (builder.bytes > 0) this.onBlock({ stored: builder.take(), first, last, highestSequence: 1 });
  }
}

export function blocksOf(entries: readonly DatabaseEntry[]): StoredBlocks {
  const blocks: Uint8Array[] = [];
  const packer = new BlockPacker(({ stored }) => blocks.push(stored));
  for (const entry of entries) packer.add(entry);
  packer.flush();
  return { data: Buffer.concat(blocks), sizes: blocks.map(({ byteLength }) => byteLength) };
}

/** A block from another node, whose checksum and keys are verified. */
export interface ReceivedBlock extends TableBlock {
  readonly values: readonly Uint8Array[];
}

/** The records of so many blocks stay in the CPU's cache while they are checked, and their buffer dies young. */
const BLOCKS_AT_ONCE = 32;

/**
 * Verifies and decompresses blocks, a few at a time. Throws DATA_LOSS unless they hold exactly one value for each index
 * from `first` on, so that no replaced or deleted value is ever copied.
 */
export async function* openReceivedBlocks(
  { data, sizes }: StoredBlocks,
  first: number,
): AsyncGenerator<ReceivedBlock[]> {
  let at = 0;
  let offset = 0;
  let next = first;
  do {
    const some = sizes.slice(at, at + BLOCKS_AT_ONCE);
    const end = some.reduce((sum, size) => sum + size, offset);
    const blocks = await openSome({ data: data.subarray(offset, end), sizes: some }, next);
    [at, offset, next] = [at + BLOCKS_AT_ONCE, end, (blocks.at(-1)?.last ?? 0) + 1];
    yield blocks;
  } while (at < sizes.length);
}

async function openSome({ data, sizes }: StoredBlocks, first: number): Promise<ReceivedBlock[]> {
  try {
    const opened = await openBlocks(Buffer.from(data), sizes, Number.POSITIVE_INFINITY);
    if (sizes.length === 0 || opened.length < sizes.length) throw new RangeError('checksum mismatch');
    let offset = 0;
    let next = first;
    return opened.map((block, at) => {
      const stored = data.subarray(offset, offset + (sizes[at] ?? 0));
      const { values, highestSequence } = valuesOf(block, next);
      offset += stored.byteLength;
      next += values.length;
      return { stored, first: next - values.length, last: next - 1, highestSequence, values };
    });
  } catch (cause) {
    throw new FlotillaError('DATA_LOSS', `the blocks from record ${first} on are corrupt: ${messageOf(cause)}`, {
      cause,
    });
  }
}

function valuesOf(block: Uint8Array, first: number): Pick<ReceivedBlock, 'values' | 'highestSequence'> {
  const values: Uint8Array[] = [];
  let highestSequence = 0;
  for (const entry = new BlockCursor(block); entry.next(); values.push(entry.value)) {
    if (!entry.hasRecordKey || !entry.isPut || entry.index !== first + values.length)
      throw new RangeError(`expected one value for record ${first + values.length}`);
    highestSequence = Math.max(highestSequence, entry.sequence);
  }
  if (values.length === 0) throw new RangeError('a block is empty');
  return { values, highestSequence };
}
