import {
  checkedGroupRate,
  GROUP_ORDERS,
  GROUP_SETTING_NAMES,
  type GroupOrder,
  type GroupRateLimit,
  invalidArgument,
  LIMITS,
  logIndex,
  mapSettings,
} from '../../base/index.ts';
import type { FilterTerms, QueueTerms } from '../../codecs/index.ts';
import {
  areSameRules,
  checkedOrderRules,
  type EventId,
  globsOfPatterns,
  orderProblemOf,
  patternsOf,
} from '../../event/index.ts';
import {
  type ConsumerGroup,
  failingCountOf,
  type GroupSettings,
  missedSpansOf,
  pauseOf,
  type Webhook,
} from '../../state-machines/stream/index.ts';
import { type BacklogStats, type ConsumerGroupStats, type Stream, unknownGroup } from '../../stream/index.ts';
import { storedFilter } from '../auth/stored-filter.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { requireIncarnation } from '../context/streams.ts';
import { firstPosition, lastCounterAt, startPosition } from '../read/read-position.ts';
import { checkedTime } from '../read/read-request.ts';
import { queueBacklogOf, type Viewer } from './queue-backlog.ts';
import { checkQueues, queueSettingsOf } from './queue-settings.ts';

/** Identifies a consumer group. An empty `stream` means the default stream. */
export interface GroupName {
  readonly stream: string;
  readonly name: string;
}

/** Consumer group settings as supplied by a caller. Absent fields use their defaults. */
export type NewGroupSettings = {
  readonly [Name in Exclude<keyof GroupSettings, 'filter' | 'rateLimit' | 'holdOnPark' | keyof QueueTerms>]?:
    | GroupSettings[Name]
    | undefined;
} & {
  readonly filter?: FilterTerms | undefined;
  /** Null removes the limit. */
  readonly rateLimit?: GroupRateLimit | null | undefined;
  readonly holdOnPark?: boolean | undefined;
} & QueueTerms;

/** A consumer group's start position. `beginning` and `end` refer to the stream. */
export type GroupStart =
  | 'beginning'
  | 'end'
  /** Start after this event, which must be in the stream. Rejected if the stream's `incarnation` differs. */
  | { readonly after: EventId; readonly incarnation?: string | undefined }
  /** Start at the first event appended at or after this log time, in Unix milliseconds. */
  | { readonly sinceMs: number };

/** A consumer group's settings and progress. */
export interface GroupInfo
  extends Pick<ConsumerGroup, 'name' | 'settings' | 'generation' | 'position' | 'acknowledged' | 'redelivered'>,
    Omit<ConsumerGroupStats, OptionalCount>,
    Required<Pick<ConsumerGroupStats, OptionalCount>> {
  /** The position at the creation or the last reset, or 0 if it is unknown. */
  readonly start: number;
  readonly paused: boolean;
  /** The number of unsettled events with a failed attempt. */
  readonly failing: number;
  /** The added patterns that the missed events match. */
  readonly missedGlobs: readonly string[];
  /** The parked events that retention has deleted, and the ordering keys that they held. */
  readonly parkedLost: number;
  readonly releasedKeys: number;
}

type OptionalCount = 'throttled' | 'postponed' | 'heldKeys' | 'missed';

/**
 * Describes a consumer group on the leader without reading the log. Throws NOT_FOUND if it does not exist. Without a
 * viewer, it names no tenants.
 */
export function infoOf(stream: Stream, name: string, viewer?: Viewer): GroupInfo {
  const group = groupOf(stream, name);
  return describe(stream, group, stream.consumers.statsOf(group), viewer);
}

/** Like {@link infoOf}, but waits briefly for the backlog to be counted. */
export async function countedInfoOf(context: Viewer & { readonly stream: Stream }, name: string): Promise<GroupInfo> {
  const { stream } = context;
  const found = groupOf(stream, name);
  await stream.consumers.groups.catchUp(name);
  // The caller was authorized for `found`, which may have been replaced or changed meanwhile.
  const current = stream.state.groups.get(name);
  const group = current?.settings === found.settings ? current : found;
  return describe(stream, group, await stream.consumers.count(group, LIMITS.backlogWaitMs), context);
}

function describe(
  stream: Stream,
  group: ConsumerGroup,
  { isFull: _, backlogByPriority, tenants, tenantCount, hasTooManyTenants, ...stats }: ConsumerGroupStats,
  viewer: Viewer | undefined,
): GroupInfo {
  const { name, settings, generation, position, start = 0, acknowledged, redelivered, parkedLoss } = group;
  return {
    name,
    settings,
    generation,
    position,
    start,
    acknowledged,
    redelivered,
    paused: isPausedIn(stream, group),
    throttled: 0,
    postponed: 0,
    heldKeys: 0,
    missed: 0,
    ...stats,
    ...queueBacklogOf(group, { backlogByPriority, tenants, tenantCount, hasTooManyTenants }, viewer),
    failing: failingCountOf(group),
    missedGlobs: stats.missed === undefined ? [] : missedGlobsOf(group),
    parkedLost: parkedLoss?.count ?? 0,
    releasedKeys: parkedLoss?.keys ?? 0,
  };
}

/** Leaves out removed patterns, which a caller that may see the current filter need not be allowed to see. */
function missedGlobsOf({ ledger, settings }: ConsumerGroup): string[] {
  const missed = new Set(
    missedSpansOf(ledger).flatMap(({ patterns }) => (patterns ? globsOfPatterns(patternsOf(patterns)) : [])),
  );
  return globsOfPatterns(patternsOf(settings.filter)).filter((glob) => missed.has(glob));
}

export function backlogOf(info: BacklogStats): BacklogStats {
  const { backlog, backlogAgeMs, backlogComplete, backlogCountedThrough } = info;
  return { backlog, backlogAgeMs, backlogComplete, backlogCountedThrough };
}

/** Throws NOT_FOUND if the consumer group does not exist. */
export function groupOf(stream: Stream, name: string): ConsumerGroup {
  const group = stream.state.groups.get(name);
  if (group === undefined) throw unknownGroup(name);
  return group;
}

/** Like {@link groupOf}, but throws INVALID_ARGUMENT for a webhook's group, which only the leader may consume. */
export function requireOpenGroup(stream: Stream, name: string): ConsumerGroup {
  const group = groupOf(stream, name);
  if (group.webhook === undefined) return group;
  throw invalidArgument(`name: "${group.name}" is a webhook and cannot be joined or configured as a consumer group`);
}

/**
 * Returns the counter of the event after which a consumer group starts. Runs on the leader, and rejects with the same
 * errors as a read from that position.
 */
export async function positionOf(stream: Stream, start: GroupStart): Promise<number> {
  const { afterCounter } = firstPosition(stream);
  if (start === 'beginning') return afterCounter;
  if (start === 'end') return stream.state.lastCounter;
  if ('after' in start) {
    requireIncarnation(stream, start.incarnation ?? '', 'start.incarnation');
    const bound = { id: start.after, included: false, field: 'start.after_id' };
    return (await startPosition(stream, bound)).afterCounter;
  }
  const sinceMs = checkedTime(start.sinceMs, 'start.since_ms');
  const index = await stream.group.indexOfTime(stream.state.timeBound(sinceMs));
  if (index === undefined || index > stream.state.appliedIndex) return stream.state.lastCounter;
  return Math.max(afterCounter, await lastCounterAt(stream, logIndex(index - 1)));
}

/** The fields of a record that creates or resets a consumer group. */
export async function startOf(
  stream: Stream,
  start: GroupStart,
): Promise<Pick<ConsumerGroup, 'position' | 'start' | 'linkIndex'>> {
  const position = await positionOf(stream, start);
  const linkIndex = stream.index.links.appliedIndex;
  return { position, ...(position > 0 && { start: position }), ...(linkIndex > 0 && { linkIndex }) };
}

/** Applies the changes in `given` to `settings`. Throws INVALID_ARGUMENT if the result is invalid. */
export function changedSettings(settings: GroupSettings, given: NewGroupSettings): GroupSettings {
  const changes = Object.entries(given).filter(([, value]) => value !== undefined);
  // `order` and `orderBy` are one setting.
  const keepsOrder = given.order === undefined && given.orderBy === undefined;
  const kept = keepsOrder ? settings : { ...settings, order: undefined, orderBy: undefined, derivedOrder: undefined };
  return settingsOf({ ...kept, ...Object.fromEntries(changes) }, settings);
}

/** Fills in all defaults, so that equivalent settings compare equal. Throws INVALID_ARGUMENT for invalid settings. */
export function settingsOf({ filter = {}, ...given }: NewGroupSettings, existing?: GroupSettings): GroupSettings {
  const stored = storedFilter(filter, existing?.filter);
  const order = given.order ?? 'namespace';
  if (!isOrder(order)) throw invalidArgument(`order: ${String(order)} is not one of ${GROUP_ORDERS.join(', ')}`);
  const numbers = mapSettings(GROUP_SETTING_NAMES, (name, { default: fallback, max }) => {
    const value = given[name] ?? fallback;
    if (Number.isSafeInteger(value) && value >= 1 && value <= max) return value;
    throw invalidArgument(`${name}: ${value} is not a whole number from 1 to ${max}`);
  });
  const { rateLimit, holdOnPark } = given;
  if (holdOnPark && order === 'none')
    throw invalidArgument(
      'holdOnPark: the order "none" has no keys to hold; use another order, or turn holdOnPark off',
    );
  const limits = { ...(rateLimit && { rateLimit: checkedGroupRate(rateLimit) }), ...(holdOnPark && { holdOnPark }) };
  return {
    filter: stored,
    order,
    ...numbers,
    ...orderingKeysOf(given, existing),
    ...limits,
    ...queueSettingsOf(given, existing),
  };
}

/** Validates the ordering keys. If they are equivalent to the existing rules, the stored form is kept. */
function orderingKeysOf(
  { order = 'namespace', orderBy = [], derivedOrder }: NewGroupSettings,
  existing: GroupSettings | undefined,
): Pick<GroupSettings, 'orderBy' | 'derivedOrder'> {
  if (orderBy.length === 0) return {};
  if (order !== 'namespace') throw invalidArgument(`orderBy: cannot be combined with the order "${order}"`);
  const rules = checkedOrderRules(orderBy);
  const same = areSameRules(rules, existing?.orderBy) ? existing : undefined;
  return { orderBy: same?.orderBy ?? rules, ...((derivedOrder ?? same?.derivedOrder) && { derivedOrder: true }) };
}

/** Refuses settings that would not keep the order that they ask for. */
export function checkOrder(settings: GroupSettings, stored?: GroupSettings): void {
  checkOrderKeys(settings, stored);
  checkQueues(settings, stored);
}

/** Refuses ordering keys that would order nothing. A problem of the stored settings does not stop other changes. */
function checkOrderKeys(settings: GroupSettings, stored?: GroupSettings): void {
  const problemOf = ({ orderBy = [], derivedOrder, filter }: GroupSettings): string | undefined =>
    derivedOrder ? undefined : orderProblemOf(orderBy, patternsOf(filter));
  if (stored !== undefined && settings.orderBy === stored.orderBy && problemOf(stored) !== undefined) return;
  const problem = problemOf(settings);
  if (problem !== undefined) throw invalidArgument(`orderBy: ${problem}`);
}

function isOrder(order: string): order is GroupOrder {
  return GROUP_ORDERS.some((known) => known === order);
}

export function isPausedIn(stream: Stream, { webhook, isPaused = false }: ConsumerGroup): boolean {
  return webhook === undefined ? isPaused : pauseOf(webhook, stream.group.incarnation) !== '';
}

/** Pauses or resumes a consumer group or a webhook. A webhook that is already paused keeps its reason. */
export async function changePause({ stream }: StreamContext, group: ConsumerGroup, isPaused: boolean): Promise<void> {
  // The pause after a restore is not stored. An operator's pause replaces it, which ends the reminder of `doctor`.
  const confirmsPause = isPaused && group.webhook?.pausedFor === '';
  if (isPausedIn(stream, group) === isPaused && !confirmsPause) return;
  const { incarnation } = stream.group;
  let webhook: Partial<Webhook> = { pausedFor: isPaused ? 'requested by an operator' : '' };
  if (!isPaused && group.webhook !== undefined && group.webhook.incarnation !== incarnation) {
    webhook = { pausedFor: '', incarnation, idsFrom: group.webhook.idsFrom ?? group.webhook.incarnation };
  }
  const change = group.webhook === undefined ? { isPaused } : { webhook };
  await stream.consumers.changes.commit({ action: 'set', name: group.name, ...change });
}
