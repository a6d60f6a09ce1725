import {
  type Counter,
  type GroupOrder,
  type GroupRateLimit,
  type GroupSettingName,
  LIMITS,
  present,
} from '../../base/index.js';
import type { NamespacePatterns, OrderRule } from '../../event/index.js';
import { decodeContent, encodeContent, unknownContent } from '../content.js';
import type { Sha256 } from '../state-machine.js';
import type { Ancestry } from './ancestry.js';
import type { FilterOrigin, StoredFilter } from './channels.js';
import { type CounterRange, isIn, mergeRanges, without } from './counter-ranges.js';
import {
  ALL_COUNTERS,
  type CounterTree,
  entriesOf,
  type RangeTree,
  rangeAt,
  treeOf,
  withEntry,
  withoutEntries,
  withRange,
} from './counter-tree.js';
import {
  compacted,
  type FilterLedger,
  type KnownDefinitions,
  type LedgerSpan,
  retainedFrom,
  withEntries,
  withLedger,
  withMissedDropped,
  withSettled,
} from './filter-ledger.js';
import { hashedCursors, hasNames, movedCursors, type NamespaceCursor } from './namespace-cursors.js';
import type { SharedCheckpoint } from './projections.js';
import { type RateUsage, usageAfter } from './rate-usage.js';
import {
  type AttemptReport,
  afterAttempts,
  type Webhook,
  type WebhookAttempt,
  type WebhookState,
  withoutLastError,
  withoutResponse,
} from './webhooks.js';

/** The settings of a consumer group. The numeric settings are defined in `GROUP_SETTINGS`. */
export interface GroupSettings extends Readonly<Record<GroupSettingName, number>> {
  readonly filter: StoredFilter;
  readonly order: GroupOrder;
  /**
   * Rules that derive an ordering key other than the namespace. Only used if `order` is `namespace`, and never empty.
   * Requires cluster version 5.
   */
  readonly orderBy?: readonly OrderRule[];
  /** Set if a client derived `orderBy` from its event definitions, so that new definitions may add to it. */
  readonly derivedOrder?: true;
  /** @internal Requires cluster version 6, as does `holdOnPark`. */
  readonly rateLimit?: GroupRateLimit;
  /** @internal */
  readonly holdOnPark?: true;
}

/**
 * An event with failed attempts. `retryMs` is the earliest time of the next attempt, in UTC milliseconds by the clock
 * of the leader that recorded it, and `pauseMs` is the backoff delay. If the event's consumer was lost while holding
 * it, `retryMs` is 0, and `pauseMs` instead limits the number of events that its next consumer may hold.
 */
export type FailedEvent = readonly [counter: number, attempts: number, retryMs: number, pauseMs: number];

/** The replicated state of a consumer group. */
export interface ConsumerGroup extends FilterOrigin, WebhookState {
  readonly name: string;
  readonly settings: GroupSettings;
  /** Increases when the consumer group is reset or recreated, which invalidates earlier deliveries. */
  readonly generation: number;
  /** Every event up to this counter is settled (needs no further delivery) or does not match the filter. */
  readonly position: number;
  /** Settled ranges after `position`, sorted and disjoint. */
  readonly settled: readonly CounterRange[];
  /** Ordering keys with unsettled events before `position`, each with its own cursor. Requires cluster version 4. */
  readonly deferred?: readonly NamespaceCursor[];
  /** While set, nothing is delivered, but consumers keep their leases. Requires cluster version 4. */
  readonly isPaused?: boolean;
  /** @internal The position at the creation or the last reset. Absent if it was 0, or before cluster version 6. */
  readonly start?: number;
  /** @internal */
  readonly ledger?: FilterLedger;
  /** @internal */
  readonly known?: KnownDefinitions;
  readonly failed: readonly FailedEvent[];
  readonly acknowledged: number;
  /** The number of events that are currently parked. The stream holds a copy of each. */
  readonly parked: number;
  /** Counter ranges whose copies are no longer parked, because they were replayed or dropped. Sorted and disjoint. */
  readonly unparked: readonly CounterRange[];
  /** The counters of the parked copies whose events are being replayed. */
  readonly replays: readonly CounterRange[];
  /** The number of events being replayed. */
  readonly replaying: number;
  /** The number of failed attempts that were followed by a redelivery. */
  readonly redelivered: number;
  /** The number of events that retention removed before they were settled. */
  readonly skipped: number;
  /** @internal When `skipped` last grew, in UTC milliseconds. Requires cluster version 7, as does `rateUsage`. */
  readonly skippedMs?: number;
  /** @internal */
  readonly rateUsage?: RateUsage;
}

/** A consumer group with its long lists as trees, so that a progress update need not copy them. */
interface StoredGroup extends Omit<ConsumerGroup, 'settled' | 'failed'> {
  readonly settled: RangeTree;
  readonly failed: CounterTree<FailedEvent>;
}

/** A consumer group whose events the stream's leader sends to a URL. */
export type WebhookGroup = ConsumerGroup & { readonly webhook: Webhook };

export function isWebhook(group: ConsumerGroup): group is WebhookGroup {
  return group.webhook !== undefined;
}

/** Replays or drops parked events. */
export interface Unparking {
  /** Counter ranges that cover the copies of these events and no other parked copies. */
  readonly copies: readonly CounterRange[];
  readonly count: number;
  /** The number of other parked events whose copies retention has removed. */
  readonly lost: number;
  /** Whether the events are redelivered rather than dropped. */
  readonly isReplay: boolean;
}

/** The outcomes of deliveries since the previous progress update. */
export interface GroupProgress {
  readonly group: string;
  readonly generation: number;
  readonly position: number;
  readonly settled: readonly CounterRange[];
  readonly failed: readonly FailedEvent[];
  readonly acknowledged: number;
  readonly parked: number;
  readonly skipped: number;
  /** The counters of the parked copies whose replayed events are now settled. */
  readonly replayed?: readonly CounterRange[];
  /**
   * Changes to the cursors of deferred ordering keys, applied in order. Each entry adds or advances a cursor, or
   * deletes the cursor if its counter is 0.
   */
  readonly deferred?: readonly NamespaceCursor[];
  /** @internal Settled events that go to the ledger, because they were in flight when it changed. */
  readonly detached?: readonly CounterRange[];
  /** @internal The number of entries in `failed` that only postpone their events. */
  readonly postponed?: number;
  /** @internal */
  readonly skippedMs?: number;
  /** @internal */
  readonly rateUsage?: RateUsage;
  readonly unparking?: Unparking;
  readonly reports?: readonly AttemptReport[];
  /** @internal Replaces all other fields if `group` is empty. */
  readonly projection?: SharedCheckpoint;
}

/** A change to a consumer group's ledger. It refers to the progress at the time when its record is applied. */
export interface LedgerChange {
  /** Records which events of these patterns are settled. */
  readonly keep?: NamespacePatterns;
  readonly missed?: LedgerSpan | 'reopen' | 'drop';
  /** Discards the settled ranges and the cursors, and continues from this position or the first unsettled event. */
  readonly rewindTo?: number;
}

/** The content of a `group` record. */
export type GroupChange =
  /** Creates a consumer group. Ignored if the name is taken. */
  | {
      readonly action: 'create';
      readonly name: string;
      readonly settings: GroupSettings;
      readonly position: number;
      readonly webhook?: Webhook;
      readonly limitedTo?: readonly string[];
      /** @internal */
      readonly grows?: boolean;
      /** @internal */
      readonly start?: number;
      /** @internal */
      readonly known?: KnownDefinitions;
    }
  /** Updates a consumer group. Omitted fields are unchanged. */
  | {
      readonly action: 'set';
      readonly name: string;
      readonly settings?: GroupSettings;
      /**
       * Only applied together with `settings`. If `settings` is given and this field is absent, the stored value is
       * removed.
       */
      readonly limitedTo?: readonly string[];
      readonly webhook?: Partial<Webhook>;
      readonly isPaused?: boolean;
      /** @internal */
      readonly known?: KnownDefinitions;
      /** @internal Ignored unless the consumer group still has this generation. */
      readonly ledger?: LedgerChange & { readonly generation: number };
      /** @internal See {@link ERROR_ERASURE_MARK}. */
      readonly erasesErrors?: true;
    }
  | {
      readonly action: 'reset';
      readonly name: string;
      readonly position: number;
      /** @internal */
      readonly start?: number;
    }
  | { readonly action: 'delete'; readonly name: string };

/**
 * The erasures after this record also remove the errors of webhook attempts. Requires cluster version 7. It changes no
 * consumer group, so the backup command of an earlier release skips it, whereas it would reject a new erasure field.
 */
export const ERROR_ERASURE_MARK: GroupChange = { action: 'set', name: '', erasesErrors: true };

const ACTIONS: ReadonlySet<string> = new Set(['create', 'set', 'reset', 'delete']);

export function encodeGroupChange(change: GroupChange): Uint8Array {
  return encodeContent(change);
}

export function decodeGroupChange(payload: Uint8Array): GroupChange {
  const change = decodeContent<GroupChange>('a group record', payload);
  if (ACTIONS.has(change.action)) return change;
  throw unknownContent(`a group record with the action ${JSON.stringify(change.action)}`);
}

export function encodeProgress(progress: GroupProgress): Uint8Array {
  return encodeContent(progress);
}

export function decodeProgress(payload: Uint8Array): GroupProgress {
  return decodeContent<GroupProgress>('the progress of a group', payload);
}

/** Consumer group names are case-insensitive. */
export function groupKey(name: string): string {
  return name.toLowerCase();
}

/** The replicated state of all consumer groups of a stream. */
export class ConsumerGroups {
  private readonly groups: Map<string, StoredGroup>;
  /** A cache, which is not part of the state. */
  readonly #views = new WeakMap<StoredGroup, ConsumerGroup>();
  /**
   * By key, the counter up to which failed events may be obsolete because of other records than progress. The next
   * progress update removes them. Without an entry, it checks all failed events.
   */
  private readonly uncheckedThrough = new Map<string, number>();
  /** The keys of the consumer groups that are webhooks. */
  private readonly webhookKeys: Set<string>;
  /** The latest generation assigned. It is shared, so a recreated consumer group never repeats a generation. */
  private generation: number;

  constructor(groups: readonly ConsumerGroup[] = [], generation = 0) {
    this.groups = new Map(
      groups.map((group) => [
        groupKey(group.name),
        { ...group, settled: treeOf(group.settled), failed: treeOf(group.failed) },
      ]),
    );
    this.webhookKeys = new Set(groups.filter(({ webhook }) => webhook).map(({ name }) => groupKey(name)));
    this.generation = generation;
  }

  get isUntouched(): boolean {
    return this.generation === 0;
  }

  get(name: string): ConsumerGroup | undefined {
    const group = this.groups.get(groupKey(name));
    return group && this.viewOf(group);
  }

  get size(): number {
    return this.groups.size;
  }

  /** Returns all consumer groups, sorted by name. */
  all(): ConsumerGroup[] {
    return [...this.groups.entries()]
      .sort(([left], [right]) => (left < right ? -1 : 1))
      .map(([, group]) => this.viewOf(group));
  }

  /** Called often, so it avoids scanning all consumer groups. */
  webhooks(): WebhookGroup[] {
    const found: WebhookGroup[] = [];
    for (const key of this.webhookKeys) {
      const group = this.get(key);
      if (group !== undefined && isWebhook(group)) found.push(group);
    }
    return found;
  }

  /** The state to serialize, without webhook attempts. See {@link attempts}. */
  encoded(): { readonly generation: number; readonly all: readonly ConsumerGroup[] } {
    return { generation: this.generation, all: this.all().map(({ attempts: _, ...group }) => group) };
  }

  /** The recent attempts of each webhook, sorted by webhook name. */
  attempts(): (readonly WebhookAttempt[])[] {
    return this.all().flatMap((group) => (isWebhook(group) ? [group.attempts ?? []] : []));
  }

  /** Applies a `group` record. `nextCounter` is the counter of the first event after it. */
  change(change: GroupChange, nextCounter: Counter, sha256?: Sha256): void {
    const key = groupKey(change.name);
    const group = this.groups.get(key);
    this.uncheckedThrough.delete(key);
    if (change.action === 'create') {
      if (group !== undefined || this.groups.size >= LIMITS.consumerGroups) return;
      const { name, settings, position, webhook, limitedTo, grows, start, known } = change;
      if (webhook !== undefined) {
        if (this.webhookKeys.size >= LIMITS.webhooks) return;
        this.webhookKeys.add(key);
      }
      // Exclude the copies that an earlier consumer group with this name parked.
      const unparked: CounterRange[] = nextCounter === 1 ? [] : [[1, nextCounter - 1]];
      this.groups.set(key, {
        name,
        settings,
        ...this.newGenerationAt(position),
        ...ZERO_TOTALS,
        unparked,
        ...(webhook && { webhook, attempts: [] }),
        ...(limitedTo && { limitedTo }),
        ...(grows !== undefined && { grows }),
        ...(start && { start }),
        ...(known && { known }),
      });
    } else if (group === undefined) {
      // Another client deleted the consumer group in the meantime.
    } else if (change.action === 'set') {
      const { ledger, known, isPaused } = change;
      const moved =
        ledger?.generation === group.generation
          ? afterLedgerChange(group, ledger, present(sha256, 'a ledger needs a hash function'))
          : group;
      const next = { ...withPause(withOrigin(moved, change), isPaused), ...changed(group, change) };
      this.groups.set(key, withCompactLedger(known === undefined ? next : { ...next, known }));
    } else if (change.action === 'reset') {
      const { start: _, ledger: __, ...kept } = withCursors(group, []);
      const { position, start } = change;
      this.groups.set(key, { ...kept, ...this.newGenerationAt(position), ...(start && { start }) });
    } else {
      this.groups.delete(key);
      this.webhookKeys.delete(key);
    }
  }

  /** Applies a progress update. Progress from another generation is ignored. */
  progress({ group: name, generation, position, reports = [], ...progress }: GroupProgress, sha256: Sha256): void {
    const key = groupKey(name);
    const group = this.groups.get(key);
    if (group === undefined || group.generation !== generation) return;
    const ranges = progress.settled.reduce(withRange, group.settled);
    const passed = Math.max(group.position, position);
    const reached = rangeAt(ranges, passed + 1)?.[1] ?? passed;
    const moved =
      progress.deferred === undefined
        ? group
        : withCursors(group, movedCursors(group.deferred ?? [], progress.deferred, sha256));
    const { detached, skippedMs, rateUsage } = progress;
    const next = {
      ...(detached === undefined ? moved : withLedger(moved, withSettled(group.ledger, detached))),
      position: reached,
      settled: withoutEntries(ranges, [0, reached]),
      acknowledged: group.acknowledged + progress.acknowledged,
      ...parkedAfter(group, progress),
      redelivered: group.redelivered + progress.failed.length - (progress.postponed ?? 0),
      skipped: group.skipped + progress.skipped,
      ...afterAttempts(group, reports),
    };
    if (skippedMs !== undefined) next.skippedMs = skippedMs;
    if (rateUsage !== undefined)
      next.rateUsage = usageAfter(group.rateUsage, rateUsage, group.settings.rateLimit?.perMs ?? 0);
    next.failed = failedAfter(group, next, progress, this.uncheckedThrough.get(key));
    this.uncheckedThrough.set(key, 0);
    this.groups.set(key, withCompactLedger(next));
  }

  /** Removes webhook responses and the names of deferred namespaces. Returns whether there were any. */
  purge(sha256: Sha256, keepsErrors = true): boolean {
    let isChanged = false;
    for (const [key, group] of this.groups) {
      const purged = withoutEventContent(group, sha256, keepsErrors);
      this.groups.set(key, purged);
      isChanged ||= purged !== group;
    }
    return isChanged;
  }

  /** Drops the ledger entries and the ranges of parked copies that lie before the new start of the stream. */
  beginAt(firstCounter: Counter): void {
    const before: CounterRange[] = [[0, firstCounter - 1]];
    for (const [key, stored] of this.groups) {
      const group = withLedger(stored, stored.ledger && retainedFrom(stored.ledger, firstCounter));
      this.groups.set(key, group);
      if (group.unparked.length === 0 && group.replays.length === 0) continue;
      const unchecked = this.uncheckedThrough.get(key);
      if (unchecked !== undefined) this.uncheckedThrough.set(key, Math.max(unchecked, firstCounter - 1));
      const replays = without(group.replays, before);
      const replaying = replays.length === 0 ? 0 : group.replaying;
      this.groups.set(key, { ...group, unparked: without(group.unparked, before), replays, replaying });
    }
  }

  private newGenerationAt(position: number): NewGeneration {
    return {
      generation: ++this.generation,
      position,
      settled: undefined,
      failed: undefined,
      replays: [],
      replaying: 0,
    };
  }

  private viewOf(group: StoredGroup): ConsumerGroup {
    let view = this.#views.get(group);
    if (view === undefined) {
      view = withLazyLists(group);
      this.#views.set(group, view);
    }
    return view;
  }
}

/** Builds each list when it is first read. Code that runs for every job must not read them or spread the result. */
function withLazyLists(group: StoredGroup): ConsumerGroup {
  let settled: readonly CounterRange[] | undefined;
  let failed: readonly FailedEvent[] | undefined;
  return {
    ...group,
    get settled(): readonly CounterRange[] {
      settled ??= entriesOf(group.settled);
      return settled;
    },
    get failed(): readonly FailedEvent[] {
      failed ??= entriesOf(group.failed);
      return failed;
    },
  };
}

/**
 * A failed event is kept while it is unsettled, being replayed, or at the cursor of a deferred key. This checks only
 * the events for which one of those may have changed.
 */
function failedAfter(
  before: StoredGroup,
  { position, settled, replays, deferred }: StoredGroup,
  progress: Pick<GroupProgress, 'settled' | 'failed' | 'replayed' | 'detached'>,
  uncheckedThrough = ALL_COUNTERS[1],
): CounterTree<FailedEvent> {
  let { failed } = before;
  for (const event of progress.failed) failed = withEntry(failed, event);
  for (const range of progress.detached ?? []) failed = withoutEntries(failed, range);
  if (failed === undefined) return undefined;
  let cursors: ReadonlySet<number> | undefined;
  const isCursor = (counter: number): boolean => {
    cursors ??= new Set(deferred?.map(([, next]) => next));
    return cursors.has(counter);
  };
  const affected: CounterRange[] = [
    [0, uncheckedThrough],
    [before.position + 1, position],
    ...progress.settled,
    ...(progress.replayed ?? []),
  ];
  for (const [counter] of progress.failed) affected.push([counter, counter]);
  if (deferred !== before.deferred)
    for (const [, next] of before.deferred ?? []) if (!isCursor(next)) affected.push([next, next]);
  for (const range of affected)
    for (const [counter] of entriesOf<FailedEvent>(failed, range)) {
      const isSettled = counter <= position || rangeAt(settled, counter) !== undefined;
      if (isSettled && !isIn(replays, counter) && !isCursor(counter))
        failed = withoutEntries(failed, [counter, counter]);
    }
  return failed;
}

function afterLedgerChange(group: StoredGroup, change: LedgerChange, sha256: Sha256): StoredGroup {
  const { keep, missed, rewindTo } = change;
  if (missed === 'drop') return withLedger(group, withMissedDropped(group.ledger));
  const { position, settled, deferred, settings } = group;
  const keys = deferred && { cursors: hashedCursors(deferred, sha256), orderBy: settings.orderBy ?? [] };
  const kept: LedgerSpan | undefined = keep && {
    outcome: 'settled',
    patterns: keep,
    ranges: [[0, position], ...entriesOf(settled)],
    ...keys,
  };
  const next = withLedger(
    group,
    withEntries(
      group.ledger,
      [kept, missed].flatMap((entry) => entry ?? []),
    ),
  );
  if (rewindTo === undefined) return next;
  return { ...withCursors(next, []), position: Math.min(rewindTo, settledThrough(group)), settled: undefined };
}

function withCompactLedger(group: StoredGroup): StoredGroup {
  const { ledger, settings } = group;
  if (ledger?.until === undefined) return group;
  return withLedger(group, compacted(ledger, settings.filter, settledThrough(group)));
}

/** No event up to this counter is unsettled, not even one with a deferred key. */
function settledThrough({ position, deferred = [] }: Pick<ConsumerGroup, 'position' | 'deferred'>): number {
  return deferred.reduce((least, [, cursor]) => Math.min(least, cursor - 1), position);
}

/** Applies a `set` change. Resuming a webhook resets the attempts of the event that paused it. */
function changed(
  group: StoredGroup,
  { settings = group.settings, webhook }: Extract<GroupChange, { readonly action: 'set' }>,
): Partial<StoredGroup> {
  if (group.webhook === undefined || webhook === undefined) return { settings };
  return {
    settings,
    webhook: { ...group.webhook, ...webhook },
    ...(webhook.pausedFor === '' && { failed: undefined }),
  };
}

/**
 * Removes the fields that can reveal event content. For example, a webhook's target may have quoted an event in its
 * response.
 */
function withoutEventContent(group: StoredGroup, sha256: Sha256, keepsErrors: boolean): StoredGroup {
  const { webhook, attempts = [], deferred = [] } = group;
  const hashed = hasNames(deferred) ? { ...group, deferred: hashedCursors(deferred, sha256) } : group;
  if (webhook === undefined) return hashed;
  const pausedFor = keepsErrors ? webhook.pausedFor : withoutLastError(webhook.pausedFor);
  const purged = attempts.map((attempt) => withoutResponse(attempt, keepsErrors));
  if (pausedFor === webhook.pausedFor && purged.every((attempt, at) => attempt === attempts[at])) return hashed;
  return { ...hashed, webhook: { ...webhook, pausedFor }, attempts: purged };
}

function withPause({ isPaused: before, ...group }: StoredGroup, isPaused = before): StoredGroup {
  return isPaused === true ? { ...group, isPaused } : group;
}

function withCursors({ deferred: _, ...group }: StoredGroup, deferred: readonly NamespaceCursor[]): StoredGroup {
  return deferred.length === 0 ? group : { ...group, deferred };
}

type NewGeneration = Pick<StoredGroup, 'generation' | 'position' | 'settled' | 'failed' | 'replays' | 'replaying'>;

function parkedAfter(
  group: StoredGroup,
  { parked, unparking = NO_UNPARKING, replayed = [] }: Pick<GroupProgress, 'parked' | 'unparking' | 'replayed'>,
): Pick<StoredGroup, 'parked' | 'unparked' | 'replays' | 'replaying'> {
  const { copies, count, lost, isReplay } = unparking;
  // Replayed events can be settled in any order.
  const replays = without(isReplay ? mergeRanges([...group.replays, ...copies]) : group.replays, mergeRanges(replayed));
  return {
    parked: group.parked + parked - count - lost,
    unparked: copies.length === 0 ? group.unparked : mergeRanges([...group.unparked, ...copies]),
    replays,
    // Retention may have removed some copies, so reset the count once no range is left.
    replaying: replays.length === 0 ? 0 : group.replaying + (isReplay ? count : 0) - replayed.length,
  };
}

const NO_UNPARKING: Unparking = { copies: [], count: 0, lost: 0, isReplay: false };

/**
 * Returns the consumer group's lag: the number of retained events from the first unsettled event on, whether or not
 * they match the filter, plus the events being replayed.
 */
export function lagOf(group: ConsumerGroup, ancestry: Ancestry, [first, last]: CounterRange): number {
  return ancestry.count(Math.max(settledThrough(group) + 1, first), last) + group.replaying;
}

/** The number of unsettled events with at least one failed attempt. */
export function failingCountOf({ failed }: ConsumerGroup): number {
  return failed.filter(([, attempts]) => attempts > 0).length;
}

const ZERO_TOTALS = { acknowledged: 0, parked: 0, redelivered: 0, skipped: 0 };

function withOrigin(group: StoredGroup, change: FilterOrigin & { readonly settings?: GroupSettings }): StoredGroup {
  if (change.settings === undefined) return group;
  const { limitedTo: _, ...unlimited } = group;
  return change.limitedTo === undefined ? unlimited : { limitedTo: change.limitedTo, ...unlimited };
}
