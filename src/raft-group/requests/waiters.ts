import { FlotillaError, type LogIndex } from '../../base/index.ts';

interface Waiter {
  readonly index: LogIndex;
  readonly resolve: () => void;
  readonly reject: (error: FlotillaError) => void;
}

/** Lets callers wait until the commit index or applied index reaches a given value. */
export class IndexWaiters {
  /** The index reached so far. */
  index: LogIndex;
  private readonly waiters = new Set<Waiter>();
  private stopped = false;
  private limit: LogIndex | undefined;

  constructor(reachedIndex: LogIndex) {
    this.index = reachedIndex;
  }

  get size(): number {
    return this.waiters.size;
  }

  advance(index: LogIndex): void {
    if (index === this.index) return;
    this.index = index;
    for (const waiter of this.waiters) if (waiter.index <= index) waiter.resolve();
  }

  /** Sets the last index that a replica with a full disk can reach. Undefined removes the limit. */
  limitTo(index: LogIndex | undefined): void {
    if (index === this.limit) return;
    this.limit = index;
    for (const waiter of this.waiters) if (waiter.index > (index ?? waiter.index)) waiter.reject(blockedByDisk());
  }

  /** Throws NOT_READY above the limit, or SHUTTING_DOWN if the node has stopped. */
  requireReachable(index: LogIndex): void {
    if (this.stopped) throw stopping();
    if (index > (this.limit ?? index)) throw blockedByDisk();
  }

  /**
   * Rejects with CANCELLED if `signal` is aborted first, with NOT_READY above the limit, or with SHUTTING_DOWN if the
   * node stops.
   */
  async reached(index: LogIndex, signal?: AbortSignal): Promise<void> {
    if (index <= this.index) return;
    this.requireReachable(index);
    await new Promise<void>((resolve, reject) => {
      const waiter: Waiter = { index, resolve: () => settle(resolve), reject: (error) => settle(() => reject(error)) };
      const onAbort = (): void => waiter.reject(new FlotillaError('CANCELLED', 'the caller disconnected'));
      const settle = (finish: () => void): void => {
        this.waiters.delete(waiter);
        signal?.removeEventListener('abort', onAbort);
        finish();
      };
      this.waiters.add(waiter);
      signal?.addEventListener('abort', onAbort);
      if (signal?.aborted === true) onAbort();
    });
  }

  /** Like {@link reached}, but for an entry that the leader has appended, so it rejects with OUTCOME_UNKNOWN. */
  async reachedByProposal(index: LogIndex): Promise<void> {
    try {
      await this.reached(index);
    } catch (cause) {
      throw new FlotillaError(
        'OUTCOME_UNKNOWN',
        'the node stopped before applying a batch that the leader accepted: it may have been appended',
        { cause },
      );
    }
  }

  rejectAll(error: FlotillaError): void {
    for (const waiter of this.waiters) waiter.reject(error);
  }

  stop(): void {
    this.stopped = true;
    this.rejectAll(stopping());
  }
}

/** Lets callers wait for the next change of a Raft group's role, term, leader or members. */
export class RoleWaiters {
  private readonly waiters = new Set<() => void>();

  get size(): number {
    return this.waiters.size;
  }

  /** Also resolves when `signal` is aborted, so that waiters do not accumulate while a role lasts for months. */
  changed(signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.waiters.delete(wake);
        signal?.removeEventListener('abort', wake);
        resolve();
      };
      this.waiters.add(wake);
      signal?.addEventListener('abort', wake);
      if (signal?.aborted === true) wake();
    });
  }

  wake(): void {
    for (const wake of this.waiters) wake();
  }
}

function blockedByDisk(): FlotillaError {
  return new FlotillaError('NOT_READY', "this node's disk is too full to store the stream's new events; try again");
}

export function stopping(): FlotillaError {
  return new FlotillaError('SHUTTING_DOWN', 'the node is stopping');
}
