import { CoalescedTask } from '../../async/index.js';
import { CounterSet, FlotillaError, invalidArgument, LIMITS, type Term, toFlotillaError } from '../../base/index.js';
import type { EventId } from '../../event/index.js';
import type { Proposed } from '../../machine/index.js';
import type { AttemptReport, ConsumerGroup } from '../../machine/stream/index.js';
import type { Timer } from '../../raft-group/index.js';
import { firstOf } from '../stream-group.js';
import { shortReason } from '../system-copy.js';
import {
  type ConsumerHandle,
  type ConsumerPort,
  ConsumerState,
  ExpiredDeliveries,
  type Nack,
  type Settlement,
} from './consumer.js';
import { DeliveryHistory } from './delivery-history.js';
import { Dispatcher } from './dispatcher.js';
import { byUrgency, type Job, jobOf, selecting } from './jobs.js';
import { Lanes } from './lanes.js';
import { Leases, leaseOf } from './leases.js';
import { endLostLeases, type LossCause } from './lost-leases.js';
import type { OpenEvent } from './open-event.js';
import { parkedCopy } from './parked.js';
import { type AppendProgress, NO_CHANGES, ProgressCommitter } from './progress-committer.js';
import { ReadAhead, type ReadAheadOptions } from './read-ahead.js';

export interface RunnerOptions
  extends Pick<ReadAheadOptions, 'group' | 'log' | 'clock' | 'activeVersion' | 'memory' | 'skips'> {
  readonly term: Term;
  /** The start of this runner's range of delivery ids, which no other runner uses. */
  readonly firstDelivery: number;
  readonly append: AppendProgress;
  /** Called once when the runner stops for any reason. A consumer that joins later needs a new runner. */
  readonly onStopped: () => void;
}

export interface RunnerStats {
  /** The number of events that consumers hold. */
  readonly inFlight: number;
  readonly members: readonly { readonly address: string; readonly name?: string; readonly inFlight: number }[];
  /** The number of events that wait because no connected consumer recognizes them. */
  readonly declined: number;
  readonly skipped: number;
}

/** One pass over the log, with one filter and order. */
interface Reading {
  readonly readAhead: ReadAhead;
  readonly ending: AbortController;
  ended: Promise<void>;
}

/** Finding expired leases scans all of them, so the minimum time between scans grows with their number. */
const EXPIRY_PAUSE_MS_PER_LEASE = 0.005;

/** Runs a consumer group on the leader. Leases are only in memory, so a new leader redelivers all unsettled events. */
export class Runner {
  private readonly options: RunnerOptions;
  private readonly progress: ProgressCommitter;
  private readonly leases: Leases;
  private readonly dispatcher: Dispatcher;
  private reading: Reading;
  /** The histories of events that were delivered before reading started, by event key. */
  private histories: ReadonlyMap<number, DeliveryHistory> = new Map();
  /**
   * Events that were in flight when the settings changed. `carried` holds those that are still in flight, and
   * `settledCarried` the keys of those that have been settled.
   */
  private readonly carried = new Set<OpenEvent>();
  private readonly settledCarried = new Set<number>();
  /** Carried events that retention removed before the change. The new feed neither reads nor counts them. */
  private readonly removedCarried = new Set<OpenEvent>();
  private joins = 0;
  /** Events that are waiting for a retry. */
  private readonly pauses = new Map<OpenEvent, Timer>();
  /** Events whose parked copies are being written. */
  private readonly parking = new Set<OpenEvent>();
  /**
   * The events that were erased since the last read finished. The next read may have started before their erasure, and
   * may still return them.
   */
  private erased = CounterSet.EMPTY;
  private readonly ending = new AbortController();
  private expiry: { readonly timer: Timer; readonly endMs: number } | undefined;
  private positionTimer: Timer | undefined;
  private idleTimer: Timer | undefined;
  private isPaused: boolean;
  /** Sends all events that become ready in one event loop iteration together. */
  private readonly dispatchTask: CoalescedTask;

  constructor(options: RunnerOptions) {
    const { group, clock } = options;
    this.options = options;
    this.dispatchTask = new CoalescedTask(() => this.dispatch(), clock);
    this.progress = new ProgressCommitter(group, options.term, options.append);
    this.progress.hidesNames = options.log.group.state.machine.erasureIndex > 0;
    this.leases = new Leases(options.firstDelivery);
    const plan = (): void => this.dispatchTask.schedule();
    this.dispatcher = new Dispatcher({ clock, leases: this.leases, plan }, group.settings, new Lanes(group.settings));
    this.isPaused = group.isPaused === true;
    this.reading = this.newReading(group);
  }

  start(): void {
    this.read();
    this.scheduleIdleStop();
  }

  get figures(): RunnerStats {
    const { members: all, declinedCount: declined } = this.dispatcher;
    const members = [...all].map(({ port: { address, name }, inFlight }) => ({
      address,
      ...(name && { name }),
      inFlight,
    }));
    return { inFlight: this.leases.size, members, declined, skipped: this.progress.totalSkipped };
  }

  get isSuspended(): boolean {
    return this.reading.ending.signal.aborted;
  }

  private get lanes(): Lanes {
    return this.dispatcher.lanes;
  }

  private get readAhead(): ReadAhead {
    return this.reading.readAhead;
  }

  /**
   * Prepares a change of the filter or the order. Events in flight are *carried*: they keep their leases, and all other
   * events are dropped from memory. Resolves when all progress of the old settings is committed. Call {@link resume} or
   * `stop` afterwards.
   */
  async suspend(): Promise<void> {
    const { reading, dispatcher, options } = this;
    this.endReading();
    for (const open of [...this.leases.all(), ...this.parking]) {
      if (!open.isCarried && open.key < reading.readAhead.firstCounter) this.removedCarried.add(open);
      // Settle only the event itself, because the non-matching events just before it may match the new filter.
      open.first = open.counter;
      open.isCarried = true;
      open.requireHistory();
      this.carried.add(open);
    }
    const waiting = [...this.takePaused(() => true), ...dispatcher.takeReady(() => true)];
    this.histories = new Map(
      [...waiting, ...this.carried].flatMap(({ key, history }) => (history === undefined ? [] : [[key, history]])),
    );
    this.settledCarried.clear();
    await reading.ended;
    await this.progress.drain();
    options.memory.changed(-options.memory.bytes);
  }

  /** Reads the unsettled events again. The key of a carried event stays blocked until that event's delivery ends. */
  resume(group: ConsumerGroup, hasChanged: boolean): void {
    if (this.ending.signal.aborted) return;
    const { dispatcher } = this;
    dispatcher.lanes = new Lanes(group.settings);
    for (const open of this.carried) this.lanes.hold(open);
    this.progress.rewind(group.position);
    this.reading = this.newReading(group);
    this.read();
    this.update(group);
    if (!hasChanged) return;
    for (const member of [...dispatcher.members]) {
      if (member.port.follows?.(group.settings) === true) continue;
      this.leave(member, true);
      member.port.ended(changedGroup(group.name));
    }
  }

  /** Resolves when the events with earlier failures are in memory, as far as there is room. */
  async loadFailed(): Promise<void> {
    await Promise.race([this.readAhead.fill(), this.reading.ended]);
  }

  /** Lists up to `limit` jobs, starting with the jobs that need attention. */
  jobs(limit: number, isVisible: (open: OpenEvent) => boolean): Job[] {
    const { clock } = this.options;
    const waiting = this.dispatcher.queued().filter(({ history }) => history?.failures || history?.declinedBy);
    return [...this.leases.all(), ...this.pauses.keys(), ...waiting]
      .filter((open) => !open.isErased && isVisible(open))
      .sort(byUrgency)
      .slice(0, limit)
      .map((open) => {
        if (open.lease !== undefined) return jobOf(open, 'running');
        const { declinedBy, retryAtMs } = open.requireHistory();
        if (declinedBy !== undefined && this.dispatcher.areAll(declinedBy)) return jobOf(open, 'declined');
        return jobOf(
          open,
          'retrying',
          this.pauses.has(open) ? Math.round(clock.utcMs() + retryAtMs - clock.nowMs()) : 0,
        );
      });
  }

  /** Ends the backoff of the selected events, and returns their number. */
  retryNow(ids: readonly EventId[] | undefined, isVisible: (open: OpenEvent) => boolean): number {
    const isSelected = selecting(ids);
    const events = this.takePaused((open) => isVisible(open) && isSelected(open));
    for (const open of events) this.redeliverAfter(0, open);
    return events.length;
  }

  /** Parks the selected events unless they are running, and returns their number. */
  async parkNow(ids: readonly EventId[], isVisible: (open: OpenEvent) => boolean): Promise<number> {
    const isSelected = selecting(ids);
    const matches = (open: OpenEvent): boolean => isVisible(open) && isSelected(open);
    const events = [...this.takePaused(matches), ...this.dispatcher.takeReturned(matches)];
    const reasonOf = (error: string | undefined): string =>
      `parked by an operator${error ? `; last error: ${error}` : ''}`;
    await Promise.all(events.map((open) => this.park(open, reasonOf(open.history?.lastError))));
    return events.length;
  }

  join(port: ConsumerPort): ConsumerHandle {
    const member = new ConsumerState(port, ++this.joins);
    this.dispatcher.members.add(member);
    this.idleTimer?.cancel();
    this.readAhead.wake();
    return {
      grant: (credit) => {
        member.credit = Math.min(member.credit + credit, LIMITS.groupMemberEvents);
        this.dispatchTask.schedule();
      },
      settle: (settlement) => this.settle(member, settlement),
      isErased: (delivery) => this.leases.get(delivery)?.isErased === true,
      leave: (isDismissed = false) => this.leave(member, isDismissed),
    };
  }

  /**
   * Call this after records were applied. The consumer group's filter, order and generation must be the same as those
   * that the runner is reading with.
   */
  update({ settings, isPaused = false }: ConsumerGroup): void {
    const { dispatcher } = this;
    this.readAhead.wake();
    if (settings === dispatcher.settings && isPaused === this.isPaused) return;
    dispatcher.settings = settings;
    this.isPaused = isPaused;
    for (const { port } of dispatcher.members) port.changed?.(settings.ackTimeoutMs);
    this.dispatchTask.schedule();
  }

  /** Treats erased events as settled. An erased event that a consumer holds may still be acknowledged. */
  erase(counters: CounterSet): void {
    this.progress.hidesNames = true;
    this.erased = CounterSet.union([this.erased, counters]);
    const held = [...this.leases.all(), ...this.parking];
    for (const open of held) open.isErased ||= counters.has(open.key);
    // The error of any event may quote an erased one, and would be stored if that event were parked.
    const failed = [...held, ...this.pauses.keys(), ...this.dispatcher.queued()].flatMap(
      ({ history }) => history ?? [],
    );
    for (const history of [...failed, ...this.histories.values()]) history.lastError = undefined;
    if (!this.isSuspended) this.drop(({ key }) => counters.has(key), false);
  }

  /** Disconnects all consumers. The next runner redelivers the unsettled events. */
  stop(reason: FlotillaError): void {
    if (this.ending.signal.aborted) return;
    this.ending.abort();
    this.options.onStopped();
    for (const timer of [this.expiry?.timer, this.positionTimer, this.idleTimer, ...this.pauses.values()])
      timer?.cancel();
    this.dispatcher.stopDraining();
    this.options.memory.close();
    this.endReading();
    for (const { port } of this.dispatcher.members) port.ended(reason);
    this.dispatcher.members.clear();
  }

  private newReading(group: ConsumerGroup): Reading {
    const { lanes, progress, dispatcher, options } = this;
    const stored = group.failed.map((failure) => [failure[0], DeliveryHistory.from(failure, options.clock)] as const);
    this.histories = new Map([...stored, ...this.histories]);
    const ending = new AbortController();
    const carriedKeys = [...this.settledCarried, ...[...this.carried].map(({ key }) => key)];
    const readAhead = new ReadAhead({
      ...options,
      ...{ group, lanes, progress, dispatcher, signal: ending.signal },
      carriedThrough: carriedKeys.reduce((most, key) => Math.max(most, key), 0),
      onRead: (events) => this.add(events),
      onRemoved: (firstCounter) => this.drop(({ key }) => key < firstCounter, true),
    });
    return { readAhead, ending, ended: Promise.resolve() };
  }

  private read(): void {
    this.reading.ended = this.readAhead.run().catch((error: unknown) => this.stop(toFlotillaError(error)));
  }

  private endReading(): void {
    this.reading.ending.abort();
    this.readAhead.wake();
  }

  private add(events: readonly OpenEvent[]): void {
    const { histories, settledCarried, lanes } = this;
    for (const open of events) {
      if (histories.size > 0) open.history = histories.get(open.key);
      if (settledCarried.size > 0 && settledCarried.has(open.key)) this.dropDuplicate(open);
      else if (lanes.add(open)) this.redeliverWhenDue(open);
    }
    const { erased } = this;
    this.erased = CounterSet.EMPTY;
    if (erased !== CounterSet.EMPTY) this.drop(({ key }) => erased.has(key), false);
    this.dispatchTask.schedule();
    this.schedulePositionCommit();
  }

  /**
   * Ends the delivery of a carried event (see {@link suspend}). Unless the event is settled, the duplicate that the new
   * feed reads takes its place.
   */
  private endCarried(open: OpenEvent, isSettled: boolean): void {
    this.carried.delete(open);
    if (isSettled) this.settledCarried.add(open.key);
    if (this.removedCarried.delete(open) && !isSettled && !open.isErased) {
      this.progress.pass({ gaps: [[open.key, open.key]], skipped: 1 });
      this.commitSkips();
    }
    if (this.isSuspended) return;
    const { duplicate, first } = this.lanes.release(open, isSettled);
    if (duplicate !== undefined) this.dropDuplicate(duplicate);
    if (first !== undefined) this.redeliverWhenDue(first);
  }

  private dropDuplicate(open: OpenEvent): void {
    this.lanes.overtaken(this.lanes.ordering.keyOf(open), open.counter);
    this.progress.pass({ events: [open] });
    this.readAhead.closed([open]);
  }

  private dispatch(): void {
    if (this.isSuspended || this.isPaused) return;
    this.dispatcher.dispatch();
    this.readAhead.wake();
    this.scheduleExpiry();
  }

  private async settle(member: ConsumerState, settlement: Settlement): Promise<Proposed | undefined> {
    const { acknowledged, refused, extended, batch, report } = settlement;
    const ids = [...acknowledged, ...refused.map(({ id }) => id), ...extended];
    if (hasDuplicates(ids))
      throw invalidArgument('settlement.answers: duplicate answers for one delivery; none were applied');
    if (settlement.cancelsCredit === true) member.credit = 0;
    if (member.lostInSilence > 0) this.dispatchTask.schedule();
    member.lostInSilence = 0;
    const expired: number[] = [];
    const find = (id: number): OpenEvent | undefined => {
      const open = this.leases.get(id);
      if (open?.lease?.member === member && !open.isSettling) return open;
      if (batch !== undefined)
        throw new FlotillaError(
          'DELIVERY_EXPIRED',
          `this consumer no longer holds delivery ${id}; nothing was appended`,
        );
      expired.push(id);
      return undefined;
    };
    const settled = acknowledged.map(find).filter((open) => open !== undefined);
    const failures = refused.map((refusal) => ({ open: find(refusal.id), refusal }));
    const held = new Set(settlement.held);
    const [started, waiting] = [this.dispatcher.newLease(member, true), this.dispatcher.newLease(member, false)];
    for (const open of extended.map(find))
      if (open !== undefined) this.leases.extend(open, held.has(this.leases.idOf(open)) ? waiting : started);
    this.scheduleExpiry();
    member.lastAnswered = Math.max(member.lastAnswered, settled.at(-1)?.delivery ?? 0);
    const refusing = Promise.all(failures.map(({ open, refusal }) => open && this.nack(open, refusal, report)));
    const [place] = await Promise.all([this.acknowledge(settled, settlement, refusing), refusing]);
    if (expired.length > 0) throw new ExpiredDeliveries(expired);
    return place;
  }

  private async acknowledge(
    settled: readonly OpenEvent[],
    { batch, report, refused }: Settlement,
    refusing: Promise<unknown>,
  ): Promise<Proposed | undefined> {
    if (batch === undefined && settled.length === 0) return undefined;
    for (const open of settled) open.isSettling = true;
    const changes = { settled, failed: [], acknowledged: settled.length, parked: 0, report };
    let place: Proposed | undefined;
    try {
      // Commit the rejections first, because no part of a settlement may fail after its batch is committed.
      if (batch !== undefined && refused.length > 0) await refusing;
      if (batch === undefined) await this.progress.commit(changes);
      else place = await this.progress.commitWithBatch(changes, batch);
    } catch (error) {
      // The consumer keeps the events and may settle them again.
      for (const open of settled) open.isSettling = false;
      this.renew(settled);
      throw error;
    }
    for (const open of settled) this.leases.end(open);
    this.closed(settled);
    return place;
  }

  private renew(events: readonly OpenEvent[]): void {
    for (const open of events) this.leases.extend(open, this.dispatcher.newLease(leaseOf(open).member, true));
    this.scheduleExpiry();
  }

  private closed(settled: readonly OpenEvent[]): void {
    const hasCarried = this.carried.size > 0;
    for (const open of settled) {
      if (open.isCarried) this.endCarried(open, true);
      else this.lanes.settled(open);
    }
    this.readAhead.closed(hasCarried ? settled.filter(({ isCarried }) => !isCarried) : settled);
    this.dispatchTask.schedule();
    this.schedulePositionCommit();
  }

  /** Schedules a commit of the position. Otherwise, the lag would include non-matching events until the next match. */
  private schedulePositionCommit(): void {
    if (this.positionTimer !== undefined || !this.progress.isAheadOfLog || this.ending.signal.aborted) return;
    const again = (): void => {
      this.positionTimer = undefined;
      this.schedulePositionCommit();
    };
    this.positionTimer = this.options.clock.after(LIMITS.groupPositionMs, () => {
      if (!this.progress.isAheadOfLog) again();
      else void this.progress.flush().then(again, again);
    });
  }

  /** Handles a negative acknowledgement. Resolves when the outcome is committed. */
  private async nack(open: OpenEvent, refusal: Nack, report?: AttemptReport): Promise<void> {
    const { backoffMs, backoffMaxMs, maxDeliveries, ackTimeoutMs } = this.dispatcher.settings;
    const { member } = leaseOf(open);
    this.leases.end(open);
    this.dispatchTask.schedule();
    const history = open.requireHistory();
    history.lastMember = member;
    if (refusal.isDeclined === true) {
      history.declinedBy = [...(history.declinedBy ?? []).filter((each) => this.dispatcher.members.has(each)), member];
      return this.redeliverAfter(0, open);
    }
    // If a consumer releases an isolated event without starting it, delay the redelivery. Otherwise the dispatcher
    // would at once stop sending that consumer other events again, to make room for this one.
    if (refusal.isReleased === true)
      return this.redeliverAfter(history.isIsolated && member.credit > 0 ? ackTimeoutMs : 0, open);
    history.failures++;
    history.batchLimit = undefined;
    if (refusal.error !== undefined) history.lastError = shortReason(refusal.error);
    if (refusal.parkedFor !== undefined || (history.failures >= maxDeliveries && report?.pausedFor === undefined))
      await this.park(open, refusal.parkedFor ?? history.parkingReason, report);
    else
      await this.retry(
        open,
        refusal.retryMs ?? Math.min(backoffMaxMs, backoffMs * 2 ** (history.failures - 1)),
        report,
      );
  }

  private lose(lost: readonly OpenEvent[], cause: LossCause): void {
    if (lost.length === 0) return;
    const charged = endLostLeases(this.leases, lost, cause);
    for (const open of lost) {
      const { failures, parkingReason } = open.requireHistory();
      const isLast = charged.has(open) && failures >= this.dispatcher.settings.maxDeliveries;
      // If the write fails, the event is still redelivered, and the next leader counts one attempt less.
      (isLast ? this.park(open, parkingReason) : this.retry(open, 0)).catch(() => undefined);
    }
    this.dispatchTask.schedule();
  }

  private retry(open: OpenEvent, pauseMs: number, report?: AttemptReport): Promise<void> {
    open.requireHistory().declinedBy = undefined;
    const failed = [open.requireHistory().toFailedEvent(open.key, this.options.clock.utcMs(), pauseMs)];
    const noted = this.progress.commit({ ...NO_CHANGES, failed, retried: open, report });
    this.redeliverAfter(pauseMs, open);
    return noted;
  }

  private redeliverWhenDue(open: OpenEvent): void {
    this.redeliverAfter((open.history?.retryAtMs ?? Number.NEGATIVE_INFINITY) - this.options.clock.nowMs(), open);
  }

  private redeliverAfter(pauseMs: number, open: OpenEvent): void {
    if (this.ending.signal.aborted) return;
    if (open.history !== undefined) open.history.retryAtMs = this.options.clock.nowMs() + pauseMs;
    const again = (): void => {
      this.pauses.delete(open);
      this.dispatcher.again(open);
      this.dispatchTask.schedule();
    };
    if (open.isCarried) this.endCarried(open, false);
    else if (open.isErased || open.key < firstOf(this.options.log.group).firstCounter)
      this.skip([open], [], !open.isErased);
    else if (pauseMs <= 0) again();
    else this.pauses.set(open, this.options.clock.after(pauseMs, again));
  }

  private takePaused(matches: (open: OpenEvent) => boolean): OpenEvent[] {
    const taken = [...this.pauses.keys()].filter(matches);
    for (const open of taken) {
      this.pauses.get(open)?.cancel();
      this.pauses.delete(open);
    }
    return taken;
  }

  /** Appends the parked copy atomically with the progress. */
  private async park(open: OpenEvent, reason: string, report?: AttemptReport): Promise<void> {
    if (open.isErased) return await this.retry(open, 0, report);
    const body = parkedCopy(this.options.group.name, open, reason);
    this.parking.add(open);
    try {
      await this.progress.commitWithBatch({ ...NO_CHANGES, settled: [open], parked: 1, report }, { body, isOwn: true });
      this.closed([open]);
    } catch (error) {
      // The log is overloaded or the disk is full.
      this.redeliverAfter(this.dispatcher.settings.backoffMaxMs, open);
      throw error;
    } finally {
      this.parking.delete(open);
    }
  }

  /**
   * Drops removed events, and counts them as skipped if `isLoss` is set. Events that consumers hold may still be
   * settled.
   */
  private drop(isRemoved: (open: OpenEvent) => boolean, isLoss: boolean): void {
    const waiting = [...this.lanes.all()].flatMap((lane) => this.lanes.takeWaiting(lane, isRemoved));
    this.skip(this.takePaused(isRemoved).concat(this.dispatcher.takeReady(isRemoved)), waiting, isLoss);
  }

  private skip(heads: readonly OpenEvent[], waiting: readonly OpenEvent[], isLoss: boolean): void {
    const events = heads.concat(waiting);
    // Replays that retention has removed need no progress entry, because the state machine drops them itself.
    const replayed = events.flatMap(({ copies }) => (isLoss || copies === undefined ? [] : [copies]));
    this.progress.pass({ events, replayed, skipped: isLoss ? events.length : 0 });
    this.readAhead.closed(waiting);
    this.closed(heads);
    this.commitSkips();
  }

  private commitSkips(): void {
    // Progress counts toward `maxBytes`, so writing it now could remove more events, in an endless loop.
    if (this.progress.hasUncommittedPasses && this.options.log.group.state.machine.settings?.maxBytes === undefined)
      this.progress.flush().catch(() => undefined);
  }

  private leave(member: ConsumerState, isDismissed: boolean): void {
    if (!this.dispatcher.members.delete(member)) return;
    const held = this.leases.all().filter((open) => open.lease?.member === member && !open.isSettling);
    member.credit = 0;
    if (isDismissed) for (const open of held) void this.nack(open, { id: this.leases.idOf(open), isReleased: true });
    else this.lose(held, 'disconnect');
    this.dispatchTask.schedule();
    this.scheduleIdleStop();
  }

  /** Stops the runner of an abandoned consumer group to free its memory. The delay lets consumers reconnect. */
  private scheduleIdleStop(): void {
    if (this.dispatcher.members.size > 0) return;
    this.idleTimer = this.options.clock.after(LIMITS.abandonedGroupMs, () => {
      if (this.leases.size + this.pauses.size > 0 || this.progress.isBusy) this.scheduleIdleStop();
      else this.stop(new FlotillaError('NOT_READY', 'the consumer group has no consumers; join it again'));
    });
  }

  /** Sets the timer for the first lease that can expire. */
  private scheduleExpiry(): void {
    const { clock } = this.options;
    const { firstEndMs: endMs, size } = this.leases;
    if (size === 0 || this.ending.signal.aborted || (this.expiry !== undefined && this.expiry.endMs <= endMs)) return;
    this.expiry?.timer.cancel();
    const timer = clock.after(Math.max(Math.floor(size * EXPIRY_PAUSE_MS_PER_LEASE), endMs - clock.nowMs()), () => {
      this.expiry = undefined;
      this.expireLeases(clock.nowMs());
    });
    this.expiry = { timer, endMs };
  }

  private expireLeases(nowMs: number): void {
    const ending = this.leases.expiringBy(nowMs);
    const lost = ending.filter(({ isSettling }) => !isSettling);
    for (const member of new Set(lost.map((open) => leaseOf(open).member)))
      member.port.expired?.(lost.filter(({ lease }) => lease?.member === member).map((open) => this.leases.idOf(open)));
    this.lose(lost, 'timeout');
    // A lease does not end while its acknowledgement is being committed.
    this.renew(ending.filter(({ isSettling }) => isSettling));
  }
}

export function changedGroup(name: string): FlotillaError {
  return new FlotillaError('NOT_READY', `consumer group "${name}" was reset or changed; join it again`);
}

/** Optimized for ascending ids, because events are nearly always settled in delivery order. */
function hasDuplicates(ids: readonly number[]): boolean {
  return ids.some((id, at) => at > 0 && id <= (ids[at - 1] ?? 0)) && new Set(ids).size < ids.length;
}
