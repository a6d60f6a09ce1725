import type { Work } from '../../base/index.js';
import { type Event, NAME_END } from '../../event/index.js';
import {
  batchesOf,
  compileStoredFilter,
  eventIn,
  type Filter,
  type FilterTerms,
  openingStoredBatch,
  positionsOf,
  selectingEvents,
} from '../../wire/index.js';
import type { LogMatches } from '../ports.js';

/** Compiles a consumer group's filter, optionally narrowed to one namespace. */
export function groupFilter(terms: FilterTerms, only?: string): Filter {
  const filter = compileStoredFilter(terms);
  if (only === undefined) return filter;
  const isWanted = filter.namespaces.matches(only);
  const matches = (name: string): boolean => isWanted && name === only;
  return { ...filter, namespaces: { prefixes: [only + NAME_END], names: [only], matches } };
}

/** The events behind a counter that a filter selects, in order. */
export function selected(found: LogMatches, filter: Filter, afterCounter: number): Work<Event[]> {
  return selectedAs((event) => event, found, filter, afterCounter);
}

/** The same, each as `keep` makes it. */
export function* selectedAs<Kept>(
  keep: (event: Event) => Kept,
  found: LogMatches,
  filter: Filter,
  afterCounter: number,
): Work<Kept[]> {
  if (found.kind !== 'records') return (yield* selectedOfEvents(found.events, filter, afterCounter)).map(keep);
  const kept: Kept[] = [];
  for (const batch of found.records.flatMap((record) => (record.kind === 'events' ? batchesOf(record) : []))) {
    const body = yield* openingStoredBatch(batch);
    const selection = yield* selectingEvents(batch, filter, afterCounter, Number.POSITIVE_INFINITY, body);
    for (const position of positionsOf(selection, body.count)) {
      kept.push(keep(eventIn(batch, body, position)));
      if (kept.length % EVENTS_AT_ONCE === 0) yield;
    }
  }
  return kept;
}

const EVENTS_AT_ONCE = 512;

function* selectedOfEvents(events: readonly Event[], { condition }: Filter, afterCounter: number): Work<Event[]> {
  const wanted: Event[] = [];
  for (const event of events) {
    if (event.id.counter > afterCounter && (condition === undefined || (yield* condition(event)))) wanted.push(event);
    if (condition !== undefined) yield;
  }
  return wanted;
}
