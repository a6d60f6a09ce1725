/** Fires when batches are in flight and no response has arrived for too long. */
export class ResponseTimer {
  private readonly overdueMs: () => number;
  private readonly onOverdue: () => void;
  private timer: NodeJS.Timeout | undefined;
  private lateFromMs = Number.POSITIVE_INFINITY;

  constructor(overdueMs: () => number, onOverdue: () => void) {
    this.overdueMs = overdueMs;
    this.onOverdue = onOverdue;
  }

  /** Whether half of the original timeout has elapsed, regardless of extensions. */
  get isLate(): boolean {
    return performance.now() >= this.lateFromMs;
  }

  /** Starts the timer, unless it is running. Called when a batch has been written to the connection. */
  readonly begin = (ms = this.overdueMs()): void => {
    if (this.timer !== undefined) return;
    this.lateFromMs = performance.now() + ms / 2;
    this.wait(ms);
  };

  /** Restarts a running timer, because the leader is still working on the batches in flight. */
  extend(): void {
    if (this.timer === undefined) return;
    clearTimeout(this.timer);
    this.wait(this.overdueMs());
  }

  /** Stops the timer when a response arrives or none is expected any longer. */
  end(): void {
    clearTimeout(this.timer);
    this.lateFromMs = Number.POSITIVE_INFINITY;
    this.timer = undefined;
  }

  private wait(ms: number): void {
    this.timer = setTimeout(() => {
      // Wait in two halves, so that responses that arrived while the event loop was blocked are read before the
      // timeout.
      this.timer = setTimeout(() => {
        this.end();
        this.onOverdue();
      }, ms / 2);
    }, ms / 2);
  }
}
