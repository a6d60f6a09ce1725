import { LIMITS } from '../../../base/index.ts';
import { IndexFault } from '../tree/folder.ts';
import type { IndexTree } from '../tree/index-tree.ts';
import { plainBytesOf } from '../tree/merge-policy.ts';
import type { Run } from '../tree/run.ts';
import type { EventIndexOptions } from './index-options.ts';
import type { IndexStatus } from './index-status.ts';
import type { IndexTasks, Task } from './index-tasks.ts';

const QUIET_TICKS = 2;
/** Half of the time after which an unused index closes. */
const UNUSED_TICKS = 5;
/** After an aborted merge, the size limit grows by `LIMITS.indexLargeMergeBytes` in this time. Merging is faster. */
const GROWTH_MS = 8000;

/** Merges the runs of an index, more thoroughly while writes are light. */
export class Compactor {
  /** Whether anything has changed since merges were last planned. */
  isDue = false;
  /** The ticks since the last query or update. */
  unusedTicks = 0;
  private readonly options: EventIndexOptions;
  private readonly tasks: IndexTasks;
  private readonly status: IndexStatus;
  /**
   * The size of the records indexed since the last tick, or of their postings if that is larger, and the number of
   * consecutive ticks in which few bytes were indexed.
   */
  private readonly pace = { bytes: 0, quietTicks: 0 };
  /** When a large merge was last aborted. */
  private abortedMs = Number.NEGATIVE_INFINITY;
  private plannedBytesMax = Number.POSITIVE_INFINITY;

  constructor(options: EventIndexOptions, tasks: IndexTasks, status: IndexStatus) {
    this.options = options;
    this.tasks = tasks;
    this.status = status;
  }

  /** Whether writes are light, which leaves CPU time for thorough merges and for compression. */
  get isQuiet(): boolean {
    return this.pace.quietTicks >= QUIET_TICKS && this.pace.bytes < LIMITS.indexQuietBytes;
  }

  countIndexed(bytes: number): void {
    this.pace.bytes += bytes;
  }

  tick(): void {
    const { pace } = this;
    pace.quietTicks = pace.bytes < LIMITS.indexQuietBytes ? pace.quietTicks + 1 : 0;
    pace.bytes = 0;
    this.unusedTicks++;
    this.isDue ||= pace.quietTicks === QUIET_TICKS || this.unusedTicks === UNUSED_TICKS;
    this.isDue ||= this.bytesMax > 2 * this.plannedBytesMax;
  }

  startIfDue(tree: IndexTree): void {
    if (this.isDue) void this.tasks.start('compact', () => this.compact(tree));
  }

  /**
   * Merges runs until no merge is due. A large merge becomes a separate task, so that small merges can continue
   * meanwhile.
   */
  private async compact(tree: IndexTree): Promise<void> {
    const { tasks, status } = this;
    const { log } = this.options;
    // If this fails, the task stays due and is retried.
    await tree.removeLeftovers();
    this.isDue = false;
    await tree.expire(log.begin.index);
    const isLarge = (inputs: readonly Run[]): boolean => plainBytesOf(inputs) > LIMITS.indexLargeMergeBytes;
    const isAllowed = (inputs: readonly Run[]): boolean =>
      this.options.stored.indexFolder.hasSpaceFor(plainBytesOf(inputs)) &&
      !(isLarge(inputs) && (tasks.has('consolidate') || tasks.has('purge')));
    while (tree === status.tree) {
      this.plannedBytesMax = this.bytesMax;
      const inputs = tree.planMerge({
        bytesMax: this.plannedBytesMax,
        removedThrough: log.begin.index,
        isQuiet: this.isQuiet,
        isBuilding: status.builds.has('build'),
        isInUse: this.unusedTicks < UNUSED_TICKS,
        isAllowed,
      });
      if (inputs.length === 0) return;
      if (isLarge(inputs)) void tasks.start('consolidate', () => this.consolidate(tree, inputs));
      else if (!(await this.merge('compact', tree, inputs))) return;
    }
  }

  /**
   * A purge aborts a large merge. If that started again at once, regular erasures could keep it from ever finishing,
   * and all other large merges from starting. So smaller ones come first.
   */
  private get bytesMax(): number {
    return LIMITS.indexLargeMergeBytes * Math.max(1, (this.options.clock.nowMs() - this.abortedMs) / GROWTH_MS);
  }

  private async consolidate(tree: IndexTree, inputs: readonly Run[]): Promise<void> {
    if (await this.merge('consolidate', tree, inputs)) this.isDue = true;
    else this.abortedMs = this.options.clock.nowMs();
  }

  /** Returns whether it succeeded. A failed merge does not pause indexing; the next flush starts another attempt. */
  private async merge(task: Task, tree: IndexTree, inputs: readonly Run[]): Promise<boolean> {
    const rewrite = this.tasks.rewriteFor(task);
    try {
      await tree.merge(inputs, rewrite);
      return true;
    } catch (error) {
      if (!(error instanceof IndexFault) || error.kind === 'corrupt') throw error;
      if (!rewrite.signal.aborted) this.options.observer?.paused(error.message);
      return false;
    }
  }
}
