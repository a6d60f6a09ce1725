import type { ByteSink } from '../../../base/index.ts';
import { holdsCopies, KEY_KINDS, mayRepeatRecord } from '../keys/keys.ts';
import { appendChecksum, type Block, BlockBuilder, blockSeed, type KeyedEntry } from './block.ts';
import { copyOfKey, haveSameKey, keyAt, keyEnd } from './entries.ts';
import type { FileRange, TreeLayout } from './folder.ts';
import { KeyedPostings } from './keyed-postings.ts';

/** A key with more postings than fit here continues in another row. */
const ROW_BYTES = 1024;
/**
 * A lookup reads, verifies and decompresses a leaf in each run, so leaves are small. A leaf ends before the next
 * unrelated key once it has reached the size `unrelated`, before any new key at the size `key`, and before any row at
 * the size `row`. A small aggregate is therefore rarely split across leaves.
 */
const LEAF_BYTES = { unrelated: 2048, key: 4096, row: 8192 };
/** The sizes for compressed leaves, which take about as much space on disk. */
const COMPRESSED_LEAF_BYTES = { unrelated: 4096, key: 8192, row: 12_288 };
const INNER_BYTES = 4096;
/** The minimum number of rows in an inner block, which keeps the tree shallow if keys are long. */
const INNER_ROWS_MIN = 8;
/**
 * Lists of ids count this many times toward the size of a file. They are dense, and one event is in several of them, so
 * they would otherwise dominate the cost of a purge.
 */
const ID_LIST_WEIGHT = 8;
const NO_KEY: Buffer = Buffer.alloc(2);

export interface FileOptions {
  readonly seed: number;
  readonly compresses: boolean;
}

/** How the keys with the same first byte are stored. */
interface Kind {
  readonly byte: number;
  readonly weight: number;
  readonly mayRepeatRecord: boolean;
  readonly compresses: boolean;
  readonly leafBytes: typeof LEAF_BYTES;
}

/** Writes the B-tree of one file bottom-up, with one block per level in memory. */
export class FileWriter {
  /** The size that decides where a file ends. */
  weightedBytes = 0;
  private plainBytes = 0;
  /** Receives the blocks. Its owner may take them out between any two calls. */
  private readonly output: ByteSink;
  private readonly options: FileOptions;
  private readonly leaf = new BlockBuilder();
  /** One builder per tree level, starting with the leaf. */
  private readonly levels = [this.leaf];
  private size = 0;
  private hasUnlistedTags = false;
  private hasLinks = false;
  /** The kind of the last key. */
  private kind: Kind;
  /** The last row. While it `isOutdated`, the leaf has the numbers of its first posting. */
  private readonly row = { index: 0, eventsBefore: 0, count: 0, isOutdated: false };
  /** The last key of the leaf that {@link addLeaf} added last, as an entry. */
  private previousKey = NO_KEY;
  private readonly range = { firstKey: '', firstIndex: 0, minIndex: 0, maxIndex: 0 };

  constructor(output: ByteSink, options: FileOptions) {
    this.output = output;
    this.options = options;
    this.kind = kindOf(0, options);
  }

  /** Calls must be ordered by key and then by log index. */
  add(postings: KeyedPostings): void {
    const { row, leaf } = this;
    const { keys, entry, start, end, index, count } = postings;
    const isSameKey = this.endsWithKey(postings);
    // A link key can have several postings for one record. Cursors find them all only if they share a row.
    const joinsRow =
      isSameKey &&
      leaf.rows > 0 &&
      (leaf.postingBytes + end - start <= ROW_BYTES ||
        (this.kind.mayRepeatRecord && postings.firstIndex === row.index));
    const previous = this.kind;
    this.note(postings, isSameKey);
    if (joinsRow) {
      row.count += count;
      row.isOutdated = true;
    } else {
      this.finishRow();
      if (this.endsBefore(postings, isSameKey)) this.finishChild(0, postings, previous.compresses);
      row.eventsBefore = isSameKey ? row.eventsBefore + row.count : 0;
      row.count = count;
      leaf.addRow(keys, entry, index, row.eventsBefore, count);
    }
    row.index = index;
    leaf.sink.append(postings.bytes, start, end);
  }

  /** Whether the postings start with the key and the record with which the file ends so far. */
  endsWithRecord(postings: KeyedPostings): boolean {
    return postings.firstIndex === this.row.index && this.endsWithKey(postings);
  }

  /**
   * Adds a leaf of another file without encoding it again. The next key that is added must be the leaf's `nextKey`.
   * Returns false, and adds nothing, if the leaf counts events of its first key that this file lacks.
   */
  addLeaf(leaf: Block): boolean {
    const { row, output } = this;
    const { stored, bytes } = leaf;
    const postings = new KeyedPostings().atRow(leaf, 0);
    const isSameKey = this.endsWithKey(postings);
    if (stored === undefined || leaf.row(0).offset !== (isSameKey ? row.eventsBefore + row.count : 0)) return false;
    this.finishRow();
    if (this.leaf.rows > 0) this.finishChild(0, postings, this.kind.compresses);
    const offset = this.size;
    const start = output.byteLength;
    output.appendAll(stored);
    appendChecksum(output, start, blockSeed(this.options.seed, offset));
    this.size += output.byteLength - start;
    this.plainBytes += bytes.byteLength;
    this.note(postings, isSameKey);
    for (let at = 1; at < leaf.rows; at++)
      this.note(postings.atRow(leaf, at), haveSameKey(bytes, leaf.startOf(at - 1), bytes, postings.entry));
    const last = leaf.row(leaf.rows - 1);
    row.index = last.index;
    row.eventsBefore = last.offset;
    row.count = last.count;
    this.previousKey = copyOfKey(bytes, postings.entry);
    this.addChild(1, this.previousKey, 0, last.index, offset);
    return true;
  }

  finish(): { readonly layout: TreeLayout; readonly range: FileRange } {
    const { row, leaf, kind, hasUnlistedTags, hasLinks } = this;
    const lastKey = keyAt(leaf.rows > 0 ? leaf.lastEntry : this.previousKey, 0);
    this.finishRow();
    let height = 0;
    for (; height < this.levels.length - 1; height++)
      if (this.builder(height).rows > 0) this.finishChild(height, undefined, height === 0 && kind.compresses);
    const rootOffset = this.finishBlock(height, undefined, height === 0 && kind.compresses);
    return {
      layout: { height, rootOffset, bytes: this.size, plainBytes: this.plainBytes, hasUnlistedTags, hasLinks },
      range: { ...this.range, lastKey, lastIndex: row.index, lastKeyEvents: row.eventsBefore + row.count },
    };
  }

  private endsWithKey({ keys, entry }: KeyedPostings): boolean {
    return this.leaf.rows > 0 ? this.leaf.endsWithKey(keys, entry) : haveSameKey(this.previousKey, 0, keys, entry);
  }

  /** Accounts for postings in what {@link finish} reports. */
  private note({ keys, entry, start, end, firstIndex, index }: KeyedPostings, isSameKey: boolean): void {
    const { range } = this;
    let keyBytes = 0;
    if (!isSameKey) {
      const byte = keys[entry + 2] ?? 0;
      keyBytes = keyEnd(keys, entry) - entry - 2;
      if (byte !== this.kind.byte) this.kind = kindOf(byte, this.options);
      if (byte === KEY_KINDS.link) this.hasLinks = true;
      if (byte === KEY_KINDS.tag && keyBytes === 1) this.hasUnlistedTags = true;
    }
    if (this.weightedBytes === 0) {
      Object.assign(range, { firstKey: keyAt(keys, entry), firstIndex, minIndex: firstIndex });
      keyBytes = 0;
    }
    this.weightedBytes += this.kind.weight * (end - start + keyBytes);
    if (firstIndex < range.minIndex) range.minIndex = firstIndex;
    if (index > range.maxIndex) range.maxIndex = index;
  }

  private finishRow(): void {
    const { row } = this;
    if (row.isOutdated) this.leaf.updateRow(row.index, row.eventsBefore, row.count);
    row.isOutdated = false;
  }

  /** Whether the leaf ends before a new row. A large row gets a separate leaf, so that other lookups do not read it. */
  private endsBefore({ keys, entry, start, end }: KeyedPostings, isSameKey: boolean): boolean {
    const { byteLength } = this.leaf.sink;
    const sizes = this.kind.leafBytes;
    if (byteLength >= sizes.row || (byteLength > 0 && end - start >= LEAF_BYTES.row)) return true;
    if (byteLength < sizes.unrelated || isSameKey) return false;
    return byteLength >= sizes.key || !this.leaf.isRelatedTo(keys, entry);
  }

  private builder(level: number): BlockBuilder {
    this.levels[level] ??= new BlockBuilder();
    return this.levels[level];
  }

  private finishChild(level: number, next?: KeyedEntry, mayCompress = false): void {
    const child = this.builder(level);
    const offset = this.finishBlock(level, next, mayCompress);
    this.addChild(level + 1, child.sink.memory, child.lastStart, child.lastIndex, offset);
  }

  /** Adds the block that was written last to its parent, under the key and log index of its last row. */
  private addChild(level: number, keys: Uint8Array, entry: number, index: number, offset: number): void {
    const length = this.size - offset;
    const parent = this.builder(level);
    if (parent.sink.byteLength >= INNER_BYTES && parent.rows >= INNER_ROWS_MIN) this.finishChild(level);
    parent.addRow(keys, entry, index, offset, length);
  }

  /** Returns the block's offset. */
  private finishBlock(level: number, next: KeyedEntry | undefined, mayCompress: boolean): number {
    const { output, size: offset } = this;
    const start = output.byteLength;
    this.plainBytes += this.builder(level).finish(output, blockSeed(this.options.seed, offset), next, mayCompress);
    this.size += output.byteLength - start;
    return offset;
  }
}

function kindOf(byte: number, options: FileOptions): Kind {
  const key = String.fromCharCode(byte);
  // Idempotency keys are hashes, which gain little from compression. Every keyed append looks one up in each run.
  const isWorthCompressing = byte !== KEY_KINDS.idempotency;
  // Only purges read back references.
  const compresses = byte === KEY_KINDS.backReference || (options.compresses && isWorthCompressing);
  return {
    byte,
    weight: holdsCopies(byte) || byte === KEY_KINDS.idempotency ? 1 : ID_LIST_WEIGHT,
    mayRepeatRecord: mayRepeatRecord(key),
    compresses,
    leafBytes: compresses ? COMPRESSED_LEAF_BYTES : LEAF_BYTES,
  };
}
