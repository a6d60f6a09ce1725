import { type Counter, firstWhere, LIMITS } from '../../base/index.js';
import { decodeContent, encodeContent, unknownContent } from '../content.js';
import type { StoredFilter } from './channels.js';
import { type AttemptReport, afterAttempts, type Webhook, type WebhookAttempt, type WebhookState } from './webhooks.js';

/** In which order the members of a group get its events; see proto/flotilla/v1/group_service.proto. */
export const GROUP_ORDERS = ['namespace', 'all', 'none'] as const;
export type GroupOrder = (typeof GROUP_ORDERS)[number];

export interface GroupSettings {
  readonly filter: StoredFilter;
  readonly order: GroupOrder;
  /** A member that has not answered for an event within this time loses it. */
  readonly ackTimeoutMs: number;
  /** After so many failed attempts an event is parked. */
  readonly maxDeliveries: number;
  /** The pause before the second attempt; it doubles with each, up to … */
  readonly backoffMs: number;
  /** … this. */
  readonly backoffMaxMs: number;
  /** Members hold at most so many events, and … */
  readonly maxInFlight: number;
  /** … each of them so many. */
  readonly maxInFlightPerMember: number;
}

/** Counters of events, first and last, both included. */
export type CounterRange = readonly [first: number, last: number];

/**
 * An event of which attempts have failed: its counter, how many, when the next may begin (UTC milliseconds, by the
 * clock of the leader then), and how long that pause is. If the event was lost with its consumer, `retryMs` is 0, and
 * the last field limits the number of events that its next consumer may hold.
 */
export type FailedEvent = readonly [counter: number, attempts: number, retryMs: number, pauseMs: number];

/** A namespace's events from this counter on are unsettled, regardless of the group's position and settled ranges. */
export type NamespaceCursor = readonly [namespace: string, next: number];

/** How far a consumer group has come on its stream, the same on every node. */
export interface ConsumerGroup extends WebhookState {
  readonly name: string;
  readonly settings: GroupSettings;
  /** Grows when the group is set back, or made anew: what was delivered before counts no more. */
  readonly generation: number;
  /** Every event up to this counter is settled, or does not concern the group … */
  readonly position: number;
  /** … and so are these, ascending and apart from each other. */
  readonly settled: readonly CounterRange[];
  /** Namespaces that have fallen behind the position. Requires version 4. */
  readonly deferred?: readonly NamespaceCursor[];
  /** Nothing is delivered, but consumers keep their leases. Requires version 4. */
  readonly isPaused?: boolean;
  readonly failed: readonly FailedEvent[];
  readonly acknowledged: number;
  /** Events that are parked now: there is a copy of each, and … */
  readonly parked: number;
  /** … it has none of these counters, ascending and apart: what is there was replayed or dropped … */
  readonly unparked: readonly CounterRange[];
  /** … and of these copies the events come to the group again … */
  readonly replays: readonly CounterRange[];
  /** … which are so many. */
  readonly replaying: number;
  /** Attempts that have failed, behind which the event came again. */
  readonly redelivered: number;
  /** Events that retention took before they were settled. */
  readonly skipped: number;
}

/** A group whose events its stream's leader sends to a URL. */
export type WebhookGroup = ConsumerGroup & { readonly webhook: Webhook };

export function isWebhook(group: ConsumerGroup): group is WebhookGroup {
  return group.webhook !== undefined;
}

/** Events that are parked no more. */
export interface Unparking {
  /** The counters of their copies lie in these ranges, and those of no others that are parked. */
  readonly copies: readonly CounterRange[];
  readonly count: number;
  /** So many others counted as parked, and retention has taken their copies. */
  readonly lost: number;
  /** Whether they come to the group again. */
  readonly isReplay: boolean;
}

/** What has become of events that were delivered, since the last progress. */
export interface GroupProgress {
  readonly group: string;
  readonly generation: number;
  readonly position: number;
  readonly settled: readonly CounterRange[];
  readonly failed: readonly FailedEvent[];
  readonly acknowledged: number;
  readonly parked: number;
  readonly skipped: number;
  /** Of the copies whose events came again: those that are settled. */
  readonly replayed?: readonly CounterRange[];
  /** Applied in order: each adds or advances a cursor, or deletes it if its counter is 0. */
  readonly deferred?: readonly NamespaceCursor[];
  readonly unparking?: Unparking;
  readonly reports?: readonly AttemptReport[];
}

/** The content of a `group` record. */
export type GroupChange =
  /** Makes a group where there is none of that name. */
  | {
      readonly action: 'create';
      readonly name: string;
      readonly settings: GroupSettings;
      readonly position: number;
      readonly webhook?: Webhook;
    }
  /** What is absent stays as it is. */
  | {
      readonly action: 'set';
      readonly name: string;
      readonly settings?: GroupSettings;
      readonly webhook?: Partial<Webhook>;
      readonly isPaused?: boolean;
    }
  | { readonly action: 'reset'; readonly name: string; readonly position: number }
  | { readonly action: 'delete'; readonly name: string };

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

/** Names are the same without regard to case. */
export function groupKey(name: string): string {
  return name.toLowerCase();
}

/** The consumer groups of a stream, as its committed records have left them. */
export class ConsumerGroups {
  private readonly groups: Map<string, ConsumerGroup>;
  /** The keys of those that are webhooks. */
  private readonly webhookKeys: Set<string>;
  /** Of the last group that was made or set back: one that is made under an old name is another. */
  private generation: number;

  constructor(groups: readonly ConsumerGroup[] = [], generation = 0) {
    this.groups = new Map(groups.map((group) => [groupKey(group.name), group]));
    this.webhookKeys = new Set(groups.filter(({ webhook }) => webhook).map(({ name }) => groupKey(name)));
    this.generation = generation;
  }

  get isUntouched(): boolean {
    return this.generation === 0;
  }

  get(name: string): ConsumerGroup | undefined {
    return this.groups.get(groupKey(name));
  }

  get size(): number {
    return this.groups.size;
  }

  /** By name. */
  all(): ConsumerGroup[] {
    return [...this.groups.entries()].sort(([left], [right]) => (left < right ? -1 : 1)).map(([, group]) => group);
  }

  /** There are few, and this is asked often. */
  webhooks(): WebhookGroup[] {
    const found: WebhookGroup[] = [];
    for (const key of this.webhookKeys) {
      const group = this.groups.get(key);
      if (group !== undefined && isWebhook(group)) found.push(group);
    }
    return found;
  }

  /** Without the attempts of webhooks: see {@link attempts}. */
  encoded(): { readonly generation: number; readonly all: readonly ConsumerGroup[] } {
    return { generation: this.generation, all: this.all().map(({ attempts: _, ...group }) => group) };
  }

  /** Those of each webhook, by its name. */
  attempts(): (readonly WebhookAttempt[])[] {
    return this.all().flatMap((group) => (isWebhook(group) ? [group.attempts ?? []] : []));
  }

  /** `nextCounter`: of the first event behind the change. */
  change(change: GroupChange, nextCounter: Counter): void {
    const key = groupKey(change.name);
    const group = this.groups.get(key);
    if (change.action === 'create') {
      if (group !== undefined || this.groups.size >= LIMITS.consumerGroups) return;
      const { name, settings, position, webhook } = change;
      if (webhook !== undefined) {
        if (this.webhookKeys.size >= LIMITS.webhooks) return;
        this.webhookKeys.add(key);
      }
      // What an earlier group of this name has parked is none of its business.
      const unparked: CounterRange[] = nextCounter === 1 ? [] : [[1, nextCounter - 1]];
      this.groups.set(key, {
        name,
        settings,
        ...this.begunAt(position),
        ...NOTHING_YET,
        unparked,
        ...(webhook && { webhook, attempts: [] }),
      });
    } else if (group === undefined) {
      // It was deleted by another client meanwhile.
    } else if (change.action === 'set') {
      this.groups.set(key, { ...withPause(group, change.isPaused), ...changed(group, change) });
    } else if (change.action === 'reset') {
      this.groups.set(key, { ...withCursors(group, []), ...this.begunAt(change.position) });
    } else {
      this.groups.delete(key);
      this.webhookKeys.delete(key);
    }
  }

  /** Progress of another generation changes nothing. */
  progress({ group: name, generation, position, reports = [], ...progress }: GroupProgress): void {
    const group = this.get(name);
    if (group === undefined || group.generation !== generation) return;
    const [whole, ...settled] = joined([
      [0, Math.max(group.position, position)],
      ...group.settled,
      ...progress.settled,
    ]);
    const reached = whole?.[1] ?? 0;
    const parked = parkedAfter(group, progress);
    const failed = new Map([...group.failed, ...progress.failed].map((event) => [event[0], event]));
    const moved = progress.deferred === undefined ? group : withCursors(group, movedCursors(group, progress.deferred));
    const cursors = new Set(failed.size === 0 ? [] : moved.deferred?.map(([, next]) => next));
    this.groups.set(groupKey(name), {
      ...moved,
      position: reached,
      settled,
      failed: [...failed.values()]
        .filter(
          ([counter]) =>
            (counter > reached && !isIn(settled, counter)) || isIn(parked.replays, counter) || cursors.has(counter),
        )
        .sort(([left], [right]) => left - right),
      acknowledged: group.acknowledged + progress.acknowledged,
      ...parked,
      redelivered: group.redelivered + progress.failed.length,
      skipped: group.skipped + progress.skipped,
      ...afterAttempts(group, reports),
    });
  }

  /** Of what lies before the stream's begin there are no copies. */
  beginAt(firstCounter: Counter): void {
    const before: CounterRange[] = [[0, firstCounter - 1]];
    for (const [key, group] of this.groups) {
      if (group.unparked.length === 0 && group.replays.length === 0) continue;
      const replays = without(group.replays, before);
      const replaying = replays.length === 0 ? 0 : group.replaying;
      this.groups.set(key, { ...group, unparked: without(group.unparked, before), replays, replaying });
    }
  }

  private begunAt(position: number): Begun {
    return { generation: ++this.generation, position, settled: [], failed: [], replays: [], replaying: 0 };
  }
}

/** A webhook that goes on has all its attempts for the event that it paused with. */
function changed(
  group: ConsumerGroup,
  { settings = group.settings, webhook }: Extract<GroupChange, { readonly action: 'set' }>,
): Partial<ConsumerGroup> {
  if (group.webhook === undefined || webhook === undefined) return { settings };
  return { settings, webhook: { ...group.webhook, ...webhook }, ...(webhook.pausedFor === '' && { failed: [] }) };
}

function withPause({ isPaused: before, ...group }: ConsumerGroup, isPaused = before): ConsumerGroup {
  return isPaused === true ? { ...group, isPaused } : group;
}

function withCursors({ deferred: _, ...group }: ConsumerGroup, deferred: readonly NamespaceCursor[]): ConsumerGroup {
  return deferred.length === 0 ? group : { ...group, deferred };
}

function movedCursors({ deferred }: ConsumerGroup, moves: readonly NamespaceCursor[]): NamespaceCursor[] {
  const cursors = new Map(deferred);
  for (const [namespace, next] of moves) {
    if (next === 0) cursors.delete(namespace);
    else cursors.set(namespace, Math.max(next, cursors.get(namespace) ?? 0));
  }
  return [...cursors];
}

type Begun = Pick<ConsumerGroup, 'generation' | 'position' | 'settled' | 'failed' | 'replays' | 'replaying'>;

function parkedAfter(
  group: ConsumerGroup,
  { parked, unparking = NO_UNPARKING, replayed = [] }: Pick<GroupProgress, 'parked' | 'unparking' | 'replayed'>,
): Pick<ConsumerGroup, 'parked' | 'unparked' | 'replays' | 'replaying'> {
  const { copies, count, lost, isReplay } = unparking;
  // They are settled in any order.
  const replays = without(isReplay ? joined([...group.replays, ...copies]) : group.replays, joined(replayed));
  return {
    parked: group.parked + parked - count - lost,
    unparked: copies.length === 0 ? group.unparked : joined([...group.unparked, ...copies]),
    replays,
    // Retention may have taken some: where there is nothing left to come, none does.
    replaying: replays.length === 0 ? 0 : group.replaying + (isReplay ? count : 0) - replayed.length,
  };
}

const NO_UNPARKING: Unparking = { copies: [], count: 0, lost: 0, isReplay: false };

/** The retained events from the first unsettled one on, matching or not, plus replays. */
export function lagOf(
  { position, deferred = [], replaying }: ConsumerGroup,
  nextCounter: Counter,
  firstCounter = 1,
): number {
  const next = deferred.reduce((least, [, cursor]) => Math.min(least, cursor), position + 1);
  return nextCounter - Math.max(next, firstCounter) + replaying;
}

const NOTHING_YET = { acknowledged: 0, parked: 0, redelivered: 0, skipped: 0 };

/** Ascending, with those that touch each other made one. */
export function joined(ranges: readonly CounterRange[]): CounterRange[] {
  const result: [number, number][] = [];
  for (const [first, last] of ranges.toSorted((left, right) => left[0] - right[0])) {
    const before = result.at(-1);
    if (before !== undefined && first <= before[1] + 1) before[1] = Math.max(before[1], last);
    else result.push([first, last]);
  }
  return result;
}

/** What of some ranges lies in none of others; all of them ascending and apart. */
export function without(ranges: readonly CounterRange[], others: readonly CounterRange[]): readonly CounterRange[] {
  if (ranges.length === 0 || others.length === 0) return ranges;
  const left: CounterRange[] = [];
  let at = 0;
  for (const [first, last] of ranges) {
    let next = first;
    while (at < others.length && (others[at]?.[1] ?? 0) < first) at++;
    for (let other = others[at]; other !== undefined && other[0] <= last; other = others[++at]) {
      if (other[0] > next) left.push([next, other[0] - 1]);
      next = other[1] + 1;
      // It may reach into the range behind this one.
      if (other[1] > last) break;
    }
    if (next <= last) left.push([next, last]);
  }
  return left;
}

/** Whether a counter lies in one of the ranges, which are ascending. */
export function isIn(ranges: readonly CounterRange[], counter: number): boolean {
  const range = ranges[firstWhere(ranges, ([, last]) => last >= counter)];
  return range !== undefined && range[0] <= counter;
}
