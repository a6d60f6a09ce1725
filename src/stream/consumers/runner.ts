import { FlotillaError, invalidArgument, LIMITS, present, type Term, toFlotillaError } from '../../base/index.js';
import type { Proposed } from '../../machine/index.js';
import type { AttemptReport, ConsumerGroup, FailedEvent } from '../../machine/stream/index.js';
import type { Clock, Timer } from '../../raft-group/index.js';
import type { Fed } from './feed.js';
import type { GroupShare } from './group-memory.js';
import { Lanes } from './lanes.js';
import { Leases } from './leases.js';
import {
  type Delivery,
  idlestOf,
  type Member,
  type MemberPort,
  type Refusal,
  roomOf,
  type Seat,
  type Settlement,
} from './member.js';
import { type OpenEvent, weightOf } from './open-event.js';
import { parkedCopy } from './parked.js';
import { type AppendProgress, ProgressKeeper } from './progress-keeper.js';

export interface RunnerOptions {
  readonly group: ConsumerGroup;
  readonly clock: Clock;
  /** Of the leader. */
  readonly term: Term;
  /** Deliveries are numbered from here on: no other leader's have the same numbers. */
  readonly firstDelivery: number;
  /** The next events of the group; waits where there are none. */
  readonly read: (signal: AbortSignal) => Promise<Fed>;
  readonly append: AppendProgress;
  readonly memory: GroupShare;
  /** Called once, when it stops for whatever reason: a member that joins later needs another runner. */
  readonly onStopped: () => void;
}

export interface RunnerFigures {
  /** Events that members hold. */
  readonly inFlight: number;
  readonly members: readonly { readonly address: string; readonly inFlight: number }[];
}

/**
 * Hands a group's events to its members, on the stream's leader. Who holds what is in memory only: after a change of
 * the leader, whatever is not settled in the log comes again.
 */
export class Runner {
  private readonly options: RunnerOptions;
  private readonly lanes: Lanes;
  private readonly progress: ProgressKeeper;
  private readonly members = new Set<Member>();
  private readonly leases: Leases;
  /** Of events that are to come again. */
  private readonly pauses = new Set<Timer>();
  private readonly ending = new AbortController();
  private known: number;
  private timer: Timer | undefined;
  private positionTimer: Timer | undefined;
  /** Wakes the reading, which has stopped for want of room. */
  private roomMade: () => void = () => undefined;
  private isPlanned = false;

  constructor(options: RunnerOptions) {
    const { group, firstDelivery } = options;
    this.options = options;
    this.lanes = new Lanes(group.settings.order);
    this.progress = new ProgressKeeper(group, options.term, options.append);
    this.leases = new Leases(firstDelivery);
    this.known = group.position;
    void this.feed();
  }

  /** What the members hold. */
  get figures(): RunnerFigures {
    const members = [...this.members].map(({ port: { address }, inFlight }) => ({ address, inFlight }));
    return { inFlight: this.leases.size, members };
  }

  join(port: MemberPort): Seat {
    const member: Member = { port, inFlight: 0, credit: 0, unsentBytes: 0, isWaiting: false };
    this.members.add(member);
    return {
      grant: (credit) => {
        member.credit = Math.min(member.credit + credit, LIMITS.groupMemberEvents);
        this.plan();
      },
      settle: (settlement) => this.settle(member, settlement),
      leave: () => this.leave(member),
    };
  }

  /** Every member is told why. What was not settled in the log is delivered again by whoever goes on. */
  stop(reason: FlotillaError): void {
    if (this.ending.signal.aborted) return;
    this.ending.abort();
    this.options.onStopped();
    this.timer?.cancel();
    this.positionTimer?.cancel();
    this.options.memory.close();
    for (const pause of this.pauses) pause.cancel();
    this.roomMade();
    for (const { port } of this.members) port.ended(reason);
    this.members.clear();
  }

  // Events come in

  /** Never rejects. */
  private async feed(): Promise<void> {
    const { read, group } = this.options;
    const { signal } = this.ending;
    const failed = new Map(group.failed.map((event) => [event[0], event]));
    try {
      while (!signal.aborted) {
        const { events, replays, through, skipped } = await read(signal);
        if (signal.aborted) return;
        for (const event of events) {
          event.first = this.known + 1;
          this.known = event.counter;
        }
        const open = replays.concat(events);
        this.progress.read(open, through, skipped);
        for (const each of open) {
          const failure = failed.size === 0 ? undefined : failed.get(each.key);
          each.attempts = failure?.[1] ?? 0;
          // What waits for its next attempt goes on doing so under another leader.
          const pauseMs = failure === undefined ? 0 : pauseLeftMs(failure, this.options.clock);
          if (this.lanes.add(each, pauseMs > 0)) this.againAfter(pauseMs, each);
        }
        this.plan();
        this.planPosition();
        while (this.isFull && !signal.aborted)
          await new Promise<void>((resolve) => {
            this.roomMade = resolve;
          });
      }
    } catch (error) {
      this.stop(toFlotillaError(error));
    }
  }

  private get isFull(): boolean {
    return (
      this.lanes.readyCount >= LIMITS.groupReadyEvents ||
      this.progress.openCount >= LIMITS.groupEvents ||
      this.options.memory.bytes >= LIMITS.groupBytes
    );
  }

  // And go out

  /** What one turn of the event loop brings goes out together. */
  private plan(): void {
    if (this.isPlanned) return;
    this.isPlanned = true;
    this.options.clock.soon(() => {
      this.isPlanned = false;
      if (!this.ending.signal.aborted) this.deliver();
    });
  }

  private deliver(): void {
    const given = new Map<Member, OpenEvent[]>();
    const { maxInFlight, maxInFlightPerMember } = this.options.group.settings;
    let left = Math.min(maxInFlight - this.leases.size, this.lanes.readyCount);
    // Neighbours go to the same member: their answers are then written down as one range.
    const share = Math.ceil(left / this.members.size);
    while (left > 0) {
      const member = idlestOf(this.members, maxInFlightPerMember);
      if (member === undefined) break;
      const events = given.get(member) ?? [];
      given.set(member, events);
      for (let taken = 0; taken < share && left > 0 && roomOf(member, maxInFlightPerMember) > 0; taken++, left--) {
        const open = present(this.lanes.next(), 'so many events are ready');
        member.credit--;
        member.inFlight++;
        member.unsentBytes += open.size;
        events.push(open);
      }
    }
    for (const [member, events] of given) this.send(member, events);
    if (!this.isFull) this.roomMade();
    this.watch();
  }

  /** What goes together is numbered one by one, in the order of the stream. */
  private send(member: Member, events: readonly OpenEvent[]): void {
    const lease = { member, untilMs: this.options.clock.nowMs() + this.options.group.settings.ackTimeoutMs };
    const deliveries = events
      .toSorted((left, right) => left.counter - right.counter)
      .map((open): Delivery => ({ id: this.leases.give(open, lease), attempt: open.attempts + 1, event: open.event }));
    const goOn = (): void => {
      member.isWaiting = false;
      member.unsentBytes = 0;
      if (this.lanes.hasNext) this.plan();
    };
    const taken = member.port.deliver(deliveries);
    member.isWaiting = taken !== undefined;
    if (taken === undefined) goOn();
    else void taken.then(goOn);
  }

  // Until they are answered for

  private async settle(
    member: Member,
    { acknowledged, refused, extended, batch, report }: Settlement,
  ): Promise<Proposed | undefined> {
    const nowMs = this.options.clock.nowMs();
    if (hasDuplicates([...acknowledged, ...refused.map(({ id }) => id), ...extended]))
      throw invalidArgument('settlement.answers: duplicate answers for one delivery; none were applied');
    const find = (id: number): OpenEvent => {
      const open = this.leases.get(id);
      if (open?.lease?.member === member && !open.isSettling) return open;
      throw new FlotillaError(
        'DELIVERY_EXPIRED',
        `this consumer no longer holds delivery ${id}; the event will be redelivered`,
      );
    };
    const settled = acknowledged.map(find);
    const failures = refused.map((refusal) => ({ open: find(refusal.id), refusal }));
    for (const open of extended.map(find)) this.extend(open, nowMs);
    const noted = failures.map(({ open, refusal }) => this.fail(open, refusal, report));
    for (const open of settled) open.isSettling = true;
    const changes = { settled, failed: [], acknowledged: settled.length, parked: 0, report };
    let place: Proposed | undefined;
    try {
      // They come first: once the batch is committed, nothing of its settlement may fail.
      if (noted.length > 0) await Promise.all(noted);
      if (batch !== undefined) place = await this.progress.noteWith(changes, batch);
      else if (settled.length > 0) await this.progress.note(changes);
    } catch (error) {
      // They are still the member's: it may answer once more.
      for (const open of settled) {
        open.isSettling = false;
        this.extend(open, this.options.clock.nowMs());
      }
      throw error;
    }
    for (const open of settled) this.leases.end(open);
    this.closed(settled);
    return place;
  }

  private extend(open: OpenEvent, nowMs: number): void {
    this.leases.extend(open, nowMs + this.options.group.settings.ackTimeoutMs);
    this.watch();
  }

  private closed(settled: readonly OpenEvent[]): void {
    for (const open of settled) this.lanes.settled(open);
    this.options.memory.changed(-weightOf(settled));
    if (!this.isFull) this.roomMade();
    this.plan();
    this.planPosition();
  }

  /** Without this, the lag of a group would count events that its filter leaves out until it selects one again. */
  private planPosition(): void {
    if (this.positionTimer !== undefined || !this.progress.isAheadOfLog || this.ending.signal.aborted) return;
    const again = (): void => {
      this.positionTimer = undefined;
      this.planPosition();
    };
    this.positionTimer = this.options.clock.after(LIMITS.groupPositionMs, () => {
      if (!this.progress.isAheadOfLog) again();
      else void this.progress.note({ settled: [], failed: [], acknowledged: 0, parked: 0 }).then(again, again);
    });
  }

  /** An attempt has failed: the event comes again after a pause, or is parked. Resolves when that is committed. */
  private fail(open: OpenEvent, { retryMs, parkedFor }: Omit<Refusal, 'id'>, report?: AttemptReport): Promise<void> {
    const { settings } = this.options.group;
    this.leases.end(open);
    // Others may have waited for its place.
    if (this.lanes.hasNext) this.plan();
    open.attempts++;
    const isLast = open.attempts >= settings.maxDeliveries && report?.pausedFor === undefined;
    if (parkedFor !== undefined || isLast)
      return this.park(open, parkedFor ?? `not acknowledged in ${open.attempts} attempts`, report);
    const backoffMs = Math.min(settings.backoffMaxMs, settings.backoffMs * 2 ** (open.attempts - 1));
    const pauseMs = retryMs ?? backoffMs;
    const failed: FailedEvent = [open.key, open.attempts, this.options.clock.utcMs() + pauseMs, pauseMs];
    const noted = this.progress.note({ settled: [], failed: [failed], acknowledged: 0, parked: 0, report });
    this.againAfter(pauseMs, open);
    return noted;
  }

  /** Its member has left, or has not answered in time. */
  private expire(open: OpenEvent): void {
    this.fail(open, { retryMs: 0 }).catch(() => {
      // The event comes again all the same; the next leader counts one attempt less.
    });
  }

  private againAfter(pauseMs: number, open: OpenEvent): void {
    if (this.ending.signal.aborted) return;
    const pause = this.options.clock.after(pauseMs, () => {
      this.pauses.delete(pause);
      this.lanes.again(open);
      this.plan();
    });
    this.pauses.add(pause);
  }

  /** Its copy is in the stream exactly where the group is done with it. */
  private async park(open: OpenEvent, reason: string, report?: AttemptReport): Promise<void> {
    const copy = parkedCopy(this.options.group.name, open, reason);
    try {
      await this.progress.noteWith(
        { settled: [open], failed: [], acknowledged: 0, parked: 1, report },
        { body: copy, isOwn: true },
      );
      this.closed([open]);
    } catch (error) {
      // Too much waits, or the disk is full: the event is as it was.
      this.againAfter(this.options.group.settings.backoffMaxMs, open);
      throw error;
    }
  }

  private leave(member: Member): void {
    if (!this.members.delete(member)) return;
    for (const open of this.leases.endingBy(Number.POSITIVE_INFINITY))
      if (open.lease?.member === member && !open.isSettling) this.expire(open);
    this.plan();
    this.endWithoutMembers();
  }

  /** What it holds in memory would wait for nobody. Members that are only on their way to another node come back. */
  private endWithoutMembers(): void {
    if (this.members.size > 0) return;
    this.options.clock.after(LIMITS.abandonedGroupMs, () => {
      if (this.members.size > 0 || this.ending.signal.aborted) return;
      if (this.leases.size + this.pauses.size > 0 || this.progress.isBusy) this.endWithoutMembers();
      else this.stop(new FlotillaError('NOT_READY', 'the consumer group has no consumers; join it again'));
    });
  }

  /** Takes back what was not answered for in time. */
  private watch(): void {
    if (this.timer !== undefined || this.leases.size === 0) return;
    const { clock } = this.options;
    this.timer = clock.after(Math.max(0, this.leases.firstEndMs - clock.nowMs()), () => {
      this.timer = undefined;
      if (!this.ending.signal.aborted) this.takeBack(clock.nowMs());
    });
  }

  private takeBack(nowMs: number): void {
    for (const open of this.leases.endingBy(nowMs)) {
      // What is on its way into the log is not over before it is there.
      if (open.isSettling) this.extend(open, nowMs);
      else this.expire(open);
    }
    this.watch();
  }
}

/** Never more than the whole pause: the clock that has planned its end may have been years ahead. */
function pauseLeftMs([, , retryMs, pauseMs]: FailedEvent, clock: Clock): number {
  return Math.min(retryMs - clock.utcMs(), pauseMs);
}

/** Answers nearly always come in the order of their deliveries. */
function hasDuplicates(ids: readonly number[]): boolean {
  return ids.some((id, at) => at > 0 && id <= (ids[at - 1] ?? 0)) && new Set(ids).size < ids.length;
}
