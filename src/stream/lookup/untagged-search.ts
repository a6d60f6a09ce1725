import { runSliced } from '../../async/index.ts';
import { LIMITS, logIndex } from '../../base/index.ts';
import { accountsFor, type Event, type MarkedFields, sizeOf, TAG_MARK_KEY } from '../../event/index.ts';
import type { LogMatches } from '../base/ports.ts';
import { firstOf, indexKeptFrom, retryIfOvertaken, type StreamGroup } from '../base/stream-group.ts';
import { type EventIndex, Search, type UntaggedTerms, withLinkEntries } from '../event-index/index.ts';
import { selected } from './selected.ts';

export interface UntaggedRequest extends UntaggedTerms {
  readonly afterCounter: number;
  /** The `tagsVersion` that the events must have. Default: 1. */
  readonly version?: number;
}

export type MarkedEvent = Event & MarkedFields;

export interface UntaggedPage {
  readonly events: readonly MarkedEvent[];
  /** The `afterCounter` of the next page, or undefined if this is the last. Even an empty page may have a successor. */
  readonly nextAfter: number | undefined;
}

export function withOwnMark(event: Event): MarkedEvent {
  const mark = event.metadata?.get(TAG_MARK_KEY);
  return mark === undefined ? event : { marks: [mark], ...event };
}

/**
 * Returns the first applied events that match a query and do not account for a tag name, counting their links. A page
 * ends early once the examined events fill one read, which limits its cost if the index cannot skip the tagged ones.
 */
export function untaggedEvents(group: StreamGroup, index: EventIndex, request: UntaggedRequest): Promise<UntaggedPage> {
  const { query, tagName, version = 1, limit, slices } = request;
  const isUntagged = (event: MarkedEvent): boolean => !accountsFor(event, tagName, version);
  return retryIfOvertaken(group, async () => {
    const after = Math.max(request.afterCounter, firstOf(group).firstCounter - 1);
    const events: MarkedEvent[] = [];
    let bytes = 0;
    for await (const found of candidates(group, index, { ...request, afterCounter: after })) {
      const matches = await runSliced(slices, selected(found, query, after));
      const suspects = matches.map(withOwnMark).filter(isUntagged);
      const first = suspects[0]?.id.counter ?? 1;
      const last = suspects.at(-1)?.id.counter ?? 0;
      const links = suspects.length === 0 ? undefined : await index.links.between(first, last, slices, undefined, true);
      for (const suspect of suspects) {
        const event = withLinkEntries(suspect, links?.get(suspect.id.counter));
        // The data would keep the event's whole record in memory.
        if (isUntagged(event)) events.push({ ...event, data: Buffer.from(event.data) });
        if (events.length >= limit) return { events, nextAfter: event.id.counter };
      }
      for (const event of matches) bytes += sizeOf(event);
      if (bytes >= LIMITS.readChunkBytes) return { events, nextAfter: matches.at(-1)?.id.counter };
    }
    return { events, nextAfter: undefined };
  });
}

/** The record at which a search after a counter starts. Only a position within the log needs a read. */
async function indexAfter(group: StreamGroup, afterCounter: number): Promise<number> {
  const first = firstOf(group);
  if (afterCounter < first.firstCounter) return first.index + 1;
  return (await indexKeptFrom(group, afterCounter + 1)) ?? group.state.appliedIndex + 1;
}

async function* candidates(
  group: StreamGroup,
  index: EventIndex,
  request: UntaggedRequest,
): AsyncGenerator<LogMatches> {
  const { query, afterCounter, version = 1, limit, slices } = request;
  const to = group.state.appliedIndex;
  const search = new Search(index, query, { afterCounter, limit, slices, withAddedTags: true });
  for (let from = await indexAfter(group, afterCounter); from <= to;) {
    const span = { from, to };
    // The index lists the names of an event's tags, but not their version.
    const found =
      version > 1 ? undefined : await index.query(to, (view) => view.untaggedRecords(request, span), slices);
    const { indexes, through = to } = found ?? {};
    for (const each of indexes ?? []) yield await search.scan({ from: each, to: each });
    while (indexes === undefined && from <= through) {
      const matches = await search.next(logIndex(from), logIndex(through));
      yield matches;
      from = matches.through + 1;
    }
    from = through + 1;
  }
}
