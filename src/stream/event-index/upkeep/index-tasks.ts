import type { Rewrite } from '../tree/index-tree.ts';
import type { EventIndexOptions } from './index-options.ts';

export type Task = 'update' | 'flush' | 'compact' | 'consolidate' | 'purge' | 'rebuild' | 'discard' | 'copy';

interface TaskListener {
  failed(error: unknown): void;
  /** Also called after a failure. */
  ended(task: Task): void;
}

/** The background tasks of one index. At most one of each kind runs at a time. */
export class IndexTasks {
  private readonly options: EventIndexOptions;
  private readonly listener: TaskListener;
  private readonly running = new Map<Task, Promise<void>>();
  /** The abort controller for the merge that each task is running. */
  private readonly merging = new Map<Task, AbortController>();

  constructor(options: EventIndexOptions, listener: TaskListener) {
    this.options = options;
    this.listener = listener;
  }

  get size(): number {
    return this.running.size;
  }

  has(task: Task): boolean {
    return this.running.has(task);
  }

  get(task: Task): Promise<void> | undefined {
    return this.running.get(task);
  }

  allBut(task: Task): Promise<void>[] {
    return [...this.running].flatMap(([other, running]) => (other === task ? [] : [running]));
  }

  /** Starts a task, or joins the one that is running. Never rejects. */
  start(task: Task, run: () => Promise<void>): Promise<void> {
    const end = (): void => {
      this.running.delete(task);
      this.merging.delete(task);
      this.listener.ended(task);
    };
    const fail = (error: unknown): void => this.listener.failed(error);
    return this.running.getOrInsertComputed(task, () => run().catch(fail).then(end));
  }

  rewriteFor(task: Task): Rewrite {
    const { merges, rewrites } = this.options.budget;
    const controller = new AbortController();
    this.merging.set(task, controller);
    return {
      removedThrough: this.options.log.begin.index,
      queue: task === 'compact' ? merges : rewrites,
      signal: controller.signal,
    };
  }

  abortMerge(task: Task): void {
    this.merging.get(task)?.abort();
  }

  abortMerges(): void {
    for (const controller of this.merging.values()) controller.abort();
  }
}
