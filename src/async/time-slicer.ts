import { BoundedQueue, FlotillaError, LIMITS, type Work } from '../base/index.ts';
import { type EventLoop, systemLoop } from './event-loop.ts';
import { IterationBudget } from './iteration-budget.ts';

/** How work waits for something that can take minutes, such as the build of an index. */
export interface Waiter {
  /** Aborted when the caller has gone. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Absent for background work, which waits as long as necessary. A request waits only `briefly`. With
   * `forward`, it does not wait at all if another node can serve it.
   */
  readonly patience?: 'briefly' | 'forward' | undefined;
  /** The longest wait of a request. Default: `LIMITS.indexWaitMs`. */
  readonly maxWaitMs?: number | undefined;
  /** Frees reserved memory, which the work must reserve again after the wait. */
  unreserve?(): void;
}

/** Cooperative time slicing, which limits the share of the event loop that reads can use. */
export interface TimeSlices extends Waiter {
  /** Whether the time slice is used up. If so, await {@link next} before continuing. */
  readonly isDue: boolean;
  /** Resolves when the next time slice starts. */
  next(): Promise<void>;
  /** Waits for memory before a read that may be large. Absent if the caller limits its memory in another way. */
  reserve?(): Promise<void> | undefined;
}

/** The time that all readers together may use per event loop iteration. */
const ITERATION_BUDGET_MS = 10;
/** The time that one reader may use while others are waiting. */
const SLICE_MS = 2;

/**
 * Limits the readers of a node to a fixed part of each event loop iteration, regardless of their number and their
 * queries, so that consensus and appends can run in between. Read code checks {@link isDue} after each small unit of
 * work. Waiting readers resume in FIFO order.
 */
export class TimeSlicer implements TimeSlices {
  private readonly clock: Pick<EventLoop, 'nowMs' | 'soon'>;
  private readonly waiting = new BoundedQueue<() => void>(LIMITS.waitingReaders);
  private readonly budget: IterationBudget;
  /** When a waiting reader last resumed. */
  private sliceSinceMs = 0;

  constructor(clock: Pick<EventLoop, 'nowMs' | 'soon'> = systemLoop, budgetMs = ITERATION_BUDGET_MS) {
    this.clock = clock;
    this.budget = new IterationBudget(budgetMs, clock);
  }

  get isDue(): boolean {
    const nowMs = this.clock.nowMs();
    return !this.budget.hasTime(nowMs) || (this.waiting.length > 0 && nowMs - this.sliceSinceMs >= SLICE_MS);
  }

  next(): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.waiting.push(resolve)) this.clock.soon(() => this.admit());
      else
        reject(
          new FlotillaError(
            'TOO_MANY_REQUESTS',
            'too many reads are queued on this node; try again or use another node',
          ),
        );
    });
  }

  /** Scheduled once per waiting reader. The resumed reader runs until it waits again, before the next callback. */
  private admit(): void {
    const nowMs = this.clock.nowMs();
    if (!this.budget.hasTime(nowMs)) {
      this.clock.soon(() => this.admit());
      return;
    }
    this.sliceSinceMs = nowMs;
    this.waiting.shift()?.();
  }
}

/** Runs `work` to completion: synchronously if it fits into the current time slice, otherwise across several. */
export function runSliced<Result>(slices: TimeSlices, work: Work<Result>): Result | Promise<Result> {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    if (slices.isDue) return continueSliced(slices, work);
  }
}

async function continueSliced<Result>(slices: TimeSlices, work: Work<Result>): Promise<Result> {
  for (;;) {
    if (slices.isDue) await slices.next();
    const step = work.next();
    if (step.done === true) return step.value;
  }
}
