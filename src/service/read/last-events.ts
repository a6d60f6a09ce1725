import { runSliced } from '../../async/index.ts';
import { LIMITS, logIndex, type Work } from '../../base/index.ts';
import {
  type EncodedEvents,
  type EventRows,
  eventIn,
  type LogRecord,
  openingStoredBatch,
  positionsOf,
  rowsOfEvents,
  selectingEvents,
} from '../../codecs/index.ts';
import { type Event, sizeOf } from '../../event/index.ts';
import type { LogMatches, Stream } from '../../stream/index.ts';
import { batchesIn, eventsIn, isPage, isScan, stepBack } from './read-range.ts';
import type { ReadPlan, ReadRange } from './read-request.ts';
import type { Reader } from './read-resources.ts';
import { ThreadedScan } from './threaded-scan.ts';

/** Narrows a range to its last `plan.last` events. Also returns them if they are a page that fits into one response. */
export async function lastOf(
  stream: Stream,
  range: ReadRange,
  plan: ReadPlan,
  reader: Reader,
): Promise<{ readonly range: ReadRange; readonly rows: EventRows | undefined }> {
  const search = stream.search(range.filter, { backwards: true, limit: plan.last, slices: reader });
  const { revision } = stream;
  const newest = new NewestEvents(plan.last, isPage(plan));
  const threaded = plan.hasWhere
    ? new ThreadedScan(plan, reader, { backwards: true, format: 'gathered', incarnation: '', onChunk: newest.skip })
    : undefined;
  let { last } = range;
  const step = async (): Promise<ReadRange | undefined> => {
    const found = await stepBack(stream, search, range.first, last);
    if (found === undefined) return range;
    const { missing } = newest;
    const rest = threaded?.accepts(range, found, missing) ? await threaded.run(range, found, missing) : range;
    if (rest !== undefined) await runSliced(reader, newest.adding(rest, found));
    if (newest.missing === 0)
      return { ...range, first: found.through, afterCounter: Math.max(newest.oldest, stream.first.firstCounter) - 1 };
    last = logIndex(found.through - 1);
    return undefined;
  };
  if (isScan(stream, plan, range)) reader.expectScan();
  for (;;) {
    reader.requireConnected();
    if (reader.isCrowded) search.forget();
    const narrowed = await reader.step(step);
    if (narrowed !== undefined)
      return { range: narrowed, rows: stream.revision === revision ? newest.rowsAfter(narrowed) : undefined };
  }
}

/** Counts events from the newest on, and keeps them while they are small. */
class NewestEvents {
  missing: number;
  /** The counter of the last event that was counted. */
  oldest = 0;
  /** The rows of each step, newest step first. They are copies, because a view would retain its whole record. */
  private kept: EventRows[] | undefined;
  private bytes = 0;

  constructor(count: number, keeps: boolean) {
    this.missing = count;
    this.kept = keeps ? [] : undefined;
  }

  readonly skip = ({ count, lastId }: EncodedEvents): undefined => {
    this.missing -= count;
    this.oldest = lastId.counter;
  };

  *adding(range: ReadRange, found: LogMatches): Work<void> {
    const events: Event[] = [];
    if (found.kind === 'events')
      for (const event of (yield* eventsIn(range, found)).reverse().slice(0, this.missing)) {
        if (this.count(event.id.counter, sizeOf(event))) events.push(event);
      }
    else yield* this.addingRecords(range, found.records, events);
    if (events.length > 0) this.kept?.push(rowsOfEvents(events.reverse()));
  }

  /** Returns undefined if the events were not kept, or if some have expired since. */
  rowsAfter({ afterCounter }: ReadRange): EventRows | undefined {
    if (this.kept === undefined || (this.kept.length > 0 && this.oldest <= afterCounter)) return undefined;
    const count = this.kept.reduce((sum, rows) => sum + rows.count, 0);
    return { bytes: Buffer.concat(this.kept.map(({ bytes }) => bytes).reverse()), count };
  }

  private *addingRecords(range: ReadRange, records: readonly LogRecord[], events: Event[]): Work<void> {
    for (const record of records.toReversed())
      for (const batch of batchesIn(range, record).reverse()) {
        if (this.missing === 0) return;
        const body = yield* openingStoredBatch(batch);
        const selection = yield* selectingEvents(batch, range.filter, range.afterCounter, range.beforeCounter, body);
        for (const position of positionsOf(selection, body.count).slice(-this.missing).reverse()) {
          const event = this.kept && eventIn(batch, body, position);
          if (this.count(batch.header.baseCounter + position, event ? sizeOf(event) : 0) && event) events.push(event);
        }
        yield;
      }
  }

  /** Returns whether the event is to be kept. */
  private count(counter: number, bytes: number): boolean {
    this.missing--;
    this.oldest = counter;
    this.bytes += bytes;
    if (this.bytes > LIMITS.readResponseBytes) this.kept = undefined;
    return this.kept !== undefined;
  }
}
