import type { EventLoop } from './event-loop.ts';

/** Limits the time that some kind of work may use in one event loop iteration, counted from its first check. */
export class IterationBudget {
  private readonly budgetMs: number;
  private readonly loop: Pick<EventLoop, 'soon'>;
  /** The time of the first check in this iteration, or undefined if there was none. */
  private sinceMs: number | undefined;

  constructor(budgetMs: number, loop: Pick<EventLoop, 'soon'>) {
    this.budgetMs = budgetMs;
    this.loop = loop;
  }

  hasTime(nowMs: number): boolean {
    if (this.sinceMs === undefined) {
      this.sinceMs = nowMs;
      // Scheduled now, so that the reset runs before any work that is later deferred to the next iteration.
      this.loop.soon(this.reset);
    }
    return nowMs - this.sinceMs < this.budgetMs;
  }

  private readonly reset = (): void => {
    this.sinceMs = undefined;
  };
}
