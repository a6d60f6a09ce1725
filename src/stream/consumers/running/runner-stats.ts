import type { ConsumerGroup } from '../../../state-machines/stream/index.ts';
import type { CountedStats, TenantBacklog } from '../backlog/backlog.ts';
import { uncountedLosses } from '../backlog/lost-jobs.ts';
import type { CountedLog } from '../base/tally.ts';
import type { Turns } from '../dispatch/turns.ts';
import type { Runner } from './runner.ts';

export interface RunnerStats {
  /** The number of events that consumers hold. */
  readonly inFlight: number;
  readonly members: readonly { readonly address: string; readonly name?: string; readonly inFlight: number }[];
  /** The number of events that wait because no connected consumer recognizes them. */
  readonly declined: number;
  readonly skipped: number;
  /** Ready events that wait for the rate limit. This count and the next two are absent if they are 0. */
  readonly throttled?: number;
  readonly postponed?: number;
  /** Ordering keys that parked events hold. */
  readonly heldKeys?: number;
  /** Set if waiting jobs leave no room for new events. */
  readonly isFull?: true;
  /** Why deliveries have paused for disk space, an absent worker's lease, or an event's missing tag. */
  readonly blockedReason?: string;
}

export function runnerStatsOf(log: CountedLog, state: ConsumerGroup, runner: Runner | undefined): RunnerStats {
  if (runner === undefined) {
    const { unsettled, expired } = uncountedLosses(log, state);
    const skipped = state.skipped + unsettled + expired.length;
    const blockedReason = log.group.diskShortage('progress');
    return { inFlight: 0, members: [], declined: 0, skipped, ...(blockedReason && { blockedReason }) };
  }
  const { dispatcher, workingSet, leases, losses, progress, parts } = runner;
  const members = [...dispatcher.members].map(({ port: { address, name }, inFlight }) => ({
    address,
    ...(name && { name }),
    inFlight,
  }));
  const throttled = dispatcher.throttledCount || throttledCountOf(dispatcher.turns);
  const postponed = workingSet.backoffs.all().filter(({ history }) => history?.isPostponed).length;
  const heldKeys = dispatcher.lanes.parkedHolds?.keyCount ?? 0;
  return {
    inFlight: leases.size,
    members,
    declined: dispatcher.declinedCount,
    skipped: losses.skipped + progress.uncommittedSkips,
    ...(throttled > 0 && { throttled }),
    ...(postponed > 0 && { postponed }),
    ...(heldKeys > 0 && { heldKeys }),
    ...(workingSet.readAhead.isFull && { isFull: true }),
    ...(parts.space.reason && { blockedReason: parts.space.reason }),
  };
}

/** Adds the deliveries and the tenants' limits, which only a runner knows, to the counted backlog. */
export function withRunner(counted: CountedStats, runner: Runner | undefined): CountedStats {
  // An unfinished count may not have reached the jobs in flight, and must not look like an empty queue.
  const backlog = counted.backlogComplete ? counted.backlog : Math.max(counted.backlog, runner?.leases.size ?? 0);
  const stats = { ...counted, backlog };
  if (runner?.dispatcher.turns === undefined) return stats;
  const { turns } = runner.dispatcher;
  const tenants = stats.tenants?.map((each) => withDeliveries(turns, each));
  const { hasTooManyTenants } = runner.workingSet.readAhead.queues;
  return { ...stats, ...(tenants && { tenants }), ...(hasTooManyTenants && { hasTooManyTenants }) };
}

function withDeliveries(turns: Turns, counted: TenantBacklog): TenantBacklog {
  const tenant = turns.tenants.named(counted.tenant);
  if (tenant === undefined) return counted;
  const limitedBy = tenant.queues.some((queue) => queue?.wantsTurn) ? turns.reachedLimit(tenant) : undefined;
  return { ...counted, inFlight: tenant.running, ...(limitedBy && { limitedBy }) };
}

/** The number of ready events that the rate limits of their tenants keep back. */
function throttledCountOf(turns: Turns | undefined): number {
  let count = 0;
  for (const { throttled } of turns?.levels ?? []) for (const { readyCount } of throttled) count += readyCount;
  return count;
}
