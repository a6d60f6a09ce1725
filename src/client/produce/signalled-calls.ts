import type { PendingCall } from './batch.js';

interface Signalled {
  readonly calls: Set<PendingCall>;
  readonly stop: () => void;
}

/**
 * Tracks pending calls by abort signal. Thousands of calls may share a signal, so they also share one listener, because
 * adding or removing a listener is linear in the number of listeners.
 */
export class SignalledCalls {
  private readonly bySignal = new Map<AbortSignal, Signalled>();
  private readonly onStopped: (calls: Iterable<PendingCall>) => void;

  constructor(onStopped: (calls: Iterable<PendingCall>) => void) {
    this.onStopped = onStopped;
  }

  /** Registers a call. The listener is removed once all calls with this signal have settled. */
  add(signal: AbortSignal, call: PendingCall): void {
    const { calls, stop } = this.bySignal.get(signal) ?? this.listen(signal);
    calls.add(call);
    const release = (): void => {
      calls.delete(call);
      if (calls.size > 0) return;
      this.bySignal.delete(signal);
      signal.removeEventListener('abort', stop);
    };
    call.promise.then(release, release);
  }

  private listen(signal: AbortSignal): Signalled {
    const calls = new Set<PendingCall>();
    const signalled = { calls, stop: () => this.onStopped(calls) };
    this.bySignal.set(signal, signalled);
    signal.addEventListener('abort', signalled.stop, { once: true });
    return signalled;
  }
}
