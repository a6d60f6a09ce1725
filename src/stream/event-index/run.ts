import { asciiText, ByteSink, LIMITS } from '../../base/index.js';
import type { LogTail } from '../../wire/index.js';
import { appendChecksum, Block, verified } from './block.js';
import { IndexFault, type IndexFolder } from './folder.js';
import type { IndexPart } from './posting.js';
import { RunCursor } from './run-cursor.js';

/** The part of a log that a run covers. */
export interface RunCoverage extends Omit<IndexPart, 'cursor'> {
  readonly incarnation: string;
}

export interface RunHeader extends RunCoverage {
  /** The number of levels above the leaves. */
  readonly height: number;
  /** The root is the last block of the file. */
  readonly rootOffset: number;
  readonly bytes: number;
}

const RUN_FORMAT = 1;
/** The header is JSON, padded with spaces and followed by its CRC-32. */
export const HEADER_BYTES = 512;

export function encodeHeader(header: RunHeader): Uint8Array {
  const sink = new ByteSink(HEADER_BYTES);
  sink.latin1(JSON.stringify({ format: RUN_FORMAT, ...header }).padEnd(HEADER_BYTES - 4));
  appendChecksum(sink, 0, 0);
  return sink.bytes;
}

/** Ties a block's checksum to its run and position, so that a misplaced block is detected. */
export function blockSeed({ after, tail }: RunCoverage, offset: number): number {
  return (tail.checksum ^ Math.imul(after, 0x9e3779b1) ^ offset) >>> 0;
}

/** Limits the memory that the cached blocks of all runs use. */
export interface BlockBudget {
  charge(run: Run, bytes: number): void;
}

/** The memory overhead of a cached block's JavaScript objects. */
const BLOCK_OVERHEAD_BYTES = 300;

/** An immutable file of sorted keys and their postings. */
export class Run implements IndexPart {
  readonly name: string;
  readonly header: RunHeader;
  readonly after: number;
  readonly tail: LogTail;
  readonly copyEnd: number;
  /** Verified blocks by offset. */
  readonly cached = new Map<number, Block>();
  private readonly folder: Pick<IndexFolder, 'read'>;
  private readonly budget: BlockBudget | undefined;

  private constructor(folder: Run['folder'], name: string, header: RunHeader, budget?: BlockBudget) {
    this.folder = folder;
    this.name = name;
    this.header = header;
    this.after = header.after;
    this.tail = header.tail;
    this.copyEnd = header.copyEnd;
    this.budget = budget;
  }

  /** Without a budget, no block is cached. */
  static async open(folder: Run['folder'], name: string, budget?: BlockBudget): Promise<Run> {
    const json = asciiText(verified(await folder.read(name, 0, HEADER_BYTES), 0, name));
    const { format, ...header } = JSON.parse(json) as RunHeader & { readonly format: number };
    if (format !== RUN_FORMAT) throw new IndexFault('corrupt', `${name} has the unknown format ${format}`);
    return new Run(folder, name, header, budget);
  }

  cursor(): RunCursor {
    return new RunCursor(this);
  }

  async load(offset: number, length: number, isLeaf: boolean): Promise<Block> {
    const { folder, name, header, budget } = this;
    const bytes = verified(await folder.read(name, offset, length), blockSeed(header, offset), name);
    // The leaves of a large run would evict each other; the operating system caches them.
    if (budget === undefined || (isLeaf && header.bytes > LIMITS.indexCacheBytes / 8)) return new Block(bytes);
    // A view would retain the whole buffer pool that it was read into.
    const block = new Block(Buffer.from(new Uint8Array(bytes).buffer));
    if (this.cached.has(offset)) return block;
    this.cached.set(offset, block);
    budget.charge(this, length + BLOCK_OVERHEAD_BYTES);
    return block;
  }

  /** Every leaf, in order. */
  async *leaves(
    offset = this.header.rootOffset,
    length = this.header.bytes - offset,
    height = this.header.height,
  ): AsyncGenerator<Block, void, undefined> {
    const block = await this.load(offset, length, height === 0);
    if (height === 0 && block.rows > 0) yield block;
    for (let at = 0; height > 0 && at < block.rows; at++) {
      const child = block.row(at);
      yield* this.leaves(child.offset, child.count, height - 1);
    }
  }
}
