import { runSliced, type TimeSlices } from '../../async/index.ts';
import type { Work } from '../../base/index.ts';
import { compileStoredFilter, type Filter } from '../../codecs/index.ts';
import { type Event, matchesItems } from '../../event/index.ts';
import { type ConsumerGroup, linkHeaderOf } from '../../state-machines/stream/index.ts';
import { firstOf, type StreamGroup } from '../base/stream-group.ts';
import { outcomesIn } from '../consumers/base/ledger-filter.ts';
import { EventSet } from '../consumers/base/tally.ts';
import { decodeLinks, type EventIndex, eventsAt, type Links, withAdded } from '../event-index/index.ts';

/**
 * Finds a retained scheduled event that matches a filter only through tags that were added before cluster version 10.
 * Its due copy may lack them, so consumers would skip it. The search needs no index. `start` is a counter, or the
 * consumer group that is to get the filter. The events that it has settled, or skips already, then do not count.
 */
export async function findGained(
  { group, index }: { readonly group: StreamGroup; readonly index: EventIndex },
  filter: Filter,
  start: number | ConsumerGroup,
  slices: TimeSlices,
): Promise<Event | undefined> {
  const wanted = new Set(filter.items?.flatMap(({ tags }) => tags));
  if (wanted.size === 0) return undefined;
  const { lastCounter } = group.state.machine;
  const isNew = typeof start === 'number';
  const open = isNew
    ? new EventSet([[start + 1, lastCounter]], lastCounter)
    : EventSet.unsettled(start, firstOf(group).firstCounter, lastCounter);
  const outcomeOf = outcomesIn(isNew ? undefined : start.ledger);
  const stored = isNew ? undefined : compileStoredFilter(start.settings.filter);
  const [[first] = [lastCounter + 1]] = open.extent;
  for await (const { payload } of index.links.records(first, lastCounter)) {
    if (slices.isDue) await slices.next();
    // The other formats exist only from cluster version 10, whose leaders also link due copies.
    if (linkHeaderOf(payload).passedBy !== 'anybody') continue;
    const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
    if (![...wanted].some((tag) => bytes.includes(tag))) continue;
    const links = decodeLinks(payload, (counter) => counter >= first);
    const counters = [...links].filter(([, tags]) => tags.some((tag) => wanted.has(tag))).map(([counter]) => counter);
    for await (const { events } of eventsAt(group, counters, slices)) {
      const pending = events.filter(
        (event) => event.deliverAt !== undefined && open.has(event) && outcomeOf(event) === 'open',
      );
      const gained = await runSliced(slices, firstGained(pending, links, filter, stored));
      if (gained !== undefined) return gained;
    }
  }
  return undefined;
}

function* firstGained(
  events: readonly Event[],
  links: Links,
  filter: Filter,
  stored?: Filter,
): Work<Event | undefined> {
  for (const event of events) {
    yield;
    if (!lacksTags(event, filter)) continue;
    const skipping = stored && lacksTags(event, stored) ? stored : undefined;
    withAdded(event, links.get(event.id.counter));
    if (skipping?.condition && (yield* skipping.condition(event))) continue;
    if (filter.condition && (yield* filter.condition(event))) return event;
  }
  return undefined;
}

function lacksTags(event: Event, { namespaces, items }: Filter): boolean {
  return items !== undefined && namespaces.matches(event.namespace) && !matchesItems(items, event);
}
