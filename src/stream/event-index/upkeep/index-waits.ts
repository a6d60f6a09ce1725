import type { Waiter } from '../../../async/index.ts';
import { type ActorId, callerGone, FlotillaError, LIMITS } from '../../../base/index.ts';
import type { Clock, Timer } from '../../../raft-group/index.ts';
import type { EventIndexOptions, IndexedLog } from './index-options.ts';
import { ACTIONS, type Action, type Caller, type Need } from './index-state.ts';
import type { IndexStatus } from './index-status.ts';

/** A request needs records that this replica has not indexed yet. It had no effect. */
export class IndexNotReady extends FlotillaError {
  /** The leader, if the request should be forwarded to it. */
  readonly forwardTo: ActorId | undefined;
  /** Whether no other replica is expected to take over. A client stays with a node that specifies a delay. */
  readonly isLastResort: boolean;

  constructor(progress: string, { forwardTo, retryAfterMs }: { forwardTo?: ActorId; retryAfterMs?: number } = {}) {
    const message = `the stream's index is being built (${progress}); the request had no effect: try again`;
    super('NOT_READY', message, { retryAfterMs });
    this.forwardTo = forwardTo;
    this.isLastResort = retryAfterMs !== undefined;
  }
}

interface Wait {
  readonly need: Need;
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

/** The queries that wait for one index. They cost nothing meanwhile, so they cannot slow its build or repair. */
export class IndexWaits {
  private readonly status: IndexStatus;
  private readonly group: IndexedLog;
  private readonly clock: Clock;
  private readonly waits = new Set<Wait>();
  private timer: Timer | undefined;
  /** When this replica was last seen not to lead. */
  private followedMs = Number.NEGATIVE_INFINITY;

  constructor({ log, clock }: EventIndexOptions, status: IndexStatus) {
    this.status = status;
    this.group = log;
    this.clock = clock;
  }

  actionFor(need: Need, { patience }: Waiter): Action {
    let caller: Caller = patience === undefined ? 'background' : 'request';
    if (patience === 'forward' && this.otherLeader !== undefined) caller = 'forwardable';
    return ACTIONS[this.status.state(need)][caller];
  }

  /** Whether a query for the records up to `through` must call {@link until}. */
  delays(need: Need, through: number, waiter: Waiter): boolean {
    return !this.status.meets(need, through) && this.actionFor(need, waiter) !== 'scan';
  }

  /** Resolves when the query may run. Rejects with {@link IndexNotReady} or CANCELLED, depending on the waiter. */
  until(need: Need, through: number, waiter: Waiter): Promise<void> {
    return new Promise((resolve, reject) => {
      const wait = { need, through, waiter, sinceMs: this.clock.nowMs(), resolve, reject };
      if (this.settles(wait)) return;
      // Other waiters are limited by the number of consumer groups, projections and open reads.
      if (waiter.patience !== undefined && this.waits.size >= LIMITS.indexWaiters)
        throw new IndexNotReady(this.status.progress, { retryAfterMs: LIMITS.indexTickMs });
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

  private get otherLeader(): ActorId | undefined {
    const { leader, self, hasLeaderContact } = this.group;
    return hasLeaderContact && leader !== self ? leader : undefined;
  }

  private schedule(): void {
    this.timer ??= this.clock.after(CHECK_MS, () => {
      this.timer = undefined;
      this.check();
      if (this.waits.size > 0) this.schedule();
    });
  }

  private settles(wait: Wait): boolean {
    const action = this.actionFor(wait.need, wait.waiter);
    if (action === 'scan' || (action !== 'forward' && this.status.meets(wait.need, wait.through))) {
      wait.resolve();
      return true;
    }
    const error = this.rejectionOf(wait, action);
    if (error !== undefined) wait.reject(error);
    return error !== undefined;
  }

  private rejectionOf({ need, through, waiter, sinceMs }: Wait, action: Action): FlotillaError | undefined {
    const { status, otherLeader, group } = this;
    const { signal, maxWaitMs = LIMITS.indexWaitMs } = waiter;
    if (action === 'forward' && otherLeader !== undefined)
      return new IndexNotReady(status.progress, { forwardTo: otherLeader });
    if (signal?.aborted === true) return callerGone();
    if (action !== 'refuse') return undefined;
    const nowMs = this.clock.nowMs();
    if (nowMs - sinceMs >= maxWaitMs) return new IndexNotReady(status.progress);
    const build = status.buildTimes(need, through);
    if (build?.leftMs === undefined || build.leftMs <= maxWaitMs) return undefined;
    if (otherLeader !== undefined) return new IndexNotReady(status.progress);
    // A replica that has just begun to build or to lead may still pass leadership on.
    const aloneMs = Math.min(build.ageMs, nowMs - this.followedMs);
    if (group.membership.voters.length > 1 && aloneMs < LIMITS.transferMs) return undefined;
    // Without a delay, the retries of all pending requests would take the build's CPU time.
    const retryAfterMs = Math.round(Math.min(build.leftMs / 2, build.ageMs, LIMITS.readWaitMs));
    return new IndexNotReady(status.progress, { retryAfterMs });
  }
}
