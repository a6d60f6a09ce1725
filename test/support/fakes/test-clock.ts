import type { Timer } from '../../../src/raft-group/index.js';
import { HostClock } from '../../../src/sim/runtime/time.js';

/** A clock at which its node does not look while others' time passes. */
export class TestClock extends HostClock {
  /** What an operator does to the time of day. */
  utcOffsetMs = 0;
  /** Timers that have neither fired nor been cancelled. */
  timers = 0;
  private isIgnored = false;
  private late: (() => void)[] = [];

  override utcMs(): number {
    return super.utcMs() + this.utcOffsetMs;
  }

  override after(delayMs: number, run: () => void): Timer {
    this.timers++;
    let isOver = false;
    const end = (): void => {
      if (!isOver) this.timers--;
      isOver = true;
    };
    const fire = (): void => {
      if (isOver) return;
      end();
      run();
    };
    super.after(delayMs, () => {
      if (this.isIgnored) this.late.push(fire);
      else fire();
    });
    return { cancel: end };
  }

  ignore(isIgnored: boolean): void {
    this.isIgnored = isIgnored;
    if (!isIgnored) for (const fire of this.late.splice(0)) this.soon(fire);
  }
}
