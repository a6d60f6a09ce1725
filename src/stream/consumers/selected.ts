import type { Work } from '../../base/index.js';
import type { Event } from '../../event/index.js';
import { batchesOf, eventIn, type Filter, openingStoredBatch, positionsOf, selectingEvents } from '../../wire/index.js';
import type { LogMatches } from '../ports.js';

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
  if (found.kind !== 'records') return (yield* selectedOfPacks(found, filter, afterCounter)).map(keep);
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

function* selectedOfPacks(
  found: Exclude<LogMatches, { readonly kind: 'records' }>,
  filter: Filter,
  afterCounter: number,
): Work<Event[]> {
  const events: Event[] = [];
  for (const pack of found.gathered) {
    for (const event of pack.events()) {
      const { namespaces, condition } = filter;
      const isWanted = event.id.counter > afterCounter && namespaces.matches(event.namespace);
      if (isWanted && (condition === undefined || (yield* condition(event)))) events.push(event);
      yield;
    }
  }
  return found.ordered ? events : events.sort((left, right) => left.id.counter - right.id.counter);
}
