import { FlotillaError, LIMITS } from '../base/index.js';
import { callerGone } from './status.js';

interface Waiter {
  readonly amount: number;
  /** With an error where it gets nothing. */
  end(error?: FlotillaError): void;
}

/**
 * What many share, such as memory: each takes what it needs, and gives it back. Where there is too little left, callers
 * are served in the order in which they came; one that waits too long is refused.
 */
export class Allowance {
  private readonly refusal: string;
  /** In the order in which they came. */
  private readonly waiting = new Set<Waiter>();
  private left: number;

  /** `refusal`: what those are told that waited in vain. */
  constructor({ amount, refusal }: { readonly amount: number; readonly refusal: string }) {
    this.left = amount;
    this.refusal = refusal;
  }

  /**
   * Undefined where it was there at once. Rejects with TOO_MANY_REQUESTS, and with CANCELLED when `signal` is aborted
   * first.
   */
  take(amount: number, signal?: AbortSignal): Promise<void> | undefined {
    if (!this.isOpen) return this.wait(amount, signal);
    this.left -= amount;
    return undefined;
  }

  give(amount: number): void {
    this.left += amount;
    if (this.waiting.size > 0) setImmediate(this.next);
  }

  /**
   * Lets one go on, with the promises that it sets going: it may take more than it has asked for, which shows only
   * then, and must not be left to the next one as well.
   */
  private readonly next = (): void => {
    const [first] = this.waiting;
    if (first === undefined || this.left <= 0) return;
    this.left -= first.amount;
    first.end();
    setImmediate(this.next);
  };

  /** Whether the next caller gets something at once. */
  get isOpen(): boolean {
    return this.left > 0 && this.waiting.size === 0;
  }

  get isUsedUp(): boolean {
    return this.left <= 0;
  }

  /** It turned out to be so much more, which could not be known before: the next caller waits for it. */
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
      const timer = setTimeout(refuse, LIMITS.readWaitMs);
      signal?.addEventListener('abort', onAbort, { once: true });
      this.waiting.add(waiter);
      if (signal?.aborted === true) onAbort();
      else if (this.waiting.size > LIMITS.waitingReaders) refuse();
    });
  }
}
