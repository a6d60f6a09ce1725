import { advanced, counter, FlotillaError, LIMITS, type LogIndex, logIndex, type Work } from '../../base/index.js';
import type { NamespaceFilter } from '../../event/index.js';
import { inTurns, type NamedEvent, type Turns } from '../../stream/index.js';
import { batchesOf, type LogRecord, lastEventsOf, openingStoredBatch } from '../../wire/index.js';
import { type JointFilters, keysOf, type NamespaceIndexer, type Newest } from '../namespace-index/index.js';
import type { Segment } from '../segment/index.js';

/** So many sealed segments at most wait for their indexes before their records are read instead. */
const UNINDEXED_SEGMENTS = 4;

/** The end of the newest segment that has an index, among those that end up to `through`; 0: there is none. */
export function indexedThrough(segments: readonly Segment[], through: LogIndex): LogIndex {
  const sealed = segments.filter(({ isSealed, tail }) => isSealed && tail.index <= through);
  const newest = sealed.slice(-UNINDEXED_SEGMENTS);
  const indexed = newest.findLast(({ namespaces }) => namespaces.isPresent);
  const oldest = newest.length === UNINDEXED_SEGMENTS ? newest[0] : undefined;
  return (indexed ?? oldest)?.tail.index ?? logIndex(0);
}

interface SearchParts {
  readonly turns: Turns;
  readonly indexer: NamespaceIndexer | undefined;
  readonly jointFilters: JointFilters;
}

/** To ask the filters of so many segments costs less than to join them. */
const SEPARATE_FILTERS = 16;

/** See `StreamLog.newest`. `segments`: oldest first. */
export async function newestAmong(
  segments: readonly Segment[],
  question: { readonly wanted: NamespaceFilter; readonly afterCounter: number; readonly through: LogIndex },
  parts: SearchParts,
): Promise<NamedEvent | undefined> {
  const { wanted, afterCounter, through } = question;
  const keys = keysOf(wanted);
  for (const segment of segments.toReversed()) {
    if (segment.before.index >= through) continue;
    if (segment.tail.nextCounter - 1 <= afterCounter) break;
    if (segments.length > SEPARATE_FILTERS) segment.namespaces.join(parts.jointFilters);
    if (segment.namespaces.lacks(keys)) continue;
    const found = await newestIn(segment, wanted, afterCounter, parts);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** To read a segment that is no larger costs less than to wait for its index. */
const READ_BYTES_MAX = 128 * 1024;

/**
 * The newest event of a sealed segment, behind a counter, that has one of some namespaces. An index that is missing is
 * waited for: after much was written hundreds may be, and each append that read them would keep them from being made.
 */
async function newestIn(
  segment: Segment,
  wanted: NamespaceFilter,
  afterCounter: number,
  { turns, indexer }: SearchParts,
): Promise<NamedEvent | undefined> {
  let newest = await newestIndexed(segment, wanted, afterCounter);
  if (newest === undefined && segment.bytes > READ_BYTES_MAX) {
    await indexer?.hurry(segment);
    newest = await newestIndexed(segment, wanted, afterCounter);
  }
  return newest === undefined ? await newestRead(segment, wanted, afterCounter, turns) : newest.event;
}

/** Undefined where there is no index, or a damaged one. */
async function newestIndexed(
  { namespaces }: Segment,
  wanted: NamespaceFilter,
  afterCounter: number,
): Promise<Newest | undefined> {
  try {
    return await namespaces.newest(wanted, afterCounter);
  } catch (error) {
    if (!(error instanceof FlotillaError && error.code === 'DATA_LOSS')) throw error;
    namespaces.noteDamage();
    return undefined;
  }
}

async function newestRead(
  segment: Segment,
  wanted: NamespaceFilter,
  afterCounter: number,
  turns: Turns,
): Promise<NamedEvent | undefined> {
  const { before, tail } = segment;
  let newest: NamedEvent | undefined;
  for (let next = logIndex(before.index + 1); next <= tail.index; ) {
    const records = await segment.read(next, tail.index, LIMITS.readChunkBytes);
    newest = (await inTurns(turns, newestOf(records, wanted, newest?.id.counter ?? afterCounter))) ?? newest;
    next = advanced(next, logIndex(next + records.length), 'reading a segment without an index');
  }
  return newest;
}

function* newestOf(
  records: readonly LogRecord[],
  wanted: NamespaceFilter,
  afterCounter: number,
): Work<NamedEvent | undefined> {
  let newest: NamedEvent | undefined;
  for (const record of records) {
    if (record.kind !== 'events') continue;
    for (const batch of batchesOf(record)) {
      const { baseCounter, actor } = batch.header;
      for (const slice of lastEventsOf(yield* openingStoredBatch(batch)))
        for (const { namespace, position } of slice) {
          const id = { counter: counter(baseCounter + position), actor };
          const isNewer = id.counter > (newest?.id.counter ?? afterCounter);
          if (isNewer && wanted.matches(namespace)) newest = { namespace, id };
          yield;
        }
    }
  }
  return newest;
}
