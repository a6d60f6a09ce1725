/** Times out many items with one timer, which is rarely touched because most items leave long before it fires. */
export class Deadlines<Item> {
  private readonly dueMs = new Map<Item, number>();
  private readonly onDue: (item: Item) => void;
  private timer: NodeJS.Timeout | undefined;
  private firesMs = Number.POSITIVE_INFINITY;

  constructor(onDue: (item: Item) => void) {
    this.onDue = onDue;
  }

  get size(): number {
    return this.dueMs.size;
  }

  set(item: Item, timeoutMs: number): void {
    const dueMs = performance.now() + timeoutMs;
    this.dueMs.set(item, dueMs);
    if (dueMs < this.firesMs) this.arm(dueMs);
    else this.timer?.ref();
  }

  delete(item: Item): void {
    if (this.dueMs.delete(item) && this.dueMs.size === 0) this.timer?.unref();
  }

  clear(): void {
    this.dueMs.clear();
    clearTimeout(this.timer);
    this.firesMs = Number.POSITIVE_INFINITY;
  }

  private arm(dueMs: number): void {
    clearTimeout(this.timer);
    this.firesMs = dueMs;
    // If the process was blocked, the responses that arrived meanwhile are read before anything expires.
    const fire = (): void => void setImmediate((nowMs: number) => this.expire(nowMs), performance.now());
    this.timer = setTimeout(fire, Math.min(Math.max(1, Math.ceil(dueMs - performance.now())), 2 ** 31 - 1));
  }

  private expire(nowMs: number): void {
    this.firesMs = Number.POSITIVE_INFINITY;
    let nextMs = Number.POSITIVE_INFINITY;
    for (const [item, dueMs] of this.dueMs) {
      if (dueMs > nowMs) nextMs = Math.min(nextMs, dueMs);
      else {
        this.delete(item);
        this.onDue(item);
      }
    }
    if (this.dueMs.size > 0 && nextMs < this.firesMs) this.arm(nextMs);
  }
}
