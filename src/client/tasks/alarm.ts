import type { JobClock, RenewingWorker } from '../../grpc-transport/index.ts';

/** A test cluster must stop its clock at each of these timers. */
const UNSKIPPABLE: RenewingWorker = { skippableUntilMs: Number.NEGATIVE_INFINITY, skipped: () => undefined };
const DELAY_MS_MAX = 2 ** 31 - 1;

/** Lets one loop wait until something happens, or until a time of the job clock. It can wake early. */
export class Alarm {
  /** Whether {@link ring} was called since {@link reset}. */
  hasRung = false;
  private readonly clock: JobClock;
  private wake: (() => void) | undefined;
  private timer: { readonly dueMs: number; cancel(): void } | undefined;

  constructor(clock: JobClock) {
    this.clock = clock;
  }

  ring(): void {
    this.hasRung = true;
    this.wake?.();
  }

  reset(): void {
    this.hasRung = false;
  }

  /** An earlier timer is left running, which is cheaper than a new one for each step. */
  async until(dueMs: number): Promise<void> {
    if (this.hasRung) return;
    if (dueMs < (this.timer?.dueMs ?? Number.POSITIVE_INFINITY)) this.set(dueMs);
    await new Promise<void>((resolve) => {
      this.wake = resolve;
    });
  }

  cancel(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private set(dueMs: number): void {
    this.cancel();
    const delayMs = Math.min(Math.max(1, Math.ceil(dueMs - this.clock.nowMs())), DELAY_MS_MAX);
    const onDue = (): void => {
      this.timer = undefined;
      this.ring();
    };
    const timer = this.clock.after(delayMs, onDue, UNSKIPPABLE);
    this.timer = { dueMs, cancel: () => timer.cancel() };
  }
}
