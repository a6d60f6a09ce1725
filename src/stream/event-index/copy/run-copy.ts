import type { Semaphore } from '../../../async/index.ts';
import { FlotillaError } from '../../../base/index.ts';
import { isSamePosition } from '../../../codecs/index.ts';
import { type FileEntry, IndexFault } from '../tree/folder.ts';
import type { IndexTree } from '../tree/index-tree.ts';
import { coverageOf, type Run, type RunHeader } from '../tree/run.ts';
import type { IndexedLog } from '../upkeep/index-options.ts';
import { fillTable, type Reindexing, tailAt } from '../upkeep/reindexing.ts';
import type { CopyPlan } from './copy-plan.ts';
import { CorruptRun, type FileTransfer } from './file-transfer.ts';

export interface RunCopyOptions extends Reindexing {
  readonly log: IndexedLog;
  readonly tree: IndexTree;
  readonly files: FileTransfer;
  /** Limits the node's memory tables outside of trees. */
  readonly tables: Semaphore;
  readonly hasSpaceFor: (bytes: number) => boolean;
  /** Called with the size of the files that are about to be fetched. */
  readonly onPlanned: (bytes: number) => void;
}

/**
 * Carries out one {@link CopyPlan}, while no other task changes the tree. The own runs stay until the new ones reach
 * at least as far, so the index never covers less than before.
 */
export class RunCopy {
  private readonly options: RunCopyOptions;
  private readonly plan: CopyPlan;
  /** The runs that have a manifest, but are not in the tree yet. */
  private readonly created: Run[] = [];

  constructor(options: RunCopyOptions, plan: CopyPlan) {
    this.options = options;
    this.plan = plan;
  }

  async run(): Promise<void> {
    const { files, tree, hasSpaceFor, onPlanned } = this.options;
    const runs: Run[] = [];
    for (const { name, purgedThrough } of this.plan.runs) {
      const run = await files.manifest(name);
      run.purgedThrough = purgedThrough;
      await this.requireOwnHistory(run);
      runs.push(run);
    }
    await files.keepOnly(runs);
    const bytes = files.missingBytes(runs);
    // A copy that could not finish must not take the space that appends need.
    if (!hasSpaceFor(bytes)) throw new IndexFault('unavailable', 'the disk is nearly full');
    onPlanned(bytes);
    try {
      const start = runs[0]?.after ?? 0;
      if (start > this.plan.keptThrough) await this.options.tables.run(() => this.indexThrough(start));
      await this.fetch(runs);
    } finally {
      await tree.removeRuns(this.created);
    }
  }

  private async requireOwnHistory({ incarnation, tail, name }: Run): Promise<void> {
    const { log } = this.options;
    const isOwn = incarnation === log.incarnation || log.state.machine.ancestry.descendsFrom(incarnation);
    if (tail.index <= log.begin.index) throw new FlotillaError('POSITION_REMOVED', `${name} has expired`);
    if (!isOwn || !isSamePosition(tail, await tailAt(log, tail.index)))
      throw new CorruptRun(name, `${name} belongs to another log`);
  }

  private async indexThrough(last: number): Promise<void> {
    const { tree, log, slices } = this.options;
    for (let after = this.plan.keptThrough; after < last;) {
      const table = tree.newTable(await tailAt(log, after));
      if (table.after !== after) throw new FlotillaError('POSITION_REMOVED', 'retention has overtaken the index');
      await fillTable(table, last, this.options);
      table.shapes().write(table, table);
      this.created.push(await tree.createFrom(table, { compresses: false, isStaged: false }, slices));
      after = table.tail.index;
      if (after >= tree.tail.index) await this.adopt();
    }
  }

  private async fetch(runs: readonly Run[]): Promise<void> {
    const { tree, files } = this.options;
    // A manifest comes last, so that the next plan can still use the files if the peer replaces one of these runs.
    const fetched: { readonly header: RunHeader; readonly entries: FileEntry[] }[] = [];
    for (const run of runs) {
      const header = { ...coverageOf(run), awaitsCompression: run.awaitsCompression };
      fetched.push({ header, entries: await files.fetch(run) });
      if (run.tail.index < tree.tail.index) continue;
      for (const { header, entries } of fetched.splice(0)) {
        this.created.push(await tree.createOf(header, entries));
        files.release(entries);
      }
      await this.adopt();
    }
  }

  private async adopt(): Promise<void> {
    const { tree, signal } = this.options;
    if (signal.aborted) throw new IndexFault('unavailable', 'the copy was stopped');
    await tree.adopt(this.created.splice(0));
  }
}
