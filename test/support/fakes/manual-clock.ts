import type { Clock, Timer } from '../../../src/raft-group/index.ts';

interface Planned {
  readonly atMs: number;
  readonly run: () => void;
}

/** A clock that the test advances manually. */
export class ManualClock implements Clock {
  /** Shifts the wall clock without affecting monotonic time. */
  utcOffsetMs = 0;
  private now = 0;
  private planned: Planned[] = [];
  private soonQueue: (() => void)[] = [];

  nowMs(): number {
    return this.now;
  }

  utcMs(): number {
    return 1_700_000_000_000 + this.now + this.utcOffsetMs;
  }

  after(delayMs: number, run: () => void): Timer {
    const timer = { atMs: this.now + delayMs, run };
    this.planned.push(timer);
    return {
      cancel: () => {
        this.planned = this.planned.filter((other) => other !== timer);
      },
    };
  }

  soon(run: () => void): void {
    this.soonQueue.push(run);
  }

  get timers(): number {
    return this.planned.length;
  }

  /** Runs the callbacks queued by `soon`, but not those that they queue. Returns whether there were any. */
  runSoon(): boolean {
    const due = this.soonQueue;
    this.soonQueue = [];
    for (const run of due) run();
    return due.length > 0;
  }

  /** Advances time without running timers, as in a stalled process. */
  stall(passedMs: number): void {
    this.now += passedMs;
  }

  /** Runs the timers that are due, earliest first. */
  runTimers(): void {
    for (let next = this.nextDue(); next !== undefined; next = this.nextDue()) {
      const due = next;
      this.planned = this.planned.filter((timer) => timer !== due);
      due.run();
    }
  }

  /** Advances to the earliest timer, if there is one, and runs those that are then due. */
  runNext(): void {
    if (this.timers > 0) this.now = Math.max(this.now, Math.min(...this.planned.map(({ atMs }) => atMs)));
    this.runTimers();
  }

  private nextDue(): Planned | undefined {
    return this.planned.filter(({ atMs }) => atMs <= this.now).sort((a, b) => a.atMs - b.atMs)[0];
  }
}
