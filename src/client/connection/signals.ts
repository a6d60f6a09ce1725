import { FlotillaError } from '../../base/index.ts';
import { optionsCheck } from '../options/option-check.ts';

/** Options that every call accepts. */
export interface CallOptions {
  /**
   * Aborts the call with CANCELLED. A write that was already sent may still take effect. An aborted append rejects with
   * CANCELLED only if it was definitely not appended, and otherwise with OUTCOME_UNKNOWN.
   */
  readonly signal?: AbortSignal | undefined;
}

const checkCallOptions = optionsCheck<CallOptions>({ signal: 'signal' });

/** Checks a call's options and returns their signal. Pass `check` if the call has more options than that. */
export function signalOf(options: CallOptions, check = checkCallOptions): AbortSignal | undefined {
  check(options);
  return options.signal;
}

/** Throws CANCELLED if the signal is already aborted. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw new FlotillaError('CANCELLED', STOPPED);
}

/** Waits for the promise, but rejects with `code` if the signal is aborted first. */
export async function abortable<Answer>(
  answer: Promise<Answer>,
  signal: AbortSignal | undefined,
  code: 'CANCELLED' | 'OUTCOME_UNKNOWN',
): Promise<Answer> {
  if (signal === undefined) return await answer;
  const stopped = Promise.withResolvers<never>();
  const release = onAbort([signal], () => stopped.reject(new FlotillaError(code, STOPPED)));
  try {
    return await Promise.race([answer, stopped.promise]);
  } finally {
    release();
  }
}

export const STOPPED = 'the call was aborted by its signal';

type Signals = readonly (AbortSignal | undefined)[];

/** Calls share one listener per signal, because adding a listener is linear in the number of existing listeners. */
const WATCHES = new WeakMap<AbortSignal, { readonly callbacks: Set<() => void>; readonly listener: () => void }>();

function watch(signal: AbortSignal, callback: () => void): void {
  if (WATCHES.get(signal)?.callbacks.add(callback) !== undefined) return;
  const callbacks = new Set([callback]);
  const listener = (): void => {
    for (const each of callbacks) each();
  };
  WATCHES.set(signal, { callbacks, listener });
  signal.addEventListener('abort', listener);
}

function unwatch(signal: AbortSignal, callback: () => void): void {
  const watched = WATCHES.get(signal);
  if (watched?.callbacks.delete(callback) !== true || watched.callbacks.size > 0) return;
  WATCHES.delete(signal);
  signal.removeEventListener('abort', watched.listener);
}

/** Runs `action` once if one of the signals is or becomes aborted, until the returned function is called. */
export function onAbort(signals: Signals, action: () => void): () => void {
  const release = (): void => {
    for (const signal of signals) if (signal !== undefined) unwatch(signal, aborted);
  };
  const aborted = (): void => {
    release();
    action();
  };
  if (signals.some((signal) => signal?.aborted === true)) action();
  else for (const signal of signals) if (signal !== undefined) watch(signal, aborted);
  return release;
}

/** Like `AbortSignal.any`, but after `release` it leaves nothing behind in long-lived signals. */
export function linkSignals(signals: Signals): { signal: AbortSignal; release: () => void } {
  const linked = new AbortController();
  return { signal: linked.signal, release: onAbort(signals, () => linked.abort()) };
}

/** Waits for `ms`, or until one of the signals is aborted. Never rejects. */
export function pause(ms: number, signals: Signals): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => {
      release();
      resolve();
    }, ms);
    const release = onAbort(signals, () => {
      clearTimeout(timer);
      resolve();
    });
  });
}

export function clientClosed(): FlotillaError {
  return new FlotillaError('CANCELLED', 'the client is closed');
}
