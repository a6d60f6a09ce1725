/** Tells when batches are under way, and no answer has come for too long. */
export class AnswerWatch {
  /** Half of the time is over. */
  isLate = false;
  private readonly overdueMs: () => number;
  private readonly onOverdue: () => void;
  private timer: NodeJS.Timeout | undefined;

  constructor(overdueMs: () => number, onOverdue: () => void) {
    this.overdueMs = overdueMs;
    this.onOverdue = onOverdue;
  }

  /** The connection has taken a batch: an answer is to come within `ms`. */
  readonly begin = (ms = this.overdueMs()): void => {
    this.timer ??= setTimeout(() => {
      this.isLate = true;
      // Answers may have come while this process was busy: they are read before the second half is over.
      this.timer = setTimeout(() => {
        this.end();
        this.onOverdue();
      }, ms / 2);
    }, ms / 2);
  };

  /** The leader is at work on what is under way: the time begins anew. What was late stays so. */
  extend(): void {
    if (this.timer === undefined) return;
    clearTimeout(this.timer);
    this.timer = undefined;
    this.begin();
  }

  /** An answer has come, or none is waited for any more. */
  end(): void {
    clearTimeout(this.timer);
    this.isLate = false;
    this.timer = undefined;
  }
}
