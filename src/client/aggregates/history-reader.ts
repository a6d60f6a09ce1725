import { FlotillaError } from '../../base/index.js';
import { FEATURES } from '../../operations/index.js';
import { askOnce } from '../connection/active-version.js';
import { readEach } from '../connection/resumable-read.js';
import type { ClientContext } from '../connection/retry-state.js';
import type { Event } from '../read/event.js';
import { EventRead } from '../read/event-read.js';
import type { ReadOptions, ReadStarted } from '../read/read-options.js';
import { warnOnce } from '../warnings.js';
import { memoryOf } from './copied-event.js';
import {
  afterIdOf,
  detached,
  extended,
  type History,
  oldestOf,
  ReplayedEvent,
  type StoredSnapshot,
} from './history.js';
import type { Fold } from './model.js';
import { checkRetention } from './retention.js';
import { Scope, type Selector } from './scope.js';
import { SnapshotRead } from './snapshot-read.js';
import { Snapshots } from './snapshots.js';

export type Reading = Pick<ReadOptions, 'consistency' | 'signal' | 'endAt'>;

export interface Replayed<State> {
  readonly history: History;
  readonly state: State;
  /** False if the history is incomplete because its events exceeded `keepBytes`. */
  readonly isKept: boolean;
}

/** Ends a load that is slower than retention, and would therefore never finish. */
const RESTARTS_MAX = 5;

const UNCONFIRMED = 'an aggregate was read without a majority, so its newest events may be missing';

/** Reads the history of one aggregate, and derives states from it. */
export class HistoryReader<State> {
  readonly context: ClientContext;
  readonly scope: Scope;
  readonly fold: Fold<State>;
  readonly snapshots: Snapshots<State> | undefined;

  constructor(context: ClientContext, fold: Fold<State>) {
    const { of, form, options } = fold.model;
    const snapshot = options?.snapshot;
    this.context = context;
    this.fold = fold;
    this.snapshots = snapshot === undefined ? undefined : new Snapshots(context, snapshot, form.signature);
    this.scope = new Scope(of);
  }

  /** The selector for the next read. */
  get selector(): Selector {
    const hasSubtrees = this.context.pool.activeVersion.has(FEATURES.queries);
    return (hasSubtrees ? this.scope.subtree : undefined) ?? this.scope.fallback;
  }

  /** Returns false if the selector is known to miss some of the aggregate's events. */
  isCurrent(selector: Selector): boolean {
    return selector.isExact || selector.key === this.scope.fallback.key;
  }

  /** Builds a new state from the history. No other code has a reference to the result. */
  replay({ snapshot, events }: History): State {
    const restored = snapshot && this.snapshots?.decode(snapshot.bytes);
    if (snapshot !== undefined && restored === undefined)
      throw new FlotillaError('INVALID_ARGUMENT', 'snapshot.deserialize: failed on data that it had accepted before');
    let state = restored === undefined ? this.fold.begin() : restored.state;
    for (const event of events) state = this.fold.apply(state, new ReplayedEvent(event));
    this.fold.check(state);
    return state;
  }

  /** Reads from the snapshot or the beginning, and applies the events as they arrive. */
  async readAll(reading: Reading, keepBytes: number): Promise<Replayed<State>> {
    // All loads must select events in the same way, by subtree or by glob, to find the same snapshots.
    if (this.scope.subtree !== undefined) await askOnce(this.context, FEATURES.queries, reading.signal);
    for (let restartsLeft = this.fold.history === 'complete' ? 0 : RESTARTS_MAX; ; ) {
      try {
        const replayed = await this.readAllWith(this.selector, reading, keepBytes);
        if (replayed !== undefined) return replayed;
      } catch (error) {
        // The state covers the retained events, so a read that retention has overtaken starts again.
        const isOvertaken = error instanceof FlotillaError && error.code === 'POSITION_REMOVED';
        if (!isOvertaken || restartsLeft-- === 0) throw error;
      }
    }
  }

  /** Reads the events appended after the end of `earlier`. Returns undefined if that history is no longer valid. */
  async readNew(earlier: History, reading: Reading): Promise<History | undefined> {
    const { selector } = earlier;
    if (!this.isCurrent(selector)) return undefined;
    const { options, started } = optionsOf(selector, reading, afterIdOf(earlier));
    const read = new EventRead(this.context, options);
    const added: Event[] = [];
    try {
      await this.follow(read, selector, (events) => {
        for (const event of events) added.push(this.kept(event));
      });
    } catch (error) {
      const isGone = error instanceof FlotillaError && /^POSITION_(REMOVED|MISMATCH)$/.test(error.code);
      if (isGone) return undefined;
      throw error;
    }
    const isSame = started.incarnation === earlier.incarnation && read.erasureGeneration === earlier.erasureGeneration;
    const isRetained = read.firstCounter <= (oldestOf(earlier) ?? Number.POSITIVE_INFINITY);
    if (!isSame || !isRetained || !this.isCurrent(selector)) return undefined;
    await this.checkRetention(read, reading);
    return extended(earlier, added, started.endId);
  }

  /** Reads the whole history with one selector. Returns undefined if the selector turns out to miss events. */
  private async readAllWith(
    selector: Selector,
    reading: Reading,
    keepBytes: number,
  ): Promise<Replayed<State> | undefined> {
    const { context, fold, snapshots } = this;
    const { options, started } = optionsOf(selector, reading, undefined);
    let state = fold.begin();
    let snapshot: StoredSnapshot | undefined;
    let [count, lastCounter, bytes] = [0, 0, 0];
    const kept: Event[] = [];
    const fromSnapshot =
      snapshots === undefined || reading.endAt !== undefined
        ? undefined
        : new SnapshotRead(context, options, snapshots, snapshots.keyFor(state), (restored, stored) => {
            ({ state, count } = restored);
            snapshot = stored;
            lastCounter = stored.lastCounter;
          });
    const read = fromSnapshot ?? new EventRead(context, options);
    await this.follow(read, selector, (events) => {
      if (bytes < keepBytes && Number.isFinite(keepBytes)) bytes += memoryOf(events);
      const keeps = bytes < keepBytes;
      for (const event of events) {
        if (keeps) kept.push(this.kept(event));
        state = fold.apply(state, keeps ? new ReplayedEvent(event) : event);
      }
      count += events.length;
      lastCounter = events.at(-1)?.counter ?? lastCounter;
    });
    if (!this.isCurrent(selector)) return undefined;
    const isSound = fold.check(state);
    await this.checkRetention(read, reading);
    if (fromSnapshot !== undefined && isSound) await fromSnapshot.saveIfDue({ state, count });
    const { endId, incarnation } = started;
    const { erasureGeneration, firstCounter } = read;
    context.pool.activeVersion.learnFromRead(erasureGeneration);
    const history = { selector, snapshot, events: kept, count, lastCounter, endId, incarnation, erasureGeneration };
    // Keep the events only if the node reported its first retained counter. Without it, a later read could not tell
    // whether retention has removed some of them.
    return { history, state, isKept: bytes < keepBytes && firstCounter > 0 };
  }

  /** Calls `onEvents` with each batch, and stops early if the selector turns out to miss events. */
  private follow(read: EventRead, selector: Selector, onEvents: (events: readonly Event[]) => void): Promise<void> {
    read.isOfAggregate = true;
    return readEach(this.context, read, (events) => {
      if (!selector.isExact) for (const { namespace } of events) this.scope.include(namespace);
      return this.isCurrent(selector) ? onEvents(events) : false;
    });
  }

  private kept(event: Event): Event {
    return this.context.aggregateCacheBytes ? detached(event) : event;
  }

  private checkRetention({ firstCounter }: EventRead, { signal }: Reading): Promise<void> | undefined {
    const { history } = this.fold;
    if (firstCounter === 1 || history === 'partial') return undefined;
    return checkRetention(this.context, firstCounter, history === 'complete', signal);
  }
}

/** Builds the read options. The returned `started` object is filled in when the read starts. */
function optionsOf(
  { filter }: Selector,
  { consistency, signal, endAt }: Reading,
  startAfter: string | undefined,
): { readonly options: ReadOptions; readonly started: { endId: string; incarnation: string } } {
  const started = { endId: '', incarnation: '' };
  const onStarted = ({ endId = '', incarnation, confirmed }: ReadStarted): void => {
    started.endId = endAt ?? endId;
    started.incarnation = incarnation;
    if (!confirmed && consistency !== 'local') warnOnce(UNCONFIRMED);
  };
  return { options: { startAfter, endAt, consistency, onStarted, signal, ...filter }, started };
}
