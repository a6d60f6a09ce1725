import { runSliced, type TimeSlices } from '../../../async/index.ts';
import {
  type Counter,
  counter,
  FlotillaError,
  firstWhere,
  LIMITS,
  type LogIndex,
  logIndex,
  type Work,
} from '../../../base/index.ts';
import {
  batchesOf,
  eventIn,
  type LogRecord,
  type LogTail,
  openingStoredBatch,
  plainSizeOf,
  tailAfter,
} from '../../../codecs/index.ts';
import { ERASED_NAMESPACE, type Event } from '../../../event/index.ts';
import type { CommittedLog } from '../../base/ports.ts';

export interface CountedLog extends CommittedLog {
  readonly begin: LogTail;
  indexOfCounter(counter: Counter): Promise<LogIndex | undefined>;
}

/** Some events of one record, in order. */
export interface RecordEvents {
  readonly record: LogRecord;
  readonly events: readonly Event[];
  /** The size of the record, and of everything that was read to reach it. */
  readonly readBytes: number;
}

const READ_BYTES = 256 * 1024;
/** A search by counter reads up to this much of a segment. */
const SEARCH_BYTES = 64 * 1024;
/** An estimate, which allows for the acknowledgements and checkpoints between events. */
const RECORDS_PER_EVENT = 3;
const EVENTS_AT_ONCE = 256;

/**
 * Reads the events with these ascending counters from the log, without added tags. Skips erased and deleted events.
 */
export async function* eventsAt(
  log: CountedLog,
  counters: readonly number[],
  slices: TimeSlices,
): AsyncGenerator<RecordEvents, void, undefined> {
  let previous: LogRecord | undefined;
  let readBytes = 0;
  for (let at = 0; at < counters.length;) {
    const start = at;
    const first = counter(counters[at] ?? 0);
    if (previous !== undefined && first - tailAfter(previous).nextCounter > LIMITS.linkGapEvents) previous = undefined;
    if (previous === undefined) readBytes += SEARCH_BYTES;
    const records = await recordsFrom(log, first, lastNearby(counters, at), previous);
    if (records.length === 0 && previous === undefined) at++;
    for (const record of records) {
      readBytes += plainSizeOf(record);
      let end = at;
      while ((counters[end] ?? Number.POSITIVE_INFINITY) < record.firstCounter + record.eventCount) end++;
      if (end === at) continue;
      const events = record.kind === 'events' ? await runSliced(slices, decoding(record, counters.slice(at, end))) : [];
      at = end;
      if (events.length === 0) continue;
      yield { record, events, readBytes };
      readBytes = 0;
    }
    // A few events can be far apart in bytes, so a read that finds none is followed by a search.
    previous = at > start ? records.at(-1) : undefined;
    if (slices.isDue) await slices.next();
  }
}

/** The last counter from `at` on that is cheaper to reach by reading on than by a search. */
function lastNearby(counters: readonly number[], at: number): number {
  let last = counters[at] ?? 0;
  for (const next of counters.slice(at, at + EVENTS_AT_ONCE)) if (next - last <= LIMITS.linkGapEvents) last = next;
  return last;
}

/** Reads toward `last`, after the `previous` record or else from `first`. Returns none if that place was deleted. */
async function recordsFrom(log: CountedLog, first: Counter, last: number, previous?: LogRecord): Promise<LogRecord[]> {
  const isDeleted = (): boolean => (previous ? previous.index < log.begin.index : first < log.begin.nextCounter);
  try {
    if (isDeleted()) return [];
    const index = previous ? logIndex(previous.index + 1) : await log.indexOfCounter(first);
    if (index === undefined || index > log.commitIndex) return [];
    const events = last - (previous?.firstCounter ?? first);
    return await log.read(index, logIndex(Math.min(log.commitIndex, index + RECORDS_PER_EVENT * events)), READ_BYTES);
  } catch (error) {
    if (error instanceof FlotillaError && error.code === 'POSITION_REMOVED' && isDeleted()) return [];
    throw error;
  }
}

function* decoding(record: LogRecord, counters: readonly number[]): Work<Event[]> {
  const events: Event[] = [];
  for (const batch of batchesOf(record)) {
    const { baseCounter, count } = batch.header;
    const own = counters.slice(
      firstWhere(counters, (each) => each >= baseCounter),
      firstWhere(counters, (each) => each >= baseCounter + count),
    );
    if (own.length === 0) continue;
    const body = yield* openingStoredBatch(batch);
    for (const each of own) {
      const event = eventIn(batch, body, each - baseCounter);
      if (event.namespace !== ERASED_NAMESPACE && events.push(event) % EVENTS_AT_ONCE === 0) yield;
    }
  }
  return events;
}
