import type { Semaphore } from '../../../async/index.ts';
import type { CurrentRedaction } from '../../../raft-group/index.ts';
import type { CountedLog } from '../links/events-at.ts';
import { IndexFault } from '../tree/folder.ts';
import type { IndexTree, Rewrite, TreeOptions } from '../tree/index-tree.ts';
import { MemoryTable } from '../tree/memory-table.ts';
import { plainBytesOf, runsToMerge } from '../tree/merge-policy.ts';
import type { Run } from '../tree/run.ts';
import type { RunFile } from '../tree/run-file.ts';
import { FileRepair } from './file-repair.ts';
import { fillTable, type Reindexing, tailAt } from './reindexing.ts';

export interface RebuildOptions extends Pick<TreeOptions, 'folder' | 'budget' | 'logPurgedThrough'> {
  readonly log: CountedLog & {
    readonly redaction: () => CurrentRedaction;
    readonly state: { readonly appliedIndex: number };
  };
  readonly tableBytes: number;
}

/**
 * Replaces corrupt files with new ones from the log, while the old ones keep serving.
 *
 * A whole run is rebuilt as a sequence of staged runs. Once they cover it, they are merged and take its place. Each
 * step derives its work from the tree, so purges and retention may happen between any two.
 */
export class Rebuilder {
  private readonly tree: IndexTree;
  private readonly options: RebuildOptions;
  private repair: FileRepair | undefined;
  /** The table that will become the next staged run. */
  private table: MemoryTable | undefined;
  /** The corrupt files that cannot be replaced alone. */
  private readonly inseparable = new WeakSet<RunFile>();
  /** The runs whose manifest is intact only in memory. */
  private readonly lostManifests = new WeakSet<Run>();

  constructor(tree: IndexTree, options: RebuildOptions) {
    this.tree = tree;
    this.options = options;
  }

  /** Whether {@link step} has work to do. After a restart, a run may cover records that are not applied yet. */
  get isDue(): boolean {
    const { target } = this;
    if (this.runWithLostManifest !== undefined) return true;
    return target === undefined
      ? this.tree.staged.length > 0
      : target.tail.index <= this.options.log.state.appliedIndex;
  }

  get isRepairing(): boolean {
    return this.tree.runs.some(isCorrupt);
  }

  /** The approximate number of events to index until no file is corrupt. At least 1 while any is. */
  get unrepairedEvents(): number {
    const { repair, table, target } = this;
    const { begin } = this.options.log;
    let events = 0;
    for (const run of this.tree.runs.filter(isCorrupt)) {
      const start = Math.max(run.after, begin.index);
      const indexed = ((run === target ? table : undefined) ?? this.stagedFor(run).at(-1))?.tail.index ?? start;
      const records = run === target && repair ? repair.span.to - repair.indexedThrough : run.tail.index - indexed;
      const all = run.tail.nextCounter - Math.max(run.firstCounter, begin.nextCounter);
      events += Math.max(1, Math.round((all * records) / Math.max(1, run.tail.index - start)));
    }
    return events;
  }

  /** Schedules the rebuild of a file. Returns undefined if only a rebuild of the whole index can replace it. */
  noteCorrupt(name: string | undefined): 'new' | 'known' | undefined {
    const { runs, staged } = this.tree;
    for (const run of [...runs, ...staged]) {
      const { files, corrupt } = run;
      if (run.name === name) {
        this.lostManifests.add(run);
        return 'new';
      }
      const file = files.find((each) => each.name === name);
      if (file === undefined) continue;
      if (corrupt.has(file)) return 'known';
      corrupt.add(file);
      return 'new';
    }
    return undefined;
  }

  async step(rewrite: Rewrite): Promise<unknown> {
    const { tree, target, runWithLostManifest: lost } = this;
    if (lost !== undefined) return await (tree.lockOf([lost]) ?? tree.rewriteManifest(lost));
    const { log, tableBytes } = this.options;
    const useful = tree.runs.filter(isCorrupt).flatMap((run) => this.stagedFor(run));
    const useless = tree.staged.filter((run) => !useful.includes(run));
    if (target === undefined || useless.length > 0) return await (tree.lockOf(useless) ?? tree.unstage(useless));
    if (target.tail.index <= log.begin.index) return await (tree.lockOf(tree.runs) ?? tree.expire(log.begin.index));
    const staged = this.stagedFor(target);
    const [file, ...others] = target.corrupt;
    const isSeparable = file !== undefined && others.length === 0 && !this.inseparable.has(file);
    this.requireSpace(isSeparable ? tableBytes : bytesToRebuild(target, staged));
    if (isSeparable) return await (tree.lockOf([target]) ?? this.repairFile(target, file, rewrite));
    const merging = { ...rewrite, isAwaited: true };
    if (staged.at(-1)?.tail.index === target.tail.index)
      return await (tree.lockOf([target, ...staged]) ?? tree.merge(staged, merging, target));
    const inputs = runsToMerge(staged, { removedThrough: 0, isQuiet: false, isBuilding: true, isAllowed: () => true });
    if (inputs.length > 0) return await (tree.lockOf(inputs) ?? tree.merge(inputs, merging));
    return await this.queue.run(() => this.stageNext(target, staged.at(-1)?.tail.index ?? target.after, rewrite));
  }

  /** A rebuild that could not finish must not take the space that appends need. */
  private requireSpace(bytes: number): void {
    if (this.options.folder.hasSpaceFor(bytes)) return;
    const space = `${Math.ceil(bytes / 2 ** 20)} MiB of free disk space`;
    throw new IndexFault('unavailable', `the index repair needs at least ${space} above --min-free-space`);
  }

  private get runWithLostManifest(): Run | undefined {
    const isLost = (run: Run): boolean => this.lostManifests.has(run);
    return this.tree.runs.find(isLost) ?? this.tree.staged.find(isLost);
  }

  private get target(): Run | undefined {
    return this.tree.runs.find(isCorrupt);
  }

  private get queue(): Semaphore {
    return this.options.budget.rebuilds;
  }

  /** The staged runs that cover a run from its first retained record on, without a gap. */
  private stagedFor(target: Run): Run[] {
    const removedThrough = this.options.log.begin.index;
    const chain: Run[] = [];
    for (const run of this.tree.staged) {
      const end = chain.at(-1)?.tail.index ?? Math.max(target.after, removedThrough);
      const continues = Math.max(run.after, removedThrough) === end && run.tail.index > end;
      if (continues && run.tail.index <= target.tail.index && !isCorrupt(run)) chain.push(run);
    }
    return chain;
  }

  private async stageNext(target: Run, after: number, { signal }: Rewrite): Promise<void> {
    const { log, budget, tableBytes, logPurgedThrough } = this.options;
    const { slices } = budget;
    const table = new MemoryTable(await tailAt(log, after), logPurgedThrough());
    this.table = table;
    try {
      await fillTable(table, target.tail.index, { log, slices, signal, tableBytes });
      table.shapes().write(table, table);
      if (table.tail.index > table.after) await this.tree.stage(table, slices);
    } finally {
      this.table = undefined;
    }
  }

  private async repairFile(run: Run, file: RunFile, { signal }: Rewrite): Promise<void> {
    const { log, budget, tableBytes } = this.options;
    const source: Reindexing = { log, slices: budget.slices, signal, tableBytes };
    const repair = new FileRepair(run, file, source);
    this.repair = repair;
    try {
      await this.tree.replaceFile(run, file, async () => {
        const table = (await this.differsInErasures(run)) ? undefined : await this.queue.run(() => repair.collect());
        if (table !== undefined && !(await this.differsInErasures(run))) return table;
        this.inseparable.add(file);
        return undefined;
      });
    } finally {
      this.repair = undefined;
    }
  }

  /**
   * Whether the run and reads of the log disagree about erased events. If a rebuilt file lacked them, the purge could
   * not find them in the other files. After a restart, the run can instead be ahead of the applied erasures.
   */
  private async differsInErasures(run: Run): Promise<boolean> {
    const { log } = this.options;
    const erased = await log.redaction();
    if (this.options.logPurgedThrough() < run.purgedThrough) return true;
    if (erased === undefined || erased.through <= run.purgedThrough) return false;
    const first = Math.max(log.begin.nextCounter, run.hasLinks ? 1 : run.firstCounter);
    return erased.counters.firstFrom(first) < run.tail.nextCounter;
  }
}

function isCorrupt({ corrupt }: Run): boolean {
  return corrupt.size > 0;
}

/** The space for the final merge, and before the start also for its inputs. */
function bytesToRebuild({ bytes, plainBytes }: Run, staged: readonly Run[]): number {
  return staged.length === 0 ? plainBytes + bytes : Math.max(plainBytes, plainBytesOf(staged));
}
