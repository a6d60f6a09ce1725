import { crc32 } from 'node:zlib';
import { runSliced } from '../../async/index.js';
import { present } from '../../base/index.js';
import type { Event } from '../../event/index.js';
import type { LogTail } from '../../wire/index.js';
import { verified } from './block.js';
import type { IndexBudget } from './budget.js';
import { CopyFiles } from './copy-files.js';
import { readCopy } from './event-copy.js';
import { IndexFault, type IndexFolder } from './folder.js';
import { MemoryTable } from './memory-table.js';
import { bytesOf, mergeRuns, runsToMerge } from './merge.js';
import type { IndexPart, Posting } from './posting.js';
import { Run } from './run.js';
import { RunWriter } from './run-writer.js';

export interface TreeOptions {
  readonly folder: IndexFolder;
  readonly budget: IndexBudget;
  readonly incarnation: string;
}

/** The log that stored runs must match. */
export interface LogHistory {
  readonly begin: LogTail;
  /** Whether the log contains this record, with the same history before it. */
  contains(tail: LogTail): Promise<boolean>;
}

const FLUSH_FILE = 'flush.tmp';
const MERGE_FILE = 'merge.tmp';
/** A smaller merge takes less time than starting a thread. */
const THREAD_MERGE_BYTES = 1024 * 1024;

/**
 * The log-structured merge tree of one stream. Its parts cover the log without a gap: first the runs, then the table
 * that is being flushed, then the active table. There is no manifest: a run gets its name once it is durable, and
 * {@link load} deletes the runs that a wider one covers.
 */
export class IndexTree {
  runs: readonly Run[];
  frozen: MemoryTable | undefined;
  active: MemoryTable;
  /** Changes whenever files are deleted, which can make a concurrent query fail. */
  version = 0;
  private readonly options: TreeOptions;
  private readonly copies: CopyFiles;
  private readonly seed: number;

  private constructor(options: TreeOptions, runs: readonly Run[], names: readonly string[], begin: LogTail) {
    this.options = options;
    this.runs = runs;
    this.seed = crc32(options.incarnation);
    this.active = new MemoryTable(runs.at(-1) ?? { tail: begin, copyEnd: 0 }, this.seed);
    this.copies = new CopyFiles(options.folder, names, this.active.copyEnd);
  }

  /** Opens the runs that cover the log from its start, and deletes all other files. */
  static async load(options: TreeOptions, { begin, contains }: LogHistory): Promise<IndexTree> {
    const { folder, budget, incarnation } = options;
    const names = await folder.list();
    const found: Run[] = [];
    for (const name of names) if (isRunName(name)) found.push(await Run.open(folder, name, budget));
    const runs: Run[] = [];
    for (const run of found.sort((left, right) => left.after - right.after || right.tail.index - left.tail.index)) {
      if (run.header.incarnation !== incarnation || run.tail.index <= begin.index) continue;
      const last = runs.at(-1);
      const continues = last === undefined ? run.after <= begin.index : run.after === last.tail.index;
      if (continues && (await contains(run.tail))) runs.push(run);
    }
    const tree = new IndexTree(options, runs, names, begin);
    const used = new Set([...runs.map(({ name }) => name), ...tree.copies.names]);
    for (const name of names) if (!used.has(name)) await folder.remove(name);
    return tree;
  }

  /** Oldest first. */
  get parts(): IndexPart[] {
    return this.frozen === undefined ? [...this.runs, this.active] : [...this.runs, this.frozen, this.active];
  }

  /** The last record that is covered. */
  get tail(): LogTail {
    return this.active.tail;
  }

  /** The size of the copy files, if the oldest starts before this record. Otherwise 0. */
  copyBytesSpanning(index: number): number {
    const { oldest } = this.copies;
    if (oldest === undefined || oldest.after >= index) return 0;
    return (this.frozen ?? this.active).copies.address - oldest.address;
  }

  get tableBytes(): number {
    return this.active.memoryBytes + (this.frozen?.memoryBytes ?? 0);
  }

  /** Reads from the address space of the copies. */
  read(address: number, length: number): Uint8Array | Promise<Uint8Array> {
    const { copies } = (address < this.active.copies.address && this.frozen) || this.active;
    if (address < copies.address) return this.copies.read(address, length);
    // Copied, so that a slow reader does not retain the whole table.
    return Buffer.from(copies.sink.from(address - copies.address).subarray(0, length));
  }

  events({ address, length, first }: Pick<Posting, 'address' | 'length' | 'first'>): Event[] | Promise<Event[]> {
    const decode = (copy: Uint8Array): Event[] => readCopy(copy, this.seed, first);
    const copy = this.read(address, length);
    return copy instanceof Promise ? copy.then(decode) : decode(copy);
  }

  async verifiedCopy({ address, length }: Posting): Promise<Uint8Array> {
    return verified(await this.read(address, length), this.seed, 'a copy');
  }

  /** Starts a new active table. Must not be called while a record is partly added or another table is frozen. */
  freeze(): void {
    this.frozen = this.active;
    this.active = new MemoryTable(this.frozen, this.seed);
  }

  /** Replaces the frozen table with a run. The copies become durable before the run that points to them. */
  async flush(): Promise<void> {
    const { folder, budget, incarnation } = this.options;
    const table = present(this.frozen, 'no frozen table');
    const { after, tail, copyEnd } = table;
    const run = await this.createRun(FLUSH_FILE, table, table.memoryBytes, async () => {
      await this.copies.append(folder, table, budget.turns);
      await folder.write(FLUSH_FILE, async (output) =>
        runSliced(budget.turns, table.writing(new RunWriter(output, { incarnation, after, tail, copyEnd }))),
      );
    });
    this.runs = [...this.runs, run];
    this.frozen = undefined;
  }

  /** Deletes the files that hold only records up to `removedThrough`, and merges runs until no merge is due. */
  async compact(removedThrough: number, signal: AbortSignal): Promise<void> {
    const expired = this.runs.filter(({ tail }) => tail.index <= removedThrough);
    this.runs = this.runs.slice(expired.length);
    await this.remove(expired, this.copies.expire(removedThrough, this.runs.length === 0 && !this.frozen));
    while (!signal.aborted && runsToMerge(this.runs, removedThrough, this.options.folder.hasSpaceFor).length > 0)
      await this.options.budget.merges.run(() => this.merge(removedThrough, signal));
  }

  /** Frees the cached blocks and open files. */
  close(): void {
    for (const run of this.runs) this.options.budget.evict(run);
    this.options.folder.closeFiles();
  }

  private async merge(removedThrough: number, signal: AbortSignal): Promise<void> {
    const { folder, budget } = this.options;
    const inputs = runsToMerge(this.runs, removedThrough, this.options.folder.hasSpaceFor);
    const [oldest, newest] = [inputs.at(0), inputs.at(-1)];
    if (oldest === undefined || newest === undefined || signal.aborted) return;
    const job = { inputs: inputs.map(({ name }) => name), output: MERGE_FILE, removedThrough };
    const bytes = bytesOf(inputs);
    const inThread = bytes >= THREAD_MERGE_BYTES ? folder.mergeInThread : undefined;
    const coverage = { after: Math.max(oldest.after, removedThrough), tail: newest.tail };
    const write = (): Promise<void> => inThread?.(job, signal) ?? mergeRuns(folder, job, budget.turns);
    const merged = await this.createRun(MERGE_FILE, coverage, bytes, write);
    this.runs = this.runs.toSpliced(this.runs.indexOf(oldest), inputs.length, merged);
    await this.remove(inputs);
  }

  private async createRun(
    temporary: string,
    { after, tail }: Pick<IndexPart, 'after' | 'tail'>,
    bytes: number,
    write: () => Promise<void>,
  ): Promise<Run> {
    const { folder, budget } = this.options;
    if (!folder.hasSpaceFor(bytes)) throw new IndexFault('unavailable', 'the disk is nearly full');
    const name = `${after}-${tail.index}.keys`;
    try {
      await write();
      await folder.rename(temporary, name);
    } catch (error) {
      await folder.remove(temporary);
      throw error;
    }
    return await Run.open(folder, name, budget);
  }

  private async remove(runs: readonly Run[], copyFiles: readonly string[] = []): Promise<void> {
    for (const run of runs) this.options.budget.evict(run);
    if (runs.length + copyFiles.length > 0) this.version++;
    for (const name of [...runs.map((run) => run.name), ...copyFiles]) await this.options.folder.remove(name);
  }
}

export function isRunName(name: string): boolean {
  return name.endsWith('.keys');
}
