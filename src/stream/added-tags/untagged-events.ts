import { runSliced } from '../../async/index.ts';
import { LIMITS, logIndex } from '../../base/index.ts';
import { type Event, sizeOf } from '../../event/index.ts';
import type { LogMatches } from '../base/ports.ts';
import { firstOf, indexKeptFrom, retryIfOvertaken, type StreamGroup } from '../base/stream-group.ts';
import { type EventIndex, hasTagNamed, Search, type UntaggedTerms } from '../event-index/index.ts';
import { selected } from '../lookup/selected.ts';

export interface UntaggedRequest extends UntaggedTerms {
  readonly afterCounter: number;
  /** Ends the page after reading this much without a match, as when the index's keys also list other events. */
  readonly wastedBytesMax?: number;
}

export interface UntaggedPage {
  readonly events: readonly Event[];
  /** The `afterCounter` of the next page, or undefined if this is the last. Even an empty page may have a successor. */
  readonly nextAfter: number | undefined;
}

/**
 * Returns the first applied events that match a query and have no tag of a name, counting added tags. A page ends early
 * once the examined events fill one read, which limits its cost if the index cannot skip the tagged ones.
 */
export function untaggedEvents(group: StreamGroup, index: EventIndex, request: UntaggedRequest): Promise<UntaggedPage> {
  const { query, tagName, limit, slices, wastedBytesMax = Number.POSITIVE_INFINITY } = request;
  return retryIfOvertaken(group, async () => {
    const after = Math.max(request.afterCounter, firstOf(group).firstCounter - 1);
    const events: Event[] = [];
    let [bytes, wastedBytes] = [0, 0];
    for await (const found of candidates(group, index, { ...request, afterCounter: after })) {
      const before = events.length;
      for (const event of await runSliced(slices, selected(found, query, after))) {
        // The data would keep the event's whole record in memory.
        if (!hasTagNamed(event.tags, tagName)) events.push({ ...event, data: Buffer.from(event.data) });
        bytes += sizeOf(event);
        if (events.length >= limit || bytes >= LIMITS.readChunkBytes) return { events, nextAfter: event.id.counter };
      }
      if (events.length === before) wastedBytes += stepBytesOf(found);
      const last = found.kind === 'records' ? found.records.at(-1) : undefined;
      if (wastedBytes > wastedBytesMax && last !== undefined)
        return { events, nextAfter: last.firstCounter + last.eventCount - 1 };
    }
    return { events, nextAfter: undefined };
  });
}

/** The record at which a search after a counter starts. Only a position within the log needs a read. */
export async function indexAfter(group: StreamGroup, afterCounter: number): Promise<number> {
  const first = firstOf(group);
  if (afterCounter < first.firstCounter) return first.index + 1;
  return (await indexKeptFrom(group, afterCounter + 1)) ?? group.state.appliedIndex + 1;
}

/** Even the smallest step of a search costs about as much as reading this much of the log. */
const STEP_BYTES = 8 * 1024;

export function stepBytesOf(found: LogMatches): number {
  if (found.kind === 'events') return STEP_BYTES + found.bytes;
  return found.records.reduce((sum, { bytes }) => sum + bytes.byteLength, STEP_BYTES);
}

async function* candidates(
  group: StreamGroup,
  index: EventIndex,
  request: UntaggedRequest,
): AsyncGenerator<LogMatches> {
  const { query, afterCounter, limit, slices } = request;
  const to = group.state.appliedIndex;
  const search = new Search(index, query, { afterCounter, limit, slices, withAddedTags: true });
  for (let from = await indexAfter(group, afterCounter); from <= to;) {
    const span = { from, to };
    const found = await index.query(to, (view) => view.untaggedRecords(request, span), slices);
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
