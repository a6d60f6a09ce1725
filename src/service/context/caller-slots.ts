import { type Caller, callerGone } from '../../base/index.ts';
import { CallerShares } from './caller-shares.ts';

interface Waiter {
  readonly caller: Caller;
  admit(): void;
}

/**
 * Slots that are shared like {@link CallerShares}, but make a call wait instead of refusing it. Waiting callers take
 * turns. The user of this class must limit the number of calls.
 */
export class CallerSlots {
  private readonly limit: number;
  private readonly shares = new CallerShares();
  /** By principal, in the order of their turns. */
  private readonly queues = new Map<string, Set<Waiter>>();

  constructor(limit: number) {
    this.limit = limit;
  }

  /** Rejects with CANCELLED if `signal` is aborted during the wait. */
  async run(caller: Caller, signal: AbortSignal, action: () => Promise<void>): Promise<void> {
    if (!this.take(caller)) await this.wait(caller, signal);
    try {
      await action();
    } finally {
      this.shares.add(caller, -1);
      this.admitWaiters();
    }
  }

  private take(caller: Caller): boolean {
    const isAdmitted = this.shares.admits(caller, 1, this.limit);
    if (isAdmitted) this.shares.add(caller, 1);
    return isAdmitted;
  }

  private wait(caller: Caller, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return Promise.reject(callerGone());
    return new Promise((resolve, reject) => {
      const queue = this.queues.getOrInsertComputed(caller.principal, () => new Set());
      const leave = (): void => {
        signal.removeEventListener('abort', cancel);
        queue.delete(waiter);
        if (queue.size === 0) this.queues.delete(caller.principal);
      };
      const cancel = (): void => {
        leave();
        reject(callerGone());
      };
      const admit = (): void => {
        leave();
        resolve();
      };
      const waiter = { caller, admit };
      signal.addEventListener('abort', cancel);
      queue.add(waiter);
    });
  }

  private admitWaiters(): void {
    for (const [principal, queue] of this.queues) {
      const [first] = queue;
      if (first === undefined || !this.take(first.caller)) continue;
      first.admit();
      // Moves the queue to the end, where this loop reaches it again.
      if (this.queues.delete(principal)) this.queues.set(principal, queue);
    }
  }
}
