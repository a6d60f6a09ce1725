import type { ConsumerGroup } from '../../../state-machines/stream/index.js';
import type { ConsumerState, Lease } from '../base/consumer.js';
import type { OpenEvent } from '../base/open-event.js';
import type { WorkerRecords } from '../base/worker-records.js';
import { type Claim, type ClaimedJob, isLater, isUnfinished } from '../dispatch/claims.js';
import type { DeliveryDispatcher } from '../dispatch/dispatcher.js';
import { type DeliveryLeases, leaseOf } from '../dispatch/leases.js';
import type { WorkingSet } from '../reading/working-set.js';
import type { Settlements } from './settlements.js';

interface WorkerLeasesOptions {
  readonly records: WorkerRecords;
  readonly leases: DeliveryLeases;
  readonly dispatcher: DeliveryDispatcher;
  readonly settlements: Settlements;
  readonly workingSet: WorkingSet;
  /** The consumer group's state, with the entries for one counter. */
  readonly stateAt: (counter: number) => ConsumerGroup | undefined;
}

/** Moves the leases of a recorded worker to its new session, from an earlier session or an earlier runner. */
export class WorkerLeases {
  private readonly options: WorkerLeasesOptions;
  /** The claims with which the jobs of an earlier runner were adopted. */
  private readonly adopted = new WeakMap<OpenEvent, Claim>();

  constructor(options: WorkerLeasesOptions) {
    this.options = options;
  }

  get holders(): Set<string> {
    return new Set(this.options.leases.all().flatMap((open) => leaseOf(open).member.worker?.id ?? []));
  }

  /** Returns the delivery id for each claim, or 0 if it is refused. */
  claim(member: ConsumerState, id: string, jobs: readonly (ClaimedJob | undefined)[]): number[] {
    const { leases, dispatcher, settlements, records } = this.options;
    const held = new Map(settlements.held().map((open) => [open.key, open]));
    const lease = dispatcher.newLease(member, true);
    const isAwaited = records.isAwaited(id);
    const ids = jobs.map((job) => {
      if (job === undefined) return 0;
      const known = held.get(job.key);
      if (known !== undefined) return this.takeOver(known, job, lease, isAwaited) ? leases.idOf(known) : 0;
      const open = isAwaited ? this.adopt(job) : undefined;
      if (open === undefined) return 0;
      held.set(job.key, open);
      member.inFlight++;
      if (open.history?.isIsolated === true) member.isolated++;
      return leases.grant(open, lease);
    });
    dispatcher.limiter?.started(leases.all().filter((open) => open.lease === lease));
    settlements.scheduleExpiry();
    return ids;
  }

  /**
   * Call when a worker has seen the result of its join, which may have been a stale one until then. The jobs that it
   * did not claim are no longer running.
   */
  confirm(member: ConsumerState, id: string): void {
    const { leases, settlements, records } = this.options;
    const sessions = new Set(leases.all().map((open) => leaseOf(open).member));
    for (const earlier of sessions)
      if (earlier !== member && earlier.worker?.id === id) settlements.revoke(earlier, true);
    records.returned(id);
  }

  private takeOver(open: OpenEvent, claim: Claim, lease: Lease, isAwaited: boolean): boolean {
    const { leases } = this.options;
    if (open.state !== 'leased' || open.isErased || (open.history?.failures ?? 0) > claim.failures) return false;
    const holder = leaseOf(open).member;
    if (holder === lease.member) return false;
    if (holder.worker?.id !== lease.member.worker?.id) {
      // The earlier holder had given the job back, without learning whether that succeeded.
      const rival = this.adopted.get(open);
      if (!isAwaited || rival === undefined || !isLater(claim, rival)) return false;
      this.adopted.set(open, claim);
      holder.port.expired?.([leases.idOf(open)]);
    }
    leases.move(open, lease);
    return true;
  }

  private adopt({ open, ...claim }: ClaimedJob): OpenEvent | undefined {
    const state = this.options.stateAt(claim.key);
    if (open === undefined || state === undefined || !isUnfinished(state, open)) return undefined;
    // The job may be that of a deferred key, and only the ledger can settle it without moving the key's cursor.
    open.isDetached = state.deferred !== undefined;
    if (!this.options.workingSet.adopt(open, claim.failures)) return undefined;
    this.adopted.set(open, claim);
    return open;
  }
}
