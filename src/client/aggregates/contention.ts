import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { ConditionTerms } from '../../event/index.ts';
import { abortable, pause } from '../connection/signals.ts';
import type { AggregateContext, Handover, Queue } from './shared-state.ts';

/**
 * How long an attempt may make the next queued command wait until it has decided, and then for its append. The first
 * limit prevents a deadlock if `decide` is waiting for that next command. The second covers two round trips between
 * continents.
 */
const TURN = { decideMs: 250, appendMs: 750 };

/**
 * The backoff window is measured in attempts. Each conflict adds to it and each success shrinks it by a factor, so the
 * windows of all clients converge to the same size, as their rates do under TCP's congestion control.
 */
const WINDOW = { step: 10, decay: 0.75, max: 128 };
/** Up to this window, a new command does not wait before its first attempt. */
const FREE_WINDOW = 4;
/** A command with this many conflicts waits half as long as a new one. */
const SENIORITY = 4;
const BACKOFF_MAX_MS = 8000;
/**
 * The shortest wait grows by a step with each conflict after the first. Seniority and the approaching deadline would
 * otherwise turn a command that keeps losing into a busy loop.
 */
const BACKOFF_MIN = { stepMs: 1, maxMs: 50 };
/** The largest share of a command's remaining time that one wait may take. */
const BACKOFF_SHARE = 1 / 4;
/**
 * Queued commands follow each other faster than another client can read and append, so they never lose to it and never
 * notice it. After this many wins in a row, they leave it a gap of this many attempts.
 */
const STREAK = { wins: 100, gap: 8 };
/**
 * A command that has been losing for `afterMs` asks the leader to reserve a turn for its next attempt: twice the time
 * to read and decide, plus `slackMs`. Turns do not help against plain appends, so it takes only a few.
 */
const RESERVATION = { afterMs: 100, slackMs: 100, max: 4 };
/** A window is forgotten if the client runs no command on the aggregate for this long. */
const REMEMBERED_MS = 1000;
const REMEMBERED_MAX = 1024;

type ContenderContext = Pick<AggregateContext, 'timeoutMs' | 'closing' | 'aggregates'>;

interface Named {
  readonly scope: { readonly name: string };
}

/**
 * Paces the attempts of one command. After a conflict, a client's commands on that aggregate take turns, so that n
 * commands need about n more attempts instead of n². Any further conflict is caused by another client, and widens a
 * random backoff. New commands wait too, because the last winner would otherwise keep winning.
 */
export class Contender {
  /** What the previous command has left, if this attempt follows it at once. */
  handover: readonly Handover[] = [];
  private readonly context: ContenderContext;
  private readonly readers: readonly Named[];
  private readonly signal: AbortSignal | undefined;
  private readonly deadlineMs: number;
  private conflicts = 0;
  private reservationId = 0;
  private reservations = 0;
  private lastConflict: FlotillaError | undefined;
  private turn: { readonly queues: ReadonlyMap<string, Queue>; readonly end: () => void } | undefined;
  private attemptedMs = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(context: ContenderContext, readers: readonly Named[], signal: AbortSignal | undefined) {
    this.context = context;
    this.readers = readers;
    this.signal = signal;
    this.deadlineMs = performance.now() + context.timeoutMs;
  }

  get hasTurn(): boolean {
    return this.turn !== undefined;
  }

  /** Waits until the first attempt is due, if an aggregate is contended. Rejects like {@link lost}. */
  begin(): Promise<void> | undefined {
    const { queues } = this.context.aggregates;
    if (queues.size === 0) return undefined;
    const names = namesOf(this.readers).filter((name) => queues.has(name));
    return names.length === 0 ? undefined : this.takeTurn(names);
  }

  /** Keeps the turn during the append, with which the next command would only conflict. */
  decided(): void {
    if (this.turn === undefined) return;
    clearTimeout(this.timer);
    this.timer = setTimeout(this.turn.end, TURN.appendMs);
  }

  /**
   * Returns how long an attempt can wait for the turns of others, and a request for its own turn if one is due.
   * `dueMs` is any deadline besides the client's timeout.
   */
  turnTerms(dueMs: number): ConditionTerms['turn'] {
    const nowMs = performance.now();
    const elapsedMs = this.context.timeoutMs - Math.max(0, this.deadlineMs - nowMs);
    // A deadline that passes while the leader holds the append would leave its outcome unknown.
    const budgetMs = Math.min(this.context.timeoutMs * BACKOFF_SHARE - elapsedMs, (dueMs - nowMs) * BACKOFF_SHARE);
    const patienceMs = budgetMs > 0 ? Math.floor(Math.min(budgetMs, LIMITS.commandTurnMs)) : 0;
    const attemptMs = nowMs - this.attemptedMs;
    const isDue = this.conflicts > 0 && elapsedMs >= RESERVATION.afterMs && attemptMs < LIMITS.commandTurnMs;
    if (isDue) this.reservationId ||= Math.ceil(Math.random() * 0xffff_ffff);
    // After the last turn, the id only identifies its holder.
    const mayReserve = isDue && this.reservations < RESERVATION.max;
    const durationMs = mayReserve ? Math.ceil(2 * attemptMs) + RESERVATION.slackMs : 0;
    return { commandId: this.reservationId, durationMs, patienceMs };
  }

  /**
   * Waits until the next attempt is due. `changed` are the aggregates that the command tries to change. Rejects with
   * CONDITION_FAILED at the deadline, or with CANCELLED.
   */
  async lost(conflict: FlotillaError, changed: readonly Named[]): Promise<void> {
    const { turn } = this;
    const names = namesOf(changed);
    this.lastConflict = conflict;
    this.conflicts++;
    if (conflict.reason === 'TURN_RESERVED') {
      this.reservations++;
      await this.attemptAfter(0);
    } else if (turn !== undefined && names.some((name) => turn.queues.has(name))) {
      // An erasure also fails a condition, but is no sign of other contenders.
      if (conflict.reason === undefined)
        this.adjust((window) => Math.min(WINDOW.max, window + Math.min(WINDOW.step, 2 + window)));
      for (const queue of turn.queues.values()) queue.wins = 0;
      await this.attemptAfter(this.backoffMs(0));
    } else {
      this.leave();
      await this.takeTurn(names);
    }
    if (this.remainingMs === 0) throw this.timedOut();
  }

  /** Ends the turn of a command that has changed these aggregates. */
  won(changed: readonly Named[], handover: readonly Handover[] = []): void {
    const names = namesOf(changed);
    this.adjust((window) => window * WINDOW.decay);
    for (const queue of this.turn?.queues.values() ?? []) {
      queue.wins++;
      // While other clients contend, a read costs less than a conflict.
      queue.handover = queue.window < 1 ? handover : [];
    }
    // Commands that only read an aggregate do not conflict with each other, so they must not keep its queue alive.
    for (const name of this.turn?.queues.keys() ?? [])
      if (!names.includes(name)) this.context.aggregates.queues.delete(name);
    this.leave();
  }

  /** Lets the next command proceed. Must be called when the command ends. */
  leave(): void {
    if (this.turn === undefined) return;
    clearTimeout(this.timer);
    this.turn.end();
    this.turn = undefined;
  }

  /** Joins all queues at once, so that commands are in the same order in each and cannot deadlock. */
  private async takeTurn(names: readonly string[]): Promise<void> {
    const all = this.context.aggregates.queues;
    const queues = new Map(names.map((name) => [name, all.get(name) ?? newQueue()]));
    const previous = Promise.all([...queues.values()].map(({ last }) => last));
    const { promise: own, resolve: end } = Promise.withResolvers<void>();
    this.turn = { queues, end };
    const ended: Promise<void> = Promise.all([previous, own]).then(() => {
      for (const [name, queue] of queues) if (queue.last === ended) retire(all, name, queue);
    });
    for (const [name, queue] of queues) {
      clearTimeout(queue.expiry);
      queue.last = ended;
      all.set(name, queue);
    }
    const { promise: expired, reject } = Promise.withResolvers<never>();
    this.timer = setTimeout(() => reject(this.timedOut()), this.remainingMs);
    const queuedMs = performance.now();
    await abortable(Promise.race([previous, expired]), this.signal, 'CANCELLED');
    // Time in the queue counts as backoff. The waits of a long queue would otherwise add up beyond the deadline.
    const delayMs = this.backoffMs(FREE_WINDOW) - (performance.now() - queuedMs);
    await this.attemptAfter(Math.max(delayMs, this.limited(takeGapMs(queues.values()))));
  }

  private backoffMs(freeWindow: number): number {
    let windowMs = 0;
    for (const { window, attemptMs } of this.turn?.queues.values() ?? [])
      windowMs = Math.max(windowMs, (window - freeWindow) * attemptMs);
    return (Math.random() * this.limited(windowMs)) / (1 + this.conflicts / SENIORITY);
  }

  private limited(waitMs: number): number {
    return Math.min(waitMs, BACKOFF_MAX_MS, this.remainingMs * BACKOFF_SHARE);
  }

  private async attemptAfter(backoffMs: number): Promise<void> {
    const { context, turn } = this;
    const minMs = Math.min((this.conflicts - 1) * BACKOFF_MIN.stepMs, BACKOFF_MIN.maxMs, this.remainingMs);
    const delayMs = Math.max(backoffMs, minMs);
    clearTimeout(this.timer);
    this.handover = [];
    for (const queue of turn?.queues.values() ?? []) {
      if (delayMs <= 0 && queue.handover.length > 0) this.handover = queue.handover;
      queue.handover = [];
    }
    if (delayMs > 0) await pause(delayMs, [context.closing, this.signal]);
    this.attemptedMs = performance.now();
    this.timer = setTimeout(() => turn?.end(), TURN.decideMs);
  }

  private adjust(next: (window: number) => number): void {
    const elapsedMs = performance.now() - this.attemptedMs;
    for (const queue of this.turn?.queues.values() ?? []) {
      queue.window = next(queue.window);
      // The average at most doubles, so that one attempt during a failover does not cause long waits.
      const { attemptMs } = queue;
      queue.attemptMs = attemptMs === 0 ? elapsedMs : Math.min(2 * attemptMs, (attemptMs + elapsedMs) / 2);
    }
  }

  private get remainingMs(): number {
    return Math.max(0, this.deadlineMs - performance.now());
  }

  private timedOut(): FlotillaError {
    const [first, ...others] = namesOf(this.readers);
    const subject = others.length === 0 ? first : `${first}, or another of the command's aggregates,`;
    const message = `${subject} was contended for ${this.context.timeoutMs} ms; nothing was appended`;
    return new FlotillaError('CONDITION_FAILED', message, { cause: this.lastConflict });
  }
}

function namesOf(readers: readonly Named[]): string[] {
  return readers.map(({ scope }) => scope.name);
}

function newQueue(): Queue {
  return { last: undefined, window: 0, wins: 0, attemptMs: 0, handover: [], expiry: undefined };
}

/** Returns the gap that is due, if any, and starts a new streak. */
function takeGapMs(queues: Iterable<Queue>): number {
  let gapMs = 0;
  for (const queue of queues) {
    if (queue.wins < STREAK.wins) continue;
    queue.wins = 0;
    gapMs = Math.max(gapMs, STREAK.gap * queue.attemptMs);
  }
  return gapMs;
}

/** Removes an empty queue, after a delay if the next command should know its window. */
function retire(all: Map<string, Queue>, name: string, queue: Queue): void {
  const remove = (): void => {
    if (all.get(name) === queue) all.delete(name);
  };
  if (queue.window < 1 || all.size > REMEMBERED_MAX) remove();
  else queue.expiry = setTimeout(remove, REMEMBERED_MS).unref();
}
