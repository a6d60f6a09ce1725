import { BoundedQueue } from './bounded-queue.js';

/** First in, first out, with a bound of bytes: what is too much pushes out the oldest. The newest is always kept. */
export class DroppingQueue<T> {
  private readonly bytesMax: number;
  private readonly held = new BoundedQueue<{ readonly item: T; readonly bytes: number }>(Number.POSITIVE_INFINITY);
  private bytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  get isEmpty(): boolean {
    return this.held.length === 0;
  }

  /** Returns what had to give way, oldest first. */
  push(item: T, bytes: number): T[] {
    const dropped: T[] = [];
    this.bytes += bytes;
    while (this.bytes > this.bytesMax) {
      const oldest = this.held.shift();
      if (oldest === undefined) break;
      this.bytes -= oldest.bytes;
      dropped.push(oldest.item);
    }
    this.held.push({ item, bytes });
    return dropped;
  }

  /** Takes everything out, oldest first. */
  drain(): T[] {
    this.bytes = 0;
    return this.held.drain().map(({ item }) => item);
  }
}
