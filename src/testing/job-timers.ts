import type { Clock, Timer } from '../raft-group/index.ts';

/** The timers of long jobs. They run on the stream clock, like the leases that they renew. */
export class JobTimers {
  private readonly clock: Clock;
  private readonly pending = new Set<{ readonly dueMs: number }>();

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** The time until the next timer is due, or Infinity. */
  get idleMs(): number {
    return Math.min(...Array.from(this.pending, ({ dueMs }) => dueMs)) - this.nowMs();
  }

  nowMs(): number {
    return this.clock.nowMs();
  }

  after(delayMs: number, run: () => void): Timer {
    const entry = { dueMs: this.nowMs() + delayMs };
    this.pending.add(entry);
    const timer = this.clock.after(delayMs, () => {
      this.pending.delete(entry);
      run();
    });
    return {
      cancel: () => {
        this.pending.delete(entry);
        timer.cancel();
      },
    };
  }
}
