import { AsyncLocalStorage } from 'node:async_hooks';
import v8 from 'node:v8';

/**
 * Reports that the handler waits for a step. It must be a subclass, because `await` bypasses a plain promise's `then`.
 */
export class StepPromise<Result> extends Promise<Result> {
  private onAwaited: (() => void) | undefined;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  static watched(onAwaited: () => void): PromiseWithResolvers<unknown> {
    const settle = StepPromise.withResolvers<unknown>();
    // A step may fail before the handler awaits it.
    markHandled(settle.promise);
    (settle.promise as StepPromise<unknown>).onAwaited = onAwaited;
    return settle;
  }

  // biome-ignore lint/suspicious/noThenProperty: the rule prevents accidental thenables, and this is a Promise
  override then<Fulfilled = Result, Rejected = never>(
    onFulfilled?: ((value: Result) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.onAwaited?.();
    return super.then(onFulfilled, onRejected);
  }
}

function markHandled(promise: Promise<unknown>): void {
  Promise.prototype.then.call(promise, undefined, () => undefined);
}

/** Runs a function outside the context of any handler. */
const runOutside = AsyncLocalStorage.snapshot();

/**
 * A step's failure also rejects the promises of the handler's own functions, which it may await only after a sleep.
 * Such an unhandled rejection would end the process in every replay. So until the returned function is called, each
 * promise that settles where `isOwn()` holds counts as handled.
 */
export function handleRejections(isOwn: () => boolean): () => void {
  // Bun and Deno have no hooks for promises.
  if ('bun' in process.versions || 'deno' in process.versions) return () => undefined;
  const stop = v8.promiseHooks.onSettled((promise) => {
    if (isOwn()) runOutside(markHandled, promise);
  });
  return () => stop();
}
