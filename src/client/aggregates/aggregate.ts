import { type ErrorCode, FlotillaError, invalidArgument } from '../../base/index.js';
import { wordOf } from '../arguments.js';
import { resumableRead } from '../connection/resumable-read.js';
import type { ClientContext } from '../connection/retry-state.js';
import { type CallOptions, signalOf } from '../connection/signals.js';
import { optionsCheck } from '../option-check.js';
import type { AppendOptions } from '../produce/append-options.js';
import type { EventInput } from '../produce/event-input.js';
import type { Receipt } from '../produce/receipt.js';
import { EventIterator } from '../read/event.js';
import { EventRead } from '../read/event-read.js';
import type { ReadOptions, ReadStarted } from '../read/read-options.js';
import type { EventForm } from '../typed/event-form.js';
import { warnOnce } from '../warnings.js';
import { Contender } from './contention.js';
import { checkHistory } from './history.js';
import { type AggregateScope, Scope } from './scope.js';
import { SnapshotRead } from './snapshot-read.js';
import { type SnapshotOptions, Snapshots } from './snapshots.js';
import { isObject, StateCopy } from './state-copy.js';

export interface AggregateOptions<State = unknown> {
  /**
   * What to do if retention has removed events from the stream. `complete` rejects with POSITION_REMOVED, and `partial`
   * uses the retained events. By default, the retained events are used and the process emits one warning.
   */
  readonly history?: 'complete' | 'partial' | undefined;
  /** Copies the initial state for each load. The default copies plain data deeply, but shares class instances. */
  readonly clone?: ((initial: State) => State) | undefined;
  /** Stores snapshots of the state in the stream, so that a load reads only the events since the last one. */
  readonly snapshot?: SnapshotOptions<State> | undefined;
}

const checkAggregateOptions = optionsCheck<AggregateOptions>({ history: 'any', clone: 'function', snapshot: 'any' });

interface Definition<State, Out> {
  readonly of: AggregateScope;
  readonly initial: State;
  readonly evolve: Evolve<State, Out>;
  readonly options?: AggregateOptions<State> | undefined;
}

/** Returns the state after an event. It may modify plain data in the previous state and return that. */
export type Evolve<State, Out> = (state: State, event: Out) => State;

interface Source {
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt>;
}

interface Loaded<State> {
  readonly state: State;
  /** Counter of the last event in the state; 0 if there is none. */
  readonly version: number;
  /** The id of the stream's last event at the time of the read. The state includes all matching events up to it. */
  readonly endId: string;
  /** Whether the read skipped the quorum check, so the state may be stale. */
  readonly isLocal: boolean;
  /** The globs that were read. */
  readonly globs: readonly string[];
  /** A copy of the state taken before `decide`, to detect whether `decide` modified it. */
  undecided: StateCopy<State> | undefined;
}

/** Append errors that mean that the stream has changed since the load. */
const CONFLICTS: ReadonlySet<ErrorCode> = new Set(['CONDITION_FAILED', 'POSITION_REMOVED']);

/** Errors caused by the events themselves, possibly because they were decided from a stale state. */
const REJECTIONS: ReadonlySet<ErrorCode> = new Set(['INVALID_ARGUMENT', 'SCHEMA_VIOLATION', 'MESSAGE_TOO_LARGE']);

/** State derived from events, with optimistic concurrency control for changes. */
export class Aggregate<State, Out, In> {
  private readonly source: Source;
  private readonly context: ClientContext;
  private readonly form: EventForm<Out, In>;
  private readonly scope: Scope;
  private readonly history: AggregateOptions['history'];
  private readonly clone: AggregateOptions<State>['clone'];
  private readonly snapshots: Snapshots<State> | undefined;
  private readonly initial: State;
  private readonly evolve: Evolve<State, Out>;

  /** @internal Created by FlotillaClient. */
  constructor(
    source: Source,
    context: ClientContext,
    form: EventForm<Out, In>,
    { of, initial, evolve, options }: Definition<State, Out>,
  ) {
    if (typeof evolve !== 'function') throw invalidArgument('evolve: must be a value of type function');
    if (options !== undefined) checkAggregateOptions(options, 'options', context.stream);
    this.history = wordOf(options?.history, ['complete', 'partial'], 'history');
    this.clone = options?.clone;
    this.snapshots = options?.snapshot === undefined ? undefined : new Snapshots(context, options.snapshot);
    this.source = source;
    this.context = context;
    this.form = form;
    this.scope = new Scope(of);
    this.initial = initial;
    this.evolve = evolve;
  }

  /**
   * Returns the current state.
   *
   * @example
   * const balance = await account.read();
   */
  async read(options: CallOptions = {}): Promise<State> {
    return (await this.load(undefined, signalOf(options))).state;
  }

  /**
   * Loads the state, calls `decide`, and appends the events that it returns, provided that the state is still current.
   * Otherwise it calls `decide` again with the newer state, so `decide` must have no side effects.
   *
   * Resolves with undefined if `decide` returns no events, and rejects with the error that it throws. Rejects with
   * CONDITION_FAILED if other writers win every attempt for the client's `timeoutMs`.
   *
   * @example
   * await account.change((balance) => (balance >= 80 ? [{ namespace: '/accounts/ann/withdrawn', data: 80 }] : []));
   */
  async change(
    decide: (state: State) => readonly In[] | Promise<readonly In[]>,
    options: CallOptions = {},
  ): Promise<Receipt | undefined> {
    const signal = signalOf(options);
    const contender = new Contender(this.context, this.scope.conditionGlobs, signal);
    try {
      if (contender.isContended) await contender.takeTurn();
      let loaded = await this.loadOptimistically(signal);
      for (;;) {
        let rejection: { readonly error: unknown } | undefined;
        let events: readonly EventInput[] | undefined;
        try {
          if (isObject(loaded.state)) loaded.undecided = new StateCopy(loaded.state);
          events = this.encoded(await decide(loaded.state));
          const { conditionGlobs: expectNone } = this.scope;
          if (expectNone.length > loaded.globs.length) {
            loaded = await this.load(undefined, signal);
            continue;
          }
          if (events.length > 0)
            return await this.source.append(events, { expectNone, after: positionOf(loaded), signal });
        } catch (error) {
          if (events !== undefined && error instanceof FlotillaError && !REJECTIONS.has(error.code)) {
            loaded = await this.afterConflict(error, loaded, contender, signal);
            continue;
          }
          rejection = { error };
        }
        // No conditional append has confirmed that the state is current, so confirm it with a read.
        const { version } = loaded;
        if (loaded.isLocal) loaded = await this.refresh(loaded, undefined, signal);
        if (loaded.version !== version) continue;
        if (rejection !== undefined) throw rejection.error;
        return undefined;
      }
    } finally {
      contender.leave();
    }
  }

  private encoded(decided: readonly In[]): readonly EventInput[] {
    if (!Array.isArray(decided)) throw invalidArgument('decide: must return an array of events, which may be empty');
    const events = this.form.encode(decided);
    for (const event of events) this.scope.include(event?.namespace);
    return events;
  }

  /** Skips the quorum round, unless the node lacks a write that was acknowledged to this client. */
  private async loadOptimistically(signal: AbortSignal | undefined): Promise<Loaded<State>> {
    const { first, lastAcknowledgedId } = this.context.incarnation;
    // The first read pins the stream's incarnation, which a stale node might get wrong.
    if (first === '') return await this.load(undefined, signal);
    const loaded = await this.load('local', signal);
    return loaded.endId >= lastAcknowledgedId ? loaded : await this.refresh(loaded, undefined, signal);
  }

  /** Returns the state for the next attempt. Rethrows the error of the append if another attempt cannot help. */
  private async afterConflict(
    error: FlotillaError,
    stale: Loaded<State>,
    contender: Contender,
    signal: AbortSignal | undefined,
  ): Promise<Loaded<State>> {
    if (!CONFLICTS.has(error.code)) throw error;
    await contender.lost(error);
    const loaded = await this.refresh(stale, 'confirmed', signal);
    // The conflicting event is not readable by this caller, so a retry would fail again.
    if (error.code === 'CONDITION_FAILED' && loaded.version === stale.version) throw error;
    return loaded;
  }

  /** Applies the events since an earlier load, or starts over if retention has removed some of them. */
  private async refresh(
    earlier: Loaded<State>,
    consistency: ReadOptions['consistency'],
    signal: AbortSignal | undefined,
  ): Promise<Loaded<State>> {
    const isReusable = earlier.globs === this.scope.readGlobs && earlier.undecided?.equals(earlier.state) !== false;
    if (!isReusable) return await this.load(consistency, signal);
    try {
      return await this.load(consistency, signal, earlier);
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'POSITION_REMOVED') throw error;
      return await this.load(consistency, signal);
    }
  }

  private async load(
    consistency: ReadOptions['consistency'],
    signal: AbortSignal | undefined,
    earlier?: Loaded<State>,
  ): Promise<Loaded<State>> {
    const { context, scope, initial, clone, history, snapshots } = this;
    const globs = scope.readGlobs;
    const copy = earlier === undefined && clone === undefined && isObject(initial) ? new StateCopy(initial) : undefined;
    let { state, version, endId } = earlier ?? {
      state: copy?.state ?? clone?.(initial) ?? initial,
      version: 0,
      endId: '',
    };
    const onStarted = (started: ReadStarted): void => {
      if (started.endId !== undefined && started.endId > endId) endId = started.endId;
      if (!started.confirmed && consistency !== 'local') warnOnce(UNCONFIRMED);
    };
    const startAfter = earlier && positionOf(earlier);
    const options = { glob: globs, startAfter, consistency, onStarted, signal };
    const fromSnapshot =
      snapshots === undefined || earlier !== undefined
        ? undefined
        : new SnapshotRead(context, options, snapshots, (saved, counter) => {
            state = saved;
            version = counter;
          });
    const read = fromSnapshot ?? new EventRead(context, options);
    for await (const event of new EventIterator(resumableRead(context, () => read))) {
      scope.include(event.namespace);
      if (scope.readGlobs !== globs) break;
      state = this.evolve(state, this.form.decode(event));
      version = event.counter;
    }
    if (scope.readGlobs !== globs) return await this.load(consistency, signal);
    const isSound = checkState(state, initial, copy);
    if (read.firstCounter !== 1 && startAfter === undefined && history !== 'partial')
      await checkHistory(context, read.firstCounter, history === 'complete', signal);
    if (fromSnapshot !== undefined && isSound) await fromSnapshot.saveIfDue(state);
    return { state, version, endId, isLocal: consistency === 'local', globs, undecided: undefined };
  }
}

const UNCONFIRMED = 'an aggregate was read without a majority, so its newest events may be missing';
const NO_STATE = "an aggregate's evolve returned undefined or a promise; it must return the next state synchronously";
const MUTATED =
  "evolve modified a class instance in an aggregate's initial state, so later loads start from the wrong state; " +
  'return a new instance, or pass the clone option';

/** Warns about mistakes in `evolve`, and returns whether it found none. */
function checkState<State>(state: State, initial: State, copy: StateCopy<State> | undefined): boolean {
  const isMutated = copy?.mutatedInstance !== undefined;
  const isMissing = state instanceof Promise || (state === undefined && initial !== undefined);
  if (isMutated) warnOnce(MUTATED);
  if (isMissing) warnOnce(NO_STATE);
  return !isMutated && !isMissing;
}

/**
 * The `after` id for conditions and refreshes. Uses the end of the read instead of the aggregate's last event, because
 * retention removes it later, the leader has less to search, and concurrent commands can share a condition.
 */
function positionOf({ version, endId }: Loaded<unknown>): string | undefined {
  return version === 0 ? undefined : endId;
}
