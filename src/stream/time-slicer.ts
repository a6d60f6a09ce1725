import { BoundedQueue, FlotillaError, LIMITS, type Work } from '../base/index.js';
import type { Clock } from '../raft-group/index.js';
import type { TimeSlices } from './ports.js';

/** The time that all readers together may use per event loop iteration. */
const TURN_MS = 10;
/** The time that one reader may use while others are waiting. */
const SLICE_MS = 2;

/**
 * Limits the readers of a node to a fixed part of each event loop iteration, regardless of their number and their
 * queries, so that consensus and appends can run in between. Read code checks {@link isDue} after each small unit of
 * work. Waiting readers resume in FIFO order.
 */
export class TimeSlicer implements TimeSlices {
  private readonly clock: Pick<Clock, 'nowMs' | 'soon'>;
  private readonly waiting = new BoundedQueue<() => void>(LIMITS.waitingReaders);
  /** When the first reader started in this event loop iteration, or undefined if none has. */
  private turnSinceMs: number | undefined;
  /** When a waiting reader last resumed. */
  private sliceSinceMs = 0;

  constructor(clock: Pick<Clock, 'nowMs' | 'soon'>) {
    this.clock = clock;
  }

  get isDue(): boolean {
    const nowMs = this.clock.nowMs();
    const sinceMs = this.turnSinceMs ?? this.begin(nowMs);
    return nowMs - sinceMs >= TURN_MS || (this.waiting.length > 0 && nowMs - this.sliceSinceMs >= SLICE_MS);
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

  private begin(nowMs: number): number {
    this.turnSinceMs = nowMs;
    // Runs before the `admit` callbacks of the next iteration.
    this.clock.soon(() => {
      this.turnSinceMs = undefined;
    });
    return nowMs;
  }

  /** Scheduled once per waiting reader. The resumed reader runs until it waits again, before the next callback. */
  private admit(): void {
    const nowMs = this.clock.nowMs();
    const sinceMs = this.turnSinceMs ?? this.begin(nowMs);
    if (nowMs - sinceMs >= TURN_MS) {
      this.clock.soon(() => this.admit());
      return;
    }
    this.sliceSinceMs = nowMs;
    this.waiting.shift()?.();
  }
}

/** Runs `work` to completion: synchronously if it fits into the current time slice, otherwise across several. */
export function runSliced<Result>(turns: TimeSlices, work: Work<Result>): Result | Promise<Result> {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    if (turns.isDue) return continueSliced(turns, work);
  }
}

async function continueSliced<Result>(turns: TimeSlices, work: Work<Result>): Promise<Result> {
  for (;;) {
    if (turns.isDue) await turns.next();
    const step = work.next();
    if (step.done === true) return step.value;
  }
}
