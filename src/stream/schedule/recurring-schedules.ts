import { isDeepStrictEqual } from 'node:util';
import { Semaphore } from '../../async/index.ts';
import { FlotillaError, LIMITS, type LogIndex, RECURRING_PAUSES, type RecurringPause } from '../../base/index.ts';
import { packBody } from '../../codecs/index.ts';
import type { NewEvent } from '../../event/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import {
  encodeScheduleUpdate,
  NEVER_MS,
  type Obstacle,
  type RecurringChange,
  type RecurringRun,
  type RecurringSchedule,
  recurringCommand,
} from '../../state-machines/stream/index.ts';
import type { DotGuard } from '../append/dot-guard.ts';
import type { EventChecks } from '../append/event-checks.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import { SCHEDULE_MARGIN_MS, ScheduleCorrector } from './clock-corrections.ts';
import { DueTimer } from './due-timer.ts';
import { firstOccurrence, occurrencesAround } from './occurrences.ts';
import {
  parseRecurringEvent,
  type RecurringDefinition,
  requireRoom,
  requireUnambiguous,
  storedEventOf,
  timingOf,
} from './recurring-definition.ts';
import type { AppendUpdate } from './scheduler.ts';

/** Names a schedule for a caller, who may have access to only some of them. */
export interface RecurringTarget {
  readonly name: string;
  readonly isAccessible: (schedule: RecurringSchedule) => boolean;
  /** Rejects unless the caller may pause, resume or delete it. No other change intervenes. */
  readonly requireControl?: (schedule: RecurringSchedule) => Promise<void>;
}

interface SetRights {
  /** Returns the resulting owner, or rejects if the caller may not set the schedule. No other change intervenes. */
  readonly findOwner: (before: RecurringSchedule | undefined, isUnchanged: boolean) => Promise<string>;
  /** Throws if the owner's schedules may not run this often. */
  readonly requireRate: (after: Pick<RecurringSchedule, 'owner' | 'timing'>, before?: RecurringSchedule) => void;
  readonly reserves: number;
  readonly isSecured: boolean;
  /** Keeps a schedule from before the cluster had a key unprotected. */
  readonly staysAnonymous?: boolean;
}

interface PreparedRun {
  readonly run: RecurringRun;
  readonly event: NewEvent;
}

const NONE: readonly RecurringSchedule[] = [];

/** Changes and runs a stream's recurring schedules on its leader. */
export class RecurringSchedules {
  private readonly options: StreamOptions;
  private readonly checks: EventChecks;
  private readonly dots: DotGuard;
  private readonly append: AppendUpdate;
  private readonly timer: DueTimer;
  private readonly corrector: ScheduleCorrector;
  private readonly changes = new Semaphore(1);
  private waiting = 0;
  private earliest = { among: NONE, dueMs: NEVER_MS };

  constructor(options: StreamOptions, { checks, dots }: { checks: EventChecks; dots: DotGuard }, append: AppendUpdate) {
    this.options = options;
    this.checks = checks;
    this.dots = dots;
    this.append = append;
    this.corrector = new ScheduleCorrector(options, (schedule, nextMs) => this.move(schedule, nextMs));
    this.timer = new DueTimer(options, {
      nextDueMs: () => this.nextDueMs(),
      release: (reachedMs) => this.changes.run(() => this.runDue(reachedMs)),
      onPlanned: () => void this.corrector.check(this.all),
    });
  }

  onTurn(): void {
    this.timer.plan();
  }

  stop(): void {
    this.timer.stop();
  }

  get all(): readonly RecurringSchedule[] {
    return this.options.group.state.machine.recurring?.schedules ?? NONE;
  }

  /** When this node expects to append the next occurrence, or `NEVER_MS`. */
  get nextRunMs(): number {
    return this.timer.isFailing ? NEVER_MS : this.nextDueMs();
  }

  get({ name, isAccessible }: RecurringTarget): RecurringSchedule {
    const schedule = this.named(name);
    if (schedule !== undefined && isAccessible(schedule)) return schedule;
    throw new FlotillaError('NOT_FOUND', `recurring schedule "${name}" not found`);
  }

  /** Also reports a revocation that no run has met yet. */
  pauseOf(schedule: RecurringSchedule): RecurringPause | undefined {
    const stored = this.storedPauseOf(schedule);
    const mayRun = this.options.accounts?.mayAppend(schedule.owner, schedule.event?.namespace) ?? true;
    return stored ?? (mayRun ? undefined : 'revoked');
  }

  /** Why a schedule does not run, unless it was paused on request. */
  stopOf(schedule: RecurringSchedule): Exclude<RecurringPause, 'manual'> | 'overdue' | 'ahead' | undefined {
    const pause = this.pauseOf(schedule);
    if (pause !== undefined) return pause === 'manual' ? undefined : pause;
    const { group } = this.options;
    // A follower's copy of the next time may be outdated.
    const now = group.role === 'leader' ? group.time.now() : undefined;
    if (now === undefined) return undefined;
    if (schedule.nextMs < now.earliestMs - SCHEDULE_MARGIN_MS) return 'overdue';
    return this.corrector.isAhead(schedule) ? 'ahead' : undefined;
  }

  async set(
    target: RecurringTarget,
    definition: RecurringDefinition,
    { findOwner, requireRate, reserves, isSecured, staysAnonymous }: SetRights,
  ): Promise<RecurringSchedule> {
    const timing = timingOf(definition);
    const event = storedEventOf(definition.event);
    return await this.inTurn(async (through) => {
      const before = this.named(target.name);
      if (before !== undefined && !target.isAccessible(before))
        throw new FlotillaError(
          'PERMISSION_DENIED',
          `name: recurring schedule "${target.name}" is outside the caller's namespaces; choose another name`,
        );
      const keepsTiming = before !== undefined && isDeepStrictEqual(before.timing, timing);
      const keepsEvent = before?.event?.json === event.json;
      const owner = await findOwner(before, keepsTiming && keepsEvent);
      requireUnambiguous(definition, timing, before?.timing);
      const nextMs = keepsTiming ? before.nextMs : firstOccurrence(timing, this.nowMs());
      requireRate({ owner, timing }, before);
      const overlooked = keepsEvent ? undefined : await this.dots.refusalOf(packBody([definition.event]));
      if (overlooked !== undefined) throw overlooked;
      const refusal = await this.refusalOf(definition.event);
      if (refusal !== undefined) throw refusal;
      if (await this.isRevoked(owner, definition.event))
        throw new FlotillaError('UNAUTHENTICATED', "the caller's account was revoked");
      const isAnonymous = staysAnonymous ? before?.isAnonymous : !isSecured || undefined;
      const keepsOwner = before?.owner === owner && before.isAnonymous === isAnonymous;
      if (keepsTiming && keepsEvent && keepsOwner && before.obstacle === undefined) return before;
      requireRoom(this.all, event, reserves, before);
      const { name } = before ?? target;
      const { incarnation } = before ?? this.options.group;
      const content = keepsEvent ? { keepsEvent } : { event };
      await this.commit({ action: 'set', name, timing, owner, isAnonymous, incarnation, nextMs, ...content }, through);
      return this.get(target);
    });
  }

  pause(target: RecurringTarget): Promise<void> {
    return this.inTurn(async (through) => {
      const { name, isPaused } = await this.controlled(target);
      if (!isPaused) await this.commit({ action: 'pause', name }, through);
    });
  }

  /** Skips the occurrences during the pause. */
  resume(target: RecurringTarget): Promise<void> {
    return this.inTurn(async (through) => {
      const schedule = this.get(target);
      if (this.pauseOf(schedule) === undefined) return;
      await target.requireControl?.(schedule);
      const event = eventOf(schedule);
      if (await this.isRevoked(schedule.owner, event)) throw cannotRun(schedule, 'revoked');
      const refusal = await this.refusalOf(event);
      if (refusal !== undefined) throw refusal;
      const { name, timing, nextMs: dueMs } = schedule;
      const nowMs = this.nowMs();
      const { nextMs } = dueMs > nowMs ? schedule : occurrencesAround(timing, dueMs, nowMs);
      await this.commit({ action: 'resume', name, incarnation: this.options.group.incarnation, nextMs }, through);
    });
  }

  delete(target: RecurringTarget): Promise<void> {
    return this.inTurn(async (through) => {
      const { name } = await this.controlled(target);
      await this.commit({ action: 'delete', name }, through);
    });
  }

  /** Appends the event now, on behalf of the caller instead of the owner. */
  trigger(target: RecurringTarget): Promise<Proposed> {
    return this.inTurn(async (through) => {
      const schedule = this.get(target);
      const event = eventOf(schedule);
      const refusal = await this.refusalOf(event);
      if (refusal !== undefined) throw refusal;
      const run = { name: schedule.name, occurredMs: this.nowMs(), nextMs: schedule.nextMs };
      return await this.commitRuns([{ run, event }], through);
    });
  }

  matching(selects: (event: NewEvent) => boolean): RecurringSchedule[] {
    return this.all.filter(({ event }) => event !== undefined && selects(parseRecurringEvent(event)));
  }

  /** If `selects` matches a schedule, none runs until `erase` ends, because the erasure would miss the new event. */
  erasing<Result>(
    selects: (event: NewEvent) => boolean,
    erase: (selected: readonly RecurringSchedule[]) => Promise<Result>,
  ): Promise<Result> {
    return this.matching(selects).length === 0 ? erase(NONE) : this.changes.run(() => erase(this.matching(selects)));
  }

  private async controlled(target: RecurringTarget): Promise<RecurringSchedule> {
    const schedule = this.get(target);
    await target.requireControl?.(schedule);
    return schedule;
  }

  /** Sets the next time of a running schedule, unless it has changed meanwhile. */
  private move(schedule: RecurringSchedule, nextMs: number): Promise<void> {
    const { name, incarnation } = schedule;
    return this.inTurn(async (through) => {
      if (this.storedPauseOf(schedule) === undefined && this.all.includes(schedule))
        await this.commit({ action: 'resume', name, incarnation, nextMs }, through);
    });
  }

  private named(name: string): RecurringSchedule | undefined {
    const key = name.toLowerCase();
    return this.all.find((each) => each.name.toLowerCase() === key);
  }

  private storedPauseOf({ event, isPaused, incarnation, obstacle }: RecurringSchedule): RecurringPause | undefined {
    if (event === undefined) return 'erased';
    if (isPaused) return 'manual';
    return incarnation === this.options.group.incarnation ? obstacle : 'restored';
  }

  private nextDueMs(): number {
    const { all } = this;
    if (all.length === 0 || !this.options.group.isEstablishedLeader) return NEVER_MS;
    if (this.earliest.among !== all) {
      const times = all.map((each) => (this.storedPauseOf(each) === undefined ? each.nextMs : NEVER_MS));
      this.earliest = { among: all, dueMs: Math.min(...times) };
    }
    return this.earliest.dueMs;
  }

  private nowMs(): number {
    const nowMs = this.timer.reachedMs();
    if (nowMs !== undefined) return nowMs;
    throw new FlotillaError('NOT_READY', 'the nodes have not compared their clocks yet; nothing was done: try again');
  }

  /** Passes the index at which `change` reads the schedules. Its record is refused if another one intervenes. */
  private async inTurn<Result>(change: (through: LogIndex) => Promise<Result>): Promise<Result> {
    if (this.waiting >= LIMITS.recurringSchedules)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many changes of recurring schedules are waiting; try again');
    this.waiting++;
    try {
      return await this.changes.run(() => change(this.options.group.state.machine.appliedIndex));
    } finally {
      this.waiting--;
    }
  }

  private async runDue(reachedMs: number): Promise<void> {
    const { group, budget, streamObserver } = this.options;
    const through = group.state.machine.appliedIndex;
    const due = this.all.filter((each) => each.nextMs <= reachedMs && this.storedPauseOf(each) === undefined);
    const runs: PreparedRun[] = [];
    for (const schedule of due.sort((one, other) => one.nextMs - other.nextMs).slice(0, LIMITS.recurringRuns)) {
      if (budget.slices.isDue) await budget.slices.next();
      const prepared = await this.prepare(schedule, reachedMs);
      if (typeof prepared === 'object') runs.push(prepared);
      else if (runs.length === 0) {
        await this.commit({ action: 'block', name: schedule.name, obstacle: prepared }, through);
        streamObserver?.schedule?.recurringPaused?.(schedule.name, RECURRING_PAUSES[prepared]);
        return;
      }
    }
    if (runs.length > 0) await this.commitRuns(runs, through);
  }

  private async prepare(schedule: RecurringSchedule, reachedMs: number): Promise<PreparedRun | Obstacle> {
    const { name, owner, timing, nextMs } = schedule;
    const event = eventOf(schedule);
    if (await this.isRevoked(owner, event)) return 'revoked';
    if ((await this.refusalOf(event)) !== undefined) return 'refused';
    try {
      return { run: { name, ...occurrencesAround(timing, nextMs, reachedMs) }, event };
    } catch (error) {
      if (error instanceof FlotillaError) return 'unsupported';
      throw error;
    }
  }

  private async isRevoked(owner: string, { namespace }: NewEvent): Promise<boolean> {
    const { accounts } = this.options;
    if (accounts === undefined || accounts.mayAppend(owner, namespace)) return false;
    // The account or its permissions may be newer than this node's copy of the cluster state.
    await accounts.catchUp();
    return !accounts.mayAppend(owner, namespace);
  }

  private async refusalOf(event: NewEvent): Promise<FlotillaError | undefined> {
    const { validation } = this.options.group.state.machine;
    if (validation === undefined) return undefined;
    if (validation.writer === undefined) return (await this.checks.check(packBody([event]), false)).refusal;
    const problem = `only producer "${validation.writer}" may append to this stream`;
    return new FlotillaError('PERMISSION_DENIED', `${problem}; put the schedule in another stream`);
  }

  private async commit(change: RecurringChange, through: LogIndex): Promise<void> {
    const { group } = this.options;
    await group.execute(recurringCommand(group.self, change, through));
  }

  private async commitRuns(prepared: readonly PreparedRun[], through: LogIndex): Promise<Proposed> {
    const body = packBody(prepared.map(({ run, event }) => ({ ...event, occurredAt: run.occurredMs })));
    const update = encodeScheduleUpdate({ through, keys: [], runs: prepared.map(({ run }) => run) });
    const place = await this.append({ isRecurring: true, ...update }, body);
    this.options.streamObserver?.schedule?.recurringRan?.(prepared.length);
    await this.options.group.state.reachedByProposal(place.index);
    return place;
  }
}

function eventOf(schedule: RecurringSchedule): NewEvent {
  if (schedule.event === undefined) throw cannotRun(schedule, 'erased');
  return parseRecurringEvent(schedule.event);
}

function cannotRun({ name }: RecurringSchedule, pause: RecurringPause): FlotillaError {
  return new FlotillaError('CONDITION_FAILED', `recurring schedule "${name}" cannot run: ${RECURRING_PAUSES[pause]}`);
}
