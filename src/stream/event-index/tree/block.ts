import { crc32 } from '@node-rs/crc32';
import { compressSync, uncompressSync } from 'snappy';
import { ByteSink, ByteSource, messageOf, uint32At, viewOf } from '../../../base/index.ts';
import { relatedLength } from '../keys/keys.ts';
import { compareKeyAt, copyOfKey, haveSameKey, keyAt, keyEnd, type SortedEntries } from './entries.ts';
import { IndexFault } from './folder.ts';

/*
 * A block is a node of a file's B-tree. It is stored as its content, an encoding byte and a CRC-32. Its rows are sorted
 * by key and then by log index.
 *
 *     rows      key length (2 bytes), key, three varints (index, offset, count), postings
 *     trailer   the start of each row (2 bytes each), the next leaf's first key, its length (2), the number of rows (2)
 *
 * In a leaf, `index` is the record of the row's last posting, `count` the number of events in the row, and `offset` the
 * number of events in the key's earlier rows. In an inner block, key and index repeat the last row of a child, and
 * `offset` and `count` are the child's position and size in the file.
 */

export const CHECKSUM_BYTES = 4;
const ENCODINGS = { plain: 0, snappy: 1 } as const;
/** A block stays uncompressed unless it shrinks to this fraction of its size. */
const COMPRESSED_SHARE = 7 / 8;

/** An external buffer is freed only in a later event loop iteration, and costs more than copying a block. */
const SNAPPY_OPTIONS = { copyOutputData: true };

/** Ties a block's checksum to its file and position, so that a misplaced block is detected. */
export function blockSeed(fileSeed: number, offset: number): number {
  return (fileSeed ^ offset) >>> 0;
}

/** Appends the checksum of everything that was written from `start` on. */
export function appendChecksum(sink: ByteSink, start: number, seed: number): void {
  sink.uint32(crc32(sink.from(start), seed));
}

/** Verifies data written with {@link appendChecksum}, and returns it without the checksum. */
export function verified(bytes: Uint8Array, seed: number, file: string): Buffer {
  const end = bytes.byteLength - CHECKSUM_BYTES;
  if (end > 0) {
    const content = Buffer.from(bytes.buffer, bytes.byteOffset, end);
    if (crc32(content, seed) === uint32At(bytes, end)) return content;
  }
  throw new IndexFault('corrupt', `checksum mismatch in ${file}`, { file });
}

export interface Row {
  readonly index: number;
  readonly offset: number;
  readonly count: number;
  /** The range of the block's bytes that holds the postings. */
  readonly start: number;
  readonly end: number;
}

export class Block implements SortedEntries {
  readonly bytes: Buffer;
  readonly rows: number;
  /** The block as it is stored, without its checksum. Only set during a sequential read of all leaves of a run. */
  stored: Uint8Array | undefined = undefined;
  private readonly view: DataView;
  private readonly nextKeyStart: number;
  private readonly trailer: number;

  constructor(content: Buffer) {
    this.bytes = content;
    this.view = viewOf(content);
    this.rows = this.view.getUint16(content.byteLength - 2, true);
    this.nextKeyStart = content.byteLength - 4 - this.view.getUint16(content.byteLength - 4, true);
    this.trailer = this.nextKeyStart - 2 * this.rows;
  }

  /** Verifies and decompresses a stored block. */
  static open(stored: Uint8Array, seed: number, file: string): Block {
    const bytes = verified(stored, seed, file);
    const content = bytes.subarray(0, -1);
    if (bytes.at(-1) === ENCODINGS.plain) return new Block(content);
    try {
      return new Block(uncompressSync(content, SNAPPY_OPTIONS) as Buffer);
    } catch (cause) {
      throw new IndexFault('corrupt', `cannot decompress a block of ${file}: ${messageOf(cause)}`, { cause, file });
    }
  }

  /** The first key of the next leaf, if any. It shows where a range of keys ends without reading that leaf. */
  get nextKey(): string | undefined {
    return this.bytes.toString('latin1', this.nextKeyStart, this.bytes.byteLength - 4) || undefined;
  }

  key(row: number): string {
    return keyAt(this.bytes, this.startOf(row));
  }

  row(row: number): Row {
    const source = new ByteSource(this.bytes, keyEnd(this.bytes, this.startOf(row)));
    const index = source.varint();
    const offset = source.varint();
    const count = source.varint();
    return { index, offset, count, start: source.position, end: this.endOf(row) };
  }

  /** Negative if the row's key is less than `key`, and 0 if they are equal. */
  compareKey(row: number, key: string): number {
    return compareKeyAt(this.bytes, this.startOf(row), key);
  }

  logIndexOf(entry: number): number {
    return new ByteSource(this.bytes, keyEnd(this.bytes, entry)).varint();
  }

  startOf(row: number): number {
    return this.view.getUint16(this.trailer + 2 * row, true);
  }

  endOf(row: number): number {
    return row + 1 < this.rows ? this.startOf(row + 1) : this.trailer;
  }
}

/** The entry at offset `entry` in `keys`. */
export interface KeyedEntry {
  readonly keys: Uint8Array;
  readonly entry: number;
}

const rowNumbers = new ByteSink();

/** Every row must start within the first 64 KiB of its block. */
export class BlockBuilder {
  /** Write a row's postings here after {@link addRow}. */
  readonly sink = new ByteSink(8192);
  /** The offset in `sink.memory` of the last row, which stays readable after {@link finish}, and its log index. */
  lastStart = 0;
  lastIndex = 0;
  private readonly starts: number[] = [];
  private postingsStart = 0;

  get rows(): number {
    return this.starts.length;
  }

  /** The size of the last row's postings. */
  get postingBytes(): number {
    return this.sink.byteLength - this.postingsStart;
  }

  /** A copy of the last row's key, as an entry. */
  get lastEntry(): Buffer {
    return copyOfKey(this.sink.memory, this.lastStart);
  }

  /** The block must have a row. */
  endsWithKey(keys: Uint8Array, entry: number): boolean {
    return haveSameKey(this.sink.memory, this.lastStart, keys, entry);
  }

  /** Whether a query that reads the last row's key is likely to read this one too. */
  isRelatedTo(keys: Uint8Array, entry: number): boolean {
    const { memory } = this.sink;
    const start = this.lastStart + 2;
    const length = relatedLength(memory, start, keyEnd(memory, this.lastStart));
    if (length === undefined || entry + 2 + length > keyEnd(keys, entry)) return false;
    for (let at = length - 1; at >= 0; at--) if (memory[start + at] !== keys[entry + 2 + at]) return false;
    return true;
  }

  /** Starts a row with the key of an entry. */
  addRow(keys: Uint8Array, entry: number, index: number, offset: number, count: number): void {
    const { sink } = this;
    this.lastStart = sink.byteLength;
    this.starts.push(this.lastStart);
    sink.append(keys, entry, keyEnd(keys, entry));
    sink.varint(index);
    sink.varint(offset);
    sink.varint(count);
    this.postingsStart = sink.byteLength;
    this.lastIndex = index;
  }

  /** Raises the numbers of the last row, after it has received further postings. */
  updateRow(index: number, offset: number, count: number): void {
    const { sink } = this;
    const start = keyEnd(sink.memory, this.lastStart);
    rowNumbers.clear();
    rowNumbers.varint(index);
    rowNumbers.varint(offset);
    rowNumbers.varint(count);
    sink.replace(start, this.postingsStart, rowNumbers);
    this.postingsStart = start + rowNumbers.byteLength;
    this.lastIndex = index;
  }

  /**
   * Appends the block to `target` and starts the next one. `next` is the first row of the next leaf. Returns the
   * block's size before compression.
   */
  finish(target: ByteSink, seed: number, next: KeyedEntry | undefined, mayCompress: boolean): number {
    const { sink, starts } = this;
    for (const start of starts) sink.uint16(start);
    const nextKeyStart = sink.byteLength;
    if (next !== undefined) sink.append(next.keys, next.entry + 2, keyEnd(next.keys, next.entry));
    sink.uint16(sink.byteLength - nextKeyStart);
    sink.uint16(starts.length);
    const plain = sink.bytes;
    const compressed = mayCompress ? compressSync(plain, SNAPPY_OPTIONS) : plain;
    const content = compressed.byteLength <= COMPRESSED_SHARE * plain.byteLength ? compressed : plain;
    const start = target.byteLength;
    target.appendAll(content);
    target.varint(content === plain ? ENCODINGS.plain : ENCODINGS.snappy);
    appendChecksum(target, start, seed);
    sink.clear();
    starts.length = 0;
    return plain.byteLength;
  }
}
