/**
 * A timeout that is set and cleared for every request, but rarely fires. Clearing it leaves its timer running for the
 * next request, because Node.js builds a new timer list whenever the only timer of a duration is replaced. It keeps the
 * process alive only while it is set.
 */
export class Alarm {
  private readonly onDue: () => void;
  private dueMs: number | undefined;
  private timer: NodeJS.Timeout | undefined;
  private timerDueMs = 0;

  constructor(onDue: () => void) {
    this.onDue = onDue;
  }

  get isSet(): boolean {
    return this.dueMs !== undefined;
  }

  /** Replaces any earlier setting. `nowMs` is the monotonic time. */
  set(delayMs: number, nowMs: number): void {
    this.dueMs = nowMs + delayMs;
    // An overdue timer is not reused, because it may belong to fake timers that the application has since removed.
    if (this.timer !== undefined && nowMs < this.timerDueMs && this.timerDueMs <= this.dueMs) this.timer.ref();
    else this.start(delayMs, this.dueMs);
  }

  clear(): void {
    this.dueMs = undefined;
    this.timer?.unref();
  }

  /** Like {@link clear}, and releases the timer. */
  close(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    this.dueMs = undefined;
  }

  private start(delayMs: number, dueMs: number): void {
    clearTimeout(this.timer);
    this.timerDueMs = dueMs;
    this.timer = setTimeout(() => this.elapsed(), Math.max(1, delayMs));
  }

  private elapsed(): void {
    const { dueMs } = this;
    this.timer = undefined;
    if (dueMs === undefined) return;
    const leftMs = dueMs - Math.max(this.timerDueMs, performance.now());
    if (leftMs > 0) this.start(leftMs, dueMs);
    else {
      this.dueMs = undefined;
      this.onDue();
    }
  }
}
