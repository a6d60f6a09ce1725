import { withTimeout } from '../../../async/index.ts';
import { type CounterSet, LIMITS, type UnfinishedState } from '../../../base/index.ts';
import type { Clock } from '../../../raft-group/index.ts';
import { type ConsumerGroup, type GroupSettings, hasQueues, lagOf } from '../../../state-machines/stream/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import { linkIndexFor } from '../base/group-filters.ts';
import { haveSameQueues, QueueClassifier } from '../base/job-queues.ts';
import { QueueCounts } from '../base/queue-counts.ts';
import { type Count, type CountedLog, EventSet, EventTally, sumOf } from '../base/tally.ts';
import { filterOfKind, KINDS, setOfKind } from './unfinished-jobs.ts';

export interface BacklogStats {
  /** Matching events that are retained and not settled, including replays. */
  readonly backlog: number;
  /** The age of the oldest event in the backlog, or 0. */
  readonly backlogAgeMs: number;
  /** If false, `backlog` is a lower bound. */
  readonly backlogComplete: boolean;
  /** The counter of the last event that `backlog` covers. */
  readonly backlogCountedThrough: number;
}

/** The statistics that depend on which events the stream retains. */
export interface CountedStats extends BacklogStats {
  /** Retained events after the group's position, matching or not, plus replays. */
  readonly lag: number;
  readonly parked: number;
  /** Retained events that were passed before the filter matched them. Absent if there are none. */
  readonly missed?: number;
  /** With `priorities`, the backlog of each, and then that of all other jobs. Lower bounds while `backlog` is one. */
  readonly backlogByPriority?: readonly number[];
  /** With `fairness`, up to `LIMITS.listedTenants` tenants that have a backlog, largest first. */
  readonly tenants?: readonly TenantBacklog[];
  /** With `fairness`, the number of tenants that have a backlog. A lower bound if there are too many. */
  readonly tenantCount?: number;
  /** Set while the jobs of further tenants wait in the log, because there is no room for their queues. */
  readonly hasTooManyTenants?: true;
}

export interface TenantBacklog {
  /** As in `JobQueue`. */
  readonly tenant: string;
  /** Includes the jobs in flight. */
  readonly backlog: number;
  readonly inFlight: number;
  /** Set while a ready job of the tenant waits for this limit of `fairness`. */
  readonly limitedBy?: 'maxInFlight' | 'rateLimit';
}

/** Counts a consumer group's events on demand, so an unmonitored consumer group costs nothing. */
export class Backlog {
  private readonly group: ConsumerGroup;
  private readonly log: CountedLog;
  private readonly clock: Clock;
  private readonly linkIndex: number;
  private readonly tallies: Readonly<Record<UnfinishedState, EventTally>>;

  constructor(log: CountedLog, clock: Clock, group: ConsumerGroup) {
    const { settings } = group;
    this.group = group;
    this.log = log;
    this.clock = clock;
    this.linkIndex = linkIndexFor(log, group);
    const classifier = hasQueues(settings) ? new QueueClassifier(settings) : undefined;
    this.tallies = {
      unsettled: new EventTally(log, filterOfKind(group, 'unsettled'), classifier?.queueOf.bind(classifier)),
      missed: new EventTally(log, filterOfKind(group, 'missed')),
      replaying: new EventTally(log, filterOfKind(group, 'replaying'), classifier?.queueOfParked.bind(classifier)),
      parked: new EventTally(log, filterOfKind(group, 'parked')),
    };
  }

  get tenantBytes(): number {
    return this.tallies.unsettled.tenantBytes + this.tallies.replaying.tenantBytes;
  }

  /** Whether the consumer group still selects and classifies the same events. */
  isValidFor({ settings, ledger }: ConsumerGroup): boolean {
    const counted = this.group.settings;
    if (linkIndexFor(this.log, this.group) !== this.linkIndex) return false;
    return settings.filter === counted.filter && ledger === this.group.ledger && haveSameQueues(settings, counted);
  }

  /** Returns the backlog to use after an erasure. It recounts only the ranges that had erased events. */
  without(erased: CounterSet): Backlog {
    const next = new Backlog(this.log, this.clock, this.group);
    if (next.linkIndex !== this.linkIndex) return next;
    for (const kind of KINDS) next.tallies[kind].inherit(this.tallies[kind], erased);
    return next;
  }

  /** Returns the counts so far, without waiting. */
  known(group: ConsumerGroup): CountedStats {
    return this.snapshot(group).stats({});
  }

  /** Waits up to `waitMs` for the counts. Counting then continues in the background. */
  async count(group: ConsumerGroup, waitMs: number): Promise<CountedStats> {
    const { sets, stats } = this.snapshot(group);
    const counts: Partial<Record<UnfinishedState, Count>> = {};
    const counting = KINDS.map(async (kind) => {
      if (sets[kind].extent.length > 0) counts[kind] = await this.tallies[kind].count(sets[kind]);
    });
    await withTimeout(waitMs, Promise.all(counting), this.clock);
    return stats(counts);
  }

  private snapshot(group: ConsumerGroup): {
    readonly sets: Readonly<Record<UnfinishedState, EventSet>>;
    readonly stats: (counts: Partial<Record<UnfinishedState, Count>>) => CountedStats;
  } {
    const { firstCounter } = firstOf(this.log.group);
    const { lastCounter: end, erasureIndex, ancestry } = this.log.group.state.machine;
    // The replicated number of parked events includes copies that were erased, or that retention has removed. A
    // restored stream has no record of an erasure that was made only in its backup.
    const recountsParked =
      group.parked > 0 &&
      (firstCounter > 1 || erasureIndex > 0 || ancestry.counterGaps.length > 0 || group.isParkedEstimated === true);
    const sets = {
      unsettled: setOfKind(group, 'unsettled', firstCounter, end),
      missed: setOfKind(group, 'missed', firstCounter, end),
      replaying: setOfKind(group, 'replaying', firstCounter, end),
      parked: recountsParked ? setOfKind(group, 'parked', firstCounter, end) : new EventSet([], end),
    };
    const stats = (counts: Partial<Record<UnfinishedState, Count>>): CountedStats => {
      const countOf = (kind: UnfinishedState): Count => counts[kind] ?? this.tallies[kind].known(sets[kind]);
      const unsettled = countOf('unsettled');
      const replays = countOf('replaying');
      const parked = countOf('parked');
      const { count, oldestMs, queues = [] } = sumOf([unsettled, replays]);
      const through = Math.min(unsettled.through, replays.through);
      const replaying = replays.through >= end ? replays.count : group.replaying;
      const missed = countOf('missed').count;
      return {
        lag: lagOf({ ...group, replaying }, ancestry, [firstCounter, end]),
        parked: recountsParked && parked.through >= end ? parked.count : group.parked,
        backlog: count,
        backlogAgeMs: Math.max(0, Math.round(this.clock.utcMs() - oldestMs)),
        backlogComplete: through >= end,
        backlogCountedThrough: through,
        ...(missed > 0 && { missed }),
        ...(hasQueues(group.settings) && queueStatsOf(QueueCounts.sum(queues), group.settings)),
      };
    };
    return { sets, stats };
  }
}

/** Only a runner knows which jobs are in flight, or wait for a limit. */
function queueStatsOf(counts: QueueCounts, { priorities, fairness }: GroupSettings): Partial<CountedStats> {
  const byPriority = priorities && Array.from({ length: priorities.length + 1 }, (_, at) => counts.byPriority[at] ?? 0);
  const largest = fairness && counts.ranked().slice(0, LIMITS.listedTenants);
  const tenantCount = counts.byTenant.size;
  return {
    ...(byPriority && { backlogByPriority: byPriority }),
    ...(largest && { tenants: largest.map(([tenant, backlog]) => ({ tenant, backlog, inFlight: 0 })), tenantCount }),
  };
}
