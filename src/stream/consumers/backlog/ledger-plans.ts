import { FlotillaError, LIMITS } from '../../../base/index.ts';
import {
  areSameRules,
  findRegroupedKey,
  formatEventId,
  isDefaultGlob,
  patternsOf,
  patternsWithout,
} from '../../../event/index.ts';
import {
  type ConsumerGroup,
  Cursors,
  type GroupSettings,
  hasHashes,
  hasQueues,
  haveSameTerms,
  isLedgerFull,
  isWholeFilter,
  type LedgerChange,
  type LedgerSpan,
  missedSpansOf,
  otherTermsOf,
  type SeenLinks,
  type SpanFilter,
  type StoredFilter,
  spansOf,
  wholeFilter,
  withEntries,
  withRoom,
  withTerms,
} from '../../../state-machines/stream/index.ts';
import { groupFilter } from '../base/group-filters.ts';
import { haveSameQueues } from '../base/job-queues.ts';
import { hasTags, linksSeenBy, selectedBy, withOutcome } from '../base/ledger-filter.ts';
import type { Found, NewKinds, PassedEvents } from './passed-events.ts';

/** The refusal of a filter that selects a passed event, if the ledger cannot record that event as missed. */
export class UnrecordedFilter extends FlotillaError {
  /** The counter of such an event, or the one at which the search ran out of time. */
  readonly counter: number;

  constructor({ name, settings }: ConsumerGroup, filter: StoredFilter, { event, first }: Found) {
    const what = event === undefined ? 'may have passed events' : `has passed event ${formatEventId(event.id)}`;
    super(
      'LIMIT_REACHED',
      `consumer group "${name}" ${what}, which only the new terms select, and cannot record this because it ` +
        'remembers too many earlier filters; nothing was changed: let it finish its oldest jobs, and replay or drop ' +
        'its missed events',
      { reason: includesFilter(filter, settings.filter) ? 'FILTER_NOT_WIDENED' : undefined },
    );
    this.counter = first;
  }
}

/** Decides what new settings add to a consumer group's ledger. Its progress must be committed first. */
export class LedgerPlans {
  private readonly passed: PassedEvents;

  constructor(passed: PassedEvents) {
    this.passed = passed;
  }

  canReorder(group: ConsumerGroup, settings: GroupSettings): boolean {
    if (regroupsQueues(group, settings)) return !this.isFull(group, settings.filter);
    return !regroupsCursors(group, settings) || (group.webhook === undefined && !this.isFull(group, settings.filter));
  }

  requireReorderable(group: ConsumerGroup, settings: GroupSettings): void {
    if (this.canReorder(group, settings)) return;
    throw new FlotillaError(
      'NOT_READY',
      `the order, priorities and tenants of consumer group "${group.name}" cannot change until it has finished its ` +
        'oldest jobs; nothing was changed: let the consumers catch up, or park the event that blocks them',
    );
  }

  /** Returns undefined if the ledger stays as it is. Throws if the settings need an entry that it cannot take. */
  async planChange(
    group: ConsumerGroup,
    settings: GroupSettings,
    newKinds?: NewKinds,
  ): Promise<LedgerChange | undefined> {
    this.requireReorderable(group, settings);
    const before = group.settings.filter;
    const { filter } = settings;
    const [first, last] = this.passed.passedBy(group);
    const mustRewind = regroupsQueues(group, settings) || regroupsCursors(group, settings);
    if (group.webhook !== undefined)
      return mustRewind ? this.savingRoom(group, { keep: wholeFilter(before), rewindTo: last }) : undefined;
    if (this.isFull(group, filter)) {
      const obstacle = (await this.findMissed(group, filter))?.found ?? (await this.findWronglyCovered(group, filter));
      if (obstacle !== undefined) throw new UnrecordedFilter(group, filter, obstacle);
      return undefined;
    }
    const kinds = patternsWithout(filter, before) ? newKinds : undefined;
    const span = (await this.findMissed(group, filter, kinds))?.span;
    const isWhole = !haveSameTerms(before, filter);
    // The search under looser terms has also found the events that got their tag too late for the old ones.
    const linkIndex = isWhole && hasLooserTerms(filter, before) ? this.passed.linkIndex : 0;
    const missed = span && { missed: span, ...(linkIndex > 0 && { linkIndex }) };
    const all = isWhole ? wholeFilter(before) : patternsOf(before);
    const firstNew = kinds ? Math.max(first, kinds.first) : last + 1;
    if (mustRewind || firstNew <= last) return this.savingRoom(group, { keep: all, rewindTo: firstNew - 1, ...missed });
    const keep = isWhole ? all : patternsWithout(before, filter);
    return (keep ?? missed) && this.savingRoom(group, { ...(keep && { keep }), ...missed });
  }

  /** A webhook's filter applies from its position on, so it drops the events that a consumer group would miss. */
  dropsPassed(group: ConsumerGroup, after: GroupSettings): { dropsPassed: true; links?: SeenLinks } | undefined {
    if (group.webhook === undefined || haveSameFilter(group.settings, after)) return undefined;
    return { dropsPassed: true, ...this.linksOf(group) };
  }

  /** Returns undefined if no event is missed. */
  planReplay(group: ConsumerGroup): LedgerChange | undefined {
    const starts = missedSpansOf(group.ledger).map(({ ranges }) => ranges[0]?.[0] ?? 1);
    if (starts.length === 0) return undefined;
    const rewindTo = Math.max(Math.min(...starts), this.passed.passedBy(group)[0]) - 1;
    const keep = { ...patternsOf(group.settings.filter), ...this.linksOf(group) };
    return { keep, missed: 'reopen', rewindTo };
  }

  /** Searches briefly for a passed event that only the new filter selects. Returns undefined if there is none. */
  private async findMissed(
    group: ConsumerGroup,
    filter: StoredFilter,
    newKinds?: NewKinds,
  ): Promise<{ readonly found: Found; readonly span: LedgerSpan } | undefined> {
    const before = group.settings.filter;
    const wider = hasLooserTerms(filter, before) ? wholeFilter(filter) : patternsWithout(filter, before);
    const added = wider && newKinds ? patternsWithout(wider, { ...newKinds, matchDotted: true }) : wider;
    if (added === undefined) return undefined;
    const whole: SpanFilter = { ...otherTermsOf(filter), ...added };
    const isWhole = !haveSameTerms(before, filter);
    const except = isWhole ? { ...wholeFilter(before), ...this.linksOf(group) } : patternsOf(before);
    const ledger = isWhole ? group.ledger && withTerms(group.ledger, before) : group.ledger;
    const range = this.passed.passedBy(group);
    const earlier = withEntries(ledger, [{ outcome: 'settled', patterns: except, ranges: [range] }]);
    const open = withOutcome(groupFilter(whole), earlier, 'open');
    const found = await this.passed.findFirst(open, range, LIMITS.backlogWaitMs);
    if (found.first > range[1]) return undefined;
    const filters = { patterns: isWhole ? whole : added, except };
    return { found, span: { outcome: 'missed', ...filters, ranges: [[found.first, range[1]]] } };
  }

  /**
   * If a change is not recorded, the spans without terms take the new ones. Searches briefly for a passed event that
   * they would then cover for the first time, even in a namespace that the new filter lacks.
   */
  private async findWronglyCovered(group: ConsumerGroup, filter: StoredFilter): Promise<Found | undefined> {
    const before = group.settings.filter;
    if (!hasLooserTerms(filter, before)) return undefined;
    const stored = spansOf(group.ledger?.entries ?? []).flatMap(({ patterns }) => patterns ?? []);
    const all = [patternsOf(before), ...stored.filter((patterns) => !isWholeFilter(patterns))];
    const range = this.passed.passedBy(group);
    for (const patterns of all) {
      const wasCovered = selectedBy({ ...otherTermsOf(before), ...patterns });
      const covered = groupFilter({ ...otherTermsOf(filter), ...patterns });
      const waitMs = LIMITS.backlogWaitMs / all.length;
      const found = await this.passed.findFirst(covered, range, waitMs, (event) => !wasCovered(event));
      if (found.first <= range[1]) return found;
    }
    return undefined;
  }

  private linksOf(group: ConsumerGroup): { links: SeenLinks } | undefined {
    if (!hasTags(group.settings.filter)) return undefined;
    return { links: linksSeenBy(group, this.passed.linkIndex) };
  }

  private savingRoom(group: ConsumerGroup, change: LedgerChange): LedgerChange {
    const keep = change.keep && { keep: { ...change.keep, ...this.linksOf(group) } };
    return { ...change, ...keep, savesRoom: true };
  }

  private isFull({ ledger, settings, webhook }: ConsumerGroup, filter: StoredFilter): boolean {
    if (ledger === undefined) return false;
    const grows = webhook === undefined && !haveSameTerms(settings.filter, filter);
    return isLedgerFull(withRoom(grows ? withTerms(ledger, settings.filter) : ledger));
  }
}

/** Whether a filter provably selects every event that `other` does. */
function includesFilter(filter: StoredFilter, other: StoredFilter): boolean {
  const hasNamespaces = patternsOf(filter).globs.some(isDefaultGlob) || patternsWithout(other, filter) === undefined;
  return hasNamespaces && !hasLooserTerms(other, filter);
}

/** Whether a filter can select more events than `before` in the same namespaces. If not, they need no search. */
function hasLooserTerms(filter: StoredFilter, before: StoredFilter): boolean {
  const { exclude, types, tags = [], where } = filter;
  if (!haveSameTerms({ ...before, exclude, types, tags, where }, filter)) return true;
  const lacks = (terms: readonly string[], wanted: readonly string[] = []): boolean =>
    wanted.some((term) => !terms.includes(term));
  const hasMoreTypes = before.types.length > 0 && (types.length === 0 || lacks(before.types, types));
  return hasMoreTypes || lacks(exclude, before.exclude) || lacks(tags, before.tags) || lacks(where, before.where);
}

/**
 * Whether new rules could change the ordering key of deferred events. A cursor is valid only for the key under which
 * its events were deferred.
 */
function regroupsCursors({ settings, deferred = [] }: ConsumerGroup, { orderBy }: GroupSettings): boolean {
  if (areSameRules(settings.orderBy, orderBy)) return false;
  const keys = deferred.map(([key]) => key);
  // A hashed key does not reveal which templates it matches, so any change to the rules could affect it.
  return hasHashes(deferred) || findRegroupedKey(keys, settings.orderBy, orderBy) !== undefined;
}

/**
 * Whether all progress must move to the ledger, for one of two reasons. A cursor is valid only under the queues for
 * which it was written. And a feed with queues skips the settled ranges, so it relies on no key having a settled event
 * after an unsettled one. That holds only if the consumer group already has queues and keeps its order.
 */
function regroupsQueues(group: ConsumerGroup, after: GroupSettings): boolean {
  const before = group.settings;
  if (!hasQueues(before)) return hasQueues(after);
  if (!haveSameOrder(before, after)) return true;
  return !haveSameQueues(before, after) && !Cursors.of(group).isEmpty;
}

function haveSameFilter(one: GroupSettings, other: GroupSettings): boolean {
  return JSON.stringify(one.filter) === JSON.stringify(other.filter);
}

function haveSameOrder(one: GroupSettings, other: GroupSettings): boolean {
  return one.order === other.order && one.holdOnPark === other.holdOnPark && areSameRules(one.orderBy, other.orderBy);
}

/** The order includes the queues, but not their limits. */
export function haveSameFilterAndOrder(one: GroupSettings, other: GroupSettings): boolean {
  return haveSameFilter(one, other) && haveSameOrder(one, other) && haveSameQueues(one, other);
}
