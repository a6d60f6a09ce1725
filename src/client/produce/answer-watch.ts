/** Tells when batches are under way, and no answer has come for too long. */
export class AnswerWatch {
  private readonly overdueMs: () => number;
  private readonly onOverdue: () => void;
  private timer: NodeJS.Timeout | undefined;
  private lateFromMs = Number.POSITIVE_INFINITY;

  constructor(overdueMs: () => number, onOverdue: () => void) {
    this.overdueMs = overdueMs;
    this.onOverdue = onOverdue;
  }

  /** Half of the time is over, however often it was extended. */
  get isLate(): boolean {
    return performance.now() >= this.lateFromMs;
  }

  /** The connection has taken a batch: an answer is to come within `ms`. */
  readonly begin = (ms = this.overdueMs()): void => {
    if (this.timer !== undefined) return;
    this.lateFromMs = performance.now() + ms / 2;
    this.wait(ms);
  };

  /** The leader is at work on what is under way: the time begins anew. */
  extend(): void {
    if (this.timer === undefined) return;
    clearTimeout(this.timer);
    this.wait(this.overdueMs());
  }

  /** An answer has come, or none is waited for any more. */
  end(): void {
    clearTimeout(this.timer);
    this.lateFromMs = Number.POSITIVE_INFINITY;
    this.timer = undefined;
  }

  private wait(ms: number): void {
    this.timer = setTimeout(() => {
      // Answers may have come while this process was busy: they are read before the second half is over.
      this.timer = setTimeout(() => {
        this.end();
        this.onOverdue();
      }, ms / 2);
    }, ms / 2);
  }
}
