import { runSliced, type Semaphore } from '../../async/index.js';
import { present } from '../../base/index.js';
import type { LogTail } from '../../wire/index.js';
import type { IndexBudget } from './budget.js';
import { IndexFault, type IndexFolder, type Purge } from './folder.js';
import { MemoryTable } from './memory-table.js';
import { mergeRuns } from './merge.js';
import { type MergeTerms, plainBytesOf, runsToMerge } from './merge-policy.js';
import type { Coverage, IndexFormat, IndexPart } from './posting.js';
import { purgeOf } from './purge.js';
import { compareRuns, isRunName, Run, runName } from './run.js';
import { RunWriter } from './run-writer.js';

export interface TreeOptions {
  readonly folder: IndexFolder;
  readonly budget: IndexBudget;
  readonly incarnation: string;
  /** Returns the newest format that the cluster is known to allow. */
  readonly format: () => IndexFormat;
  /** Returns the log index of the last erasure whose data no longer appears in records that are read from the log. */
  readonly logPurgedThrough: () => number;
}

/** The log that stored runs must match. */
export interface LogHistory {
  readonly begin: LogTail;
  /** The log index of the last erasure that has been purged. A run from before that purge is stale. */
  readonly purgedThrough: number;
  /** Whether the log contains this record, with the same history before it. */
  contains(tail: LogTail): Promise<boolean>;
}

/** The parameters of one merge. */
export interface Rewrite {
  readonly removedThrough: number;
  /** Limits the concurrent merges on the node. */
  readonly queue: Semaphore;
  readonly signal: AbortSignal;
}

/**
 * The minimum size of a merge that runs on a worker thread. A smaller merge takes less time than starting the thread.
 */
const THREAD_MERGE_BYTES = 1024 * 1024;

/**
 * The log-structured merge tree of one stream. Its parts cover the log without a gap: first the runs (immutable sorted
 * files), then the memory table that is being flushed, then the active memory table. There is no manifest: a run gets
 * its name once it is durable, and {@link load} deletes the runs that have been replaced.
 */
export class IndexTree {
  runs: readonly Run[];
  frozen: MemoryTable | undefined;
  active: MemoryTable;
  /** Changes whenever runs are deleted, which can make a concurrent query fail and its postings outdated. */
  version = 0;
  private readonly options: TreeOptions;
  /** The runs that a merge or a purge is working on, and a promise of its end that never rejects. */
  private readonly locks = new Map<Run, Promise<unknown>>();
  /** The names of the runs that are being written. */
  private readonly unfinished = new Set<string>();
  /** The purge that is currently rewriting runs. Merges skip the runs that it has not rewritten yet. */
  private purging: Purge | undefined;

  private constructor(options: TreeOptions, runs: readonly Run[], begin: LogTail) {
    this.options = options;
    this.runs = runs;
    this.active = new MemoryTable(runs.at(-1)?.tail ?? begin, options.logPurgedThrough(), this.format);
  }

  /** Opens the runs that cover the log from its start, and deletes all other files. */
  static async load(options: TreeOptions, { begin, purgedThrough, contains }: LogHistory): Promise<IndexTree> {
    const { folder, budget, incarnation } = options;
    const names = await folder.list();
    const found: Run[] = [];
    for (const name of names) if (isRunName(name)) found.push(await Run.open(folder, name, budget.blocks));
    for (const run of found) run.purgedThrough = Math.max(run.purgedThrough, ...names.map((name) => markOf(run, name)));
    const runs: Run[] = [];
    for (const run of found.sort(compareRuns)) {
      if (run.header.incarnation !== incarnation || run.tail.index <= begin.index) continue;
      const last = runs.at(-1);
      const continues = last === undefined ? run.after <= begin.index : run.after === last.tail.index;
      if (continues && run.purgedThrough >= purgedThrough && (await contains(run.tail))) runs.push(run);
    }
    const tree = new IndexTree(options, runs, begin);
    await tree.removeUnused(names);
    return tree;
  }

  /** The format of new parts. A stored run proves that its format is allowed, even if the version is not known yet. */
  get format(): IndexFormat {
    return this.runs.some(({ format }) => format === 3) ? 3 : this.options.format();
  }

  /** Oldest first. */
  get parts(): IndexPart[] {
    return this.frozen === undefined ? [...this.runs, this.active] : [...this.runs, this.frozen, this.active];
  }

  /** The last record that the index covers. */
  get tail(): LogTail {
    return this.active.tail;
  }

  /** The size of the oldest run, if it starts before this record. Otherwise 0. */
  bytesSpanning(index: number): number {
    const [oldest] = this.runs;
    return oldest === undefined || oldest.after >= index ? 0 : oldest.header.bytes;
  }

  get tableBytes(): number {
    return this.active.memoryBytes + (this.frozen?.memoryBytes ?? 0);
  }

  /** Starts a new active table. Must not be called while a record is partly added or another table is frozen. */
  freeze(): void {
    this.frozen = this.active;
    this.frozen.shapes().write(this.frozen, this.frozen);
    this.active = new MemoryTable(this.frozen.tail, this.options.logPurgedThrough(), this.format);
  }

  /** Replaces the frozen table with a run. */
  async flush(compresses: boolean): Promise<void> {
    const { folder, budget, incarnation } = this.options;
    const table = present(this.frozen, 'no frozen table');
    const { format, after, tail, firstCounter, purgedThrough } = table;
    const coverage = { format, incarnation, after, tail, firstCounter, purgedThrough };
    const write = (name: string): Promise<void> =>
      folder.write(name, async (output) =>
        runSliced(budget.slices, table.writing(new RunWriter(output, coverage, compresses))),
      );
    await this.createRun(coverage, table.memoryBytes, write, (run) => {
      this.runs = [...this.runs, run];
      this.frozen = undefined;
    });
  }

  /** Deletes the runs that hold only records up to `removedThrough`. */
  async expire(removedThrough: number): Promise<void> {
    const kept = this.runs.findIndex((run) => run.tail.index > removedThrough || this.locks.has(run));
    const expired = kept === -1 ? this.runs : this.runs.slice(0, kept);
    this.runs = this.runs.slice(expired.length);
    await this.remove(expired);
  }

  /** The runs to merge next, if any. They are newer than all runs that are in use by a merge or a purge. */
  planMerge(terms: MergeTerms): Run[] {
    const isTaken = (run: Run): boolean =>
      this.locks.has(run) ||
      run.format !== this.runs.at(-1)?.format ||
      run.purgedThrough < (this.purging?.through ?? 0);
    return runsToMerge(this.runs.slice(this.runs.findLastIndex(isTaken) + 1), terms);
  }

  /** Replaces consecutive runs with one. */
  merge(inputs: readonly Run[], rewrite: Rewrite): Promise<void> {
    return this.locking(inputs, () => rewrite.queue.run(() => this.replace(inputs, rewrite)));
  }

  /**
   * Returns whether the memory tables are free of the data that a purge removes. If not, they must be flushed, so that
   * {@link purge} can rewrite them.
   */
  async areTablesPurged(purge: Purge): Promise<boolean> {
    const { active } = this;
    const isUnaffected = active.purgedThrough < purge.through && (await purgeOf(active, purge)) === undefined;
    if (isUnaffected && active === this.active) active.purgedThrough = purge.through;
    return Math.min(this.active.purgedThrough, this.frozen?.purgedThrough ?? purge.through) >= purge.through;
  }

  /** Rewrites the runs that hold erased data, marks the other runs as purged, and durably deletes all unused files. */
  async purge(purge: Purge, rewrite: Rewrite): Promise<void> {
    const { folder } = this.options;
    this.purging = purge;
    try {
      for (;;) {
        const run = this.runs.find(({ purgedThrough }) => purgedThrough < purge.through);
        if (run === undefined) break;
        await (this.locks.get(run) ?? this.locking([run], () => this.purgeRun(run, purge, rewrite)));
      }
    } finally {
      this.purging = undefined;
    }
    await this.removeUnused(await folder.list());
    await folder.sync();
  }

  /** Frees the cached blocks and open files. */
  close(): void {
    for (const run of this.runs) this.release(run);
    this.options.folder.closeFiles();
  }

  private async purgeRun(run: Run, purge: Purge, rewrite: Rewrite): Promise<void> {
    const own = await purgeOf(run, purge);
    if (own !== undefined) return await rewrite.queue.run(() => this.replace([run], rewrite, own));
    await this.options.folder.write(markName(run, purge.through), async () => undefined);
    run.purgedThrough = purge.through;
  }

  private locking(runs: readonly Run[], action: () => Promise<void>): Promise<void> {
    const running = action().finally(() => {
      for (const run of runs) this.locks.delete(run);
    });
    const ended = running.catch(() => undefined);
    for (const run of runs) this.locks.set(run, ended);
    return running;
  }

  private async replace(inputs: readonly Run[], rewrite: Rewrite, purge?: Purge): Promise<void> {
    const { folder, budget } = this.options;
    const { signal } = rewrite;
    if (signal.aborted) throw new IndexFault('unavailable', 'the merge was stopped');
    const oldest = present(inputs.at(0), 'no runs to merge');
    const { tail } = present(inputs.at(-1), 'no runs to merge');
    const removedThrough = Math.min(rewrite.removedThrough, tail.index);
    const purgedThrough = purge?.through ?? Math.min(...inputs.map((run) => run.purgedThrough));
    const { firstCounter } = oldest;
    const coverage = { after: Math.max(oldest.after, removedThrough), tail, firstCounter, purgedThrough };
    const bytes = plainBytesOf(inputs);
    const inThread = bytes >= THREAD_MERGE_BYTES ? folder.mergeInThread : undefined;
    const write = (output: string): Promise<void> => {
      const job = { inputs: inputs.map(({ name }) => name), output, removedThrough, purgedThrough, purge };
      return inThread?.(job, signal) ?? mergeRuns(folder, job, budget.slices);
    };
    await this.createRun(coverage, bytes, write, (run) => {
      this.runs = this.runs.toSpliced(this.runs.indexOf(oldest), inputs.length, run);
    });
    await this.remove(inputs);
  }

  private async createRun(
    coverage: Coverage,
    bytes: number,
    write: (temporary: string) => Promise<void>,
    install: (run: Run) => void,
  ): Promise<void> {
    const { folder, budget } = this.options;
    if (!folder.hasSpaceFor(bytes)) throw new IndexFault('unavailable', 'the disk is nearly full');
    const name = runName(coverage);
    const temporary = name + TEMPORARY;
    this.unfinished.add(name).add(temporary);
    try {
      await write(temporary);
      await folder.rename(temporary, name);
      install(await Run.open(folder, name, budget.blocks));
    } catch (error) {
      await folder.remove(temporary);
      throw error;
    } finally {
      this.unfinished.delete(name);
      this.unfinished.delete(temporary);
    }
  }

  private async remove(runs: readonly Run[]): Promise<void> {
    for (const run of runs) this.release(run);
    if (runs.length > 0) this.version++;
    for (const name of runs.flatMap(filesOf)) await this.options.folder.remove(name);
  }

  /** A query that still reads the run must not cache its blocks again. */
  private release(run: Run): void {
    run.cache = undefined;
    this.options.budget.blocks.evict(run.cached);
  }

  private async removeUnused(names: readonly string[]): Promise<void> {
    for (const name of names) {
      const isUsed = this.unfinished.has(name) || this.runs.some((run) => filesOf(run).includes(name));
      if (!isUsed) await this.options.folder.remove(name);
    }
  }
}

const TEMPORARY = '.tmp';

/** An empty file with this name records that the purges up to `through` found nothing to remove in the run. */
function markName({ name }: Run, through: number): string {
  return `${name}.${through}.purged`;
}

/** The inverse of {@link markName}, or 0 if the file is not a mark of this run. */
function markOf(run: Run, name: string): number {
  const through = Number.parseInt(name.slice(run.name.length + 1), 10);
  return name === markName(run, through) && through > 0 ? through : 0;
}

function filesOf(run: Run): string[] {
  return run.purgedThrough > run.header.purgedThrough ? [run.name, markName(run, run.purgedThrough)] : [run.name];
}
