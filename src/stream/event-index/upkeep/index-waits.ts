import type { Waiter } from '../../../async/index.js';
import { type ActorId, callerGone, FlotillaError, LIMITS } from '../../../base/index.js';
import type { Clock, Timer } from '../../../raft-group/index.js';

/** A request needs records that this replica has not indexed yet. It had no effect. */
export class IndexNotReady extends FlotillaError {
  /** The leader, if the request should be forwarded to it. */
  readonly forwardTo: ActorId | undefined;

  constructor(progress: string, { forwardTo, retryAfterMs }: { forwardTo?: ActorId; retryAfterMs?: number } = {}) {
    const message = `the stream's index is being built (${progress}); the request had no effect: try again`;
    super('NOT_READY', message, { retryAfterMs });
    this.forwardTo = forwardTo;
  }
}

/** The parts of a Raft group that show whether another replica can take a request. */
export interface Leadership {
  readonly self: ActorId;
  readonly leader: ActorId | undefined;
  readonly hasLeaderContact: boolean;
  readonly membership: { readonly voters: readonly ActorId[] };
}

/** Returns the leader, if it is another node that can take this request. */
export function forwardTargetOf({ leader, self, hasLeaderContact }: Leadership, waiter: Waiter): ActorId | undefined {
  return waiter.patience === 'forward' && hasLeaderContact && leader !== self ? leader : undefined;
}

export interface AwaitedIndex {
  /** Whether a query for the records up to `through` has to wait. */
  mustWait(through: number): boolean;
  /** The age of the current build, and the time that it still needs, if known. Undefined if there is no build. */
  buildTimes(through: number): { readonly ageMs: number; readonly leftMs: number | undefined } | undefined;
  readonly isBuilding: boolean;
  readonly progress: string;
}

interface Wait {
  readonly through: number;
  readonly waiter: Waiter;
  readonly sinceMs: number;
  resolve(): void;
  reject(error: FlotillaError): void;
}

/** The waiter for an append's lookups, and for other requests that have no reader. */
export const FORWARDABLE: Waiter = { patience: 'forward' };
/** The same for a caller that retries until its own timeout. */
export const RETRIED: Waiter = { patience: 'forward', maxWaitMs: LIMITS.indexRetriedWaitMs };

const CHECK_MS = 50;

/** The queries that wait for one index. They cost nothing meanwhile, so they cannot slow its build. */
export class IndexWaits {
  private readonly index: AwaitedIndex;
  private readonly group: Leadership;
  private readonly clock: Clock;
  private readonly waits = new Set<Wait>();
  private timer: Timer | undefined;
  /** When this replica was last seen not to lead. */
  private followedMs = Number.NEGATIVE_INFINITY;

  constructor(index: AwaitedIndex, group: Leadership, clock: Clock) {
    this.index = index;
    this.group = group;
    this.clock = clock;
  }

  /** Resolves when the query may run. Rejects with {@link IndexNotReady} or CANCELLED, depending on the waiter. */
  until(through: number, waiter: Waiter): Promise<void> {
    return new Promise((resolve, reject) => {
      const wait = { through, waiter, sinceMs: this.clock.nowMs(), resolve, reject };
      if (this.settles(wait)) return;
      // Other waiters are limited by the number of consumer groups, projections and open reads.
      if (waiter.patience !== undefined && this.waits.size >= LIMITS.indexWaiters)
        throw new IndexNotReady(this.index.progress, { retryAfterMs: LIMITS.indexTickMs });
      waiter.unreserve?.();
      this.waits.add(wait);
      this.schedule();
    });
  }

  /** Call when the index has changed. */
  check(): void {
    if (this.group.leader !== this.group.self) this.followedMs = this.clock.nowMs();
    if (this.waits.size === 0) return;
    for (const wait of this.waits) if (this.settles(wait)) this.waits.delete(wait);
    if (this.waits.size > 0) return;
    this.timer?.cancel();
    this.timer = undefined;
  }

  private schedule(): void {
    this.timer ??= this.clock.after(CHECK_MS, () => {
      this.timer = undefined;
      this.check();
      if (this.waits.size > 0) this.schedule();
    });
  }

  private settles(wait: Wait): boolean {
    const forwardTo = this.index.isBuilding ? forwardTargetOf(this.group, wait.waiter) : undefined;
    if (forwardTo !== undefined) {
      wait.reject(new IndexNotReady(this.index.progress, { forwardTo }));
      return true;
    }
    if (!this.index.mustWait(wait.through)) {
      wait.resolve();
      return true;
    }
    const error = wait.waiter.signal?.aborted === true ? callerGone() : this.rejectionOf(wait);
    if (error !== undefined) wait.reject(error);
    return error !== undefined;
  }

  private rejectionOf({ through, waiter, sinceMs }: Wait): IndexNotReady | undefined {
    const { patience, maxWaitMs = LIMITS.indexWaitMs } = waiter;
    const { index } = this;
    // An index that is merely outrun catches up soon, because the leader delays writes.
    if (patience === undefined || !index.isBuilding) return undefined;
    const { leader, self, membership } = this.group;
    const nowMs = this.clock.nowMs();
    const build = index.buildTimes(through);
    if (nowMs - sinceMs >= maxWaitMs) return new IndexNotReady(index.progress);
    if (build?.leftMs === undefined || build.leftMs <= maxWaitMs) return undefined;
    // A client stays with a node that names a delay, and it should try the leader instead.
    if (leader !== undefined && leader !== self && this.group.hasLeaderContact)
      return new IndexNotReady(index.progress);
    const mayYield = membership.voters.length > 1 && Math.min(build.ageMs, nowMs - this.followedMs) < LIMITS.transferMs;
    if (mayYield) return undefined;
    // Without a delay, the retries of all pending requests would take the build's CPU time.
    const retryAfterMs = Math.round(Math.min(build.leftMs / 2, build.ageMs, LIMITS.readWaitMs));
    return new IndexNotReady(index.progress, { retryAfterMs });
  }
}
