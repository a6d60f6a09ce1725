/*
 * The events of one consumer group that are in the leader's memory. docs/internals/delivery.md defines the words.
 *
 * Suppose that the position is 10, and a read returns 11 (/a), 12 (/b) and 14 (/a). Event 13 does not match.
 *
 * 1. `add` puts each event into the lane of its key. 11 and 12 are queued, and 14 waits behind 11.
 * 2. A consumer acknowledges 12. After the commit, `close` forgets it. The state has the settled range 12-12, and the
 *    position stays at 10, because 11 is unsettled.
 * 3. 11 fails, so `redeliverAfter` hands it to `Backoffs`. It stays first in its lane, and 14 keeps waiting.
 * 4. While 11 is in flight again, the order changes. `suspend` forgets 14, but a lease cannot be taken back, so 11 is
 *    carried. `resume` blocks its new lane, and reads the log again. That returns 14, and a duplicate of 11.
 * 5. If 11 is now acknowledged, `endCarried` drops the duplicate and queues 14. If it fails, the duplicate takes its
 *    place, and has its attempts from `histories`.
 * 6. Acknowledging 14 moves the position to 14.
 */

import { withTimeout } from '../../../async/index.ts';
import { CounterSet, ignoreFailure, LIMITS, toFlotillaError } from '../../../base/index.ts';
import { type ConsumerGroup, type CounterRange, isIn, mergeRanges } from '../../../state-machines/stream/index.ts';
import { firstOf } from '../../base/stream-group.ts';
import { uncountedLosses } from '../backlog/lost-jobs.ts';
import { DeliveryHistory } from '../base/delivery-history.ts';
import { shareOf } from '../base/group-share.ts';
import { JobIndex } from '../base/job-index.ts';
import type { OpenEvent } from '../base/open-event.ts';
import type { ProgressCommitter } from '../base/progress-committer.ts';
import type { SpacePause } from '../base/space-pause.ts';
import type { DeliveryDispatcher } from '../dispatch/dispatcher.ts';
import type { Lanes } from '../dispatch/lanes.ts';
import { isRunning, queueOf } from '../dispatch/queue.ts';
import type { RunnerContext } from '../dispatch/runner-context.ts';
import { Backoffs } from './backoffs.ts';
import { CarriedEvents } from './carried-events.ts';
import { QueueReadAhead } from './queue-read-ahead.ts';
import { QueueWindows } from './queue-windows.ts';
import { type EventOwner, GroupReadAhead } from './read-ahead.ts';

/** The parts of a runner that know what its jobs are doing. */
export interface RunnerParts extends RunnerContext {
  readonly dispatcher: DeliveryDispatcher;
  readonly workingSet: WorkingSet;
  readonly space: SpacePause;
}

/** Less than the share of the windows at which `QueueReadAhead` stops reading replays. */
const REPLAYS_SHARE = 0.25;

/** Reads the log under one filter and order. A suspension ends it. */
interface Reading {
  readonly readAhead: GroupReadAhead;
  readonly ending: AbortController;
  ended: Promise<void>;
}

/** Admits a consumer group's events to memory, queues them for each delivery, and closes them. */
export class WorkingSet implements EventOwner {
  readonly backoffs: Backoffs;
  readonly jobs = new JobIndex(() => this.inMemory());
  /** The number of erasures so far. */
  erasures = 0;
  private readonly context: RunnerContext;
  private readonly progress: ProgressCommitter;
  private readonly dispatcher: DeliveryDispatcher;
  private readonly carried = new CarriedEvents();
  private reading: Reading;
  /** The histories of events that were delivered before reading started, by event key. */
  private histories = new Map<number, DeliveryHistory>();
  /**
   * The events that were erased since the last read finished. The next read may have started before their erasure, and
   * may still return them.
   */
  private erased = CounterSet.EMPTY;
  /** The state's cancellations when the last read finished, and later ones. The state may forget them during a read. */
  private cancelled: readonly CounterRange[];
  /** The cancelled events that {@link discard} is working through. */
  private readonly discarding: OpenEvent[] = [];
  /** The events that were parked during a suspension, by the counters of their copies, which may not be applied yet. */
  private readonly parkedMeanwhile = new Map<number, OpenEvent>();

  constructor(context: RunnerContext, dispatcher: DeliveryDispatcher) {
    this.context = context;
    this.progress = context.progress;
    this.dispatcher = dispatcher;
    this.progress.hidesNames = context.log.group.state.machine.erasureIndex > 0;
    this.cancelled = context.group.cancelled ?? [];
    this.backoffs = new Backoffs(context, this);
    this.reading = this.newReading(context.group);
  }

  get isSuspended(): boolean {
    return this.reading.ending.signal.aborted;
  }

  /** Whether events that a removal counts as lost may still be queued. */
  get awaitsRemoval(): boolean {
    return this.context.expiring.pauses(this.readAhead.firstCounter);
  }

  get state(): ConsumerGroup {
    const { log, group } = this.context;
    return log.group.state.machine.groups.get(group.name) ?? group;
  }

  private get lanes(): Lanes {
    return this.dispatcher.lanes;
  }

  get readAhead(): GroupReadAhead {
    return this.reading.readAhead;
  }

  /** Call before the first {@link start}, which settles the removed events in the same progress entry. */
  countEarlierLosses(): void {
    const { log, group, clock, expiring } = this.context;
    const { unsettled, expired } = uncountedLosses(log, group);
    expiring.loseLeases(expired);
    if (unsettled === 0) return;
    const { firstCounter } = firstOf(log.group);
    const passed = (group.deferred ?? []).filter(([, next]) => next < firstCounter);
    const cursors = passed.map(([name]) => [name, firstCounter] as const);
    this.progress.note({ cursors, skipped: unsettled, skippedMs: clock.utcMs() });
  }

  start(): void {
    this.reading.ended = this.readAhead.run().catch((error: unknown) => {
      this.context.runner.stop(toFlotillaError(error));
      ignoreFailure(error);
    });
  }

  /** Call when the log or the consumers may have changed. */
  wake(): void {
    this.readAhead.wake();
  }

  /** Call after records were applied. */
  update(group: ConsumerGroup): void {
    if (this.lanes.parkedHolds?.update(group) === true) this.releaseUnheld();
    this.wake();
  }

  /** Call when the parked copy of an event is committed, before the event is closed. */
  parked(open: OpenEvent, copy: number): void {
    if (this.isSuspended) this.parkedMeanwhile.set(copy, open);
    else this.lanes.parkedHolds?.add(open.event, copy);
  }

  /**
   * Prepares a change of the filter or the order: carries the events in flight, and drops all others. Resolves when all
   * progress so far is committed. Resume or stop the runner afterwards.
   */
  async suspend(): Promise<void> {
    const { reading, dispatcher, carried, context } = this;
    this.endReading();
    carried.carry(this.context.leases.inFlight());
    const dropped = [...this.backoffs.all(), ...dispatcher.takeReady(() => true)];
    this.backoffs.clear();
    for (const open of dropped) open.moveTo('closed');
    this.histories = new Map(
      [...dropped, ...carried.inFlight].flatMap(({ key, history }) => (history === undefined ? [] : [[key, history]])),
    );
    await reading.ended;
    await this.progress.drain();
    context.memory.changed(-context.memory.bytes);
  }

  /** Call before the ledger changes. Until {@link resume}, commits no position or cursor, which would undo a rewind. */
  detach(): void {
    this.carried.detach();
    this.progress.rewind(0);
  }

  /** Reads the unsettled events again. The key of a carried event stays blocked until that event's delivery ends. */
  resume(group: ConsumerGroup): void {
    this.jobs.clear();
    this.dispatcher.regroup(group);
    for (const open of this.carried.inFlight) this.lanes.block(open);
    this.progress.rewind(group.position);
    this.reading = this.newReading(group);
    for (const open of this.carried.inFlight) {
      open.queue = undefined;
      this.dispatcher.turns?.enter(open, isRunning(open.state));
    }
    for (const [copy, open] of this.parkedMeanwhile) this.parked(open, copy);
    this.parkedMeanwhile.clear();
    this.start();
  }

  /**
   * Queues a job of an earlier runner, which the caller must lease at once. No event may have been read yet. Returns
   * false if the delivery has ended since, or has failed more than `failures` times.
   */
  adopt(open: OpenEvent, failures: number): boolean {
    const history = this.histories.get(open.key) ?? new DeliveryHistory();
    if (this.carried.isSettled(open) || this.erased.has(open.key) || history.failures > failures) return false;
    this.histories.set(open.key, history);
    open.history = history;
    this.carried.add(open);
    this.jobs.add([open]);
    this.dispatcher.turns?.enter(open, true);
    this.lanes.block(open);
    open.moveTo('queued');
    return true;
  }

  /**
   * Waits briefly until the events with earlier failures are in memory, as far as there is room, and returns whether
   * they are. Loading continues in the background.
   */
  async loadFailed(): Promise<boolean> {
    const { readAhead, ended, ending } = this.reading;
    const filled = Promise.race([readAhead.fill(), ended]).then(() => true);
    const isFilled = await withTimeout(LIMITS.backlogWaitMs, filled, this.context.clock);
    return !ending.signal.aborted && (isFilled ?? !readAhead.lacksFailed);
  }

  /** Drops erased events. Those in flight are only marked, and are dropped when their deliveries end. */
  erase(counters: CounterSet): void {
    const inFlight = this.context.leases.inFlight();
    this.erasures++;
    this.progress.hidesNames = true;
    this.erased = CounterSet.union([this.erased, counters]);
    for (const open of inFlight) open.isErased ||= counters.has(open.key);
    // The error of any event may quote an erased one, and would be stored if that event were parked.
    const failed = [...inFlight, ...this.heads()].flatMap(({ history }) => history ?? []);
    for (const history of [...failed, ...this.histories.values()]) history.lastError = undefined;
    if (!this.isSuspended) this.drop(({ key }) => counters.has(key), false);
    for (const copy of this.parkedMeanwhile.keys()) if (counters.has(copy)) this.parkedMeanwhile.delete(copy);
    if (this.lanes.parkedHolds?.erase(counters) === true) this.releaseUnheld();
  }

  /** Marks cancelled events, and discards those whose turn has come. The caller must end the leases of others. */
  cancel(keys: readonly CounterRange[], events: readonly OpenEvent[]): void {
    this.cancelled = mergeRanges([...this.cancelled, ...keys]);
    if (this.isSuspended) return;
    for (const open of events) open.isCancelled = true;
    for (const open of this.take(events)) this.discard(open);
  }

  /** Removes those of the events that are queued or in a backoff. The caller must move them to another state. */
  take(events: readonly OpenEvent[]): OpenEvent[] {
    const queued = new Set(events.filter(({ state }) => state === 'queued'));
    const ready = queued.size === 0 ? [] : this.dispatcher.takeReady((open) => queued.has(open));
    return this.backoffs.take(events).concat(ready);
  }

  /** Queues an event after a delay, or closes it if this object must not be delivered again. */
  redeliverAfter(wantedMs: number, open: OpenEvent): void {
    const delayMs = Math.max(wantedMs, this.context.workers.fencedMs(open));
    if (this.context.signal.aborted) {
      open.moveTo('closed');
      return;
    }
    if (this.context.expiring.leaseEnded(open, false)) this.commitExpired();
    if (open.history !== undefined) open.history.retryAtMs = this.context.clock.nowMs() + delayMs;
    if (open.isCarried) {
      open.moveTo('closed');
      this.endCarried(open, false);
    } else if (open.isCancelled) this.discard(open);
    else if (open.isErased || open.key < firstOf(this.context.log.group).firstCounter)
      this.closeUndelivered([open], [], !open.isErased);
    else if (delayMs <= 0 && !open.isUnloaded) this.requeue(open);
    else this.backoffs.add(open, delayMs);
  }

  /** Ends the backoff of those of the events that are delayed, and returns them. */
  retryNow(events: readonly OpenEvent[]): OpenEvent[] {
    const { backoffs, context } = this;
    const retried = events.filter(
      (open) => open.state === 'backoff' && !backoffs.due.has(open) && context.workers.fencedMs(open) === 0,
    );
    for (const open of retried) {
      open.requireHistory().retryAtMs = context.clock.nowMs();
      backoffs.end(open);
    }
    return retried;
  }

  /** Whether a delivery may be waiting until these events are closed: for their keys, a slot or memory. */
  waitsFor(events: readonly OpenEvent[]): boolean {
    const { readAhead } = this;
    if (this.context.signal.aborted || this.dispatcher.wantsCommits || readAhead.lacksRoom) return true;
    return events.some((open) => open.behind !== undefined || open.isCarried || readAhead.hasDeferred(open));
  }

  /** Closes events that were acknowledged, parked or skipped, and unblocks their lanes. */
  close(settled: readonly OpenEvent[]): void {
    const hasCarried = this.carried.inFlight.size > 0;
    let hasExpired = false;
    for (const open of settled) {
      if (this.context.expiring.leaseEnded(open, true)) hasExpired = true;
      this.forget(open);
      if (open.isCarried) this.endCarried(open, true);
      else this.advanceLane(open);
    }
    this.readAhead.closed(hasCarried ? settled.filter(({ isCarried }) => !isCarried) : settled);
    if (hasExpired) this.commitExpired();
    this.context.runner.plan();
    this.schedulePositionCommit();
  }

  /** Commits a position that has passed non-matching events. Otherwise, the lag would include them until a match. */
  commitPosition(): void {
    if (this.isSuspended) return;
    if (!this.readAhead.passUnmatched()) this.context.schedulePositionCommits();
    if (!this.progress.hasUncommittedPosition) return;
    void this.progress
      .flush()
      .catch(ignoreFailure)
      .then(() => this.schedulePositionCommit());
  }

  stop(): void {
    // A webhook still settles its requests, and its filter may have changed by then.
    if (this.context.group.webhook !== undefined) this.carried.carry(this.context.leases.inFlight());
    this.backoffs.clear();
    this.context.memory.close();
    this.endReading();
  }

  private newReading(group: ConsumerGroup): Reading {
    const { lanes, dispatcher, context, backoffs, carried } = this;
    const stored = group.failed.map((failure) => [failure[0], DeliveryHistory.from(failure, context.clock)] as const);
    this.histories = new Map([...stored, ...this.histories]);
    const ending = new AbortController();
    const { turns } = dispatcher;
    const options = { owner: this, ...context, group, lanes, dispatcher, backoffs, carried, signal: ending.signal };
    const readAhead = turns
      ? new QueueReadAhead({ turns, histories: this.histories, ...options })
      : new GroupReadAhead(options);
    return { readAhead, ending, ended: Promise.resolve() };
  }

  dropBefore(firstCounter: number): void {
    this.drop(({ key }) => key < firstCounter, true);
    this.commitExpired();
    if (this.lanes.parkedHolds?.remove((copy) => copy < firstCounter) === true) this.releaseUnheld();
  }

  /**
   * Lets a replay that has just been read wait for its turn without its content. Replays are read in the order of their
   * copies, so those of one queue could otherwise fill the memory before another queue's are found.
   */
  private unloadIfSurplus(open: OpenEvent): void {
    const { turns } = this.dispatcher;
    const { memory } = this.context;
    if (turns === undefined || !open.isAhead || open.history !== undefined) return;
    const queue = queueOf(open);
    if (shareOf(memory.node.unloadedRoom, queue.openCount * open.unloadedWeight) < open.unloadedWeight) return;
    // A loaded replay would overtake those that are due.
    const { total } = new QueueWindows(turns, memory, this.backoffs);
    if (!queue.hasDue && turns.replayBytes <= total * REPLAYS_SHARE) return;
    open.isAhead = false;
    turns.leftAhead(queue, open);
    this.backoffs.unloadWaiting(open);
  }

  needsLoading(open: OpenEvent): void {
    const { turns } = this.dispatcher;
    turns?.pushDue(open);
    if (turns !== undefined) this.context.runner.plan();
    this.wake();
  }

  private endReading(): void {
    this.reading.ending.abort();
    this.readAhead.wake();
  }

  /** The events that are running, queued or in a backoff. */
  heads(): OpenEvent[] {
    return this.context.leases.all().concat(this.dispatcher.ready(), this.backoffs.all());
  }

  *inMemory(): Iterable<OpenEvent> {
    yield* this.context.leases.inFlight().concat(this.backoffs.all(), this.dispatcher.ready());
    for (const { first } of this.lanes.all()) for (let open = first; open !== undefined; open = open.behind) yield open;
  }

  add(events: readonly OpenEvent[]): void {
    this.jobs.add(events);
    const { histories, carried, lanes, cancelled } = this;
    // A release adds the due copies of cancelled jobs without a call of `cancel`.
    const stored = this.state.cancelled ?? [];
    this.cancelled = stored;
    for (const open of events) {
      if (histories.size > 0) open.history = histories.get(open.key);
      if (this.context.workers.fencedMs(open) > 0) open.requireHistory();
      if (cancelled.length + stored.length > 0) open.isCancelled = isIn(cancelled, open.key) || isIn(stored, open.key);
      if (open.copies !== undefined) this.unloadIfSurplus(open);
      if (carried.isSettled(open)) this.dropDuplicate(open);
      else if (lanes.add(open)) this.redeliverWhenDue(open);
      else if (open.lane?.first?.state === 'settling') this.progress.unblock();
    }
    const { erased } = this;
    this.erased = CounterSet.EMPTY;
    if (erased !== CounterSet.EMPTY) this.drop(({ key }) => erased.has(key), false);
    // Without a delay, new events share a message with the other results of their commit.
    if (this.readAhead.isAtEnd) this.context.runner.dispatch();
    else this.context.runner.plan();
    this.schedulePositionCommit();
  }

  releaseUnheld(): void {
    if (this.isSuspended) return;
    for (const open of this.lanes.takeUnheld()) this.redeliverWhenDue(open);
    this.readAhead.holdsEnded();
  }

  /** A delayed event can be behind another one if the order has changed, or if a new runner has read a replay first. */
  private advanceLane(settled: OpenEvent): void {
    const next = this.lanes.settled(settled, this.isDelayed);
    if (next === undefined || this.context.signal.aborted) return;
    if (next.isCancelled) this.discard(next);
    else this.backoffs.add(next, Math.max(0, this.delayOf(next)));
  }

  /** Settles a cancelled event that is first in its lane. A long run of them must not recurse. */
  private discard(first: OpenEvent): void {
    if (this.discarding.push(first) > 1) return;
    for (const open of this.discarding) {
      const { key, counter, copies, reloadedFor } = open;
      const cursors = reloadedFor === undefined ? [] : [[reloadedFor, counter + 1] as const];
      this.progress.note({ events: [open], cursors, replayed: copies ? [copies] : [], discarded: [[key, key]] });
      this.close([open]);
    }
    this.discarding.length = 0;
    this.progress.flush().catch(ignoreFailure);
  }

  private readonly isDelayed = (open: OpenEvent): boolean =>
    open.isCancelled || open.isUnloaded || this.delayOf(open) > 0;

  private delayOf(open: OpenEvent): number {
    const { clock, workers } = this.context;
    return open.history === undefined ? 0 : Math.max(open.history.retryAtMs - clock.nowMs(), workers.fencedMs(open));
  }

  private redeliverWhenDue(open: OpenEvent): void {
    this.redeliverAfter(this.delayOf(open), open);
  }

  requeue(open: OpenEvent): void {
    this.dispatcher.requeue(open);
    this.context.runner.plan();
  }

  /**
   * Ends the delivery of a carried event (see {@link suspend}). Unless the event is settled, the duplicate that the new
   * feed reads takes its place.
   */
  private endCarried(open: OpenEvent, isSettled: boolean): void {
    this.carried.end(open, isSettled);
    if (this.isSuspended) return;
    const { duplicate, first } = this.lanes.unblock(open, isSettled);
    if (duplicate !== undefined) this.dropDuplicate(duplicate);
    if (first !== undefined) this.redeliverWhenDue(first);
  }

  private forget(open: OpenEvent): void {
    open.moveTo('closed');
    this.backoffs.closed(open);
  }

  private dropDuplicate(open: OpenEvent): void {
    this.forget(open);
    this.lanes.overtaken(this.lanes.ordering.keyOf(open), open.counter);
    this.progress.note({ events: [open] });
    this.readAhead.closed([open]);
  }

  /** Drops erased, expired or evicted events, except those in flight, which may still be settled. */
  drop(isRemoved: (open: OpenEvent) => boolean, isExpired: boolean): void {
    const waiting: OpenEvent[] = [];
    for (const lane of this.lanes.all()) for (const open of this.lanes.takeWaiting(lane, isRemoved)) waiting.push(open);
    this.closeUndelivered(this.take(this.heads().filter(isRemoved)), waiting, isExpired);
  }

  /** Counts nothing as skipped, because `Removals` has. `heads` are first in their lanes. */
  private closeUndelivered(heads: readonly OpenEvent[], waiting: readonly OpenEvent[], isExpired: boolean): void {
    const events = heads.concat(waiting);
    // The state machine itself drops the ranges of replays that retention has removed.
    const replayed = events.flatMap(({ copies }) => (isExpired || copies === undefined ? [] : [copies]));
    this.progress.note({ events, replayed });
    for (const open of waiting) this.forget(open);
    this.readAhead.closed(waiting);
    this.close(heads);
    // Progress counts toward `maxBytes`, so writing it every time could remove more events, in an endless loop.
    const mayWrite = this.context.log.group.state.machine.settings?.maxBytes === undefined;
    if (this.progress.hasUncommittedNotes && mayWrite) this.progress.flush().catch(ignoreFailure);
  }

  /** Commits the ends of the jobs that were running when retention removed them. */
  private commitExpired(): void {
    const { clock, expiring } = this.context;
    const ended = expiring.takeEnded();
    if (ended.expired.length === 0) return;
    this.progress.note({ ...ended, skippedMs: clock.utcMs() });
    this.progress.flush().catch(ignoreFailure);
  }

  private schedulePositionCommit(): void {
    if (this.progress.hasUncommittedPosition && !this.context.signal.aborted) this.context.schedulePositionCommits();
  }
}
