import type { Work } from '../../base/index.js';
import {
  ANY_NAMESPACE,
  canonicalTags,
  type Event,
  NAME_END,
  type NamespaceFilter,
  narrowed,
  type Ordering,
  tagOfKey,
} from '../../event/index.js';
import type { ConsumerGroup } from '../../machine/stream/index.js';
import {
  batchesOf,
  compileStoredFilter,
  eventIn,
  type FilterTerms,
  openingStoredBatch,
  positionsOf,
  selectingEvents,
} from '../../wire/index.js';
import type { LogMatches } from '../base/ports.js';
import { withOutcome } from '../consumers/ledger-filter.js';
import { type GroupFilter, type QueuedEvent, withDueCopies } from './due-copies.js';

export function groupFilter(terms: FilterTerms): GroupFilter {
  return withDueCopies(compileStoredFilter(terms));
}

/** The events that a consumer group delivers, unless its progress has settled them. */
export function openFilter({ settings, ledger }: ConsumerGroup): GroupFilter {
  return withOutcome(groupFilter(settings.filter), ledger, 'open');
}

/** Narrows a consumer group's filter to the events of one ordering key. */
export function keyFilter({ settings, ledger }: ConsumerGroup, ordering: Ordering, key: string): GroupFilter {
  const filter = compileStoredFilter(settings.filter);
  const tag = tagOfKey(key);
  const { items = [{ namespaces: ANY_NAMESPACE, types: [], tags: [] }] } = filter;
  const candidates = withDueCopies(
    tag === undefined
      ? { ...filter, namespaces: narrowed(filter.namespaces, namespacesOfKey(key, ordering)) }
      : { ...filter, items: items.map((item) => ({ ...item, tags: canonicalTags([...item.tags, tag]) })) },
  );
  const view = (stored: Event): QueuedEvent | undefined => {
    const event = viewed(stored, candidates);
    return event !== undefined && ordering.keyOf(event) === key ? event : undefined;
  };
  return withOutcome({ ...candidates, view }, ledger, 'open');
}

function namespacesOfKey(key: string, { hasRules }: Ordering): NamespaceFilter {
  if (!hasRules) return { prefixes: [key + NAME_END], names: [key], matches: (name) => name === key };
  return { prefixes: [key + NAME_END, `${key}/`], matches: (name) => name === key || name.startsWith(`${key}/`) };
}

/** Returns the events after a counter that match a filter, in order. */
export function selected(found: LogMatches, filter: GroupFilter, afterCounter: number): Work<Event[]> {
  return selectedAs((event) => event, found, filter, afterCounter);
}

/** Like {@link selected}, but maps each event through `keep`. */
export function* selectedAs<Kept>(
  keep: (event: QueuedEvent) => Kept,
  found: LogMatches,
  filter: GroupFilter,
  afterCounter: number,
): Work<Kept[]> {
  if (found.kind !== 'records') return (yield* selectedOfEvents(found.events, filter, afterCounter)).map(keep);
  const kept: Kept[] = [];
  let decoded = 0;
  for (const batch of found.records.flatMap((record) => (record.kind === 'events' ? batchesOf(record) : []))) {
    const body = yield* openingStoredBatch(batch);
    const selection = yield* selectingEvents(batch, filter, afterCounter, Number.POSITIVE_INFINITY, body);
    for (const position of positionsOf(selection, body.count)) {
      const event = viewed(eventIn(batch, body, position), filter);
      if (event !== undefined) kept.push(keep(event));
      if (++decoded % EVENTS_AT_ONCE === 0) yield;
    }
  }
  return kept;
}

const EVENTS_AT_ONCE = 512;

export function viewed(stored: Event, { view }: GroupFilter): QueuedEvent | undefined {
  return view === undefined ? stored : view(stored);
}

function* selectedOfEvents(events: readonly Event[], filter: GroupFilter, afterCounter: number): Work<Event[]> {
  const { condition } = filter;
  const wanted: Event[] = [];
  for (const event of events) {
    const matches = event.id.counter > afterCounter && (condition === undefined || (yield* condition(event)));
    const queued = matches ? viewed(event, filter) : undefined;
    if (queued !== undefined) wanted.push(queued);
    if (condition !== undefined) yield;
  }
  return wanted;
}
