import { BoundedQueue, LIMITS } from '../base/index.ts';
import { systemLoop } from './event-loop.ts';
import { IterationBudget } from './iteration-budget.ts';

/** The time budget for call starts, messages and call ends in one event loop iteration. */
const ITERATION_BUDGET_MS = 5;

/**
 * Spreads call starts, messages and call ends over event loop iterations, so that they cannot starve consensus or other
 * callers. One packet can start hundreds of calls, and one broken connection can end thousands. Steps of one connection
 * keep their order, and connections are served round-robin.
 */
export class CallScheduler {
  /** Queued steps per connection, in round-robin order. */
  private readonly waiting = new Map<object, BoundedQueue<() => void>>();
  private readonly budget = new IterationBudget(ITERATION_BUDGET_MS, systemLoop);

  /** Runs `step` immediately if there is time and nothing is queued. Otherwise queues it. */
  run(connection: object, step: () => void): void {
    if (this.waiting.size === 0 && this.hasTime()) {
      step();
      return;
    }
    this.enqueue(connection, step);
  }

  /** Queues `step` even if there is time. Use it for steps that only start work, whose real cost is not measured. */
  enqueue(connection: object, step: () => void): void {
    const queue = this.waiting.get(connection) ?? new BoundedQueue(LIMITS.waitingCalls);
    this.waiting.set(connection, queue);
    if (queue.push(step)) setImmediate(this.next);
    else step();
  }

  /**
   * Returns undefined if there is time for a call's next message, or a promise that resolves when it may run. It skips
   * the queue while there is time, because messages that are accepted together share a log entry.
   */
  waitForSlot(connection: object): Promise<void> | undefined {
    return this.hasTime() ? undefined : new Promise((resolve) => this.enqueue(connection, resolve));
  }

  /** Scheduled once per queued step, so that each step's microtasks run before the next time check. */
  private readonly next = (): void => {
    if (!this.hasTime()) {
      setImmediate(this.next);
      return;
    }
    for (const [connection, queue] of this.waiting) {
      this.waiting.delete(connection);
      const step = queue.shift();
      if (queue.length > 0) this.waiting.set(connection, queue);
      step?.();
      return;
    }
  };

  private hasTime(): boolean {
    return this.budget.hasTime(performance.now());
  }
}
