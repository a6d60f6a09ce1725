import type { Clock, Timer } from '../../raft-group/index.ts';

/** A view of a clock whose timers cannot outlive their node or throw into the host process. */
export class ScopedClock implements Clock {
  readonly isExact: boolean | undefined;
  readonly streamClock: ScopedClock | undefined;
  readonly isBusy: Clock['isBusy'];
  private readonly clock: Clock;
  private readonly onError: (error: unknown) => void;
  private readonly timers = new Set<Timer>();
  private isClosed = false;

  constructor(clock: Clock, onError: (error: unknown) => void) {
    this.clock = clock;
    this.isExact = clock.isExact;
    this.isBusy = clock.isBusy;
    this.streamClock = clock.streamClock && new ScopedClock(clock.streamClock, onError);
    this.onError = onError;
  }

  nowMs(): number {
    return this.clock.nowMs();
  }

  utcMs(): number {
    return this.clock.utcMs();
  }

  after(delayMs: number, run: () => void): Timer {
    if (this.isClosed) return { cancel: () => undefined };
    const timer = this.clock.after(delayMs, () => {
      this.timers.delete(timer);
      this.guard(run);
    });
    this.timers.add(timer);
    return {
      cancel: () => {
        this.timers.delete(timer);
        timer.cancel();
      },
    };
  }

  soon(run: () => void): void {
    if (!this.isClosed) this.clock.soon(() => this.guard(run));
  }

  close(): void {
    this.isClosed = true;
    for (const timer of this.timers) timer.cancel();
    this.timers.clear();
    this.streamClock?.close();
  }

  private guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.onError(error);
    }
  }
}
