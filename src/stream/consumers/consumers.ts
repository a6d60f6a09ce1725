import { SerialQueue } from '../../async/index.js';
import { type CounterSet, FlotillaError, ignoreFailure, LIMITS, type Term } from '../../base/index.js';
import { areSameRules, type EventId, findRegroupedKey, formatEventId } from '../../event/index.js';
import {
  type ConsumerGroup,
  encodeProgress,
  type GroupChange,
  type GroupSettings,
  groupCommand,
  groupKey,
  hasHashes,
  isLedgerFull,
  type KnownDefinitions,
  type LedgerChange,
  lagOf,
  missedSpansOf,
  type StoredFilter,
  type Unparking,
  type Webhook,
} from '../../machine/stream/index.js';
import { FEATURES } from '../../operations/index.js';
import type { DeferredProgress } from '../deferred-progress.js';
import type { EventIndex } from '../event-index/index.js';
import { firstOf, type StreamOptions } from '../stream-group.js';
import { Backlog, type CountedStats } from './backlog.js';
import type { ConsumerHandle, ConsumerPort, Delivery, Settlement } from './consumer.js';
import { GroupShare } from './group-memory.js';
import type { Job } from './jobs.js';
import { type NewKinds, PassedEvents } from './passed-events.js';
import type { AppendProgress } from './progress-committer.js';
import { PullConsumer, type PullLimits } from './pull-consumer.js';
import { RateWindow } from './rate-window.js';
import { changedGroup, Runner, type RunnerStats } from './runner.js';
import { SkipCount } from './skip-count.js';
import type { CountedLog } from './tally.js';

/** Selects the parked events to unpark. Resolves to undefined if there are none. */
type ChooseParked = (group: ConsumerGroup) => Promise<Unparking | undefined>;

interface Running {
  /** The consumer group's state when its `Runner` started. */
  readonly group: ConsumerGroup;
  readonly term: Term;
  readonly runner: Runner;
  /** The latest settings known to have the same filter and order as the runner. */
  settings: GroupSettings;
}

/** This leader's counts for one generation of a consumer group. */
interface Counts {
  readonly generation: number;
  readonly term: Term;
  backlog?: Backlog | undefined;
  readonly skips: SkipCount;
}

export type ConsumerGroupStats = RunnerStats & CountedStats;

/** New settings for a consumer group or webhook, and the origin of their filter. */
type SettingsChange = Pick<ConsumerGroup, 'settings' | 'limitedTo'> & {
  readonly webhook?: Partial<Webhook>;
  /** @internal */
  readonly known?: KnownDefinitions;
  /** @internal Their events are delivered even if the consumer group has passed them. */
  readonly newKinds?: NewKinds | undefined;
};

type SetChange = Extract<GroupChange, { readonly action: 'set' }>;

/** Called with a consumer group's state once its progress is committed. */
type PlanLedger = (state: ConsumerGroup) => Promise<LedgerChange | undefined>;

type IsVisible = (event: { readonly namespace: string }) => boolean;

/** Manages the consumer groups of a stream on this node. They run only on the stream's leader. */
export class Consumers {
  private readonly options: Pick<StreamOptions, 'group' | 'clock' | 'budget' | 'activeVersion'> & {
    readonly index: EventIndex;
    readonly deferred: DeferredProgress;
  };
  private readonly append: AppendProgress;
  private readonly running = new Map<string, Running>();
  private readonly pulling = new Map<string, PullConsumer>();
  /** The progress entries that are proposed but not yet applied, per consumer group. */
  private readonly writing = new Map<string, Set<Promise<unknown>>>();
  private readonly counts = new Map<string, Counts>();
  private readonly rateWindows = new Map<string, RateWindow>();
  private runs = 0;
  private readonly unparks = new SerialQueue();
  /**
   * The value of `invalidations` when each runner stopped. A stopped runner is not notified of later erasures and
   * rewinds.
   */
  private readonly stoppedAfter = new WeakMap<Runner, number>();
  private invalidations = 0;
  private readonly updates = new SerialQueue();
  /** The consumer group whose filter or order is being changed. No runner may start for it meanwhile. */
  private regrouping: { readonly name: string; readonly ended: Promise<unknown> } | undefined;

  constructor(options: Consumers['options'], append: AppendProgress) {
    this.options = options;
    this.append = append;
  }

  /** Whether any consumer or webhook holds an unsettled delivery. */
  get hasDeliveries(): boolean {
    return [...this.running.values()].some(({ runner }) => runner.hasDeliveries);
  }

  /** @internal Applies a consumer group's deferred acknowledgements. Returns undefined if it has none. */
  catchUp(name: string): Promise<unknown> | undefined {
    const stored = this.options.group.state.machine.groups.get(name)?.name ?? name;
    const runner = this.running.get(stored)?.runner;
    if (runner?.hasDeferred !== true) return undefined;
    return runner.hurry().then(() => Promise.allSettled(this.writing.get(stored) ?? []));
  }

  /** Returns a consumer group's statistics on the leader, with the backlog as counted so far. */
  statsOf(state: ConsumerGroup): ConsumerGroupStats {
    return { ...this.runnerStats(state), ...this.backlogOf(state).known(state) };
  }

  /** Like {@link statsOf}, but waits up to `waitMs` for the backlog to be counted. */
  async count(state: ConsumerGroup, waitMs: number): Promise<ConsumerGroupStats> {
    const stats = { ...this.runnerStats(state), ...(await this.backlogOf(state).count(state, waitMs)) };
    if (this.running.has(state.name)) return stats;
    // Without a runner the keys are unknown, but a held key normally has one parked event.
    const heldKeys = state.settings.holdOnPark ? stats.parked : 0;
    const nowMs = this.options.clock.utcMs();
    const postponed = state.failed.filter(([, failures, retryMs]) => failures === 0 && retryMs > nowMs).length;
    return { ...stats, ...(heldKeys > 0 && { heldKeys }), ...(postponed > 0 && { postponed }) };
  }

  /** Runs `remove`, which applies retention, and counts the events that each consumer group loses as a result. */
  async removing(firstKept: number, remove: () => Promise<unknown>): Promise<void> {
    const { group, clock } = this.options;
    const untilMs = clock.nowMs() + LIMITS.skipCountMs;
    const lagging = (): ConsumerGroup[] =>
      group.state.machine.groups.all().filter(({ position, deferred }) => position < firstKept - 1 || deferred);
    for (const state of lagging())
      await this.countsOf(state).skips.prepare(state, firstKept, () => clock.nowMs() < untilMs);
    await remove();
    // Start a runner to commit the count of skipped events. If the stream has `maxBytes`, that write could make
    // retention remove more events, so wait until a consumer joins instead.
    const mayWrite = group.isEstablishedLeader && group.state.machine.settings?.maxBytes === undefined;
    for (const state of lagging().filter(({ name }) => !this.running.has(name))) {
      this.countsOf(state).skips.whileIdle();
      if (mayWrite && !this.writing.has(state.name) && this.regrouping?.name !== state.name) this.startRunner(state);
    }
  }

  /** Removes erased events from the consumer groups' memory and counts. */
  erase(counters: CounterSet): void {
    this.invalidations++;
    for (const counts of this.counts.values()) counts.backlog = counts.backlog?.without(counters);
    for (const { runner } of this.running.values()) runner.erase(counters);
  }

  /** Resolves when the progress entries and parked copies that are in flight have been applied or have failed. */
  async flushed(): Promise<void> {
    await Promise.allSettled([...this.writing.values()].flatMap((entries) => [...entries]));
  }

  private get log(): CountedLog {
    const { group, index, budget } = this.options;
    return { group, index, slices: budget.slices, countingReads: budget.countingReads };
  }

  private runnerStats(state: ConsumerGroup): RunnerStats {
    const running = this.running.get(state.name);
    if (running !== undefined) return running.runner.stats;
    const skipped = state.skipped + this.countsOf(state).skips.whileIdle();
    return { inFlight: 0, members: [], declined: 0, skipped };
  }

  private countsOf({ name, generation }: ConsumerGroup): Counts {
    const { term } = this.options.group;
    const known = this.counts.get(name);
    if (known?.generation === generation && known.term === term) return known;
    const counts = { generation, term, skips: new SkipCount(this.log, name) };
    this.counts.set(name, counts);
    return counts;
  }

  private backlogOf(state: ConsumerGroup): Backlog {
    const counts = this.countsOf(state);
    if (counts.backlog?.filter !== state.settings.filter || counts.backlog.ledger !== state.ledger)
      counts.backlog = new Backlog(this.log, this.options.clock, state);
    return counts.backlog;
  }

  /** Must be called on the leader. Resolves when the change has been applied locally. */
  async change(change: GroupChange): Promise<void> {
    const { group } = this.options;
    // A reset or deletion would fail the acknowledgements of jobs that have finished before it.
    if (change.action === 'reset' || change.action === 'delete') await this.catchUp(change.name);
    await group.execute(groupCommand(group.self, change));
    if (change.action === 'delete') this.forgetDeleted();
  }

  private forgetDeleted(): void {
    const { groups } = this.options.group.state.machine;
    for (const byName of [this.counts, this.rateWindows])
      for (const name of byName.keys()) if (groups.get(name) === undefined) byName.delete(name);
  }

  private rateWindowOf(name: string): RateWindow {
    // Another leader may have deleted consumer groups.
    this.forgetDeleted();
    const window = this.rateWindows.get(name) ?? new RateWindow();
    this.rateWindows.set(name, window);
    return window;
  }

  /**
   * Stores the settings that `decide` returns, if any. Must be called on the leader. Calls are serialized, so `decide`
   * sees every earlier change. Deliveries in flight keep their leases. Under the new order, they block later events
   * with the same ordering key.
   */
  update(name: string, decide: (state: ConsumerGroup) => SettingsChange | undefined): Promise<void> {
    return this.updates.run(async () => {
      const before = this.stateOf(name);
      const decided = decide(before);
      if (decided === undefined) return;
      const { newKinds, ...fields } = decided;
      const change = { action: 'set', name, ...fields } as const;
      const { settings } = change;
      if (haveSameFilterAndOrder(before.settings, settings)) return await this.change(change);
      this.requireReorderable(before, settings);
      await this.regroup(before, change, async (state) => {
        this.requireReorderable(state, settings);
        if (!this.keepsLedger(state)) return undefined;
        return await this.passed.plan(state, settings.filter, newKinds, regroupsCursors(state, settings));
      });
    });
  }

  /**
   * @internal Replays or drops a consumer group's missed events, and returns their number. `authorize` is called when
   * earlier changes have ended.
   */
  resolveMissed(name: string, isReplay: boolean, authorize: () => void): Promise<number> {
    return this.updates.run(async () => {
      authorize();
      const before = this.stateOf(name);
      if (missedSpansOf(before.ledger).length === 0) return 0;
      const { missed = 0 } = await this.backlogOf(before).count(before, LIMITS.missedSearchMs);
      const { generation } = before;
      const plan = async (state: ConsumerGroup): Promise<LedgerChange | undefined> =>
        missedSpansOf(state.ledger).length === 0 ? undefined : this.passed.planReplay(state);
      if (isReplay) await this.regroup(before, { action: 'set', name }, plan);
      else await this.change({ action: 'set', name, ledger: { generation, missed: 'drop' } });
      return missed;
    });
  }

  /** @internal */
  get passed(): PassedEvents {
    return new PassedEvents(this.log, this.options.clock);
  }

  /** @internal Whether a change of the filter or the order can be recorded in the consumer group's ledger. */
  keepsLedger({ webhook, ledger }: ConsumerGroup): boolean {
    return webhook === undefined && this.options.activeVersion.has(FEATURES.missedEvents) && !isLedgerFull(ledger);
  }

  /** @internal */
  canReorder(state: ConsumerGroup, settings: Pick<GroupSettings, 'orderBy'>): boolean {
    return this.keepsLedger(state) || !regroupsCursors(state, settings);
  }

  private requireReorderable(state: ConsumerGroup, settings: GroupSettings): void {
    if (this.canReorder(state, settings)) return;
    throw new FlotillaError(
      'NOT_READY',
      `the ordering keys of consumer group "${state.name}" cannot change while a key is far behind the others; ` +
        'nothing was changed: let the consumers catch up, or park the event that blocks them',
    );
  }

  private async regroup(before: ConsumerGroup, change: SetChange, plan: PlanLedger): Promise<void> {
    const ended = this.whileSuspended(before, async (runner) => {
      const state = this.stateOf(before.name);
      const ledger = await plan(state);
      if (ledger === undefined) return await this.change(change);
      runner?.detach();
      this.invalidations++;
      await this.written(before.name);
      await this.change({ ledger: { generation: state.generation, ...ledger }, ...change });
    }).finally(() => {
      this.regrouping = undefined;
    });
    this.regrouping = { name: before.name, ended: ended.catch(ignoreFailure) };
    await ended;
  }

  private async whileSuspended(before: ConsumerGroup, store: (runner?: Runner) => Promise<void>): Promise<void> {
    const { name } = before;
    // A webhook finishes its requests before it joins again, so its runner can simply stop.
    if (before.webhook !== undefined) this.running.get(name)?.runner.stop(changedGroup(name));
    const running = this.running.get(name);
    try {
      await running?.runner.suspend();
      await this.written(name);
      await this.options.group.confirmReadIndex();
    } catch (error) {
      running?.runner.stop(changedGroup(name));
      throw error;
    }
    try {
      await store(running?.runner);
    } finally {
      this.onTurn();
      const state = this.options.group.state.machine.groups.get(name);
      if (running !== undefined && state !== undefined) {
        running.settings = state.settings;
        running.runner.resume(state, state.settings !== before.settings);
      }
    }
  }

  private async written(name: string): Promise<void> {
    while (this.writing.has(name)) await Promise.allSettled(this.writing.get(name) ?? []);
  }

  /**
   * Searches briefly for an event that matches `added` but not `previous`, and that the consumer group has moved past
   * and will not deliver. `isRecorded` is set if the ledger covers the change.
   */
  async findPassed(
    name: string,
    added: StoredFilter,
    previous: StoredFilter,
    isRecorded = false,
  ): Promise<string | undefined> {
    const passed = await this.passed.findMissed(this.stateOf(name), { added, previous }, isRecorded);
    return passed && formatEventId(passed.id);
  }

  /** Lists running, retrying and declined events. Must be called on the leader, like the next two methods. */
  async jobs(name: string, limit: number, isVisible: IsVisible): Promise<Job[]> {
    await this.catchUp(name);
    const runner = await this.runnerWithJobs(name);
    return (await runner?.jobs({ group: this.stateOf(name), log: this.log, limit, isVisible })) ?? [];
  }

  /** Ends the backoff of the events with these ids, or of all events. Returns their number. */
  async retryNow(name: string, ids: readonly EventId[] | undefined, isVisible: IsVisible): Promise<number> {
    return (await this.runnerWithJobs(name))?.retryNow(ids, isVisible) ?? 0;
  }

  /** Parks retrying or declined events, and returns their number. */
  async parkNow(name: string, ids: readonly EventId[], isVisible: IsVisible): Promise<number> {
    return (await (await this.runnerWithJobs(name))?.parkNow(ids, isVisible)) ?? 0;
  }

  /** Starts a runner if necessary, because a consumer group without consumers can still have failed events. */
  private async runnerWithJobs(name: string): Promise<Runner | undefined> {
    const state = this.stateOf(name);
    if (state.failed.length > 0 || (state.settings.holdOnPark && state.parked > 0)) {
      const runner = await this.runnerOf(name);
      await runner.loadFailed();
    }
    return this.running.get(state.name)?.runner;
  }

  private stateOf(name: string): ConsumerGroup {
    const state = this.options.group.state.machine.groups.get(name);
    if (state === undefined) throw unknownGroup(name);
    return state;
  }

  /**
   * Unparks the events that `choose` selects. Must be called on the leader. Calls are serialized so that no event is
   * selected twice. Rejects with NOT_READY, without any effect, if the consumer group changed concurrently.
   */
  unpark(name: string, choose: ChooseParked): Promise<void> {
    return this.unparks.run(() => this.unparkNow(name, choose));
  }

  private async unparkNow(name: string, choose: ChooseParked): Promise<void> {
    const { group } = this.options;
    const { term } = group;
    await group.confirmReadIndex();
    const state = this.stateOf(name);
    const unparking = await choose(state);
    if (unparking === undefined || unparking.count + unparking.lost === 0) return;
    const { generation } = state;
    const payload = encodeProgress({ ...NO_PROGRESS, group: state.name, generation, unparking });
    try {
      await this.append({ term, group: state.name, generation, payload });
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'DELIVERY_EXPIRED') throw error;
      throw new FlotillaError(
        'NOT_READY',
        `consumer group "${name}" was changed concurrently; nothing was done: try again`,
        {
          cause: error,
        },
      );
    }
  }

  /** Rejects with NOT_FOUND if the consumer group does not exist, or with NOT_LEADER on a follower. */
  async join(name: string, port: ConsumerPort): Promise<ConsumerHandle> {
    // Ensures that a new leader has applied all entries from earlier terms.
    await this.options.group.confirmReadIndex();
    for (;;) {
      const runner = await this.runnerOf(name);
      if (!runner.isSuspended) return runner.join(port);
    }
  }

  private async runnerOf(name: string): Promise<Runner> {
    const { group } = this.options;
    while (this.regrouping !== undefined && groupKey(this.regrouping.name) === groupKey(name))
      await this.regrouping.ended;
    if (group.role !== 'leader')
      throw new FlotillaError('NOT_LEADER', "consumer groups run on the stream's leader; connect to the leader");
    const state = this.stateOf(name);
    return (this.running.get(state.name) ?? this.startRunner(state)).runner;
  }

  /** Leases events to a caller, which must then {@link settle} them. Rejects like {@link join}. */
  pull(name: string, terms: PullLimits, signal?: AbortSignal): Promise<readonly Delivery[]> {
    return this.pullConsumer(name).pull(terms, signal);
  }

  /** Resolves when the settlement is committed. Rejects like the `settle` method of a consumer's handle. */
  settle(name: string, settlement: Settlement): Promise<void> {
    return this.pullConsumer(name).settle(settlement);
  }

  private pullConsumer(name: string): PullConsumer {
    const { clock, group } = this.options;
    const state = this.stateOf(name);
    const known = this.pulling.get(state.name);
    if (known !== undefined) return known;
    const member: PullConsumer = new PullConsumer({
      clock,
      firstWaitMs:
        lagOf(state, group.state.machine.ancestry, [firstOf(group).firstCounter, group.state.machine.lastCounter]) > 0
          ? LIMITS.firstPullMs
          : 0,
      leaseMs: state.settings.ackTimeoutMs,
      join: (port) => this.join(name, port),
      onLeft: () => {
        if (this.pulling.get(state.name) === member) this.pulling.delete(state.name);
      },
    });
    this.pulling.set(state.name, member);
    return member;
  }

  /**
   * Stops the runners that are affected by a leadership change or by an incompatible change to their consumer group,
   * and updates the remaining runners. Called frequently.
   */
  onTurn(): void {
    const { group } = this.options;
    if (this.counts.size > 0 && group.role !== 'leader') this.counts.clear();
    if (this.running.size === 0) return;
    for (const [name, running] of this.running) {
      const state = group.state.machine.groups.get(name);
      const reason = this.reasonToEnd(running, state);
      if (reason !== undefined) running.runner.stop(reason);
      else if (state !== undefined && !running.runner.isSuspended) {
        running.settings = state.settings;
        running.runner.update(state);
      }
    }
  }

  stop(): void {
    const reason = new FlotillaError('SHUTTING_DOWN', 'the node is stopping; continue on another node');
    for (const { runner } of this.running.values()) runner.stop(reason);
  }

  private reasonToEnd(
    { term, settings, runner, group: { name, generation, webhook } }: Running,
    state: ConsumerGroup | undefined,
  ): FlotillaError | undefined {
    const { group } = this.options;
    // After a term change, the outcome of in-flight proposals is unknown.
    if (group.role !== 'leader' || group.term !== term)
      return new FlotillaError('NOT_LEADER', "this node is no longer the stream's leader; connect to the new leader");
    if (state === undefined) return unknownGroup(name);
    const keepsLeases =
      state.settings === settings ||
      runner.isSuspended ||
      (webhook === undefined && haveSameFilterAndOrder(state.settings, settings));
    if (state.generation === generation && keepsLeases && state.webhook === webhook) return undefined;
    return changedGroup(name);
  }

  private startRunner(state: ConsumerGroup): Running {
    const { group, clock, budget, activeVersion } = this.options;
    const { name, settings, webhook } = state;
    // Wait for the previous runner's progress writes. Otherwise an event whose acknowledgement is in flight would be
    // redelivered and acknowledged twice.
    if (this.writing.has(name))
      throw new FlotillaError(
        'NOT_READY',
        `consumer group "${name}" is still writing earlier acknowledgements; join it again`,
      );
    const { skips } = this.countsOf(state);
    const runner: Runner = new Runner({
      group: state,
      term: group.term,
      clock,
      // Delivery ids have 53 bits: 13 for the term, 8 for the runner and 32 for a sequence number.
      firstDelivery: (group.term % 2 ** 13) * 2 ** 40 + (++this.runs % 2 ** 8) * 2 ** 32,
      log: this.log,
      activeVersion,
      skips,
      deferred: this.options.deferred,
      append: (...entry) => this.appendFor(runner, ...entry),
      memory: new GroupShare(webhook === undefined ? budget.groupMemory : budget.webhookMemory),
      rateWindow: () => this.rateWindowOf(name),
      onStopped: () => {
        this.running.delete(name);
        this.stoppedAfter.set(runner, this.invalidations);
        skips.restart();
      },
    });
    const running = { group: state, term: group.term, runner, settings };
    this.running.set(state.name, running);
    runner.start();
    return running;
  }

  /**
   * Appends a runner's progress. A stopped runner may still write its consumers' settlements until its successor
   * starts.
   */
  private async appendFor(
    runner: Runner,
    ...[progress, batch]: Parameters<AppendProgress>
  ): ReturnType<AppendProgress> {
    const { group: name } = progress;
    const isOutdated = (this.stoppedAfter.get(runner) ?? this.invalidations) !== this.invalidations;
    if (isOutdated || (this.running.get(name)?.runner ?? runner) !== runner)
      throw new FlotillaError(
        'DELIVERY_EXPIRED',
        `consumer group "${name}" was changed; the events will be redelivered`,
      );
    const entries = this.writing.get(name) ?? new Set();
    const appended = this.append(progress, batch);
    const applied = appended.then(({ index }) => this.options.group.state.reached(index));
    this.writing.set(name, entries.add(applied));
    const done = (): void => {
      entries.delete(applied);
      if (entries.size === 0) this.writing.delete(name);
    };
    applied.then(done, done);
    return await appended;
  }
}

function haveSameFilterAndOrder(one: GroupSettings, other: GroupSettings): boolean {
  if (one.order !== other.order || one.holdOnPark !== other.holdOnPark || !areSameRules(one.orderBy, other.orderBy))
    return false;
  return JSON.stringify(one.filter) === JSON.stringify(other.filter);
}

/**
 * Whether new rules could change the ordering key of deferred events. A cursor is valid only for the key under which
 * its events were deferred.
 */
function regroupsCursors(
  { settings, deferred = [] }: ConsumerGroup,
  { orderBy }: Pick<GroupSettings, 'orderBy'>,
): boolean {
  if (areSameRules(settings.orderBy, orderBy)) return false;
  const keys = deferred.map(([key]) => key);
  // A hashed key does not reveal which templates it matches, so any change to the rules could affect it.
  return hasHashes(deferred) || findRegroupedKey(keys, settings.orderBy, orderBy) !== undefined;
}

const NO_PROGRESS = { position: 0, settled: [], failed: [], acknowledged: 0, parked: 0, skipped: 0 };

export function unknownGroup(name: string): FlotillaError {
  return new FlotillaError('NOT_FOUND', `consumer group "${name}" not found`);
}
