import { asciiText, ByteSink, firstWhere, present } from '../../base/index.js';
import type { LogTail } from '../../wire/index.js';
import { appendChecksum, Block, CHECKSUM_BYTES, type Row, verified } from './block.js';
import { IndexFault, type IndexFolder } from './folder.js';
import type { Coverage, IndexFormat, IndexPart } from './posting.js';
import { RunCursor } from './run-cursor.js';
import { Shapes } from './shapes.js';

/** The part of a log that a run covers. */
export interface RunCoverage extends Coverage {
  readonly format: IndexFormat;
  readonly incarnation: string;
}

export interface RunHeader extends RunCoverage {
  /** The number of levels above the leaves. */
  readonly height: number;
  /** The root is the last block of the file. */
  readonly rootOffset: number;
  readonly bytes: number;
  /** The approximate size without compression. */
  readonly plainBytes: number;
  /** Default: true. */
  readonly hasUnlistedTags?: boolean;
  readonly hasLinks?: true | undefined;
}

/** The header is JSON, padded with spaces and followed by its CRC-32. */
export const HEADER_BYTES = 512;

/**
 * The extension of run files. Release 0.2.0 deletes these files and builds its own index, just as this release deletes
 * the `.keys` files of 0.2.0.
 */
const RUN_EXTENSION = '.run';

export function runName({ after, tail, purgedThrough }: Coverage): string {
  return `${after}-${tail.index}-${purgedThrough}${RUN_EXTENSION}`;
}

export function isRunName(name: string): boolean {
  return name.endsWith(RUN_EXTENSION);
}

/** Orders runs by their start. Among those with the same start, the one that has replaced the others comes first. */
export function compareRuns(left: Coverage, right: Coverage): number {
  return left.after - right.after || right.tail.index - left.tail.index || right.purgedThrough - left.purgedThrough;
}

export function encodeHeader(header: RunHeader): Uint8Array {
  const sink = new ByteSink(HEADER_BYTES);
  sink.latin1(JSON.stringify(header).padEnd(HEADER_BYTES - 4));
  appendChecksum(sink, 0, 0);
  return sink.bytes;
}

/** Ties a block's checksum to its run and position, so that a misplaced block is detected. */
export function blockSeed({ after, tail, purgedThrough }: RunCoverage, offset: number): number {
  return (tail.checksum ^ Math.imul(after, 0x9e3779b1) ^ Math.imul(purgedThrough, 0x85ebca6b) ^ offset) >>> 0;
}

/** Limits the memory that the cached blocks of all runs use. */
export interface BlockCache {
  /** Adds a block to a run's `cached`, and removes it again later. */
  keep(cached: Map<number, Block>, offset: number, block: Block, isLeaf: boolean): void;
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
   * Frees a chunk of leaves, once two further chunks have been read. Set it only for a single pass that keeps no older
   * leaf than the previous one.
   */
  readonly free?: (bytes: Uint8Array) => void;
}

/** A run: an immutable file of sorted keys and their postings, like an SSTable. */
export class Run implements IndexPart {
  readonly name: string;
  readonly header: RunHeader;
  readonly after: number;
  readonly tail: LogTail;
  readonly firstCounter: number;
  /**
   * The log index of the last erasure that this run is free of. It exceeds the value in the header if a later purge
   * found nothing to remove.
   */
  purgedThrough: number;
  /** Verified blocks by offset. */
  readonly cached = new Map<number, Block>();
  /** Undefined if no block is to be cached. */
  cache: BlockCache | undefined;
  private readonly folder: RunSource;
  private knownShapes: Shapes | undefined;
  /** The chunks that `folder.free` has not been called for, oldest first. */
  private readonly chunks: Uint8Array[] = [];

  private constructor(folder: RunSource, name: string, header: RunHeader, cache?: BlockCache) {
    this.folder = folder;
    this.name = name;
    this.header = header;
    this.after = header.after;
    this.tail = header.tail;
    this.firstCounter = header.firstCounter;
    this.purgedThrough = header.purgedThrough;
    this.cache = cache;
  }

  static async open(folder: RunSource, name: string, cache?: BlockCache): Promise<Run> {
    const json = asciiText(verified(await folder.read(name, 0, HEADER_BYTES), 0, name));
    const header = JSON.parse(json) as RunHeader;
    const { format } = header;
    if (format !== 2 && format !== 3) throw new IndexFault('corrupt', `${name} has the unknown format ${format}`);
    if (name !== runName(header)) throw new IndexFault('corrupt', `${name} has the content of ${runName(header)}`);
    return new Run(folder, name, header, cache);
  }

  get format(): IndexFormat {
    return this.header.format;
  }

  get hasUnlistedTags(): boolean {
    return this.header.hasUnlistedTags ?? true;
  }

  get hasLinks(): boolean {
    return this.header.hasLinks === true;
  }

  shapes(): Shapes | Promise<Shapes> {
    return this.knownShapes ?? this.readShapes();
  }

  private async readShapes(): Promise<Shapes> {
    this.knownShapes = await Shapes.read(this.cursor(), this);
    return this.knownShapes;
  }

  cursor(): RunCursor {
    return new RunCursor(this);
  }

  /** Returns a promise only if the read must wait for the disk. */
  block(offset: number, length: number, isLeaf: boolean): Block | Promise<Block> {
    const known = this.cached.get(offset);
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
      for (const { stored, offset } of chunk) verified(stored, blockSeed(this.header, offset), this.name);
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
    offset = this.header.rootOffset,
    length = this.header.bytes - offset,
    height = this.header.height,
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

  /** Reads the first leaves of a list, and removes them from it. */
  private async takeChunk(leaves: Row[]): Promise<StoredLeaf[]> {
    const start = leaves[0]?.offset ?? 0;
    const fitting = firstWhere(leaves, ({ offset, count }) => offset + count - start > READ_AHEAD_BYTES);
    const taken = leaves.splice(0, Math.max(1, fitting));
    const last = present(taken.at(-1), 'no leaves to read');
    const bytes = await this.folder.read(this.name, start, last.offset + last.count - start);
    const unused = this.folder.free !== undefined && this.chunks.push(bytes) > 2 ? this.chunks.shift() : undefined;
    if (unused !== undefined) this.folder.free?.(unused);
    return taken.map(({ offset, count }) => ({
      offset,
      stored: bytes.subarray(offset - start, offset - start + count),
    }));
  }

  private decode(stored: Uint8Array, offset: number): Block {
    return Block.open(stored, blockSeed(this.header, offset), this.name);
  }

  private remember(stored: Uint8Array, offset: number, isLeaf: boolean): Block {
    const block = this.decode(stored, offset);
    if (!this.cached.has(offset)) this.cache?.keep(this.cached, offset, block, isLeaf);
    return block;
  }
}
