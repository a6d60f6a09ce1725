import type { Timer } from '../../../src/raft-group/index.ts';
import { HostClock } from '../../../src/sim/runtime/time.ts';

/** A node's clock, whose timers can be suspended while time passes for the other nodes. */
export class TestClock extends HostClock {
  /** Shifts the wall clock without affecting monotonic time. */
  utcOffsetMs = 0;
  /** The number of timers that have neither fired nor been cancelled. */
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
