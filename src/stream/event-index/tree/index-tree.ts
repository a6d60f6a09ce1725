import type { Semaphore, TimeSlices } from '../../../async/index.ts';
import { LIMITS, present } from '../../../base/index.ts';
import type { LogTail } from '../../../codecs/index.ts';
import type { IndexPart } from '../keys/posting.ts';
import { COPIED_TAGS } from '../keys/record-keys.ts';
import { type IndexBudget, tableBytesOf } from './budget.ts';
import { writeSliced } from './flush.ts';
import { type FileEntry, IndexFault, type IndexFolder, type MergeJob, type Purge, type RunTarget } from './folder.ts';
import { MemoryTable } from './memory-table.ts';
import { mergeRuns } from './merge.ts';
import { type MergeTerms, plainBytesOf, runsToMerge } from './merge-policy.ts';
import { purgeOf } from './purge.ts';
import { PurgePlan } from './purge-plan.ts';
import { coverageOf, type Run, type RunHeader } from './run.ts';
import type { RunFile } from './run-file.ts';
import { RunStore } from './run-store.ts';
import { filesForCopies } from './tag-copies.ts';

export interface TreeOptions {
  readonly folder: IndexFolder;
  readonly budget: IndexBudget;
  readonly incarnation: string;
  /** Returns the log index of the last erasure whose data no longer appears in records that are read from the log. */
  readonly logPurgedThrough: () => number;
}

/** The log that stored runs must match. */
export interface LogHistory {
  readonly begin: LogTail;
  /** The log index of the last erasure that has been purged. A run from before that purge is stale. */
  readonly purgedThrough: number;
  /** Whether the log had this incarnation before a recovery, which keeps its records and so its runs. */
  descendsFrom?(incarnation: string): boolean;
  /** Whether the log contains this record, with the same history before it. */
  contains(tail: LogTail): Promise<boolean>;
}

/** The parameters of one merge. */
export interface Rewrite {
  readonly removedThrough: number;
  /** Limits the concurrent merges on the node. */
  readonly queue: Semaphore;
  readonly signal: AbortSignal;
  /** Whether requests wait for the result. It then avoids the merge thread, which has a low priority. */
  readonly isAwaited?: boolean;
}

/**
 * The minimum size of a merge that runs on a worker thread. A smaller merge takes less time than starting the thread.
 */
const THREAD_MERGE_BYTES = 1024 * 1024;

/**
 * The log-structured merge tree of one stream. Its parts cover the log without a gap: first the runs (immutable sorted
 * files), then the memory table that is being flushed, then the active memory table.
 */
export class IndexTree {
  runs: readonly Run[];
  /** The finished pieces of runs that are being rebuilt. Queries ignore them, but purges do not. See rebuild.ts. */
  staged: readonly Run[];
  frozen: MemoryTable | undefined;
  active: MemoryTable;
  /** Changes whenever runs are deleted, which can make a concurrent query fail and its postings outdated. */
  version = 0;
  private readonly options: TreeOptions;
  /** The runs that a merge or a purge is working on, and a promise of its end that never rejects. */
  private readonly locks = new Map<Run, Promise<unknown>>();
  private readonly store: RunStore;
  /** The purge that is currently rewriting runs. Merges skip the runs that it has not rewritten yet. */
  private purging: Purge | undefined;

  private constructor(options: TreeOptions, store: RunStore, stored: readonly Run[], begin: LogTail) {
    this.options = options;
    this.store = store;
    this.runs = stored.filter(({ isStaged }) => !isStaged);
    this.staged = stored.filter(({ isStaged }) => isStaged);
    this.active = new MemoryTable(this.runs.at(-1)?.tail ?? begin, options.logPurgedThrough());
  }

  /** Opens the runs that cover the log from its start and the staged runs. Call {@link removeLeftovers} next. */
  static async load(
    options: TreeOptions,
    { begin, purgedThrough, contains, descendsFrom }: LogHistory,
  ): Promise<IndexTree> {
    const store = new RunStore(options.folder, options.budget.blocks);
    const choose = async (found: readonly Run[]): Promise<Run[]> => {
      const kept: Run[] = [];
      for (const run of found) {
        const isOwn = run.incarnation === options.incarnation || descendsFrom?.(run.incarnation) === true;
        if (!isOwn || run.tail.index <= begin.index) continue;
        const end = kept.findLast(({ isStaged }) => isStaged === run.isStaged)?.tail.index;
        const continues = end === undefined ? run.after <= begin.index : run.after === end;
        const fits = run.isStaged ? run.after >= (end ?? 0) : continues;
        if (fits && run.purgedThrough >= purgedThrough) kept.push(run);
      }
      // Requests wait for these reads, and each opens another segment.
      const matches = await Promise.all(kept.map(({ tail }) => contains(tail)));
      const foreign = kept.filter((_, at) => !matches[at]);
      return foreign.length === 0 ? kept : await choose(found.filter((run) => !foreign.includes(run)));
    };
    return new IndexTree(options, store, await store.load(choose), begin);
  }

  /** The names of all files in use. */
  get fileNames(): string[] {
    return [...this.store.used];
  }

  uses(name: string): boolean {
    return this.store.used.has(name);
  }

  /** Set if opening the tree found a corrupt manifest, and so dropped that run and those after it. */
  get corruption(): string | undefined {
    return this.store.corruption;
  }

  /** Oldest first. */
  get parts(): IndexPart[] {
    const runs: readonly IndexPart[] = this.runs;
    return runs.concat(this.frozen === undefined ? [this.active] : [this.frozen, this.active]);
  }

  /** The last record that the index covers. */
  get tail(): LogTail {
    return this.active.tail;
  }

  /** The size of the oldest run, if it starts before this record. Otherwise 0. */
  bytesSpanning(index: number): number {
    const [oldest] = this.runs;
    return oldest === undefined || oldest.after >= index ? 0 : oldest.bytes;
  }

  get tableBytes(): number {
    return this.active.memoryBytes + (this.frozen?.memoryBytes ?? 0);
  }

  /** Starts a new active table. Must not be called while a record is partly added or another table is frozen. */
  freeze(isBuilding = false): void {
    this.frozen = this.active;
    this.frozen.shapes().write(this.frozen, this.frozen);
    // The tables of a build or an import are all alike, and growing one would copy it several times.
    const like = isBuilding || this.frozen.memoryBytes >= LIMITS.indexTableBytes ? this.frozen : undefined;
    this.active = new MemoryTable(this.frozen.tail, this.options.logPurgedThrough(), like);
    const wasFull = this.frozen.memoryBytes >= tableBytesOf(this.options.folder);
    this.active.defersCopies = wasFull && !isBuilding && !this.frozen.hasServedLoads;
  }

  /** Replaces the frozen table with a run. With `inThread`, the next table can be filled on another core meanwhile. */
  async flush(compresses: boolean, inThread = false, slices?: TimeSlices): Promise<void> {
    const table = present(this.frozen, 'no frozen table');
    const run = await this.createFrom(table, { compresses, isStaged: false, inThread }, slices);
    this.runs = [...this.runs, run];
    this.frozen = undefined;
  }

  /** Stores a table as a staged run. */
  async stage(table: MemoryTable, slices: TimeSlices): Promise<void> {
    const run = await this.createFrom(table, { compresses: false, isStaged: true }, slices);
    this.staged = [...this.staged, run].sort((left, right) => left.after - right.after);
  }

  async unstage(runs: readonly Run[]): Promise<void> {
    this.staged = this.staged.filter((run) => !runs.includes(run));
    await this.store.remove(runs);
  }

  /** Returns a prefix for the names of files that {@link createOf} may list. Until then, a purge deletes them. */
  newOutput(): string {
    return this.store.newOutput();
  }

  /** Returns a table for the records after `tail` that is not part of the tree. */
  newTable(tail: LogTail): MemoryTable {
    return new MemoryTable(tail, this.options.logPurgedThrough());
  }

  /** Stores a run of durable files. Pass it to {@link adopt} or {@link removeRuns}. */
  createOf(header: RunHeader, files: readonly FileEntry[]): Promise<Run> {
    return this.store.create(header, 0, async () => files);
  }

  removeRuns(runs: readonly Run[]): Promise<void> {
    return this.store.remove(runs);
  }

  /**
   * Replaces everything from the start of these consecutive runs on. They must start where a run ends or before the
   * log, and reach at least {@link tail}.
   */
  async adopt(runs: readonly Run[]): Promise<void> {
    const first = present(runs[0], 'no runs to adopt');
    const kept = this.runs.slice(0, this.runs.findIndex(({ tail }) => tail.index === first.after) + 1);
    const replaced = this.runs.slice(kept.length);
    this.runs = [...kept, ...runs];
    this.frozen = undefined;
    this.active = this.newTable((runs.at(-1) ?? first).tail);
    this.version++;
    await this.store.remove(replaced);
  }

  /** Deletes the files of no run. Queries need not wait for that, and no new file gets one of their names. */
  async removeLeftovers(): Promise<void> {
    await this.store.removeUnused(this.store.leftovers);
    this.store.leftovers = [];
  }

  /** Deletes the runs that hold only records up to `removedThrough`. */
  async expire(removedThrough: number): Promise<void> {
    const kept = this.runs.findIndex((run) => run.tail.index > removedThrough || this.locks.has(run));
    const expired = kept === -1 ? this.runs : this.runs.slice(0, kept);
    this.runs = this.runs.slice(expired.length);
    if (expired.length > 0) this.version++;
    await this.store.remove(expired);
  }

  /** The runs to merge next, if any. They are newer than all runs that await a merge, a purge or a rebuild. */
  planMerge(terms: MergeTerms): Run[] {
    const isTaken = (run: Run): boolean =>
      this.locks.has(run) || run.corrupt.size > 0 || run.purgedThrough < (this.purging?.through ?? 0);
    const isImporting = this.active.defersCopies && this.runs.at(-1)?.awaitsCopies === true;
    return runsToMerge(this.runs.slice(this.runs.findLastIndex(isTaken) + 1), { ...terms, isImporting });
  }

  /** Replaces consecutive runs with one. If they are staged and cover the run `rebuilt`, the result replaces it too. */
  merge(inputs: readonly Run[], rewrite: Rewrite, rebuilt?: Run): Promise<void> {
    const replaced = rebuilt === undefined ? inputs : [rebuilt, ...inputs];
    const oldest = present(inputs.at(0), 'no runs to merge');
    if (oldest.awaitsCopies)
      return this.locking([oldest], () => rewrite.queue.run(() => this.addCopies(oldest, rewrite)));
    const { tail } = present(inputs.at(-1), 'no runs to merge');
    const removedThrough = Math.min(rewrite.removedThrough, tail.index);
    const purgedThrough = Math.min(...inputs.map((run) => run.purgedThrough));
    const { isStaged } = rebuilt ?? oldest;
    const after = Math.max(oldest.after, removedThrough);
    const omitsTagNames = inputs.some((run) => run.omitsTagNames);
    const header = { ...coverageOf({ ...oldest, after, tail, purgedThrough, omitsTagNames }), isStaged };
    const job = { inputs: inputs.map(({ files }) => files.map(({ entry }) => entry)), removedThrough };
    const write = (target: RunTarget): Promise<FileEntry[]> => this.runJob({ ...target, ...job }, rewrite);
    return this.locking(replaced, () =>
      rewrite.queue.run(async () =>
        this.replace(replaced, await this.store.create(header, plainBytesOf(inputs), write)),
      ),
    );
  }

  /** Replaces one file of a run with the postings that `collect` returns. Does nothing if it returns none. */
  replaceFile(run: Run, file: RunFile, collect: () => Promise<MemoryTable | undefined>): Promise<void> {
    return this.locking([run], async () => {
      const table = await collect();
      if (table === undefined) return;
      const header = { ...coverageOf(run), awaitsCompression: run.awaitsCompression };
      const repaired = await this.store.create(header, table.memoryBytes, async (target) => {
        const written = await this.writeTable(table, { ...target, fileBytes: ONE_FILE }, this.options.budget.slices);
        return run.files.flatMap((each): (FileEntry | RunFile)[] => (each === file ? written : [each]));
      });
      await this.replace([run], repaired);
    });
  }

  rewriteManifest(run: Run): Promise<void> {
    const header = { ...coverageOf(run), isStaged: run.isStaged, awaitsCompression: run.awaitsCompression };
    return this.locking([run], async () =>
      this.replace([run], await this.store.create(header, 0, async () => run.files)),
    );
  }

  /** Returns a promise to await if a merge, a purge or a repair is working on one of these runs. */
  lockOf(runs: readonly Run[]): Promise<unknown> | undefined {
    return runs.map((run) => this.locks.get(run)).find((lock) => lock !== undefined);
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

  /** Rewrites the files that hold erased data, marks the other runs as purged, and durably deletes all unused files. */
  async purge(purge: Purge, rewrite: Rewrite, log: Pick<LogHistory, 'begin'>): Promise<void> {
    const { folder } = this.options;
    this.purging = purge;
    try {
      for (;;) {
        const run = [...this.runs, ...this.staged].find(({ purgedThrough }) => purgedThrough < purge.through);
        if (run === undefined) break;
        await (this.locks.get(run) ?? this.locking([run], () => this.purgeRun(run, purge, rewrite, log.begin)));
      }
    } finally {
      this.purging = undefined;
    }
    await this.store.removeUnused(await folder.list());
    await folder.sync();
  }

  /** Frees the cached blocks and open files. */
  close(): void {
    for (const { files } of [...this.runs, ...this.staged]) for (const file of files) file.release();
    this.options.folder.closeFiles();
  }

  private async addCopies(run: Run, rewrite: Rewrite): Promise<void> {
    const { tags, namespaces } = filesForCopies(run);
    const header = { ...coverageOf({ ...run, awaitsCopies: false }), awaitsCompression: run.awaitsCompression };
    const job = { inputs: [tags.map(({ entry }) => entry)], namespaceFiles: namespaces, removedThrough: 0 };
    const write = async (target: RunTarget): Promise<(FileEntry | RunFile)[]> => {
      const written = await this.runJob({ ...target, ...job }, rewrite, run.plainBytes);
      return run.files.flatMap((file): (FileEntry | RunFile)[] =>
        file === tags[0] ? written : tags.includes(file) ? [] : [file],
      );
    };
    await this.replace([run], await this.store.create(header, COPIED_TAGS * run.plainBytes, write));
  }

  private async purgeRun(run: Run, whole: Purge, { queue, signal }: Rewrite, begin: LogTail): Promise<void> {
    if (run.isStaged && run.corrupt.size > 0) return await this.unstage([run]);
    const purge = await purgeOf(run, whole);
    const plan = purge && (await PurgePlan.of(run, purge, begin, this.options.budget.slices));
    if (plan === undefined || plan.rewritten.size + plan.dropped.size === 0)
      return await this.store.mark(run, whole.through);
    const { rewritten, dropped, removedThrough } = plan;
    const after = Math.max(run.after, removedThrough);
    const { isStaged, awaitsCompression } = run;
    const header = { ...coverageOf(run), after, purgedThrough: whole.through, isStaged, awaitsCompression };
    const bytes = [...rewritten].reduce((sum, { entry }) => sum + entry.plainBytes, 0);
    // A rebuild that has run out of space would otherwise block the purge indefinitely.
    if (!this.options.folder.hasSpaceFor(bytes))
      await this.unstage(this.staged.filter((each) => !this.locks.has(each)));
    const share = bytes > LIMITS.indexLargeMergeBytes ? LIMITS.indexPurgeShare : 1;
    const write = async (target: RunTarget): Promise<(FileEntry | RunFile)[]> => {
      const files: (FileEntry | RunFile)[] = [];
      for (const [at, file] of run.files.entries()) {
        if (dropped.has(file)) continue;
        if (!rewritten.has(file)) files.push(file);
        else {
          const output = `${target.output}${at}-`;
          const job = { ...target, output, fileBytes: ONE_FILE, inputs: [[file.entry]], removedThrough, purge, share };
          files.push(...(await this.runJob(job, { signal }, bytes)));
        }
      }
      return files;
    };
    await queue.run(async () => this.replace([run], await this.store.create(header, bytes, write)));
  }

  private locking(runs: readonly Run[], action: () => Promise<void>): Promise<void> {
    const running = action().finally(() => {
      for (const run of runs) this.locks.delete(run);
    });
    const ended = running.catch(() => undefined);
    for (const run of runs) this.locks.set(run, ended);
    return running;
  }

  /** `bytes` is the size of the work that the job is a part of. */
  private async runJob(
    job: MergeJob,
    { signal, isAwaited }: Pick<Rewrite, 'signal' | 'isAwaited'>,
    bytes = job.inputs.flat().reduce((sum, { plainBytes }) => sum + plainBytes, 0),
  ): Promise<FileEntry[]> {
    const { folder, budget } = this.options;
    if (signal.aborted) throw new IndexFault('unavailable', 'the merge was stopped');
    const inThread = bytes >= THREAD_MERGE_BYTES && !isAwaited ? folder.writeInThread : undefined;
    return await (inThread?.(job, signal) ?? mergeRuns(folder, job, budget.slices));
  }

  /** Stores a table as a run that is not part of the tree yet. */
  createFrom(
    table: MemoryTable,
    { compresses, isStaged, inThread }: { compresses: boolean; isStaged: boolean; inThread?: boolean },
    slices: TimeSlices = this.options.budget.slices,
  ): Promise<Run> {
    const coverage = coverageOf({
      ...table,
      incarnation: this.options.incarnation,
      omitsTagNames: table.tagNames.isFull,
    });
    const header = { ...coverage, isStaged, awaitsCompression: !compresses };
    const { writeInThread } = this.options.folder;
    return this.store.create(header, table.memoryBytes, (target) => {
      const write = (): Promise<FileEntry[]> => this.writeTable(table, target, slices);
      if (!inThread || writeInThread === undefined || table.memoryBytes < THREAD_MERGE_BYTES) return write();
      // A build must finish even if no thread can start. An error of the disk will occur again.
      return writeInThread({ ...target, table: table.content }, new AbortController().signal).catch(write);
    });
  }

  private writeTable(table: MemoryTable, target: RunTarget, slices: TimeSlices): Promise<FileEntry[]> {
    return writeSliced(this.options.folder, target, (writer) => table.writing(writer), slices);
  }

  /** Puts a run in the place of the first of the replaced runs, and deletes them. */
  private async replace(replaced: readonly Run[], run: Run): Promise<void> {
    const updated = (runs: readonly Run[]): Run[] =>
      runs.flatMap((each) => (each === replaced[0] ? [run] : replaced.includes(each) ? [] : [each]));
    for (const file of replaced[0]?.corrupt ?? []) if (run.files.includes(file)) run.corrupt.add(file);
    this.runs = updated(this.runs);
    this.staged = updated(this.staged);
    if (!run.isStaged) this.version++;
    await this.store.remove(replaced, run);
  }
}

/** A file that replaces another is not split, because it is hardly larger. */
const ONE_FILE = Number.POSITIVE_INFINITY;
