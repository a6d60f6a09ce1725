import { BoundedQueue } from './bounded-queue.ts';

/** A FIFO queue with a byte limit, which drops its oldest items on overflow. The newest item is always kept. */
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

  /** Returns the dropped items, oldest first. */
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

  /** Removes and returns all items, oldest first. */
  drain(): T[] {
    this.bytes = 0;
    return this.held.drain().map(({ item }) => item);
  }
}
