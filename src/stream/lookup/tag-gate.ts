import type { Waiter } from '../../async/index.ts';
import { FlotillaError } from '../../base/index.ts';
import type { BodyReader } from '../../codecs/index.ts';
import {
  accountsFor,
  type DerivedTag,
  deliveredNamespace,
  formatEventId,
  isDueNamespace,
  type MarkedFields,
  matchesItem,
  matchesItems,
  narrowed,
  type Query,
  type TagRule,
  tagNameOf,
} from '../../event/index.ts';
import type { UntaggedTest } from '../../state-machines/stream/index.ts';
import type { LinkReader } from '../event-index/index.ts';
import type { LinkTurns } from './link-turns.ts';
import { markedFieldsOf, type TagWatch, type TagWatches, type UntaggedEvent } from './tag-watches.ts';

/** What a caller states about derived tags. See `DerivedTag` in event.proto. */
export interface TagTerms {
  readonly derivedTags?: readonly DerivedTag[] | undefined;
  readonly allowUntagged?: boolean | undefined;
  /** The recorded tags of these templates do not count. */
  readonly checkedTemplates?: readonly string[] | undefined;
}

export interface TagSource {
  readonly watches: TagWatches;
  readonly links: LinkReader;
  readonly turns: LinkTurns;
}

interface GateTest extends UntaggedTest {
  readonly watch: TagWatch;
  readonly namespaces: Query['namespaces'];
  /** Undefined if the rule is a recorded one. */
  readonly own: DerivedTag | undefined;
  /** No scheduled event up to this counter was in the way, when this was the last link. */
  cleared?: { readonly through: number; readonly linkIndex: number };
}

/** An event that a selection could miss. */
export interface Blocker {
  readonly event: UntaggedEvent;
  readonly rule: TagRule;
  /** Whether the caller has said that it derives the tag, and so can repair the event. */
  readonly isOwn: boolean;
}

/**
 * Stops one selection at the events that it could match once they have their derived tags (ADR 45). If
 * `/bookings/{id}/booked` derives `room`, a booking without that tag stops a selection of `room:attic`, unless the
 * selection's namespaces, types or other tags rule the booking out.
 */
export class TagGate {
  private readonly source: TagSource;
  private readonly query: Query;
  private readonly terms: TagTerms;
  private known: { readonly recorded: unknown; readonly tests: readonly GateTest[] } | undefined;

  constructor(source: TagSource, query: Query, terms: TagTerms) {
    this.source = source;
    this.query = query;
    this.terms = terms;
  }

  /** The caller's own rules come first, so that it repairs what it can. Throws INVALID_ARGUMENT for an invalid one. */
  get tests(): readonly GateTest[] {
    const recorded = this.terms.allowUntagged ? undefined : this.source.watches.recorded;
    if (this.known !== undefined && this.known.recorded === recorded) return this.known.tests;
    const { derivedTags = [], checkedTemplates = [] } = this.terms;
    const tests = derivedTags.map((own) => this.testOf({ ...own, version: own.version || 1 }, own));
    const names = new Set(this.query.items?.flatMap(({ tags }) => tags.map(tagNameOf)));
    for (const rule of new Set([...names].flatMap((name) => recorded?.rulesFor(name) ?? []))) {
      const { template, name } = rule;
      if (checkedTemplates.includes(template) || !mayOverlap(rule, this.query)) continue;
      if (!derivedTags.some((own) => own.template === template && own.name === name)) tests.push(this.testOf(rule));
    }
    this.known = { recorded, tests };
    return tests;
  }

  /**
   * Finds the oldest blocking event after a counter and up to another, which must be applied. A scheduled event counts
   * from `scheduledAfter` on.
   */
  async first(after: number, through: number, waiter: Waiter, scheduledAfter = after): Promise<Blocker | undefined> {
    const { tests } = this;
    if (tests.length === 0 || scheduledAfter >= through) return undefined;
    await this.source.watches.update(
      tests.map(({ watch }) => watch),
      waiter,
    );
    let blocker: Blocker | undefined;
    for (const test of tests) {
      const { watch, rule, own } = test;
      if (watch.events.length === 0 && watch.through >= through) continue;
      const linkIndex = this.source.links.appliedIndex;
      const cleared = test.cleared?.linkIndex === linkIndex ? Math.min(after, test.cleared.through) : 0;
      const last = (blocker?.event.id.counter ?? through + 1) - 1;
      const event = await this.firstOf(test, after, last, Math.max(scheduledAfter, cleared));
      if (scheduledAfter === 0) test.cleared = { through: (event?.id.counter ?? last + 1) - 1, linkIndex };
      if (event !== undefined) blocker = { event, rule, isOwn: own !== undefined };
    }
    return blocker;
  }

  /** Whether a new batch has an event, or the due copy of one, that may block the selection. */
  stopsAt(body: BodyReader): boolean {
    const { tests } = this;
    for (let position = 0; tests.length > 0 && position < body.count; position++) {
      const stored = markedFieldsOf(body, position);
      const event = isDueNamespace(stored.namespace)
        ? { ...stored, namespace: deliveredNamespace(stored.namespace) }
        : stored;
      if (tests.some((test) => test.rule.isUnmetBy(event) && test.mayMatch(event))) return true;
    }
    return false;
  }

  private async firstOf(
    test: GateTest,
    from: number,
    through: number,
    scheduledAfter: number,
  ): Promise<UntaggedEvent | undefined> {
    const { watch, rule, own } = test;
    // The caller's check may have relied on a link that this replica lacks.
    const checked = own !== undefined && own.linkIndex <= this.source.links.appliedIndex ? own.checkedCounter : 0;
    const after = Math.max(scheduledAfter, checked);
    const blocks = (event: UntaggedEvent): boolean =>
      event.id.counter > after &&
      event.id.counter <= through &&
      (event.id.counter > from || event.deliverAt !== undefined) &&
      test.mayMatch(event);
    const listed = watch.events.find(blocks);
    if (listed !== undefined || Math.max(after, watch.through) >= through) return listed;
    const query = { namespaces: narrowed(rule.namespaces, test.namespaces) };
    for await (const events of this.source.watches.pages(rule, query, Math.max(after, watch.through), PAGE_EVENTS)) {
      const found = events.find(blocks);
      if (found !== undefined || (events.at(-1)?.id.counter ?? 0) >= through) return found;
    }
    return undefined;
  }

  private testOf(
    { template, name, version }: Pick<TagRule, 'template' | 'name' | 'version'>,
    own?: DerivedTag,
  ): GateTest {
    const watch = this.source.watches.watchOf(template, name, version);
    const { rule } = watch;
    const { query } = this;
    return { watch, rule, own, namespaces: query.namespaces, mayMatch: (event) => mayGain(query, event, version) };
  }
}

const PAGE_EVENTS = 16;

export function selectsTags({ items }: Query): boolean {
  return items?.some(({ tags }) => tags.length > 0) === true;
}

export function describeBlocker({ event, rule }: Blocker): string {
  const id = formatEventId(event.id);
  return `event ${id} of ${rule.template} may lack the tag "${rule.name}" that its definition derives`;
}

/** `effect` says what the refusal means for the call, such as "nothing was erased". */
export function refusalAt(blocker: Blocker, effect: string): FlotillaError {
  const message = `${describeBlocker(blocker)}, so selecting by tags could miss it; ${effect}`;
  if (blocker.isOwn) return new FlotillaError('CONDITION_FAILED', message, { reason: 'UNTAGGED_EVENTS' });
  return new FlotillaError(
    'MIGRATION_NEEDED',
    `${message}. A typed writer or worker that may read and append there adds the tag; if none does, run migrate()`,
  );
}

/** Whether the query does not match the event, but would with other values for the tags that are in doubt. */
function mayGain({ namespaces, items = [] }: Query, event: MarkedFields, version: number): boolean {
  if (!namespaces.matches(event.namespace) || matchesItems(items, event)) return false;
  const isSettled = (tag: string): boolean => tagNameOf(tag) === '' || accountsFor(event, tagNameOf(tag), version);
  return items.some((item) => matchesItem({ ...item, tags: item.tags.filter(isSettled) }, event));
}

function mayOverlap({ template }: TagRule, { namespaces }: Query): boolean {
  const [start = ''] = template.split('*', 1);
  return namespaces.prefixes.some((prefix) => prefix.startsWith(start) || start.startsWith(prefix));
}
