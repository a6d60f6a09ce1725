import { type GroupRateLimit, type JobReason, LIMITS } from '../../base/index.ts';
import type { Clock } from '../../raft-group/index.ts';
import { type ConsumerGroup, failingCountOf, hasQueues, rateLimitOf } from '../../state-machines/stream/index.ts';
import type { CountedStats } from './backlog/backlog.ts';
import type { OpenEvent } from './base/open-event.ts';
import { isRecentLoss } from './dispatch/loss-notices.ts';
import { queueOf } from './dispatch/queue.ts';
import type { WorkingSet } from './reading/working-set.ts';
import type { LocalGroup } from './running/local-group.ts';
import type { RunnerStats } from './running/runner-stats.ts';

/** The one assessment of a consumer group that `doctor` and the metrics for alerts both report. */
export interface GroupHealth {
  /** The longest time for which an event has waited without a good reason, or 0. */
  readonly stalledMs: number;
  /** Set if a wait that is normally intended counts as a stall. */
  readonly cause?: 'max-age' | 'paused' | 'postponed';
  /** Why the consumer group starts no further jobs. */
  readonly reason: JobReason;
  /** Whether retention has recently deleted unsettled events. */
  readonly hasLoss: boolean;
  readonly hasParkedLoss: boolean;
}

interface Observed {
  readonly group: ConsumerGroup;
  readonly stats: RunnerStats & CountedStats;
  readonly local: LocalGroup;
  readonly maxAgeMs: number | undefined;
  readonly clock: Clock;
}

type Stall = Pick<GroupHealth, 'stalledMs' | 'cause'>;

/** An event is at risk once it has waited for this share of the stream's max-age. */
const RISKY_AGE_SHARE = 0.75;

export function healthOf(observed: Observed): GroupHealth {
  const { group, stats, clock } = observed;
  const hasLoss = stats.skipped > group.skipped || isRecentLoss(group.skippedMs, clock);
  const reason = observed.local.waitReasonOf(group);
  return { ...stallOf(observed, reason), reason, hasLoss, hasParkedLoss: isRecentLoss(group.parkedLoss?.atMs, clock) };
}

function stallOf(observed: Observed, reason: JobReason): Stall {
  const { group, stats, local, clock } = observed;
  const { backlog, backlogAgeMs: ageMs, members } = stats;
  if (backlog === 0) return { stalledMs: 0 };
  if (isAtRisk(observed)) return { stalledMs: ageMs, cause: 'max-age' };
  // A webhook can also be paused by its failures.
  if (reason === 'paused' && (group.webhook === undefined || failingCountOf(group) === 0))
    return ageMs > LIMITS.pausedWaitMs ? { stalledMs: ageMs, cause: 'paused' } : { stalledMs: 0 };
  if (local.runner === undefined || members.length === 0)
    return { stalledMs: backlog > postponedCountOf(group, clock) ? ageMs : 0 };
  if (stats.isFull || stats.blockedReason !== undefined) return { stalledMs: ageMs };
  const isQueued = hasQueues(group.settings);
  const { workingSet, dispatcher } = local.runner;
  const heads = workingSet.heads().filter((open) => !isQueued || !isExcused(observed, open));
  const { ownMs, behindMs } =
    isQueued || heads.some(({ history }) => history?.isPostponed)
      ? longestWaits(heads, workingSet, clock)
      : { ownMs: ageMs, behindMs: 0 };
  if (behindMs > LIMITS.intendedWaitMs) return { stalledMs: behindMs, cause: 'postponed' };
  const isThrottled = stats.throttled !== undefined && (!isQueued || rateLimitOf(group) !== undefined);
  const { throttledUntilMs = Number.NEGATIVE_INFINITY } = dispatcher.rates.limiter ?? {};
  const unthrottledMs = isThrottled ? 0 : clock.nowMs() - throttledUntilMs;
  return { stalledMs: Math.max(0, Math.min(ownMs, unthrottledMs) - group.settings.ackTimeoutMs) };
}

/** Counts the postponed jobs in the replicated state, which does not reveal those that have also failed. */
export function postponedCountOf({ failed }: ConsumerGroup, clock: Clock): number {
  const nowMs = clock.utcMs();
  return failed.filter(([, failures, retryMs]) => failures === 0 && retryMs > nowMs).length;
}

/** Whether the settings of the queues make an event wait, or did so a moment ago. A failed job is never excused. */
function isExcused({ group, local, clock }: Observed, open: OpenEvent): boolean {
  if ((open.history?.failures ?? 0) > 0 || open.queue === undefined) return false;
  const { throttledUntilMs = Number.NEGATIVE_INFINITY } = queueOf(open).tenant.limiter ?? {};
  if (throttledUntilMs >= clock.nowMs() - group.settings.ackTimeoutMs) return true;
  if (open.state === 'backoff') return false;
  const reason = local.waitReasonOf(group, open);
  return reason === 'tenant-limit' || reason === 'priority';
}

function isAtRisk({ group, stats, local: { runner }, maxAgeMs, clock }: Observed): boolean {
  if (maxAgeMs === undefined) return false;
  if (stats.backlogAgeMs > RISKY_AGE_SHARE * maxAgeMs) return true;
  if (drainMsOf(stats, group.settings.rateLimit) > maxAgeMs) return true;
  const [largest] = stats.tenants ?? [];
  if (largest !== undefined && drainMsOf(largest, group.settings.fairness?.rateLimit) > maxAgeMs) return true;
  const expiresInBackoff = ({ history, storedMs }: OpenEvent): boolean => {
    const leftMs = history === undefined ? 0 : history.retryAtMs - clock.nowMs();
    return leftMs > 0 && clock.utcMs() + leftMs > storedMs + maxAgeMs;
  };
  return runner?.workingSet.heads().some(expiresInBackoff) === true;
}

/** How long a rate limit makes the last job of a backlog wait. */
function drainMsOf({ backlog, inFlight }: Record<'backlog' | 'inFlight', number>, limit?: GroupRateLimit): number {
  return limit === undefined ? 0 : Math.floor((backlog - inFlight - 1) / limit.max) * limit.perMs;
}

/** `ownMs` counts a postponed job from when it was due. `behindMs` is for the later events of its key. */
function longestWaits(heads: OpenEvent[], workingSet: WorkingSet, clock: Clock): Record<'ownMs' | 'behindMs', number> {
  const nowMs = clock.nowMs();
  const utcMs = clock.utcMs();
  let ownMs = 0;
  let behindMs = 0;
  for (const open of heads) {
    const { history, behind, storedMs } = open;
    ownMs = Math.max(ownMs, history?.isPostponed ? nowMs - history.retryAtMs : utcMs - storedMs);
    // The age of deferred events is unknown, but they are no older than the job.
    if (history?.isPostponed && (behind !== undefined || workingSet.readAhead.hasDeferred(open)))
      behindMs = Math.max(behindMs, utcMs - (behind ?? open).storedMs);
  }
  return { ownMs, behindMs };
}
