import { FlotillaError, type LogIndex, logIndex, type TimeBound, type Work } from '../../base/index.ts';
import { batchesOf, type LogRecord, type Selection, selectingEvents } from '../../codecs/index.ts';
import type { Event, StoredBatch } from '../../event/index.ts';
import { type LogMatches, needsIndex, type Search, type Stream, selected } from '../../stream/index.ts';
import { endPosition, firstPosition, lastCounterAt, type ReadPosition, startPosition } from './read-position.ts';
import type { ReadPlan, ReadRange } from './read-request.ts';

const ALWAYS: TimeBound = () => true;
const NEVER: TimeBound = () => false;

/** The range of a read that has no bounds other than its start. */
export function rangeFrom({ index, afterCounter }: ReadPosition, { filter }: ReadPlan, last: LogIndex): ReadRange {
  const beforeCounter = Number.POSITIVE_INFINITY;
  return { filter, first: index, last, afterCounter, beforeCounter, isSince: ALWAYS, isBehind: NEVER };
}

/**
 * Resolves a read's bounds within the log committed up to `end`. Event ids used as bounds must belong to this stream,
 * because a position from another history would silently skip or repeat events.
 */
export async function resolveRange(stream: Stream, plan: ReadPlan, end: LogIndex): Promise<ReadRange> {
  const { filter, sinceMs, untilMs } = plan;
  const start = plan.start === undefined ? firstPosition(stream) : await startPosition(stream, plan.start);
  const stop = plan.end === undefined ? undefined : await endPosition(stream, plan.end);
  const isSince: TimeBound = sinceMs === 0 ? ALWAYS : stream.state.timeBound(sinceMs);
  const isBehind: TimeBound = endsNow(stream, untilMs) ? NEVER : stream.state.timeBound(untilMs);
  const since = sinceMs === 0 ? undefined : await stream.group.indexOfTime(isSince);
  const until = untilMs === Number.POSITIVE_INFINITY ? undefined : await stream.group.indexOfTime(isBehind);
  const range: ReadRange = {
    filter,
    // Uncommitted records can still be overwritten, so each record's time is checked again when it is read.
    first: logIndex(Math.max(start.index, sinceMs === 0 ? 0 : Math.min(since ?? Number.POSITIVE_INFINITY, end + 1))),
    last: logIndex(Math.min(end, stop?.index ?? end, until === undefined ? end : until - 1)),
    afterCounter: start.afterCounter,
    beforeCounter: stop?.beforeCounter ?? Number.POSITIVE_INFINITY,
    isSince,
    isBehind,
  };
  if (plan.fromNow) {
    // A `fromNow` read does not need to scan any existing record.
    const afterCounter = Math.max(range.afterCounter, await lastCounterAt(stream, end));
    return { ...range, first: logIndex(Math.max(range.first, end + 1)), afterCounter };
  }
  return range;
}

/**
 * Whether the read should include every existing record. If a wrong clock has pushed log time into the future, a read
 * that ends at about the current time still includes them all, because they were appended before now.
 */
function endsNow({ group: { tail, time } }: Stream, untilMs: number): boolean {
  const { timestampMs } = time.stamp() ?? { timestampMs: Number.POSITIVE_INFINITY };
  return (
    untilMs === Number.POSITIVE_INFINITY ||
    (tail.timeMs > timestampMs + time.toleranceMs && untilMs >= timestampMs - time.toleranceMs)
  );
}

/** Returns the batches of a record that may contain events in the range. */
export function batchesIn(range: ReadRange, record: LogRecord): StoredBatch[] {
  if (record.kind !== 'events' || !range.isSince(record) || range.isBehind(record)) return [];
  return batchesOf(record);
}

/** Selects the events of a batch that are in the range. */
export function selecting(range: ReadRange, batch: StoredBatch): Work<Selection> {
  return selectingEvents(batch, range.filter, range.afterCounter, range.beforeCounter);
}

/** A read with a limit up to this may well end with its first step. */
const PAGE_EVENTS = 1000;

/** Whether a read wants only a few events, which it finds without testing others. */
export function isPage({ limit, last, tail, hasWhere, latest }: ReadPlan): boolean {
  return Math.min(limit, last) <= PAGE_EVENTS && !tail && !hasWhere && latest === undefined;
}

/** Whether a read is expected to pass over a long part of the log. */
export function isScan({ index }: Stream, plan: ReadPlan, { first, last }: ReadRange): boolean {
  if (index.isShort({ from: first, to: last })) return false;
  return plan.hasWhere || (Math.min(plan.limit, plan.last) > PAGE_EVENTS && !needsIndex(plan.filter));
}

/** The events from the index that belong to the range. */
export function* eventsIn(range: ReadRange, found: LogMatches & { readonly kind: 'events' }): Work<Event[]> {
  const events = yield* selected(found, range.filter, range.afterCounter);
  return events.filter(({ id }) => id.counter < range.beforeCounter);
}

/** Runs one step of a backward search. Returns undefined at the start of the range or of the retained log. */
export async function stepBack(
  stream: Stream,
  search: Search,
  first: LogIndex,
  last: LogIndex,
): Promise<LogMatches | undefined> {
  for (;;) {
    const from = logIndex(Math.max(first, stream.group.begin.index + 1));
    if (from > last) return undefined;
    try {
      return await search.next(from, last);
    } catch (error) {
      const isRemoved = error instanceof FlotillaError && error.code === 'POSITION_REMOVED';
      if (!isRemoved || from > stream.group.begin.index) throw error;
    }
  }
}
