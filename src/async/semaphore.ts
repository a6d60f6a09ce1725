/** Limits the number of concurrent actions. Further actions wait in FIFO order. */
export class Semaphore {
  private free: number;
  private readonly waiting = new Set<() => void>();

  constructor(atOnce: number) {
    this.free = atOnce;
  }

  async run<Result>(action: () => Promise<Result>): Promise<Result> {
    if (this.free > 0) this.free--;
    else await new Promise<void>((resolve) => this.waiting.add(resolve));
    try {
      return await action();
    } finally {
      this.release();
    }
  }

  /** Hands the slot directly to the oldest waiter, so that a new caller cannot take it first. */
  private release(): void {
    const [next] = this.waiting;
    if (next === undefined) {
      this.free++;
      return;
    }
    this.waiting.delete(next);
    next();
  }
}
