import { callerGone, FlotillaError, LIMITS } from '../base/index.ts';

interface Waiter {
  readonly amount: number;
  /** Ends the wait, with an error if the amount was not granted. */
  end(error?: FlotillaError): void;
}

/**
 * A weighted semaphore for a shared resource, such as memory. When it is exhausted, callers are served in FIFO order
 * and by default rejected after a timeout.
 */
export class WeightedSemaphore {
  private readonly refusal: string;
  /** In arrival order. */
  private readonly waiting = new Set<Waiter>();
  private readonly timesOut: boolean;
  private left: number;

  /** `refusal` is the error message for callers that time out or find the queue full. */
  constructor({
    amount,
    refusal,
    timesOut = true,
  }: { readonly amount: number; readonly refusal: string; readonly timesOut?: boolean }) {
    this.timesOut = timesOut;
    this.left = amount;
    this.refusal = refusal;
  }

  /**
   * Returns undefined if the amount was granted immediately, and a promise otherwise. Rejects with TOO_MANY_REQUESTS,
   * or with CANCELLED if `signal` is aborted first.
   */
  take(amount: number, signal?: AbortSignal): Promise<void> | undefined {
    if (!this.isOpen) return this.wait(amount, signal);
    this.left -= amount;
    return undefined;
  }

  release(amount: number): void {
    this.left += amount;
    if (this.waiting.size > 0) setImmediate(this.next);
  }

  /**
   * Resumes one waiter per callback, so that its microtasks run before the next waiter is considered. A resumed waiter
   * may take more than it requested, and that amount must not be granted twice.
   */
  private readonly next = (): void => {
    const [first] = this.waiting;
    if (first === undefined || this.left <= 0) return;
    this.left -= first.amount;
    first.end();
    setImmediate(this.next);
  };

  /** Whether the next caller would be served without waiting. */
  get isOpen(): boolean {
    return this.left > 0 && this.waiting.size === 0;
  }

  get waiters(): number {
    return this.waiting.size;
  }

  get isExhausted(): boolean {
    return this.left <= 0;
  }

  /** Takes an extra amount that could not be known in advance. Never waits, but may delay later callers. */
  takeMore(amount: number): void {
    this.left -= amount;
  }

  private wait(amount: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = (error?: FlotillaError): void => {
        if (!this.waiting.delete(waiter)) return;
        clearTimeout(timer);
        signal?.removeEventListener('abort', onAbort);
        if (error === undefined) resolve();
        else reject(error);
      };
      const waiter: Waiter = { amount, end };
      const refuse = (): void => end(new FlotillaError('TOO_MANY_REQUESTS', this.refusal));
      const onAbort = (): void => end(callerGone());
      const timer = this.timesOut ? setTimeout(refuse, LIMITS.readWaitMs) : undefined;
      signal?.addEventListener('abort', onAbort, { once: true });
      this.waiting.add(waiter);
      if (signal?.aborted === true) onAbort();
      else if (this.waiting.size > LIMITS.waitingReaders) refuse();
    });
  }
}
