import { assert } from './assert.ts';

/** A FIFO queue with a fixed capacity. `push` fails when it is full, so that the caller can apply backpressure. */
export class BoundedQueue<T> {
  readonly capacity: number;
  private readonly items: (T | undefined)[] = [];
  private head = 0;

  constructor(capacity: number) {
    assert(capacity > 0, 'queue capacity must be positive');
    this.capacity = capacity;
  }

  get length(): number {
    return this.items.length - this.head;
  }

  /** Returns false and changes nothing if the queue is full. */
  push(item: T): boolean {
    if (this.length >= this.capacity) return false;
    this.items.push(item);
    return true;
  }

  peek(): T | undefined {
    return this.items[this.head];
  }

  /** Returns the item at this offset from the head. */
  at(position: number): T | undefined {
    return this.items[this.head + position];
  }

  shift(): T | undefined {
    if (this.head === this.items.length) return undefined;
    const item = this.items[this.head];
    this.items[this.head] = undefined;
    this.head++;
    // Compacting only when half of the array is consumed keeps `shift` amortized O(1).
    if (this.head >= 64 && this.head * 2 >= this.items.length) {
      this.items.splice(0, this.head);
      this.head = 0;
    }
    return item;
  }

  /** Removes and returns all items, oldest first. */
  drain(): T[] {
    const rest = this.items.slice(this.head) as T[];
    this.items.length = 0;
    this.head = 0;
    return rest;
  }
}
