import { FlotillaError, LIMITS } from '../../base/index.ts';
import { CallbackFailure } from '../connection/resumable-read.ts';
import { onAbort, STOPPED } from '../connection/signals.ts';

export async function callApplication<Result>(call: () => Result): Promise<Awaited<Result>> {
  try {
    return await call();
  } catch (error) {
    throw new CallbackFailure(error);
  }
}

/**
 * Runs the application's callbacks during one epoch, which is the period for which an instance holds the lease. Once
 * the epoch has ended, a running callback gets a limited time to return.
 */
export class ApplicationCalls {
  private readonly ended = new AbortController();
  /** Ends the wait for each running callback. An abort listener per call would cost more than a small batch. */
  private readonly running = new Set<(error: FlotillaError) => void>();
  private isExpired = false;
  private timer: NodeJS.Timeout | undefined;
  private readonly unlinks: readonly (() => void)[];

  /** Aborting `lost` ends the epoch. Aborting `abandon` also stops waiting for a running callback. */
  constructor(lost: AbortSignal, abandon: AbortSignal) {
    this.unlinks = [onAbort([lost], () => this.end(lost.reason)), onAbort([abandon], () => this.expire())];
  }

  /** The signal for the application. Its reason is why the epoch has ended. */
  get signal(): AbortSignal {
    return this.ended.signal;
  }

  end(reason: unknown, graceMs: number = LIMITS.projectionGraceMs): void {
    if (this.signal.aborted) return;
    this.timer = setTimeout(() => this.expire(), graceMs);
    this.ended.abort(reason);
  }

  /** Throws a CallbackFailure if the call fails or runs out of time. */
  call<Result>(call: () => Result): Promise<Awaited<Result>> {
    return callApplication(() => this.limited(call()));
  }

  /**
   * Like {@link call}, but also fails if the epoch ends during the work, because the aborted signal may have made the
   * work return early. Errors are not wrapped.
   */
  async complete(work: () => unknown): Promise<void> {
    this.signal.throwIfAborted();
    await this.limited(work());
    this.signal.throwIfAborted();
  }

  close(reason: unknown): void {
    for (const unlink of this.unlinks) unlink();
    clearTimeout(this.timer);
    this.ended.abort(reason);
    this.expire();
  }

  private limited<Result>(result: Result): Promise<Awaited<Result>> {
    return new Promise((resolve, reject) => {
      const forget = (): void => void this.running.delete(reject);
      this.running.add(reject);
      Promise.resolve(result).then(resolve, reject).then(forget, forget);
      // A call that has already returned keeps its result.
      if (this.isExpired) queueMicrotask(() => this.expire());
    });
  }

  private expire(): void {
    this.isExpired = true;
    for (const reject of this.running) reject(new FlotillaError('CANCELLED', STOPPED));
    this.running.clear();
  }
}
