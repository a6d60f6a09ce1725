/** Runs at most so many actions at once. The others wait in the order in which they came, each with its caller. */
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

  /** Whoever waits longest takes the place over: nobody else can come in between. */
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
