import { ByteSink, ByteSource } from '../../../base/index.js';
import { areRelated, holdsCopies, isLinkKey, KEY_KINDS, mayRepeatRecord, UNLISTED_TAGS } from '../keys/keys.js';
import type { IndexFormat } from '../keys/posting.js';
import { appendChecksum, type Block, BlockBuilder, blockSeed, type Row } from './block.js';
import type { IndexOutput, TreeLayout } from './folder.js';

/** A key with more postings than fit here continues in another row. */
const ROW_BYTES = 1024;
/**
 * A lookup reads, verifies and decompresses a leaf in each run, so leaves are small. A leaf ends before the next
 * unrelated key once it has reached the size `unrelated`, before any new key at the size `key`, and before any row at
 * the size `row`. A small aggregate is therefore rarely split across leaves.
 */
const LEAF_BYTES = { unrelated: 2048, key: 4096, row: 8192 };
/** The sizes for compressed leaves of format 3, which take about as much space on disk. */
const COMPRESSED_LEAF_BYTES = { unrelated: 4096, key: 8192, row: 12_288 };
const INNER_BYTES = 4096;
/** The minimum number of rows in an inner block, which keeps the tree shallow if keys are long. */
const INNER_ROWS_MIN = 8;
const WRITE_BYTES = 128 * 1024;

export interface FileOptions {
  readonly format: IndexFormat;
  readonly seed: number;
  /** The position of the first block. */
  readonly start: number;
  readonly compresses: boolean;
}

/** Writes the B-tree of one file bottom-up, with one block per level in memory. */
export class FileWriter {
  private plainBytes: number;
  private readonly output: IndexOutput;
  private readonly options: FileOptions;
  /** One builder per tree level, starting with the leaf. */
  private readonly levels = [new BlockBuilder()];
  private readonly unwritten = new ByteSink();
  private writtenBytes: number;
  private hasUnlistedTags = false;
  private hasLinks = false;
  private readonly row = { key: '', index: 0, eventsBefore: 0, count: 0, postings: new ByteSink() };

  constructor(output: IndexOutput, options: FileOptions) {
    this.output = output;
    this.options = options;
    this.writtenBytes = options.start;
    this.plainBytes = options.start;
  }

  /** Adds encoded postings. Calls must be ordered by key and then by log index. */
  add(key: string, source: Uint8Array, { index, count, start, end }: Omit<Row, 'offset'>): void {
    const { row } = this;
    const isSameKey = key === row.key;
    const isFull = row.postings.byteLength + end - start > ROW_BYTES;
    // A link key can have several postings for one record. Cursors find them all only if they share a row.
    if (!isSameKey || (isFull && !(mayRepeatRecord(key) && new ByteSource(source, start).varint() === row.index))) {
      this.finishRow();
      row.eventsBefore = isSameKey ? row.eventsBefore + row.count : 0;
      row.key = key;
      row.count = 0;
    }
    row.index = index;
    row.count += count;
    row.postings.append(source, start, end);
  }

  /**
   * Adds a leaf of another file without encoding it again. The next key that is added must be the leaf's `nextKey`.
   * Returns false, and adds nothing, if the leaf counts events of its first key that this file lacks.
   */
  addLeaf(leaf: Block): boolean {
    const { row, unwritten } = this;
    const { stored } = leaf;
    const firstKey = leaf.key(0);
    const eventsBefore = firstKey === row.key ? row.eventsBefore + row.count : 0;
    if (stored === undefined || leaf.row(0).offset !== eventsBefore) return false;
    this.finishRow();
    if (this.builder(0).rows > 0) this.finishChild(0, firstKey);
    const [offset, start] = [this.size, unwritten.byteLength];
    unwritten.append(stored, 0, stored.byteLength);
    appendChecksum(unwritten, start, blockSeed(this.options.seed, offset));
    this.plainBytes += leaf.bytes.byteLength;
    const last = leaf.row(leaf.rows - 1);
    row.key = leaf.key(leaf.rows - 1);
    if (firstKey <= UNLISTED_TAGS && UNLISTED_TAGS <= row.key) this.hasUnlistedTags = true;
    if (firstKey.charCodeAt(0) <= KEY_KINDS.link && KEY_KINDS.link <= row.key.charCodeAt(0))
      for (let at = 0; at < leaf.rows && !this.hasLinks; at++) if (isLinkKey(leaf.key(at))) this.hasLinks = true;
    row.eventsBefore = last.offset + last.count;
    row.count = 0;
    this.addChild(1, row.key, last.index, offset);
    return true;
  }

  finish(): TreeLayout {
    this.finishRow();
    let height = 0;
    for (; height < this.levels.length - 1; height++) if (this.builder(height).rows > 0) this.finishChild(height);
    const rootOffset = this.finishBlock(height);
    this.write();
    const { writtenBytes: bytes, plainBytes, hasUnlistedTags, hasLinks } = this;
    return { height, rootOffset, bytes, plainBytes, hasUnlistedTags, hasLinks };
  }

  private get size(): number {
    return this.writtenBytes + this.unwritten.byteLength;
  }

  private finishRow(): void {
    const { key, index, eventsBefore, count, postings } = this.row;
    if (count === 0) return;
    if (key === UNLISTED_TAGS) this.hasUnlistedTags = true;
    if (isLinkKey(key)) this.hasLinks = true;
    const leaf = this.builder(0);
    const sizes = this.options.format === 3 && this.compresses(key) ? COMPRESSED_LEAF_BYTES : LEAF_BYTES;
    if (endsBefore(leaf, key, postings.byteLength, sizes)) this.finishChild(0, key);
    leaf.addRow(key, index, eventsBefore, count);
    postings.moveTo(leaf.sink);
  }

  private builder(level: number): BlockBuilder {
    this.levels[level] ??= new BlockBuilder();
    return this.levels[level];
  }

  private finishChild(level: number, nextKey = ''): void {
    const { lastKey, lastIndex } = this.builder(level);
    this.addChild(level + 1, lastKey, lastIndex, this.finishBlock(level, nextKey));
  }

  /** Adds the block that was written last to its parent. */
  private addChild(level: number, lastKey: string, lastIndex: number, offset: number): void {
    const length = this.size - offset;
    const parent = this.builder(level);
    if (parent.sink.byteLength >= INNER_BYTES && parent.rows >= INNER_ROWS_MIN) this.finishChild(level);
    parent.addRow(lastKey, lastIndex, offset, length);
    if (this.unwritten.byteLength >= WRITE_BYTES) this.write();
  }

  /** Returns the block's offset. */
  private finishBlock(level: number, nextKey = ''): number {
    const offset = this.size;
    const builder = this.builder(level);
    const mayCompress = level === 0 && this.compresses(builder.lastKey);
    this.plainBytes += builder.finish(this.unwritten, blockSeed(this.options.seed, offset), nextKey, mayCompress);
    return offset;
  }

  /** Idempotency keys are hashes, which gain little from compression. Every keyed append looks one up in each run. */
  private compresses(key: string): boolean {
    const { compresses, format } = this.options;
    // Only purges read back references.
    if (key.charCodeAt(0) === KEY_KINDS.backReference) return true;
    return compresses && (format === 2 ? holdsCopies(key) : key.charCodeAt(0) !== KEY_KINDS.idempotency);
  }

  private write(): void {
    this.output.write(this.unwritten.bytes, this.writtenBytes);
    this.writtenBytes = this.size;
    this.unwritten.clear();
  }
}

/** A large row gets a separate leaf, so that lookups of its neighbors do not read it. */
function endsBefore(
  { sink: { byteLength }, lastKey }: BlockBuilder,
  key: string,
  rowBytes: number,
  sizes: typeof LEAF_BYTES,
): boolean {
  if (byteLength >= sizes.row || (byteLength > 0 && rowBytes >= LEAF_BYTES.row)) return true;
  if (byteLength < sizes.unrelated || key === lastKey) return false;
  return byteLength >= sizes.key || !areRelated(lastKey, key);
}
