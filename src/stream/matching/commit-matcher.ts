import { finish, ignoreFailure, LIMITS, type LogIndex, logIndex, type Work } from '../../base/index.ts';
import {
  batchesOf,
  type Filter,
  type LogRecord,
  namespacesIn,
  openingStoredBatch,
  plainSizeOf,
  type Selection,
  selectingEvents,
} from '../../codecs/index.ts';
import type { StoredBatch } from '../../event/index.ts';
import type { Clock } from '../../raft-group/index.ts';
import type { Projection } from '../../state-machines/stream/index.ts';
import { firstOf, type StreamGroup } from '../base/stream-group.ts';
import type { MatchMemory } from '../context/match-memory.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import { FilterTrie } from './filter-trie.ts';
import { Match, SharedBatch } from './matches.ts';
import { Pacer } from './pacer.ts';
import { BROADCAST_PACING, loadPacing } from './pacing.ts';
import { type MatchedLog, Subscription, type SubscriptionTerms } from './subscription.ts';

interface SharedFilter {
  readonly filter: Filter;
  readonly gate: SubscriptionTerms['gate'];
  readonly subscriptions: Set<Subscription>;
  /** Paces the subscriptions that are broadcasts. */
  broadcast: Pacer | undefined;
  remove(): void;
}

/** The time that matching may take in one turn. The consumers of the remaining filters then search for themselves. */
const TURN_MS = 4;
const LOOKUPS_PER_TIME_CHECK = 256;
const NO_END = Number.POSITIVE_INFINITY;
/** The approximate memory of a decoded event, of a match and of its entry in a queue. */
const EVENT_BYTES = 512;
const MATCH_BYTES = 256;
const ENTRY_BYTES = 16;

/**
 * Decodes each committed record once, finds the consumers that want its events, and wakes only those. Tails,
 * projections, consumer groups and webhooks all follow the log through it.
 */
export class CommitMatcher implements MatchedLog {
  committed: LogIndex;
  isStopped = false;
  readonly memory: MatchMemory;
  readonly unapplied = new Set<Subscription>();
  private readonly group: StreamGroup;
  private readonly clock: Clock;
  private readonly pacer: Pacer;
  private readonly filters = new Map<string, SharedFilter>();
  private readonly trie = new FilterTrie<SharedFilter>();
  /** The state that the sleeping consumers and the queued matches assume. */
  private definitions: unknown;
  private seen = { appliedIndex: 0, revisionIndex: 0, firstCounter: 0, firstIndex: 0, settings: {} as unknown };
  private projections: readonly Projection[] = [];
  /** At most the lowest `alarmCounter` of any subscription. */
  private alarmCounter = Number.POSITIVE_INFINITY;
  private turnEndMs = 0;
  private lookups = 0;

  constructor({ group, clock, budget }: Pick<StreamOptions, 'group' | 'clock' | 'budget'>) {
    this.group = group;
    this.clock = clock;
    this.memory = budget.matches;
    this.committed = group.commitIndex;
    this.pacer = new Pacer(clock, loadPacing(group, clock));
  }

  get applied(): LogIndex {
    return this.group.state.appliedIndex;
  }

  /** Returns a subscription that is awake. Call `unsubscribe` when the consumer ends. */
  subscribe(terms: SubscriptionTerms): { readonly subscription: Subscription; unsubscribe(): void } {
    const shared = this.filters.get(terms.key) ?? this.addFilter(terms);
    const { subscriptions } = shared;
    if (terms.isBroadcast) shared.broadcast ??= new Pacer(this.clock, BROADCAST_PACING);
    const subscription = new Subscription(this, (terms.isBroadcast && shared.broadcast) || this.pacer, terms);
    subscriptions.add(subscription);
    const unsubscribe = (): void => {
      subscription.close();
      if (subscriptions.delete(subscription) && subscriptions.size === 0) shared.remove();
    };
    return { subscription, unsubscribe };
  }

  /** Wakes a consumer when the stream has an event with this counter, even if none matches. */
  wakeAt(subscription: Subscription, counter: number): void {
    subscription.alarmCounter = counter;
    this.alarmCounter = Math.min(this.alarmCounter, counter);
  }

  /** Ends a pause under load, because a caller is waiting for a consumer. */
  hurry(): void {
    this.pacer.hurry();
  }

  /** Call when something has changed that every consumer must check. */
  wakeAll(): void {
    for (const subscription of this.subscriptions()) subscription.wake();
  }

  onTurn(): void {
    const { commitIndex } = this.group;
    if (this.filters.size === 0) {
      this.committed = commitIndex;
      return;
    }
    const isNew = commitIndex > this.committed;
    if (isNew) this.matchThrough(commitIndex);
    if (isNew || this.applied !== this.seen.appliedIndex) this.checkState();
    if (!isNew) return;
    this.pacer.onCommit();
    // Keeps the leader's commit notices coming.
    this.group.expectCommits();
  }

  stop(): void {
    this.isStopped = true;
    for (const { broadcast } of this.filters.values()) broadcast?.hurry();
    this.hurry();
    this.wakeAll();
  }

  private addFilter({ key, filter, gate }: SubscriptionTerms): SharedFilter {
    if (this.filters.size === 0) this.checkState();
    const remove = (): void => {
      this.filters.delete(key);
      removeFromTrie();
    };
    const shared: SharedFilter = { filter, gate, subscriptions: new Set(), broadcast: undefined, remove };
    const removeFromTrie = this.trie.add(filter.namespaces, shared);
    this.filters.set(key, shared);
    return shared;
  }

  private *subscriptions(): Iterable<Subscription> {
    for (const { subscriptions } of this.filters.values()) yield* subscriptions;
  }

  private matchThrough(commitIndex: LogIndex): void {
    this.turnEndMs = this.clock.nowMs() + TURN_MS;
    this.lookups = 0;
    try {
      // Only a search applies added tags, also to the events that were committed together with them.
      let canMatch = this.group.state.machine.revisionIndex <= this.committed;
      while (canMatch && this.committed < commitIndex) {
        const index = logIndex(this.committed + 1);
        const record = this.group.cachedRecordAt(index);
        canMatch = record !== undefined && this.hasTimeForLookup() && (record.eventCount === 0 || this.match(record));
        if (canMatch) this.committed = index;
      }
    } catch (error) {
      // The consumers report a corrupt record when they read it.
      ignoreFailure(error);
    }
    if (this.committed < commitIndex) for (const subscription of this.subscriptions()) subscription.fallBehind();
    this.committed = commitIndex;
  }

  /** Returns false if the time ran out before the candidates were known. */
  private match(record: LogRecord): boolean {
    if (record.kind !== 'events') return true;
    const bytes = plainSizeOf(record);
    const isSmall = bytes <= LIMITS.matchedRecordBytes && record.eventCount <= LIMITS.matchedRecordEvents;
    const matches = new Map<SharedFilter, Match>();
    for (const stored of batchesOf(record)) {
      const candidates = this.candidatesOf(stored);
      if (candidates === undefined) return false;
      let batch: SharedBatch | undefined;
      for (const shared of candidates) {
        if (isSmall) batch ??= new SharedBatch(stored, finish(openingStoredBatch(stored)));
        // The consumers of a filter must stop at an untagged event, which only their own search does.
        const selection =
          batch === undefined || shared.gate?.stopsAt(batch.body)
            ? undefined
            : this.within(selectingEvents(stored, shared.filter, 0, NO_END, batch.body));
        if (batch === undefined || selection === undefined) for (const each of shared.subscriptions) each.fallBehind();
        else if (selection !== 'none') {
          const match = matches.get(shared) ?? new Match(record, bytes);
          match.parts.push({ batch, selection });
          matches.set(shared, match);
        }
      }
    }
    if (matches.size > 0) this.queue(matches, bytes + record.eventCount * EVENT_BYTES);
    return true;
  }

  /** Returns the filters that may match a batch and have a consumer that has caught up. */
  private candidatesOf({ body }: StoredBatch): Set<SharedFilter> | undefined {
    const found = new Set<ReadonlySet<SharedFilter>>();
    for (const namespace of namespacesIn(body)) {
      if (!this.hasTimeForLookup()) return undefined;
      this.trie.collect(namespace, found);
    }
    const candidates = new Set<SharedFilter>();
    for (const filters of found) for (const shared of filters) if (isFollowed(shared)) candidates.add(shared);
    return candidates;
  }

  private hasTimeForLookup(): boolean {
    return ++this.lookups % LOOKUPS_PER_TIME_CHECK !== 0 || this.clock.nowMs() < this.turnEndMs;
  }

  /** Returns undefined if the turn's time runs out. */
  private within(selecting: Work<Selection>): Selection | undefined {
    while (this.clock.nowMs() < this.turnEndMs) {
      const step = selecting.next();
      if (step.done === true) return step.value;
    }
    return undefined;
  }

  private queue(matches: ReadonlyMap<SharedFilter, Match>, recordBytes: number): void {
    let bytes = recordBytes;
    for (const [{ subscriptions }, match] of matches) {
      bytes += MATCH_BYTES + subscriptions.size * ENTRY_BYTES;
      for (const subscription of subscriptions) if (!subscription.isBehind) subscription.add(match);
    }
    this.memory.created(bytes);
  }

  /** Wakes the consumers that applied records concern for other reasons than their events. */
  private checkState(): void {
    const { appliedIndex, revisionIndex, settings, definitions, projections, lastCounter } = this.group.state.machine;
    const { firstCounter, index: firstIndex } = firstOf(this.group);
    const { seen } = this;
    const isRevised = revisionIndex !== seen.revisionIndex;
    if (isRevised || firstCounter !== seen.firstCounter || firstIndex !== seen.firstIndex)
      for (const subscription of this.subscriptions()) subscription.invalidate();
    else if (
      settings !== seen.settings ||
      definitions !== this.definitions ||
      hasEndedEpoch(this.projections, projections)
    )
      this.wakeAll();
    this.seen = { appliedIndex, revisionIndex, firstCounter, firstIndex, settings };
    this.projections = projections;
    this.definitions = definitions;
    if (lastCounter >= this.alarmCounter) this.ringAlarms(lastCounter);
    if (this.unapplied.size === 0) return;
    const waiting = [...this.unapplied];
    this.unapplied.clear();
    for (const subscription of waiting) subscription.schedule();
  }

  private ringAlarms(lastCounter: number): void {
    this.alarmCounter = Number.POSITIVE_INFINITY;
    for (const subscription of this.subscriptions()) {
      const isDue = subscription.alarmCounter <= lastCounter;
      this.wakeAt(subscription, isDue ? Number.POSITIVE_INFINITY : subscription.alarmCounter);
      if (isDue) subscription.wake();
    }
  }
}

function isFollowed({ subscriptions }: SharedFilter): boolean {
  for (const subscription of subscriptions) if (!subscription.isBehind) return true;
  return false;
}

/** A tail that a projection has fenced ends with its epoch. */
function hasEndedEpoch(before: readonly Projection[], now: readonly Projection[]): boolean {
  return before !== now && before.some(({ epoch }, at) => epoch !== now[at]?.epoch);
}
