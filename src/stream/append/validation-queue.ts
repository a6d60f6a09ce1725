import { SerialQueue } from '../../async/index.ts';
import { FlotillaError, LIMITS } from '../../base/index.ts';

/** Validates batches one at a time, in arrival order, and limits the total size of the queued batches. */
export class ValidationQueue {
  private readonly queue = new SerialQueue();
  private waiting = 0;
  private waitingBytes = 0;

  get isEmpty(): boolean {
    return this.waiting === 0;
  }

  /** Rejects with TOO_MANY_REQUESTS if the queue is full. */
  async run<Result>(bytes: number, validate: () => Promise<Result>): Promise<Result> {
    if (this.waiting > 0 && this.waitingBytes + bytes > LIMITS.uncheckedBytes)
      throw new FlotillaError(
        'TOO_MANY_REQUESTS',
        'too many batches are waiting for validation; nothing was done: try again',
      );
    this.waiting++;
    this.waitingBytes += bytes;
    try {
      return await this.queue.run(validate);
    } finally {
      this.waiting--;
      this.waitingBytes -= bytes;
    }
  }
}
