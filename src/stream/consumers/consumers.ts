/*
 * How a consumer group records its work. Suppose that it selects /mails/*, and the log has these events:
 *
 *   counter      1         2         3         4         5
 *   namespace    /mails/a  /users/7  /mails/b  /mails/c  /mails/b
 *
 * A worker joins, so the leader starts a runner. It reads the log and delivers 1, 3 and 4. Event 5 waits, because 3 has
 * the same ordering key. The worker acknowledges 1 and 4, and 3 fails. The runner commits that as progress:
 *
 *   position 1, settled [[4, 4]], failed [[3, 1 attempt, ...]]
 *
 * No event up to the position or in a settled range needs another delivery. Nothing is stored about 5, or about who
 * holds a lease, so a new leader reads on from 2 and finds 3 and 5 again. When 3 succeeds, the position moves to 4. It
 * has then passed event 2, which the filter does not select. If the filter later selects /users/*, only the ledger
 * (filter-ledger.ts) tells 2 from the events that ran.
 */
import { withTimeout } from '../../async/index.ts';
import { type CounterSet, FlotillaError, type JobWait, LIMITS } from '../../base/index.ts';
import type { EventId } from '../../event/index.ts';
import {
  type ConsumerGroup,
  jobExpiryMsOf,
  type StoredFilter,
  type Unparking,
} from '../../state-machines/stream/index.ts';
import { describeBlocker } from '../lookup/tag-gate.ts';
import type { CountedStats } from './backlog/backlog.ts';
import { LedgerPlans } from './backlog/ledger-plans.ts';
import { PassedEvents } from './backlog/passed-events.ts';
import { type UnfinishedEvent, UnfinishedEvents } from './backlog/unfinished-events.ts';
import { cancelMarkers } from './base/cancel-marker.ts';
import type { ConsumerHandle, ConsumerPort, Delivery, WorkerJoin } from './base/consumer.ts';
import type { ConsumersOptions } from './base/consumers-options.ts';
import { awaitedEvent, gateOf, groupFilter } from './base/group-filters.ts';
import type { IsVisible, Job } from './base/jobs.ts';
import type { AppendProgress } from './base/progress-committer.ts';
import { SingleEvents } from './base/single-event.ts';
import type { CountedLog } from './base/tally.ts';
import { GroupChanges } from './group-changes.ts';
import { type GroupHealth, healthOf, postponedCountOf } from './health.ts';
import { JobFailures } from './job-failures.ts';
import { JobWaiters } from './outcomes/job-waiters.ts';
import { ParkedMoves } from './parked-moves.ts';
import type { Reach } from './reading/feed.ts';
import { Removals } from './removals.ts';
import { listJobs } from './running/job-list.ts';
import { overheadOf } from './running/local-group.ts';
import { type ConsumersContext, LocalGroups } from './running/local-groups.ts';
import type { PullConsumer, PullLimits } from './running/pull-consumer.ts';
import type { Runner } from './running/runner.ts';
import { type RunnerStats, runnerStatsOf, withRunner } from './running/runner-stats.ts';
import { SingleJobs } from './single-jobs.ts';
import { UniqueJobs } from './unique-jobs.ts';
import { joinWorker } from './worker-join.ts';

/**
 * Selects the parked events to unpark. Resolves to undefined if there are none. If `maxDropped` is finite, a drop may
 * select only that many, and must list their jobs.
 */
type ChooseParked = (
  group: ConsumerGroup,
  maxDropped: number,
) => Promise<(Unparking & { readonly jobs?: readonly EventId[] }) | undefined>;

export type ConsumerGroupStats = RunnerStats & CountedStats;

/** Wires the parts of a stream's consumer groups, and serves their consumers and operators on the leader. */
export class Consumers {
  readonly groups: LocalGroups;
  readonly changes: GroupChanges;
  readonly unfinished: UnfinishedEvents;
  readonly single: SingleJobs;
  readonly waiters: JobWaiters;
  readonly failures: JobFailures;
  readonly moves: ParkedMoves;
  readonly unique: UniqueJobs;
  readonly passed: PassedEvents;
  readonly plans: LedgerPlans;
  readonly removals: Removals;
  private readonly options: ConsumersContext;
  private readonly append: AppendProgress;

  constructor(options: ConsumersOptions, append: AppendProgress) {
    const { group, index, tags, events, clock } = options;
    const { slices, countingReads, tenantCounts } = options.budget;
    const log = { group, index, tags, slices, countingReads, tenantCounts };
    this.append = append;
    this.groups = this.newGroups(options, log);
    const context = { ...options, log, groups: this.groups, singles: new SingleEvents(log, events, clock) };
    this.options = context;
    this.unfinished = new UnfinishedEvents(log, clock);
    this.passed = new PassedEvents(log, clock);
    this.plans = new LedgerPlans(this.passed);
    this.failures = new JobFailures(context);
    this.moves = new ParkedMoves(context);
    this.unique = new UniqueJobs(context);
    this.waiters = new JobWaiters(context);
    this.single = new SingleJobs({ ...context, waiters: this.waiters });
    this.removals = new Removals({ ...context, waiters: this.waiters });
    this.changes = new GroupChanges({ ...context, plans: this.plans, removals: this.removals });
  }

  /** The callbacks run only for a `LocalGroup`, and none is created before the constructor has ended. */
  private newGroups(options: ConsumersOptions, log: CountedLog): LocalGroups {
    return new LocalGroups({
      ...options,
      log,
      append: (progress, batch) =>
        batch?.isOwn === true ? this.moves.park(this.append, progress, batch) : this.append(progress, batch),
      appendAtOnce: (...entry) => this.append(...entry),
      outcomesOf: (name) => this.waiters.listenerOf(name),
      onFailed: (group, failure) => this.failures.add(group, failure),
    });
  }

  /** How far a consumer group has passed. Its runner can be ahead of the committed progress. */
  reachOf(state: ConsumerGroup): Reach {
    const { counter = 0, index = 0 } = this.groups.of(state).runner?.reach() ?? {};
    return { counter: Math.max(counter, state.position, state.settled.at(-1)?.[1] ?? 0), index };
  }

  /** Returns a consumer group's statistics on the leader, with the backlog as counted so far. */
  statsOf(state: ConsumerGroup): ConsumerGroupStats {
    const local = this.groups.of(state);
    const running = runnerStatsOf(this.options.log, state, local.runner);
    return { ...running, ...withRunner(local.backlogOf(state).known(state), local.runner) };
  }

  /** Like {@link statsOf}, but waits up to `waitMs` for the backlog to be counted. */
  async count(state: ConsumerGroup, waitMs: number): Promise<ConsumerGroupStats> {
    const local = this.groups.of(state);
    const blockedReason = local.workers.waitReason;
    const counted = {
      ...(blockedReason && { blockedReason }),
      ...runnerStatsOf(this.options.log, state, local.runner),
      ...withRunner(await local.backlogOf(state).count(state, waitMs), local.runner),
    };
    const stats = await this.withUntagged(state, counted, waitMs);
    if (local.runner !== undefined) return stats;
    // Without a runner the keys are unknown, but a held key normally has one parked event.
    const heldKeys = state.settings.holdOnPark ? stats.parked : 0;
    const postponed = postponedCountOf(state, this.options.clock);
    return { ...stats, ...(heldKeys > 0 && { heldKeys }), ...(postponed > 0 && { postponed }) };
  }

  /** An untagged event at which the consumer group waits counts as one of its backlog, because it may become that. */
  private async withUntagged(
    state: ConsumerGroup,
    stats: ConsumerGroupStats,
    waitMs: number,
  ): Promise<ConsumerGroupStats> {
    const { group, log, events, clock } = this.options;
    const gate = gateOf(log, state);
    const search = gate && awaitedEvent(log, gate, state.position, group.state.machine.lastCounter);
    const blocker = search && (await withTimeout(waitMs, search, clock));
    const event = blocker && (await events.get(blocker.event.id.counter, log.slices));
    if (blocker === undefined || event === undefined) return stats;
    const blockedReason = `${describeBlocker(blocker)}; a typed writer or worker adds it, and so does migrate()`;
    const backlogAgeMs = Math.max(stats.backlogAgeMs, Math.round(clock.utcMs() - event.timestampMs));
    return { blockedReason, ...stats, backlog: stats.backlog + 1, backlogAgeMs };
  }

  /** Whether a new consumer group would deliver a retained event after a counter. Undefined if the search times out. */
  async hasMatch(filter: StoredFilter, afterCounter: number): Promise<boolean | undefined> {
    const { group } = this.options;
    const range = [afterCounter + 1, group.state.machine.lastCounter] as const;
    const { event, first } = await this.passed.findFirst(groupFilter(filter), range, LIMITS.missedSearchMs);
    if (event !== undefined || first > range[1]) return event !== undefined;
    if (group.role === 'leader') return undefined;
    throw new FlotillaError('NO_LEADER', 'the leader changed during a search; nothing was done: try again');
  }

  /** `stats` is the result of {@link count}. */
  healthOf(state: ConsumerGroup, stats: ConsumerGroupStats): GroupHealth {
    const { group, clock } = this.options;
    const maxAgeMs = jobExpiryMsOf(group.state.machine.settings);
    const local = this.groups.of(state);
    return healthOf({ group: state, stats, local, maxAgeMs, clock });
  }

  /** What the refusal of a full stream says about its oldest job, if that awaits its delivery. */
  waitOf({ group: name, id, counter, state: kind }: UnfinishedEvent): JobWait | undefined {
    const state = this.options.group.state.machine.groups.byCounter(name)?.(counter);
    if (state === undefined || kind === 'parked' || kind === 'missed') return undefined;
    const known = this.groups.get(name)?.runner?.statusOf(state, id.counter)?.state;
    if (known === 'running' || known === 'declined') return known;
    if (state.isPaused === true) return 'paused';
    const [failure] = state.failed;
    if (failure !== undefined) return failure[1] > 0 ? 'retrying' : 'postponed';
    return state.settings.holdOnPark && state.parked > 0 ? 'held' : 'waiting';
  }

  /** The bytes that no runner has charged to a budget. See `MeasuredMemory`. */
  measureMemory(): Record<'groups' | 'webhooks' | 'tenantCounts', number> {
    const bytes = { groups: 0, webhooks: 0, tenantCounts: 0 };
    for (const state of this.options.group.state.machine.groups.all()) {
      const local = this.groups.get(state.name);
      bytes[state.webhook === undefined ? 'groups' : 'webhooks'] += overheadOf(state, local);
      bytes.tenantCounts += local?.tenantCountBytes ?? 0;
    }
    return bytes;
  }

  /** Removes erased events from the consumer groups' memory and counts. */
  erase(counters: CounterSet): void {
    for (const local of this.groups.values()) local.erase(counters);
    this.waiters.erase(counters);
  }

  /** Resolves when the progress entries and parked copies that are in flight have been applied or have failed. */
  async flushed(): Promise<void> {
    await Promise.all(this.groups.values().map((local) => local.flushed()));
  }

  /** Lists running, retrying and declined events. Must be called on the leader, like the next two methods. */
  async jobs(name: string, limit: number, isVisible: IsVisible): Promise<Job[]> {
    await this.groups.catchUp(name);
    const runner = await this.runnerWithJobs(name);
    const jobs = runner && (await listJobs({ limit, isVisible, ...runner.parts, group: this.groups.stateOf(name) }));
    return await this.failures.withLastErrors(name, jobs ?? []);
  }

  /** Ends the backoff of the events with these ids, or of all events. Returns their number. */
  async retryNow(name: string, ids: readonly EventId[] | undefined, isVisible: IsVisible): Promise<number> {
    return (await (await this.runnerWithJobs(name))?.retryNow(ids, isVisible)) ?? 0;
  }

  /** Parks retrying or declined events, and returns their number. */
  async parkNow(name: string, ids: readonly EventId[], isVisible: IsVisible): Promise<number> {
    const runner = await this.runnerWithJobs(name);
    for (const [job, error] of await this.failures.lastErrors(name, ids)) runner?.restoreError(job, error);
    return (await runner?.parkNow(ids, isVisible)) ?? 0;
  }

  /** Starts a runner if necessary, because a consumer group without consumers can still have failed events. */
  private async runnerWithJobs(name: string): Promise<Runner | undefined> {
    const state = this.groups.stateOf(name);
    if (this.options.group.state.machine.groups.hasFailed(name) || (state.settings.holdOnPark && state.parked > 0)) {
      const runner = await this.groups.runnerOf(name);
      await runner.loadFailed();
    }
    return this.groups.get(name)?.runner;
  }

  /**
   * Unparks the events that `choose` selects. Must be called on the leader. Calls are serialized so that no event is
   * selected twice. Rejects with NOT_READY, without any effect, if the consumer group changed concurrently.
   */
  async unpark(name: string, choose: ChooseParked): Promise<void> {
    await this.moves.complete(name);
    await this.groups.parkedChanges.run(() => this.unparkNow(name, choose));
  }

  private async unparkNow(name: string, choose: ChooseParked): Promise<void> {
    const { group } = this.options;
    const { term } = group;
    await group.confirmReadIndex();
    const state = this.groups.stateOf(name);
    // Alternating drops and replays add ranges without limit. Markers have no limit, but are events.
    const needsMarkers = (state.dropped?.length ?? 0) >= LIMITS.droppedRanges;
    const chosen = await choose(state, needsMarkers ? LIMITS.dropMarkers : Number.POSITIVE_INFINITY);
    if (chosen === undefined || chosen.count + chosen.lost === 0) return;
    const { jobs = [], ...unparking } = chosen;
    if (unparking.isReplay || unparking.count === 0) await this.groups.commit(term, state, { unparking });
    else if (!needsMarkers) await this.groups.commit(term, state, { unparking: { ...unparking, recordsDrop: true } });
    else {
      const cancellations = jobs.map((id) => ({ id }));
      await this.groups.commit(term, state, { unparking }, { body: cancelMarkers(state, cancellations), isOwn: true });
    }
  }

  /** Rejects with NOT_FOUND if the consumer group does not exist, or with NOT_LEADER on a follower. */
  async join(name: string, port: ConsumerPort, worker?: WorkerJoin): Promise<ConsumerHandle> {
    // Ensures that a new leader has applied all entries from earlier terms.
    await this.options.group.confirmReadIndex();
    if (worker !== undefined && (worker.isLate !== true || worker.claims.length > 0)) {
      const state = this.groups.stateOf(name);
      worker.authorize();
      return await joinWorker({ ...this.options, state, single: this.single }, port, worker);
    }
    for (;;) {
      const runner = await this.groups.runnerOf(name);
      if (runner.workingSet.isSuspended) continue;
      if (worker === undefined) return runner.join(port);
      worker.authorize();
      return runner.joinWorker(port, worker).handle;
    }
  }

  /** Leases events to a caller, which must then settle them through {@link pulled}. Rejects like {@link join}. */
  pull(name: string, terms: PullLimits, signal?: AbortSignal): Promise<readonly Delivery[]> {
    // A pull without a wait must get the events that were appended before it.
    this.options.matcher.hurry();
    return this.pullConsumer(name).pull(terms, signal);
  }

  /** The handle that holds all pulled deliveries. Rejects like {@link join}. */
  pulled(name: string): Promise<Pick<ConsumerHandle, 'settle' | 'eventIdOf'>> {
    return this.pullConsumer(name).use();
  }

  private pullConsumer(name: string): PullConsumer {
    const state = this.groups.stateOf(name);
    return this.groups.of(state).pullConsumer(state, (port) => this.join(name, port));
  }

  onTurn(): void {
    this.groups.onTurn();
    this.waiters.onTurn();
  }

  stop(): void {
    const stopping = new FlotillaError('SHUTTING_DOWN', 'the node is stopping; continue on another node');
    this.groups.stop(stopping);
    this.waiters.stop(stopping);
    this.options.singles.clear();
  }
}
