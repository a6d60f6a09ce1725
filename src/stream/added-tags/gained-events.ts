import { runSliced, type TimeSlices } from '../../async/index.js';
import type { Work } from '../../base/index.js';
import type { Filter } from '../../codecs/index.js';
import { type Event, matchesItems } from '../../event/index.js';
import type { StreamGroup } from '../base/stream-group.js';
import { decodeLinks, type EventIndex, eventsAt, type Links, withAdded } from '../event-index/index.js';

/** Finds a retained event after a counter that matches a filter only through added tags. It needs no index. */
export async function findGained(
  { group, index }: { readonly group: StreamGroup; readonly index: EventIndex },
  filter: Filter,
  afterCounter: number,
  slices: TimeSlices,
): Promise<Event | undefined> {
  const wanted = new Set(filter.items?.flatMap(({ tags }) => tags));
  if (wanted.size === 0) return undefined;
  for await (const { payload } of index.links.records(afterCounter + 1, group.state.machine.lastCounter)) {
    const links = decodeLinks(payload, (counter) => counter > afterCounter);
    const counters = [...links].filter(([, tags]) => tags.some((tag) => wanted.has(tag))).map(([counter]) => counter);
    for await (const { events } of eventsAt(group, counters, slices)) {
      const gained = await runSliced(slices, firstGained(events, links, filter));
      if (gained !== undefined) return gained;
    }
    if (slices.isDue) await slices.next();
  }
  return undefined;
}

function* firstGained(events: readonly Event[], links: Links, filter: Filter): Work<Event | undefined> {
  const { namespaces, items = [], condition } = filter;
  for (const event of events) {
    yield;
    if (!namespaces.matches(event.namespace) || matchesItems(items, event)) continue;
    if (condition && (yield* condition(withAdded(event, links.get(event.id.counter))))) return event;
  }
  return undefined;
}
