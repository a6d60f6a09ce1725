import { BoundedQueue, LIMITS, present } from '../../../base/index.ts';
import type { Timer } from '../../../raft-group/index.ts';
import { type ConsumerGroup, type GroupSettings, hasQueues } from '../../../state-machines/stream/index.ts';
import type { ConsumerState, Delivery, Lease } from '../base/consumer.ts';
import type { OpenEvent } from '../base/open-event.ts';
import { DeclinedEvents } from './declined.ts';
import { Lanes, takeFrom } from './lanes.ts';
import { addToConsumer } from './leases.ts';
import type { RateLimiter } from './rate-limiter.ts';
import { Rates } from './rates.ts';
import type { RunnerContext } from './runner-context.ts';
import { Turns } from './turns.ts';

/**
 * Assigns ready events to consumers. Isolated events (suspected of crashing a consumer) and declined events go first,
 * then other redeliveries, then new events. With priorities or fairness, `Turns` decides the order instead.
 */
export class DeliveryDispatcher {
  readonly members = new Set<ConsumerState>();
  lanes: Lanes;
  turns: Turns | undefined = undefined;
  settings: GroupSettings;
  readonly rates: Rates;
  /** Under a rate limit, new events and redeliveries take turns, or a few failing events could use the whole rate. */
  private prefersNew = false;
  private readonly context: RunnerContext;
  private readonly isolated = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  private readonly returned = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  private readonly fresh = new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY);
  private readonly declined = new DeclinedEvents();
  /**
   * `batches` holds the events assigned to each consumer in the current round. `left` is the number of further events
   * that `maxInFlight` and the rate limit allow.
   */
  private readonly batches = new Map<ConsumerState, OpenEvent[]>();
  private left = 0;
  /** When no chosen event was last waiting for a reservation. */
  private chosenMs = 0;
  /** A consumer that gets no more events until it holds few enough to take an isolated event. */
  private draining: ConsumerState | undefined;
  /**
   * Limits the time for which a consumer stays `draining`. One long job would otherwise keep that consumer's other
   * handlers idle.
   */
  private drainTimer: Timer | 'expired' | undefined;

  constructor(context: RunnerContext) {
    this.context = context;
    this.settings = context.group.settings;
    this.rates = new Rates(context, {
      hasJobs: (hash) => this.turns?.tenants.byHash.has(hash) === true,
      onTenantRoom: (hash) => {
        const tenant = this.turns?.tenants.byHash.get(hash);
        if (tenant !== undefined) this.turns?.release(tenant);
      },
    });
    this.rates.update(context.group);
    this.lanes = this.newLanes(context.group);
  }

  /** Follows settings that keep the consumer group's order and queues. */
  update(group: ConsumerGroup): void {
    this.settings = group.settings;
    this.rates.update(group);
    this.turns?.setLimits(group.settings);
  }

  /** Starts again with empty lanes and queues, under the current order. All ready events must have been taken. */
  regroup(group: ConsumerGroup): void {
    this.lanes = this.newLanes(group);
  }

  private newLanes(group: ConsumerGroup): Lanes {
    const { log, memory } = this.context;
    memory.freeQueues();
    this.turns = hasQueues(group.settings) ? new Turns(group.settings, this.rates, memory) : undefined;
    return new Lanes(group, log, this.turns ?? this.fresh);
  }

  get readyCount(): number {
    return this.turns?.readyCount ?? this.returned.length + this.fresh.length;
  }

  /** Whether redeliveries are waiting for a consumer with room. */
  get hasRetries(): boolean {
    return this.returned.length + this.isolated.length > 0;
  }

  /** Whether events are waiting for a consumer with room. */
  get hasQueued(): boolean {
    return this.readyCount + this.isolated.length > 0;
  }

  /**
   * Whether acknowledgements are committed at once for the sake of queued events. A pause under load collects more
   * events than a worker has credit for. If all of them fit the limits, no commit would deliver them sooner.
   */
  get wantsCommits(): boolean {
    if (this.turns?.hasLimits === true) return true;
    if (!this.hasQueued) return false;
    const { clock, leases } = this.context;
    if (this.hasRetries || this.rates.limiter !== undefined || clock.isBusy?.() !== true) return true;
    let slots = Math.min(this.settings.maxInFlight, this.settings.maxInFlightPerMember);
    for (const { limit } of this.members) slots = Math.min(slots, limit);
    return leases.size + this.readyCount > slots;
  }

  /** The number of ready events that the rate limit keeps back. */
  get throttledCount(): number {
    return this.rates.limiter?.room === 0 ? this.readyCount + this.isolated.length : 0;
  }

  get isEmpty(): boolean {
    return !this.hasQueued && this.declined.isEmpty && this.turns?.hasLine !== true;
  }

  /** Whether a consumer could take an event, but no event is ready. */
  get isStarved(): boolean {
    const hasReady = this.turns?.hasLine ?? this.readyCount > 0;
    return !hasReady && this.hasFreeSlot;
  }

  get hasFreeSlot(): boolean {
    return !this.isAtMaxInFlight && this.leastLoaded() !== undefined;
  }

  get isAtMaxInFlight(): boolean {
    return this.context.leases.size >= this.settings.maxInFlight;
  }

  /** Queues an event for redelivery. */
  requeue(open: OpenEvent): void {
    open.moveTo('queued');
    const { history } = open;
    if (history?.declinedBy !== undefined) this.declined.add(open, history.declinedBy);
    else this.pushRetry(open);
  }

  private pushRetry(open: OpenEvent): void {
    if (this.turns !== undefined) this.turns.push(open, true);
    else (open.history?.isIsolated === true ? this.isolated : this.returned).push(open);
  }

  /** Gives back the reserved slots of all rate limits. */
  pause(): void {
    this.rates.limiter?.reservations?.want(0);
    this.turns?.putBack();
  }

  /** Lets every consumer receive those of these events again that were declined. Returns their number. */
  offerAgain(selected: readonly OpenEvent[]): number {
    const queued = new Set(selected.filter(({ state }) => state === 'queued'));
    const events = queued.size === 0 ? [] : this.declined.take((open) => queued.has(open));
    for (const open of events) {
      open.requireHistory().declinedBy = undefined;
      this.pushRetry(open);
    }
    return events.length;
  }

  /** The events that are queued for any delivery. */
  ready(): OpenEvent[] {
    const events: OpenEvent[] = [];
    this.takeReady((open) => events.push(open) === 0);
    return events;
  }

  /** The number of events that every connected consumer has declined. */
  get declinedCount(): number {
    let count = 0;
    for (const { by, events } of this.declined.all()) if (this.areAll(by)) count += events.length;
    return count;
  }

  /** Whether a list includes every connected consumer. */
  areAll(consumers: readonly ConsumerState[]): boolean {
    return [...this.members].every((member) => consumers.includes(member));
  }

  /** Removes matching events from all ready queues. They stay first in their lanes until they are settled. */
  takeReady(matches: (open: OpenEvent) => boolean): OpenEvent[] {
    return [this.isolated, this.returned, this.fresh]
      .flatMap((queue) => takeFrom(queue, matches))
      .concat(this.declined.take(matches), this.turns?.take(matches) ?? []);
  }

  newLease(member: ConsumerState, isStarted: boolean): Lease {
    const graceMs = member.port.kind === 'tracking' ? LIMITS.leaseGraceMs : 0;
    const { ackTimeoutMs } = this.settings;
    const leaseMs = member.isLate
      ? Math.max(ackTimeoutMs, member.minLeaseMs)
      : (member.worker?.leaseMs ?? ackTimeoutMs);
    return { member, untilMs: this.context.clock.nowMs() + leaseMs + graceMs, isStarted };
  }

  dispatch(): void {
    this.left = this.settings.maxInFlight - this.context.leases.size;
    if (this.rates.limiter === undefined) this.assignAndSend(false);
    else this.dispatchWithin(this.rates.limiter);
  }

  private dispatchWithin(limiter: RateLimiter): void {
    const { room, reservations } = limiter;
    const possible = Math.min(this.left, room);
    const allowed = Math.min(possible, reservations?.available() ?? possible);
    this.left = allowed;
    this.assignAndSend(this.prefersNew);
    const sent = allowed - this.left;
    if (sent > 0) this.prefersNew = !this.prefersNew;
    if (sent < room) limiter.endThrottling();
    else if (!this.isEmpty && this.members.size > 0) limiter.awaitRoom();
    reservations?.want(Math.max(0, Math.min(possible - sent, this.demand)));
  }

  /** The number of queued events that the consumers could take now. */
  private get demand(): number {
    const { freeSlots } = this;
    let events = this.turns?.startableCount(freeSlots) ?? this.readyCount + this.isolated.length;
    for (const declined of this.declined.all())
      if (this.leastLoaded(declined.by) !== undefined) events += declined.events.length;
    return Math.min(events, freeSlots);
  }

  private get freeSlots(): number {
    let slots = 0;
    for (const member of this.members)
      if (this.hasRoom(member)) slots += Math.min(member.credit, this.settings.maxInFlightPerMember - member.inFlight);
    return slots;
  }

  private assignAndSend(prefersNew: boolean): void {
    this.draining = undefined;
    if (this.turns !== undefined) this.assignTurns(this.turns);
    else {
      this.assignFrom(this.isolated, this.isolatingConsumerFor);
      if (prefersNew) this.assignNew();
      if (!this.declined.isEmpty)
        for (const { by, events } of this.declined.all()) this.assignFrom(events, () => this.leastLoaded(by));
      this.assignFrom(this.returned, this.consumerFor);
      this.assignNew();
    }
    if (this.batches.size === 0) return;
    this.batches.forEach(this.send);
    this.batches.clear();
  }

  private assignTurns(turns: Turns): void {
    if (!this.declined.isEmpty) this.offerDeclined(turns);
    const { freeSlots } = this;
    if (freeSlots === 0) turns.putBack();
    const kept = turns.chosen.size === 0 ? [] : [...turns.chosen].reverse();
    let slots = this.awaitsReservations(turns, kept) ? 0 : Math.min(this.left, freeSlots);
    let member: ConsumerState | undefined;
    // Finding the least loaded consumer takes a step for each one, so each gets its share at once.
    const share = Math.ceil(Math.min(slots, turns.readyCount) / this.members.size);
    for (let taken = 0; slots > 0; taken++) {
      if (member === undefined || taken % share === 0 || !this.hasRoom(member)) member = this.leastLoaded();
      const open = member && (kept.pop() ?? turns.choose(this.rates.limiter !== undefined));
      if (member === undefined || open === undefined) break;
      if (!turns.isCleared(open)) turns.keep(open);
      else if (!this.assignChosen(turns, open, member)) continue;
      slots--;
    }
    if (turns.chosen.size > 0) turns.reserve();
  }

  /**
   * Events that were chosen together are sent together. A pull would otherwise end with those of the tenant whose
   * reservation is committed first. The wait ends before that reservation expires.
   */
  private awaitsReservations(turns: Turns, kept: readonly OpenEvent[]): boolean {
    const nowMs = this.context.clock.nowMs();
    const areCleared = kept.every((open) => turns.isCleared(open));
    if (areCleared) this.chosenMs = nowMs;
    return !areCleared && nowMs - this.chosenMs < LIMITS.rateReservationMs;
  }

  /** Returns false if no consumer can take the event now. */
  private assignChosen(turns: Turns, open: OpenEvent, idlest: ConsumerState): boolean {
    const { history } = open;
    const { declinedBy } = history ?? {};
    const member = history === undefined ? idlest : declinedBy ? this.leastLoaded(declinedBy) : this.consumerFor(open);
    if (member === undefined) {
      turns.cancel(open);
      this.declined.add(open, present(declinedBy, 'a consumer has room'));
    } else if (history?.isIsolated === true && !(this.draining === undefined && this.isolate(open, member)))
      turns.keep(open);
    else {
      turns.assign(open, member);
      this.assign(open, member);
      return true;
    }
    return false;
  }

  /** Declined events wait outside their queues until another consumer has room. */
  private offerDeclined(turns: Turns): void {
    for (const { by, events } of this.declined.all())
      for (let count = this.leastLoaded(by)?.credit ?? 0; count > 0 && events.length > 0; count--)
        turns.push(present(events.shift(), 'no event is declined'), true);
  }

  stopDraining(): void {
    if (this.drainTimer !== 'expired') this.drainTimer?.cancel();
    this.drainTimer = undefined;
  }

  private readonly isolatingConsumerFor = (open: OpenEvent): ConsumerState | undefined => {
    const member = this.consumerFor(open);
    return member !== undefined && this.isolate(open, member) ? member : undefined;
  };

  /** Limits a consumer so that it can take an isolated event. Returns false if it must drain first. */
  private isolate({ history }: OpenEvent, member: ConsumerState): boolean {
    const unrelated = member.port.kind === 'pool' ? member.inFlight - (this.batches.get(member)?.length ?? 0) : 0;
    const limit = unrelated + present(history?.batchLimit, 'an isolated event has no batch limit');
    if (member.inFlight >= limit && this.drainTimer !== 'expired') {
      this.drain(member);
      return false;
    }
    this.stopDraining();
    member.limit = Math.min(member.limit, limit);
    return true;
  }

  private drain(member: ConsumerState): void {
    this.draining = member;
    this.drainTimer ??= this.context.clock.after(this.settings.ackTimeoutMs, () => {
      this.drainTimer = 'expired';
      this.context.runner.plan();
    });
  }

  /** Assigns a queue's events in order, until `choose` finds no consumer for one. */
  private assignFrom(events: BoundedQueue<OpenEvent>, choose: (open: OpenEvent) => ConsumerState | undefined): void {
    for (let open = events.peek(); open !== undefined && this.left > 0; open = events.peek()) {
      const member = choose(open);
      if (member === undefined) return;
      events.shift();
      this.assign(open, member);
    }
  }

  private assignNew(): void {
    const spare = Math.max(0, this.left - this.fresh.length);
    // Adjacent events go to the same consumer, so that their acknowledgements form one range.
    const share = Math.ceil((this.left - spare) / this.members.size);
    while (this.left > spare) {
      const member = this.leastLoaded();
      if (member === undefined) return;
      for (let taken = 0; taken < share && this.left > spare && this.hasRoom(member); taken++)
        this.assign(present(this.fresh.shift(), 'too few events are ready'), member);
    }
  }

  private assign(open: OpenEvent, member: ConsumerState): void {
    this.left--;
    member.credit--;
    member.unsentBytes += open.size;
    addToConsumer(open, member);
    this.batches.getOrInsert(member, []).push(open);
  }

  private readonly consumerFor = ({ history }: OpenEvent): ConsumerState | undefined =>
    (history?.lastMember && this.leastLoaded([history.lastMember])) ?? this.leastLoaded();

  /** Returns the least loaded consumer that can accept another event. */
  private leastLoaded(except?: readonly ConsumerState[]): ConsumerState | undefined {
    let idlest: ConsumerState | undefined;
    for (const member of this.members)
      if (
        except?.includes(member) !== true &&
        this.hasRoom(member) &&
        (idlest === undefined || member.load < idlest.load)
      )
        idlest = member;
    return idlest;
  }

  private hasRoom(member: ConsumerState): boolean {
    const { credit, inFlight, limit, isWaiting, unsentBytes, lostInSilence } = member;
    if (isWaiting || lostInSilence > 0 || unsentBytes >= LIMITS.readResponseBytes) return false;
    return credit > 0 && inFlight < Math.min(limit, this.settings.maxInFlightPerMember) && member !== this.draining;
  }

  /** The events of a batch get consecutive ids in stream order, or in the order of their turns. */
  private readonly send = (events: OpenEvent[], member: ConsumerState): void => {
    const { leases } = this.context;
    if (member.port.kind === 'pool') member.limit = Number.POSITIVE_INFINITY;
    const lease = this.newLease(member, false);
    const signer = member.isLate ? undefined : member.worker;
    const deliveries = (this.turns ? events : events.sort(byCounter)).map((open): Delivery => {
      const delivery = { id: leases.grant(open, lease), attempt: open.attempt, event: open.event };
      return signer ? { claim: signer.claimFor(delivery.id), ...delivery } : delivery;
    });
    this.rates.limiter?.sent(events, member);
    const taken = member.port.deliver(deliveries);
    member.isWaiting = taken !== undefined;
    if (taken === undefined) this.resume(member);
    else void taken.then(() => this.resume(member));
  };

  private resume(member: ConsumerState): void {
    member.isWaiting = false;
    member.unsentBytes = 0;
    this.context.runner.plan();
  }
}

function byCounter(left: OpenEvent, right: OpenEvent): number {
  return left.counter - right.counter;
}
