import { assert, FlotillaError, LIMITS, type LogIndex, logIndex, type TimeBound, type Work } from '../../base/index.js';
import type { StoredBatch } from '../../event/index.js';
import { inTurns, type Stream } from '../../stream/index.js';
import { batchesOf, type Filter, type LogRecord, type Selection, selectingEvents } from '../../wire/index.js';
import { endPosition, firstPosition, lastCounterAt, startPosition } from './read-position.js';
import type { ReadPlan } from './read-request.js';
import type { Reader } from './reading.js';

/** Which events a read is about: those between its bounds that a filter selects. */
export interface ReadRange {
  readonly filter: Filter;
  /** The record to begin with. */
  readonly first: LogIndex;
  /** The last record; a tail goes on behind it. */
  readonly last: LogIndex;
  /** Only events with a counter between these. */
  readonly afterCounter: number;
  readonly beforeCounter: number;
  /** Whether a record comes late enough, and whether too late, by log time. */
  readonly isSince: TimeBound;
  readonly isBehind: TimeBound;
}

/**
 * Finds where a read begins and ends, of what is committed up to `end`. Bounds that are events must be events of this
 * stream: a position of another history would silently skip or repeat some.
 */
export async function resolveRange(stream: Stream, plan: ReadPlan, end: LogIndex, reader: Reader): Promise<ReadRange> {
  const { filter, sinceMs, untilMs } = plan;
  const start = plan.start === undefined ? firstPosition(stream) : await startPosition(stream, plan.start);
  const stop = plan.end === undefined ? undefined : await endPosition(stream, plan.end);
  const isSince: TimeBound = sinceMs === 0 ? () => true : stream.state.timeBound(sinceMs);
  const isBehind: TimeBound = endsNow(stream, untilMs) ? () => false : stream.state.timeBound(untilMs);
  const since = sinceMs === 0 ? undefined : await stream.group.indexOfTime(isSince);
  const until = untilMs === Number.POSITIVE_INFINITY ? undefined : await stream.group.indexOfTime(isBehind);
  const range: ReadRange = {
    filter,
    // What is not committed may give way to something else: whether it is late enough is asked of each record again.
    first: logIndex(Math.max(start.index, sinceMs === 0 ? 0 : Math.min(since ?? Number.POSITIVE_INFINITY, end + 1))),
    last: logIndex(Math.min(end, stop?.index ?? end, until === undefined ? end : until - 1)),
    afterCounter: start.afterCounter,
    beforeCounter: stop?.beforeCounter ?? Number.POSITIVE_INFINITY,
    isSince,
    isBehind,
  };
  if (plan.fromNow) {
    // Nothing of what there is has to be looked at for what comes from now on.
    const afterCounter = Math.max(range.afterCounter, await lastCounterAt(stream, end));
    return { ...range, first: logIndex(Math.max(range.first, end + 1)), afterCounter };
  }
  if (plan.last === Number.POSITIVE_INFINITY) return range;
  return await reader.withRecords(() => lastOf(stream, range, plan.last, reader));
}

/**
 * What is there was appended by now, also where log time lies in the future because a clock was wrong: a read that goes
 * on until now, or nearly, has all of it.
 */
function endsNow({ group: { tail, time } }: Stream, untilMs: number): boolean {
  const { timestampMs } = time.stamp() ?? { timestampMs: Number.POSITIVE_INFINITY };
  return (
    untilMs === Number.POSITIVE_INFINITY ||
    (tail.timeMs > timestampMs + time.toleranceMs && untilMs >= timestampMs - time.toleranceMs)
  );
}

/** A record's batches that may hold events of the range. */
export function batchesIn(range: ReadRange, record: LogRecord): StoredBatch[] {
  if (record.kind !== 'events' || !range.isSince(record) || range.isBehind(record)) return [];
  return batchesOf(record);
}

/** A batch's events that are of the range. */
export function selecting(range: ReadRange, batch: StoredBatch): Work<Selection> {
  return selectingEvents(batch, range.filter, range.afterCounter, range.beforeCounter);
}

/** The end of a range: it begins with the last `count` of its events. */
async function lastOf(stream: Stream, range: ReadRange, count: number, reader: Reader): Promise<ReadRange> {
  let missing = count;
  for await (const record of backwardRecords(stream, range, reader)) {
    for (const batch of batchesIn(range, record).reverse()) {
      if (reader.isDue) await reader.next();
      const selection = await inTurns(reader, selecting(range, batch));
      const { baseCounter, count: events } = batch.header;
      const selected = selection === 'all' ? events : selection === 'none' ? 0 : selection.length;
      if (selected < missing) {
        missing -= selected;
        continue;
      }
      const position = typeof selection === 'string' ? events - missing : (selection.at(-missing) ?? 0);
      return { ...range, first: record.index, afterCounter: baseCounter + position - 1 };
    }
  }
  return range;
}

/** So many records are asked for at first: what the newest few events need is read at once. */
const FIRST_WINDOW = 16;

/**
 * The records of a range, newest first. The log is read forward, a window at a time that ends where the one before it
 * began. It grows while what it held was far smaller than a chunk, and shrinks where it does not fit into one, so
 * neither many small records nor a few large ones cost much memory.
 */
export async function* backwardRecords(
  stream: Stream,
  range: { readonly first: LogIndex; readonly last: LogIndex },
  reader: Reader,
): AsyncGenerator<LogRecord, void, undefined> {
  let size = FIRST_WINDOW;
  for (let to = range.last; to >= Math.max(range.first, stream.group.begin.index + 1); ) {
    reader.requireThere();
    const from = logIndex(Math.max(range.first, stream.group.begin.index + 1, to - size + 1));
    const window = await readWindow(stream, from, to);
    if (window === undefined) {
      // A single record that is still there is always had: asking for it again and again would go on for ever.
      assert(
        from < to || to <= stream.group.begin.index,
        `record ${to} could not be read alone, and the log begins after ${stream.group.begin.index}`,
      );
      size = Math.max(1, Math.floor(size / 4));
      continue;
    }
    yield* window.records.reverse();
    to = logIndex(from - 1);
    if (window.bytes < LIMITS.readChunkBytes / 4) size *= 2;
  }
}

/**
 * All records from `from` to `to`; undefined where several do not fit into one chunk, the oldest were given up
 * meanwhile, or one of several is damaged: what is newer than the damage is served.
 */
async function readWindow(
  stream: Stream,
  from: LogIndex,
  to: LogIndex,
): Promise<{ records: LogRecord[]; bytes: number } | undefined> {
  const records: LogRecord[] = [];
  let bytes = 0;
  // Where the window is partly in memory, it takes two reads.
  for (let next = from; next <= to; next = logIndex(next + 1)) {
    if (bytes >= LIMITS.readChunkBytes || next <= stream.group.begin.index) return undefined;
    try {
      for (const record of await stream.group.read(next, to, LIMITS.readChunkBytes - bytes)) {
        records.push(record);
        bytes += record.bytes.byteLength;
        next = record.index;
      }
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      if (error.code === 'DATA_LOSS' && from < to) return undefined;
      // It was given up while it was read.
      if (error.code !== 'POSITION_REMOVED') throw error;
    }
  }
  return { records, bytes };
}
