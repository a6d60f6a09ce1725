import { FlotillaError } from '../../base/index.js';
import type { ClientContext } from '../connection/retry-state.js';
import { abortable, pause } from '../connection/signals.js';

/** The initial upper limit of the random retry delay. It doubles with each conflict, up to the maximum. */
const BACKOFF_MIN_MS = 2;
const BACKOFF_MAX_MS = 100;

/**
 * How long one command may make the next queued command wait. The limit prevents a deadlock if the running `decide` is
 * waiting for that next command.
 */
const TURN_MS = 250;

type ContenderContext = Pick<ClientContext, 'timeoutMs' | 'closing'>;

interface Named {
  readonly scope: { readonly name: string };
}

/** For each client and contended aggregate, a promise that resolves when the last queued command has had its turn. */
const QUEUES = new WeakMap<ContenderContext, Map<string, Promise<void>>>();

/**
 * Paces the attempts of one command. After a conflict, a client's commands on that aggregate take turns, so that n
 * commands need about n more attempts instead of n². Any further conflict is caused by another client, and leads to a
 * random backoff.
 */
export class Contender {
  private readonly context: ContenderContext;
  private readonly readers: readonly Named[];
  private readonly signal: AbortSignal | undefined;
  private readonly deadlineMs: number;
  private conflicts = 0;
  private lastConflict: FlotillaError | undefined;
  private endTurn: (() => void) | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(context: ContenderContext, readers: readonly Named[], signal: AbortSignal | undefined) {
    this.context = context;
    this.readers = readers;
    this.signal = signal;
    this.deadlineMs = performance.now() + context.timeoutMs;
  }

  /** Whether other commands of this client are taking turns on the aggregate. */
  get isContended(): boolean {
    const queues = QUEUES.get(this.context);
    return queues !== undefined && queues.size > 0 && queues.has(this.key);
  }

  /** Waits for the commands that queued earlier. Rejects with CONDITION_FAILED at the deadline, or with CANCELLED. */
  async takeTurn(): Promise<void> {
    const { key } = this;
    const queues = QUEUES.get(this.context) ?? new Map<string, Promise<void>>();
    QUEUES.set(this.context, queues);
    const previous = queues.get(key);
    const own = new Promise<void>((resolve) => {
      this.endTurn = resolve;
    });
    const ended: Promise<void> = Promise.all([previous, own]).then(() => {
      if (queues.get(key) === ended) queues.delete(key);
    });
    queues.set(key, ended);
    const expired = new Promise<never>((_, reject) => {
      this.timer = setTimeout(() => reject(this.timedOut()), this.remainingMs);
    });
    await abortable(Promise.race([previous, expired]), this.signal, 'CANCELLED');
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.leave(), TURN_MS);
  }

  /** Waits until the next attempt is due. Rejects like {@link takeTurn}. */
  async lost(conflict: FlotillaError): Promise<void> {
    this.lastConflict = conflict;
    const delayMs = Math.random() * Math.min(BACKOFF_MAX_MS, BACKOFF_MIN_MS * 2 ** this.conflicts++);
    if (this.endTurn === undefined) await this.takeTurn();
    else await pause(Math.min(delayMs, this.remainingMs), [this.context.closing, this.signal]);
    if (this.remainingMs === 0) throw this.timedOut();
  }

  /** Lets the next command proceed. Must be called when the command ends. */
  leave(): void {
    if (this.endTurn === undefined) return;
    clearTimeout(this.timer);
    this.endTurn();
  }

  private get key(): string {
    return this.readers.map(({ scope }) => scope.name).join(', ');
  }

  private get remainingMs(): number {
    return Math.max(0, this.deadlineMs - performance.now());
  }

  private timedOut(): FlotillaError {
    const message = `${this.key} was contended for ${this.context.timeoutMs} ms; nothing was appended`;
    return new FlotillaError('CONDITION_FAILED', message, { cause: this.lastConflict });
  }
}
