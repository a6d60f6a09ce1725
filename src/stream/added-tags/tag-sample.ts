import { runSliced } from '../../async/index.ts';
import { LIMITS, logIndex } from '../../base/index.ts';
import { type Event, sizeOf } from '../../event/index.ts';
import { firstOf, retryIfOvertaken, type StreamGroup } from '../base/stream-group.ts';
import { type EventIndex, Search } from '../event-index/index.ts';
import { selected } from '../lookup/selected.ts';
import { indexAfter, stepBytesOf, type UntaggedPage, type UntaggedRequest } from './untagged-events.ts';

interface SampledStream {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  untagged(request: UntaggedRequest): Promise<UntaggedPage>;
}

interface SampleRequest extends Omit<UntaggedRequest, 'limit' | 'wastedBytesMax'> {
  /** Adds the query's oldest and newest events, whose tags may have outdated values. */
  readonly withEnds: boolean;
}

interface Sample {
  readonly events: readonly Event[];
  readonly hasMore: boolean;
  readonly isUnindexed: boolean;
}

/** Returns a page of a query's events without a tag. Its cost does not depend on the length of the log. */
export function sampleTag(stream: SampledStream, request: SampleRequest): Promise<Sample> {
  return retryIfOvertaken(stream.group, async () => {
    const limits = { limit: LIMITS.untaggedEvents, wastedBytesMax: LIMITS.tagSearchBytes };
    const page = (await canSearch(stream, request)) ? await stream.untagged({ ...limits, ...request }) : undefined;
    const found = [...(page?.events ?? [])];
    for (const backwards of request.withEnds ? [false, true] : [])
      if (bytesOf(found) < LIMITS.readChunkBytes) found.push(...(await eventsAtEnd(stream, request, backwards)));
    const distinct = [...new Map(found.map((event) => [event.id.counter, event])).values()];
    const events = distinct.sort((left, right) => left.id.counter - right.id.counter);
    return { events, hasMore: page?.nextAfter !== undefined, isUnindexed: page === undefined };
  });
}

/** False if a search would scan many records, because the index is unavailable. */
async function canSearch({ group, index }: SampledStream, { afterCounter, slices }: SampleRequest): Promise<boolean> {
  const to = group.state.appliedIndex;
  const isIndexed = await index.query(to, () => true, slices);
  return isIndexed ?? index.isShort({ from: await indexAfter(group, afterCounter), to });
}

async function eventsAtEnd(
  { group, index }: SampledStream,
  { query, slices }: SampleRequest,
  backwards: boolean,
): Promise<Event[]> {
  const limit = LIMITS.tagValueSamples;
  const first = firstOf(group);
  const afterCounter = first.firstCounter - 1;
  const search = new Search(index, query, { withAddedTags: true, backwards, afterCounter, limit, slices });
  const events: Event[] = [];
  let to: number = group.state.machine.appliedIndex;
  let from = first.index + 1;
  for (let readBytes = 0; from <= to && readBytes < LIMITS.tagSearchBytes;) {
    const found = await search.next(logIndex(from), logIndex(to));
    const matches = await runSliced(slices, selected(found, query, afterCounter));
    for (const event of backwards ? matches.reverse() : matches) {
      // The data would keep the event's whole record in memory.
      events.push({ ...event, data: Buffer.from(event.data) });
      if (events.length === limit || bytesOf(events) >= LIMITS.readResponseBytes) return events;
    }
    readBytes += stepBytesOf(found);
    if (backwards) to = found.through - 1;
    else from = found.through + 1;
  }
  return events;
}

function bytesOf(events: readonly Event[]): number {
  return events.reduce((sum, event) => sum + sizeOf(event), 0);
}
