/** Finds the newest events of namespaces in id order, by testing each matching event against its name's last id. */
import { runSliced } from '../../async/index.ts';
import { counter, type LogIndex, logIndex, type Work } from '../../base/index.ts';
import { openingStoredBatch, positionsOf, selectingEvents } from '../../codecs/index.ts';
import { type LogMatches, onlyNames, type Stream } from '../../stream/index.ts';
import { batchesIn } from './read-range.ts';
import type { ReadRange } from './read-request.ts';
import type { Reader } from './read-resources.ts';

/** The counters between `afterCounter` and `beforeCounter`, exclusive. */
export type CounterBounds = Pick<ReadRange, 'afterCounter' | 'beforeCounter'>;

/** Counters, and a range of records that contains them. */
export type Stretch = CounterBounds & Pick<ReadRange, 'first' | 'last'>;

interface Walk {
  readonly stretch: Stretch;
  readonly backwards: boolean;
  /** The number of events to test. */
  readonly events: number;
}

interface Candidate {
  readonly counter: number;
  readonly namespace: string;
}

/** A walk ends after scanning this many bytes per event that it was to test, so that a listing gets its turn. */
const SCANNED_BYTES_PER_EVENT = 16 * 1024;

/** Returns the newest events among the next ones of a stretch, in the order of the walk, and the rest of it. */
export async function walkLatest(
  stream: Stream,
  range: ReadRange,
  reader: Reader,
  walk: Walk,
): Promise<{ readonly counters: number[]; readonly rest: Stretch | undefined }> {
  const { candidates, oldest, rest } = await reader.step(() => candidatesOf(stream, range, reader, walk));
  const names = new Set(candidates.map(({ namespace }) => namespace));
  // Older records cannot replace these events, so most runs of the index need no lookup in a backward walk.
  const listing = { namespaces: onlyNames(names), after: '', range: { ...range, first: oldest } };
  const newest = new Set<number>();
  if (names.size > 0) for await (const { last } of stream.namespaces(listing, reader)) newest.add(last.counter);
  return {
    counters: candidates.map((each) => each.counter).filter((each) => newest.has(each)),
    rest: rest.first <= rest.last ? rest : undefined,
  };
}

/** No candidate precedes the record `oldest`. */
async function candidatesOf(
  stream: Stream,
  range: ReadRange,
  reader: Reader,
  { stretch, backwards, events }: Walk,
): Promise<{ candidates: Candidate[]; oldest: LogIndex; rest: Stretch }> {
  const rest = { ...(await narrowed(stream, stretch)) };
  let oldest = rest.first;
  const search = stream.search(range.filter, { backwards, limit: events, slices: reader });
  const candidates: Candidate[] = [];
  for (let scanned = 0; rest.first <= rest.last && scanned < events * SCANNED_BYTES_PER_EVENT;) {
    if (reader.isDue) await reader.next();
    const found = await search.next(rest.first, rest.last);
    if (backwards) oldest = found.through;
    await runSliced(reader, collecting(found, range, { stretch: rest, backwards, events }, candidates));
    if (candidates.length === events) break;
    if (backwards) rest.last = logIndex(found.through - 1);
    else rest.first = logIndex(found.through + 1);
    scanned += found.kind === 'events' ? found.bytes : found.records.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }
  const passed = candidates.at(-1);
  if (passed !== undefined) rest[backwards ? 'beforeCounter' : 'afterCounter'] = passed.counter;
  return { candidates, oldest, rest };
}

/** Leaves out the records that retention has removed, and those that lie outside the counters. */
async function narrowed(stream: Stream, { first, last, afterCounter, beforeCounter }: Stretch): Promise<Stretch> {
  const indexOf = async (bound: number): Promise<number | undefined> =>
    bound > 0 && bound < stream.state.nextCounter ? (await stream.events.locate(counter(bound)))?.index : undefined;
  return {
    first: logIndex(Math.max(first, (await indexOf(afterCounter)) ?? 0, stream.first.index + 1)),
    last: logIndex(Math.min(last, (await indexOf(beforeCounter)) ?? last)),
    afterCounter,
    beforeCounter,
  };
}

/** Adds the events of one step of a search, until there are enough. The filter's condition is tested later. */
function* collecting(found: LogMatches, range: ReadRange, walk: Walk, candidates: Candidate[]): Work<void> {
  const { afterCounter, beforeCounter } = walk.stretch;
  const ordered = <Item>(items: readonly Item[]): readonly Item[] => (walk.backwards ? items.toReversed() : items);
  const fills = (each: number, namespace = ''): boolean =>
    each > afterCounter && each < beforeCounter && candidates.push({ counter: each, namespace }) === walk.events;
  if (found.kind === 'events') {
    for (const { id, namespace } of ordered(found.events)) if (fills(id.counter, namespace)) return;
    return;
  }
  const filter = { ...range.filter, condition: undefined };
  for (const record of ordered(found.records))
    for (const batch of ordered(batchesIn(range, record))) {
      const { baseCounter, count } = batch.header;
      if (count === 0) continue;
      const body = yield* openingStoredBatch(batch);
      const selection = yield* selectingEvents(batch, filter, afterCounter, beforeCounter, body);
      for (const position of ordered([...positionsOf(selection, count)]))
        if (fills(baseCounter + position, body.namespaces[body.namespaceIndexOf(position)])) return;
      yield;
    }
}
