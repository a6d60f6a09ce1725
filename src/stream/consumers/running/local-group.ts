import { Semaphore } from '../../../async/index.ts';
import {
  type CounterSet,
  FlotillaError,
  ignoreFailure,
  type JobReason,
  LIMITS,
  present,
  type Term,
} from '../../../base/index.ts';
import type { Event } from '../../../event/index.ts';
import { type ConsumerGroup, Cursors, lagOf, settledThrough } from '../../../state-machines/stream/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import { Backlog } from '../backlog/backlog.ts';
import { haveSameFilterAndOrder } from '../backlog/ledger-plans.ts';
import type { ConsumersOptions } from '../base/consumers-options.ts';
import { ExpiringJobs } from '../base/expiring-jobs.ts';
import { GroupShare, OVERHEAD_BYTES } from '../base/group-share.ts';
import type { OpenEvent } from '../base/open-event.ts';
import { type AppendProgress, type OutcomeListener, ProgressCommitter } from '../base/progress-committer.ts';
import { WorkerRecords } from '../base/worker-records.ts';
import { DeliveryLeases } from '../dispatch/leases.ts';
import { RateWindows } from '../dispatch/rate-window.ts';
import type { Cancelling, StreamParts } from '../dispatch/runner-context.ts';
import { PullConsumer, type PullConsumerOptions } from './pull-consumer.ts';
import { changedGroup, Runner } from './runner.ts';
import { waitReasonOf } from './wait-reason.ts';

export interface LocalGroupOptions extends StreamParts, ConsumersOptions {
  readonly append: AppendProgress;
  readonly outcomes: OutcomeListener;
  /** When this node last became the leader, on the monotonic clock. */
  readonly electedMs: () => number;
  readonly onStopped: () => void;
}

/** This leader's counts for one generation of a consumer group. */
interface Counts {
  readonly generation: number;
  readonly term: Term;
  backlog?: Backlog | undefined;
  readonly expiring: ExpiringJobs;
}

const OUTCOME_POLL_MS = 2;

/** Everything that this node keeps in memory for one consumer group. It outlives the consumer group's runners. */
export class LocalGroup {
  runner: Runner | undefined;
  readonly workers: WorkerRecords;
  rateWindows: RateWindows;
  /** Limits the joins that hold claimed jobs in memory. */
  readonly claiming = new Semaphore(2);
  /** The change of the filter or the order that is in flight. It never rejects, and no runner may start meanwhile. */
  changing: Promise<unknown> | undefined;
  cancelling: Cancelling | undefined;
  private readonly name: string;
  private readonly options: LocalGroupOptions;
  private pulling: PullConsumer | undefined;
  /** The progress entries that are proposed but not yet applied. */
  private readonly writing = new Set<Promise<unknown>>();
  private counts: Counts | undefined;
  /** The runners that stopped after the last erasure, cancellation or rewind. A stopped runner would miss those. */
  private stoppedWriters = new WeakSet<Runner>();

  constructor(name: string, options: LocalGroupOptions) {
    this.name = name;
    this.options = options;
    this.rateWindows = new RateWindows(options);
    this.workers = new WorkerRecords(name, {
      ...options,
      holders: () => new Set(this.runner?.workerLeases.recorded.map(({ workerId }) => workerId)),
      onUnfenced: (jobCounters) => this.runner?.workingSet.retryNow(this.runner.workingSet.jobs.find(jobCounters)),
      onComplete: () => this.runner?.workingSet.wake(),
    });
  }

  get isWriting(): boolean {
    return this.writing.size > 0;
  }

  get tenantCountBytes(): number {
    return this.counts?.backlog?.tenantBytes ?? 0;
  }

  private get state(): ConsumerGroup | undefined {
    return this.options.group.state.machine.groups.get(this.name);
  }

  /** Resolves when the progress entries that are in flight now have been applied or have failed. */
  flushed(): Promise<unknown> {
    return Promise.allSettled(this.writing);
  }

  /** See {@link waitReasonOf}. */
  waitReasonOf(group: ConsumerGroup, job?: Event | OpenEvent): JobReason {
    return waitReasonOf(this.runner?.parts ?? { log: this.options.log, workers: this.workers }, group, job);
  }

  /**
   * Pauses deliveries if a job before `firstKept` could start, until `pauses` is disposed of. Returns the keys of the
   * jobs that are running.
   */
  beginRemoval(state: ConsumerGroup, firstKept: number, pauses: DisposableStack): number[] {
    const { firstCounter } = firstOf(this.options.group);
    const inFlight = this.runner?.leases.inFlight() ?? [];
    const running = inFlight.map(({ key }) => key).filter((key) => key >= firstCounter && key < firstKept);
    const hasJobs = settledThrough(state) < firstKept - 1 || (state.replays[0]?.[0] ?? firstKept) < firstKept;
    // Disposal is in reverse order, so the runner plans after the pause has ended.
    pauses.defer(() => this.runner?.plan());
    pauses.use(this.countsOf(state).expiring.beginRemoval(hasJobs ? firstKept : 0, running));
    return running;
  }

  backlogOf(state: ConsumerGroup): Backlog {
    const counts = this.countsOf(state);
    if (counts.backlog?.isValidFor(state) !== true)
      counts.backlog = new Backlog(this.options.log, this.options.clock, state);
    return counts.backlog;
  }

  erase(counters: CounterSet): void {
    this.stoppedWriters = new WeakSet();
    if (this.counts !== undefined) this.counts.backlog = this.counts.backlog?.without(counters);
    this.runner?.erase(counters);
  }

  /** Drops what a follower or a deleted consumer group does not need. Returns whether nothing is left. */
  prune(): boolean {
    const isDeleted = this.state === undefined;
    if (isDeleted || this.options.group.role !== 'leader') this.counts = undefined;
    if (isDeleted) this.rateWindows = new RateWindows(this.options);
    const isUnused = isDeleted && (this.runner ?? this.changing) === undefined && !this.isWriting;
    if (isUnused) this.workers.stop();
    return isUnused;
  }

  /** Runs `store`, which changes the filter or the order, when all earlier progress has been applied. */
  async whileChanging(before: ConsumerGroup, store: () => Promise<void>): Promise<void> {
    const ended = this.whileSuspended(before, store).finally(() => {
      this.changing = undefined;
    });
    this.changing = ended.catch(ignoreFailure);
    await ended;
  }

  private async whileSuspended(before: ConsumerGroup, store: () => Promise<void>): Promise<void> {
    // A failed suspension would stop the runner, which may hold outcomes that wait for space.
    if (this.runner !== undefined) this.options.group.requireSpace('progress');
    const { runner } = this;
    try {
      await runner?.workingSet.suspend();
      // A webhook finishes its requests before it joins again, so its runner can simply stop.
      if (before.webhook !== undefined) runner?.stop(changedGroup(this.name));
      while (this.isWriting) await this.flushed();
      await this.options.group.confirmReadIndex();
    } catch (error) {
      runner?.stop(changedGroup(this.name));
      throw error;
    }
    try {
      await store();
    } finally {
      this.onTurn();
      const { state } = this;
      if (state !== undefined) runner?.resume(state, state.settings !== before.settings);
    }
  }

  /** Call while suspended, before the ledger changes. Resolves when no progress can undo a rewind. */
  async detach(): Promise<void> {
    this.runner?.workingSet.detach();
    this.stoppedWriters = new WeakSet();
    while (this.isWriting) await this.flushed();
  }

  /** Runs `cancel` after the jobs' earlier outcomes, and admits no others meanwhile. Calls must not overlap. */
  async withoutOutcomes<Result>(jobCounters: ReadonlySet<number>, cancel: () => Promise<Result>): Promise<Result> {
    // The mark is set before the first step runs.
    const result = Promise.resolve()
      .then(() => this.awaitOutcomes(jobCounters))
      .then(cancel)
      .finally(() => {
        // A runner that has stopped meanwhile still has the job's lease.
        this.stoppedWriters = new WeakSet();
        this.cancelling = undefined;
      });
    this.cancelling = { jobCounters, ended: result.catch(ignoreFailure) };
    return await result;
  }

  private async awaitOutcomes(jobCounters: ReadonlySet<number>): Promise<void> {
    const { clock } = this.options;
    const untilMs = clock.nowMs() + LIMITS.cancelWaitMs;
    const isSettling = ({ state }: OpenEvent): boolean => state === 'settling' || state === 'parking';
    while (this.runner?.workingSet.jobs.find(jobCounters).some(isSettling) === true) {
      if (clock.nowMs() > untilMs)
        throw new FlotillaError('NOT_READY', "the job's outcome is still being stored; nothing was done: try again");
      void this.runner.progress.hurry();
      await new Promise<void>((resolve) => clock.after(OUTCOME_POLL_MS, resolve));
    }
    this.stoppedWriters = new WeakSet();
    await this.flushed();
  }

  pullConsumer(state: ConsumerGroup, join: PullConsumerOptions['join']): PullConsumer {
    if (this.pulling !== undefined) return this.pulling;
    const { clock, group } = this.options;
    const { ancestry, lastCounter } = group.state.machine;
    const consumer: PullConsumer = new PullConsumer({
      clock,
      firstWaitMs: lagOf(state, ancestry, [firstOf(group).firstCounter, lastCounter]) > 0 ? LIMITS.firstPullMs : 0,
      leaseMs: state.settings.ackTimeoutMs,
      join,
      onLeft: () => {
        if (this.pulling === consumer) this.pulling = undefined;
      },
    });
    this.pulling = consumer;
    return consumer;
  }

  /** Stops the runner after a leadership change or an incompatible change of the consumer group, or else updates it. */
  onTurn(): void {
    const { runner, state } = this;
    if (runner === undefined) return;
    const reason = this.reasonToEnd(runner, state);
    if (reason !== undefined) runner.stop(reason);
    else if (state !== undefined && !runner.workingSet.isSuspended) runner.update(state);
  }

  /** `run` numbers the runners of the stream. */
  startRunner(state: ConsumerGroup, run: number): Runner {
    const { group, budget, deferred, outcomes } = this.options;
    // Wait for the previous runner's progress writes. Otherwise an event whose acknowledgement is in flight would be
    // redelivered and acknowledged twice.
    if (this.isWriting)
      throw new FlotillaError(
        'NOT_READY',
        `consumer group "${this.name}" is still writing earlier acknowledgements; join it again`,
      );
    if (!group.isEstablishedLeader) throw new FlotillaError('NOT_READY', 'the new leader is catching up; try again');
    const { workers, rateWindows } = this;
    workers.elected();
    const append: AppendProgress = (...entry) => this.appendFor(runner, ...entry);
    const runner: Runner = new Runner({
      term: group.term,
      ...this.options,
      group: state,
      workers,
      rateWindows,
      expiring: this.countsOf(state).expiring,
      // Delivery ids have 53 bits: 13 for the term, 8 for the runner and 32 for a sequence number.
      leases: new DeliveryLeases((group.term % 2 ** 13) * 2 ** 40 + (run % 2 ** 8) * 2 ** 32),
      progress: new ProgressCommitter(state, group.term, append, deferred, outcomes),
      memory: new GroupShare(state.webhook === undefined ? budget.groupMemory : budget.webhookMemory),
      local: this,
    });
    this.runner = runner;
    runner.start();
    return runner;
  }

  /** Called once when the runner stops for any reason. A consumer that joins later needs a new runner. */
  runnerStopped(): void {
    const runner = present(this.runner, 'no runner is running');
    this.runner = undefined;
    this.stoppedWriters.add(runner);
    this.workers.leasesLost(runner.workerLeases.recorded, this.state?.generation !== runner.parts.group.generation);
    this.options.onStopped();
  }

  private countsOf({ generation }: ConsumerGroup): Counts {
    const { group } = this.options;
    if (this.counts?.generation !== generation || this.counts.term !== group.term)
      this.counts = { generation, term: group.term, expiring: new ExpiringJobs(() => firstOf(group).firstCounter) };
    return this.counts;
  }

  private reasonToEnd(runner: Runner, state: ConsumerGroup | undefined): FlotillaError | undefined {
    const { group } = this.options;
    const { name, generation, webhook } = runner.parts.group;
    const { settings } = runner.dispatcher;
    // After a term change, the outcome of in-flight proposals is unknown.
    if (group.role !== 'leader' || group.term !== runner.parts.term)
      return new FlotillaError('NOT_LEADER', "this node is no longer the stream's leader; connect to the new leader");
    if (state === undefined) return unknownGroup(name);
    const keepsLeases =
      state.settings === settings ||
      runner.workingSet.isSuspended ||
      (webhook === undefined && haveSameFilterAndOrder(state.settings, settings));
    if (state.generation === generation && keepsLeases && state.webhook === webhook) return undefined;
    return changedGroup(name);
  }

  /**
   * Appends a runner's progress. A stopped runner may still write its consumers' settlements until its successor
   * starts.
   */
  private appendFor(runner: Runner, ...entry: Parameters<AppendProgress>): ReturnType<AppendProgress> {
    if (this.runner === undefined ? !this.stoppedWriters.has(runner) : this.runner !== runner) {
      const message = `consumer group "${this.name}" was changed; the events will be redelivered`;
      return Promise.reject(new FlotillaError('DELIVERY_EXPIRED', message));
    }
    const appended = this.options.append(...entry);
    const applied = appended.then(({ index }) => this.options.group.state.reached(index));
    this.writing.add(applied);
    const done = (): void => void this.writing.delete(applied);
    applied.then(done, done);
    return appended;
  }
}

/**
 * The memory that no runner has charged. Without a runner, that includes the replicated state, also on a follower. The
 * cursor of a queue then costs as much as the queue, because a runner may start on this node and restore it.
 */
export function overheadOf(state: ConsumerGroup, local: LocalGroup | undefined): number {
  const { key, queue, rateWindow, stored, start } = OVERHEAD_BYTES;
  const { keyCount, queueCount } = Cursors.of(state);
  const windows = local?.rateWindows.tenants.values() ?? [];
  let bytes = keyCount * key;
  for (const { extraEntries } of windows) bytes += rateWindow + extraEntries * start;
  if (local?.runner !== undefined) return bytes;
  for (const [, { starts }] of state.tenantRates?.tenants ?? []) bytes += stored + starts.length * start;
  return bytes + queueCount * queue + state.failed.length * stored;
}

export function unknownGroup(name: string): FlotillaError {
  return new FlotillaError('NOT_FOUND', `consumer group "${name}" not found`, { reason: 'UNKNOWN_GROUP' });
}
