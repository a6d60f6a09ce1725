import { firstWhere, present } from '../../../base/index.ts';
import { Block, blockSeed, CHECKSUM_BYTES, type Row, verified } from './block.ts';
import type { FileEntry, IndexFolder } from './folder.ts';

/** Limits the memory that the cached blocks of all runs use. */
export interface BlockCache {
  /** Adds a block to a file's `cached`, and removes it again later. */
  keep(cached: Map<number, Block>, offset: number, block: Block, isLeaf: boolean): void;
  evict(cached: Map<number, Block>): void;
}

/** A pass over all leaves reads this much at a time. */
const READ_AHEAD_BYTES = 256 * 1024;

/** A leaf that has not been verified or decompressed. */
export interface StoredLeaf {
  readonly stored: Uint8Array;
  readonly offset: number;
}

export interface RunSource extends Pick<IndexFolder, 'read'> {
  /**
   * Frees a chunk of leaves, at the latest once two further chunks have been read. Set it only for a single pass that
   * keeps no older leaf than the previous one.
   */
  readonly free?: (bytes: Uint8Array) => void;
}

/** An immutable B-tree of sorted keys and their postings, like an SSTable. */
export class RunFile {
  readonly name: string;
  readonly entry: FileEntry;
  /** Verified blocks by offset. Most files of a large index never need the map. */
  private cached: Map<number, Block> | undefined;
  /** Undefined if no block is to be cached. */
  private cache: BlockCache | undefined;
  private readonly folder: RunSource;
  /** The chunks that `folder.free` has not been called for, oldest first. */
  private readonly chunks: Uint8Array[] = [];

  constructor(folder: RunSource, entry: FileEntry, cache?: BlockCache) {
    this.folder = folder;
    this.name = entry.name;
    this.entry = entry;
    this.cache = cache;
  }

  /** Evicts the cached blocks. A query that still reads the file does not cache them again. */
  release(): void {
    if (this.cached !== undefined) this.cache?.evict(this.cached);
    this.cache = undefined;
  }

  /** Returns a promise only if the read must wait for the disk. */
  block(offset: number, length: number, isLeaf: boolean): Block | Promise<Block> {
    const known = this.cached?.get(offset);
    if (known !== undefined) return known;
    const stored = this.folder.read(this.name, offset, length);
    if (stored instanceof Promise) return stored.then((bytes) => this.remember(bytes, offset, isLeaf));
    return this.remember(stored, offset, isLeaf);
  }

  /** Every leaf, in order. */
  async *leaves(): AsyncGenerator<Block, void, undefined> {
    for await (const chunk of this.leafChunks()) yield* this.leavesIn(chunk);
  }

  /** Checks the checksum of every block. */
  async verify(): Promise<void> {
    for await (const chunk of this.leafChunks())
      for (const { stored, offset } of chunk) verified(stored, blockSeed(this.entry.seed, offset), this.name);
  }

  /** Decodes the leaves of a chunk, one at a time. */
  *leavesIn(chunk: readonly StoredLeaf[]): Generator<Block, void, undefined> {
    for (const { stored, offset } of chunk) {
      const leaf = this.decode(stored, offset);
      leaf.stored = stored.subarray(0, -CHECKSUM_BYTES);
      if (leaf.rows > 0) yield leaf;
    }
  }

  /** Every leaf, in order. The leaves of one chunk come from one read. */
  async *leafChunks(
    offset = this.entry.rootOffset,
    length = this.entry.bytes - offset,
    height = this.entry.height,
  ): AsyncGenerator<StoredLeaf[], void, undefined> {
    const stored = await this.folder.read(this.name, offset, length);
    if (height === 0) {
      yield [{ stored, offset }];
      return;
    }
    const block = this.decode(stored, offset);
    const children = Array.from({ length: block.rows }, (_, at) => block.row(at));
    if (height > 1) for (const child of children) yield* this.leafChunks(child.offset, child.count, height - 1);
    else while (children.length > 0) yield await this.takeChunk(children);
  }

  /** Frees the chunks that have been read, except for the `kept` newest. Their leaves become unusable. */
  freeChunks(kept = 0): void {
    for (const chunk of this.chunks.splice(0, this.chunks.length - kept)) this.folder.free?.(chunk);
  }

  /** Reads the first leaves of a list, and removes them from it. */
  private async takeChunk(leaves: Row[]): Promise<StoredLeaf[]> {
    const start = leaves[0]?.offset ?? 0;
    const fitting = firstWhere(leaves, ({ offset, count }) => offset + count - start > READ_AHEAD_BYTES);
    const taken = leaves.splice(0, Math.max(1, fitting));
    const last = present(taken.at(-1), 'no leaves to read');
    const bytes = await this.folder.read(this.name, start, last.offset + last.count - start);
    if (this.folder.free !== undefined) this.chunks.push(bytes);
    this.freeChunks(2);
    return taken.map(({ offset, count }) => ({
      offset,
      stored: bytes.subarray(offset - start, offset - start + count),
    }));
  }

  private decode(stored: Uint8Array, offset: number): Block {
    return Block.open(stored, blockSeed(this.entry.seed, offset), this.name);
  }

  private remember(stored: Uint8Array, offset: number, isLeaf: boolean): Block {
    const block = this.decode(stored, offset);
    this.cached ??= new Map();
    if (!this.cached.has(offset)) this.cache?.keep(this.cached, offset, block, isLeaf);
    return block;
  }
}

/** The leaves of consecutive files, one read at a time. Those of a chunk become unusable with the next chunk. */
export async function* chunksOf(
  folder: RunSource,
  files: readonly FileEntry[],
): AsyncGenerator<Generator<Block, void, undefined>, void> {
  for (const entry of files) {
    const file = new RunFile(folder, entry);
    for await (const chunk of file.leafChunks()) {
      yield file.leavesIn(chunk);
      file.freeChunks();
    }
  }
}
