import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError } from '../../base/index.js';
import { cancelWith } from '../../rpc/index.js';
import { checkOptions } from '../arguments.js';
import type { MultiplexedCall } from './multiplexed-call.js';

/** What every call takes. */
export interface CallOptions {
  /**
   * Ends the call with CANCELLED. It takes nothing back: a change that was sent may still be made. What was produced
   * rejects with OUTCOME_UNKNOWN then, and with CANCELLED where it was certainly not appended.
   */
  readonly signal?: AbortSignal | undefined;
}

/** The signal of a call's options, which may be anything. */
export function signalOf(options: CallOptions): AbortSignal | undefined {
  checkOptions(options, { signal: 'signal' });
  return options.signal;
}

/** Throws CANCELLED where there is no need to begin. */
export function requireUnstopped(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw new FlotillaError('CANCELLED', STOPPED);
}

/** An answer, or a rejection with `code` where the signal is aborted before it is there. */
export async function unlessStopped<Answer>(
  answer: Promise<Answer>,
  signal: AbortSignal | undefined,
  code: 'CANCELLED' | 'OUTCOME_UNKNOWN',
): Promise<Answer> {
  if (signal === undefined) return await answer;
  setMaxListeners(0, signal);
  let release = (): void => undefined;
  const stopped = new Promise<never>((_, reject) => {
    release = cancelWith(signal, () => reject(new FlotillaError(code, STOPPED)));
  });
  try {
    return await Promise.race([answer, stopped]);
  } finally {
    release();
  }
}

const STOPPED = 'the call was stopped by its signal';

/**
 * A signal that is aborted with the first of others, and the means to let go of these. `AbortSignal.any` leaves
 * something behind in a signal that outlives the read, and that of a client outlives many.
 */
export function linkSignals(signals: readonly (AbortSignal | undefined)[]): {
  signal: AbortSignal;
  release: () => void;
} {
  const linked = new AbortController();
  const release = (): void => {
    for (const signal of signals) signal?.removeEventListener('abort', abort);
  };
  // A read that is no longer pulled does not come to its end, so this lets go, too.
  const abort = (): void => {
    release();
    linked.abort();
  };
  for (const signal of signals) {
    if (signal === undefined) continue;
    // Many reads may share one signal: that is no leak, of which Node would warn at eleven listeners.
    setMaxListeners(0, signal);
    signal.addEventListener('abort', abort, { once: true });
  }
  if (signals.some((signal) => signal?.aborted === true)) abort();
  return { signal: linked.signal, release };
}

/** Waits for `ms`, or until one of the signals is aborted. Never rejects. */
export async function pause(ms: number, signals: readonly (AbortSignal | undefined)[]): Promise<void> {
  const { signal, release } = linkSignals(signals);
  await sleep(ms, undefined, { signal }).catch(() => undefined);
  release();
}

/** Cancels a call when one of the signals is aborted, which none may be yet. Cheaper than linking them. */
export function cancelOnAbort(call: MultiplexedCall, signals: readonly (AbortSignal | undefined)[]): void {
  const cancel = (): void => call.cancel(new FlotillaError('CANCELLED', STOPPED));
  for (const signal of signals) {
    if (signal === undefined) continue;
    setMaxListeners(0, signal);
    signal.addEventListener('abort', cancel);
  }
  call.onEnd = () => {
    for (const signal of signals) signal?.removeEventListener('abort', cancel);
  };
}
