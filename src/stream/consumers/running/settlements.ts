import { FlotillaError, ignoreFailure, invalidArgument, LIMITS } from '../../../base/index.ts';
import type { Timer } from '../../../raft-group/index.ts';
import type { Proposed } from '../../../state-machines/index.ts';
import type { AttemptReport } from '../../../state-machines/stream/index.ts';
import { shortReason } from '../../base/system-copy.ts';
import { type ConsumerState, ExpiredDeliveries, type Nack, type Settlement } from '../base/consumer.ts';
import type { FailureReport } from '../base/failure-report.ts';
import type { OpenEvent } from '../base/open-event.ts';
import { parkedCopy } from '../base/parked.ts';
import { suggestsRefusedAppend } from '../base/reported-errors.ts';
import { leaseOf } from '../dispatch/leases.ts';
import { endLostLeases, LOSS_ERRORS, type LossCause } from '../dispatch/lost-leases.ts';
import type { RunnerParts } from '../reading/working-set.ts';

/** Finding expired leases scans all of them, so the minimum time between scans grows with their number. */
const EXPIRY_PAUSE_MS_PER_LEASE = 0.005;
const OVERLOAD_RETRY_MS = 100;
const NO_ERROR = 'the consumer returned the job without an error';

/** Decides and commits the outcome of each delivery, whether its consumer responds, times out or leaves. */
export class Settlements {
  private readonly parts: RunnerParts;
  /** By event, the delivery whose outcome the store has refused. Its failure uses no attempt. */
  private readonly excused = new WeakMap<OpenEvent, number>();
  private expiry: { readonly timer: Timer; readonly endMs: number } | undefined;

  constructor(parts: RunnerParts) {
    this.parts = parts;
  }

  async settle(member: ConsumerState, settlement: Settlement): Promise<Proposed | undefined> {
    const { leases, dispatcher, progress, local } = this.parts;
    const { acknowledged, refused, extended, batch } = settlement;
    const isMixed = refused.length + extended.length > 0;
    const ids = isMixed ? [...acknowledged, ...refused.map(({ id }) => id), ...extended] : acknowledged;
    if (hasDuplicates(ids))
      throw invalidArgument('settlement.answers: duplicate answers for one delivery; none were applied');
    const { cancelling } = local;
    if (cancelling !== undefined && ids.some((id) => cancelling.jobCounters.has(leases.get(id)?.jobCounter ?? 0)))
      return await cancelling.ended.then(() => this.settle(member, settlement));
    if (settlement.cancelsCredit === true) {
      member.credit = 0;
      void progress.hurry();
    }
    if (member.lostInSilence > 0) this.parts.runner.plan();
    member.lostInSilence = 0;
    if (member.port.erased === undefined) this.endErased(member, extended);
    const expired = ids.filter((id) => leases.answerable(member, id) === undefined);
    const settled = acknowledged.map((id) => leases.answerable(member, id)).filter((open) => open !== undefined);
    if (batch !== undefined) requireRespondable(settled.length === acknowledged.length ? settled : [], expired);
    if (extended.length > 0) this.extend(member, settlement);
    member.lastAnswered = Math.max(member.lastAnswered, settled.at(-1)?.delivery ?? 0);
    const refusing =
      refused.length === 0 ? undefined : Promise.all(refused.map((each) => this.refuse(member, each, settlement)));
    for (const open of settled) open.moveTo('settling');
    if (settled.length > 0) dispatcher.rates.started(settled);
    const isEmpty = batch === undefined && settled.length === 0;
    const acknowledging = isEmpty ? undefined : this.commitAcknowledged(member, settled, settlement, refusing);
    if (refusing !== undefined) await Promise.all([acknowledging, refusing]);
    const place = await acknowledging;
    if (extended.length > 0 && (member.worker !== undefined || settlement.wantsClaims === true))
      await this.confirmRenewal();
    if (expired.length > 0) throw new ExpiredDeliveries(expired);
    return place;
  }

  /** Ends the leases of a consumer that has left. See `ConsumerHandle.leave`. */
  revoke(member: ConsumerState, isDismissed: boolean): void {
    const { leases, progress } = this.parts;
    void progress.hurry();
    const leased = leases.of(member).filter(({ state }) => state === 'leased');
    if (isDismissed) for (const open of leased) void this.nack(open, { id: leases.idOf(open), isReleased: true });
    else this.lose(leased, 'disconnect');
  }

  /** Ends the lease of a cancelled job. */
  cancel(open: OpenEvent): void {
    const { member } = leaseOf(open);
    const id = this.parts.leases.idOf(open);
    open.isCancelled = true;
    this.parts.leases.end(open);
    this.parts.dispatcher.rates.started([open]);
    member.port.cancelled?.(id);
    this.parts.workingSet.redeliverAfter(0, open);
    this.parts.runner.plan();
  }

  /** A consumer that gets no notices learns of an erasure as of a cancellation: its next extension fails. */
  private endErased(member: ConsumerState, extended: readonly number[]): void {
    for (const id of extended) {
      const open = this.parts.leases.answerable(member, id);
      if (open?.isErased === true) this.cancel(open);
    }
  }

  isBeingCancelled({ jobCounter }: OpenEvent): boolean {
    return this.parts.local.cancelling?.jobCounters.has(jobCounter) === true;
  }

  /** Appends the parked copy atomically with the progress. */
  async park(open: OpenEvent, reason: string, report?: AttemptReport): Promise<void> {
    if (open.isErased || this.isBeingCancelled(open)) return await this.retry(open, 0, report);
    open.moveTo('parking');
    await this.commitParked(open, reason, report);
  }

  private async commitParked(open: OpenEvent, reason: string, report?: AttemptReport): Promise<void> {
    const { erasures } = this.parts.workingSet;
    const body = parkedCopy(this.parts.group.name, open, reason);
    this.parts.leases.parking.add(open);
    // The lease has ended, so the next job could be sent before a refusal arrives.
    this.parts.space.add(open);
    try {
      const changes = { settled: [open], areParked: true, report };
      const { firstCounter } = await this.parts.progress.commitWithBatch(changes, { body, isOwn: true });
      this.parts.workingSet.parked(open, firstCounter);
    } catch (error) {
      if (this.awaitsSpace(error)) {
        this.parts.space.add(open);
        throw this.keep('events', error, () => {
          if (this.parts.workingSet.erasures === erasures) return this.commitParked(open, reason, report);
          // The reason and the report may quote an erased event.
          if (!open.isErased) return this.commitParked(open, open.requireHistory().parkingReason);
          this.parts.leases.parking.delete(open);
          return this.retry(open, 0);
        });
      }
      this.parts.leases.parking.delete(open);
      this.parts.workingSet.redeliverAfter(this.parts.dispatcher.settings.backoffMaxMs, open);
      throw error;
    }
    this.parts.leases.parking.delete(open);
    this.parts.workingSet.close([open]);
  }

  private awaitsSpace(error: unknown): error is FlotillaError {
    return error instanceof FlotillaError && error.code === 'DISK_NEARLY_FULL' && !this.parts.signal.aborted;
  }

  /**
   * Commits an outcome once there is space, so that its handler need not run again. Returns the error for the consumer,
   * whose request must not wait that long.
   */
  private keep(need: 'events' | 'progress', cause: FlotillaError, commit: () => Promise<unknown>): FlotillaError {
    this.parts.space.wait(need).then(commit).catch(ignoreFailure);
    const message =
      'a disk is nearly full, so the leader will store this outcome when you free disk space; the event is ' +
      'redelivered if the leader changes first';
    return new FlotillaError('OUTCOME_UNKNOWN', message, { cause });
  }

  /** Sets the timer for the first lease that can expire. */
  scheduleExpiry(): void {
    const { clock, leases } = this.parts;
    const { firstEndMs: endMs, size } = leases;
    if (size === 0 || this.parts.signal.aborted || (this.expiry !== undefined && this.expiry.endMs <= endMs)) return;
    this.expiry?.timer.cancel();
    const timer = clock.after(Math.max(Math.floor(size * EXPIRY_PAUSE_MS_PER_LEASE), endMs - clock.nowMs()), () => {
      this.expiry = undefined;
      this.expireLeases(clock.nowMs());
    });
    this.expiry = { timer, endMs };
  }

  stop(): void {
    this.expiry?.timer.cancel();
  }

  /** A deposed leader could otherwise renew a lease for longer than its successor waits. */
  private async confirmRenewal(): Promise<void> {
    const { log, signal } = this.parts;
    await log.group.confirmReadIndex();
    if (signal.aborted || log.group.role !== 'leader')
      throw new FlotillaError('NOT_LEADER', 'the leases were not renewed, because the leader changed; join again');
  }

  private extend(member: ConsumerState, settlement: Settlement): void {
    const { leases, dispatcher } = this.parts;
    const events = settlement.extended.flatMap((id) => leases.answerable(member, id) ?? []);
    const idle = new Set(settlement.held);
    const started = dispatcher.newLease(member, true);
    const waiting = dispatcher.newLease(member, false);
    for (const open of events) leases.extend(open, idle.has(leases.idOf(open)) ? waiting : started);
    dispatcher.rates.started(events.filter(({ lease }) => lease === started));
    this.scheduleExpiry();
  }

  private async commitAcknowledged(
    member: ConsumerState,
    settled: readonly OpenEvent[],
    { batch, report, isDeferrable = false }: Partial<Settlement>,
    refusing?: Promise<unknown>,
  ): Promise<Proposed | undefined> {
    const { leases, workingSet, progress } = this.parts;
    const changes = { settled, report };
    const deferred = isDeferrable && batch === undefined && !workingSet.waitsFor(settled) ? settled.length : 0;
    member.deferred += deferred;
    let place: Proposed | undefined;
    try {
      // Commit the rejections first, because no part of a settlement may fail after its batch is committed.
      if (batch !== undefined && refusing !== undefined) await refusing;
      if (deferred > 0) await progress.defer(changes);
      else if (batch === undefined) await progress.commit(changes);
      else place = await progress.commitWithBatch(changes, batch);
    } catch (error) {
      // A webhook repeats its acknowledgement itself, even after its runner has stopped.
      if (batch === undefined && report === undefined && this.awaitsSpace(error))
        throw this.keep('progress', error, () => this.commitAcknowledged(member, settled, {}));
      if (batch === undefined && error instanceof FlotillaError && error.code === 'TOO_MANY_REQUESTS') {
        await new Promise<void>((resolve) => this.parts.clock.after(OVERLOAD_RETRY_MS, resolve));
        return await this.commitAcknowledged(member, settled, { report });
      }
      this.leaseAgain(settled, error, batch !== undefined);
      throw error;
    } finally {
      member.deferred -= deferred;
    }
    for (const open of settled) leases.end(open);
    workingSet.close(settled);
    this.parts.space.update();
    return place;
  }

  /** The consumer keeps the events of a failed commit, and may settle them again. */
  private leaseAgain(settled: readonly OpenEvent[], error: unknown, hasBatch: boolean): void {
    for (const open of settled) {
      open.moveTo('leased');
      if (error instanceof FlotillaError && error.retryable) this.excused.set(open, open.delivery);
      if (hasBatch && this.awaitsSpace(error)) this.parts.space.add(open);
    }
    this.renew(settled);
  }

  private renew(events: readonly OpenEvent[]): void {
    const { leases, dispatcher } = this.parts;
    for (const open of events) leases.extend(open, dispatcher.newLease(leaseOf(open).member, true));
    this.scheduleExpiry();
  }

  private refuse(member: ConsumerState, refusal: Nack, { report }: Settlement): Promise<void> | undefined {
    const open = this.parts.leases.answerable(member, refusal.id);
    if (open === undefined) return undefined;
    if (refusal.isReleased === true) this.parts.dispatcher.rates.returned(open, refusal.isDeclined === true);
    return this.nack(open, refusal, report);
  }

  /** Handles a negative acknowledgement. Resolves when the outcome is committed. */
  private async nack(open: OpenEvent, refusal: Nack, report?: AttemptReport): Promise<void> {
    const { group, runner, onFailed, leases, dispatcher, workingSet } = this.parts;
    const { backoffMs, maxDeliveries, ackTimeoutMs } = dispatcher.settings;
    const { member } = leaseOf(open);
    leases.end(open);
    dispatcher.rates.started([open]);
    runner.plan();
    const history = open.requireHistory();
    history.lastMember = member;
    if (refusal.isDeclined === true) {
      if (refusal.error !== undefined) history.lastError = shortReason(refusal.error);
      history.declinedBy = [...(history.declinedBy ?? []).filter((each) => dispatcher.members.has(each)), member];
      return workingSet.redeliverAfter(0, open);
    }
    // If a consumer releases an isolated event without starting it, delay the redelivery. Otherwise the dispatcher
    // would at once stop sending that consumer other events again, to make room for this one.
    if (refusal.isReleased === true)
      return workingSet.redeliverAfter(history.isIsolated && member.credit > 0 ? ackTimeoutMs : 0, open);
    history.batchLimit = undefined;
    if (refusal.isPostponed === true) return await this.retry(open, refusal.retryMs ?? backoffMs, undefined, true);
    if (refusal.parkedFor === undefined && (this.isExcused(open) || this.pausesForAppend(open, refusal)))
      return workingSet.redeliverAfter(refusal.retryMs ?? (this.parts.space.reason ? 0 : backoffMs), open);
    const message = refusal.error || refusal.parkedFor || NO_ERROR;
    if (!open.isErased) onFailed(group, { ...attemptOf(open, member), message, stack: refusal.stack });
    history.failures++;
    if (refusal.error !== undefined) history.lastError = shortReason(refusal.error);
    if (refusal.parkedFor !== undefined || (history.failures >= maxDeliveries && report?.pausedFor === undefined))
      await this.park(open, refusal.parkedFor ?? history.parkingReason, report);
    else await this.retry(open, refusal.retryMs ?? this.backoffAfter(history.failures), report);
  }

  /** The jitter spreads the retries of jobs that failed together. Replicas get its result in the progress record. */
  private backoffAfter(failures: number): number {
    const { backoffMs, backoffMaxMs } = this.parts.dispatcher.settings;
    return Math.ceil(Math.min(backoffMaxMs, backoffMs * 2 ** (failures - 1)) * (1 - this.parts.random() / 2));
  }

  private isExcused(open: OpenEvent): boolean {
    return this.excused.get(open) === open.delivery;
  }

  /** Pauses if the handler seems to have failed on an append that the stream still refuses. Returns whether it did. */
  private pausesForAppend(open: OpenEvent, { error = '' }: Nack): boolean {
    const { log, clock, space, dispatcher } = this.parts;
    const isRecent = clock.nowMs() - log.group.diskRefusalMs <= dispatcher.settings.ackTimeoutMs;
    if (!isRecent || log.group.diskShortage('events') === undefined || !suggestsRefusedAppend(error)) return false;
    space.add(open);
    return true;
  }

  private lose(leased: readonly OpenEvent[], cause: LossCause): void {
    const { group, onFailed, leases, dispatcher } = this.parts;
    const lost = leased.filter((open) => !this.isExcused(open));
    for (const open of leased)
      if (this.isExcused(open)) void this.nack(open, { id: leases.idOf(open), isReleased: true });
    if (lost.length === 0) return;
    const attempts = new Map(lost.map((open) => [open, attemptOf(open, leaseOf(open).member)]));
    const charged = endLostLeases(leases, lost, cause);
    for (const [open, attempt] of attempts)
      if (charged.has(open) && !open.isErased) onFailed(group, { ...attempt, message: LOSS_ERRORS[cause] });
    dispatcher.rates.started(lost);
    for (const open of lost) {
      const { failures, parkingReason } = open.requireHistory();
      const isLast = charged.has(open) && failures >= dispatcher.settings.maxDeliveries;
      const afterMs = charged.has(open) && cause === 'timeout' ? this.backoffAfter(failures) : 0;
      // If the write fails, the event is still redelivered, and the next leader counts one attempt less.
      (isLast ? this.park(open, parkingReason) : this.retry(open, afterMs)).catch(ignoreFailure);
    }
    this.parts.runner.plan();
  }

  private retry(open: OpenEvent, afterMs: number, report?: AttemptReport, isPostponed = false): Promise<void> {
    // A longer delay means "until `retryNow()`", and its end may not be a valid date.
    const delayMs = Math.min(afterMs, LIMITS.delayMsMax);
    const history = open.requireHistory();
    history.declinedBy = undefined;
    history.isPostponed = isPostponed;
    const failed = [history.toFailedEvent(open.key, this.parts.clock.utcMs(), delayMs)];
    const recorded = this.parts.progress.commit({ failed, retried: open, isPostponed, report });
    this.parts.workingSet.redeliverAfter(delayMs, open);
    return recorded;
  }

  private expireLeases(nowMs: number): void {
    const { leases, dispatcher } = this.parts;
    const ending = leases.expiringBy(nowMs);
    const lost = ending.filter(({ state }) => state === 'leased');
    for (const member of new Set(lost.map((open) => leaseOf(open).member)))
      member.port.expired?.(lost.filter(({ lease }) => lease?.member === member).map((open) => leases.idOf(open)));
    // A recorded worker keeps its leases when it disconnects.
    const isOrphan = (open: OpenEvent): boolean => {
      const { member } = leaseOf(open);
      return member.worker !== undefined && !dispatcher.members.has(member);
    };
    const orphans = lost.filter(isOrphan);
    const overdue = lost.filter((open) => !isOrphan(open));
    this.lose(overdue, 'timeout');
    this.lose(orphans, 'disconnect');
    // A lease does not end while its acknowledgement is being committed.
    this.renew(ending.filter(({ state }) => state === 'settling'));
  }
}

/** Call before the failure is counted. */
function attemptOf({ jobCounter, attempt }: OpenEvent, { port }: ConsumerState): Omit<FailureReport, 'message'> {
  return { job: jobCounter, attempt, consumer: port.name || port.address };
}

/** A settlement with a batch is atomic. */
function requireRespondable(settled: readonly OpenEvent[], [id]: readonly number[]): void {
  const erased = 'the delivered event was erased, so nothing was appended; acknowledge it without a response';
  if (settled.some(({ isErased }) => isErased))
    throw new FlotillaError('CONDITION_FAILED', erased, { reason: 'EVENTS_ERASED' });
  if (id !== undefined)
    throw new FlotillaError('DELIVERY_EXPIRED', `this consumer no longer holds delivery ${id}; nothing was appended`);
}

/** Optimized for ascending ids, because events are nearly always settled in delivery order. */
function hasDuplicates(ids: readonly number[]): boolean {
  return ids.some((id, at) => at > 0 && id <= (ids[at - 1] ?? 0)) && new Set(ids).size < ids.length;
}
