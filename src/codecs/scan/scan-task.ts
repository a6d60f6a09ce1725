import { FlotillaError, LIMITS, type Work } from '../../base/index.ts';
import { type Event, type EventId, readBatch, type StoredBatch, sizeOf, skipEmptyBatches } from '../../event/index.ts';
import { eventsIn, openingStoredBatch, positionsOf, selectingEvents } from '../batch/batch-events.ts';
import { fitOnePack, GatheredEvents, packGathered } from '../batch/gathered-events.ts';
import { type Filter, filterOfKey } from '../filter/filter.ts';
import { type EventFormat, encodeEvents } from './event-formats.ts';

/** One step of a read, as plain data for a worker thread. */
export interface ScanTask {
  /** Stored batches back to back, or gathered events from the index, whose namespaces already match. */
  readonly input: Uint8Array<ArrayBuffer>;
  readonly inputKind: 'batches' | 'gathered';
  readonly filterKey: string;
  readonly afterCounter: number;
  readonly beforeCounter: number;
  readonly backwards: boolean;
  readonly limit: number;
  /** In the `gathered` format, the events of a chunk are in ascending order even in a backward read. */
  readonly format: EventFormat | 'gathered';
  readonly incarnation: string;
}

/** The events of one response message. */
export interface EncodedEvents {
  readonly bytes: Uint8Array;
  readonly count: number;
  /** The size of the events before encoding. */
  readonly eventBytes: number;
  /** The last event in the order of the read. */
  readonly lastId: EventId;
}

export interface ScanResult {
  /** The task's input, transferred back so that the caller can continue an incomplete scan without keeping a copy. */
  readonly input: Uint8Array<ArrayBuffer>;
  readonly chunks: readonly EncodedEvents[];
  readonly isComplete: boolean;
  /** The counter of the last event that was examined, if any. */
  readonly through: number | undefined;
}

const EVENTS_PER_YIELD = 32;

/** Filters and encodes events until the task is complete, has used up its time or output, or meets corrupt data. */
export function runScan(task: ScanTask, nowMs: () => number = () => performance.now()): ScanResult {
  const scan = new RecordScan(task);
  const work = scan.run();
  let sinceMs = nowMs();
  let hasProgress = false;
  try {
    while (work.next().done !== true) {
      // Restart the timer at the first event, because each continuation reopens its first batch. A batch that is slow
      // to open would otherwise advance one event at a time.
      if (!hasProgress && scan.through !== undefined) [hasProgress, sinceMs] = [true, nowMs()];
      if (nowMs() - sinceMs >= LIMITS.scanSliceMs) break;
    }
  } catch (error) {
    // The caller sends the events before the corruption, and then hits the same error itself.
    if (!(error instanceof FlotillaError)) throw error;
  }
  return scan.result();
}

class RecordScan {
  through: number | undefined;
  private readonly task: ScanTask;
  private readonly filter: Filter;
  private readonly chunks: EncodedEvents[] = [];
  private events: Event[] = [];
  private eventBytes = 0;
  private outputBytes = 0;
  private examined = 0;
  private matched = 0;
  private isComplete = false;

  constructor(task: ScanTask) {
    this.task = task;
    this.filter = filterOfKey(task.filterKey);
  }

  *run(): Work<void> {
    const isAtEnd = yield* this.task.inputKind === 'batches' ? this.scanBatches() : this.scanGathered();
    this.isComplete = isAtEnd || this.matched === this.task.limit;
  }

  result(): ScanResult {
    this.flush();
    return { input: this.task.input, chunks: this.chunks, isComplete: this.isComplete, through: this.through };
  }

  private *scanBatches(): Work<boolean> {
    const { input, afterCounter, beforeCounter, backwards } = this.task;
    const query = { namespaces: this.filter.namespaces, items: this.filter.items };
    for (const batch of this.inOrder(splitBatches(input))) {
      const { baseCounter, count } = batch.header;
      const lastCounter = baseCounter + count - 1;
      if (lastCounter <= afterCounter || baseCounter >= beforeCounter) continue;
      const body = yield* openingStoredBatch(batch);
      const selection = yield* selectingEvents(batch, query, afterCounter, beforeCounter, body);
      if (!(yield* this.examine(eventsIn(batch, body, this.inOrder(positionsOf(selection, count)))))) return false;
      this.through = backwards ? baseCounter : lastCounter;
      yield;
    }
    return true;
  }

  private scanGathered(): Work<boolean> {
    const { input, afterCounter, beforeCounter } = this.task;
    const events = this.inOrder(GatheredEvents.open(input).toEvents());
    return this.examine(events.filter(({ id }) => id.counter > afterCounter && id.counter < beforeCounter));
  }

  /** Returns false if the scan must stop. */
  private *examine(events: Iterable<Event>): Work<boolean> {
    const { condition } = this.filter;
    for (const event of events) {
      if (condition === undefined || (yield* condition(event))) this.add(event);
      this.through = event.id.counter;
      if (this.matched === this.task.limit || this.outputBytes >= LIMITS.scanOutputBytes) return false;
      if (this.examined++ % EVENTS_PER_YIELD === 0) yield;
    }
    return true;
  }

  private add(event: Event): void {
    if (!fitOnePack(this.events[0], event)) this.flush();
    this.eventBytes += sizeOf(event);
    this.events.push(event);
    this.matched++;
    if (this.eventBytes + this.events.length * LIMITS.readEventOverheadBytes >= LIMITS.readResponseBytes) this.flush();
  }

  private flush(): void {
    const { events, eventBytes } = this;
    const { format, incarnation } = this.task;
    const last = events.at(-1);
    if (last === undefined) return;
    const encoded =
      format === 'gathered' ? packGathered(this.inOrder(events)) : encodeEvents(format, events, incarnation);
    this.chunks.push({ bytes: transferable(encoded), count: events.length, eventBytes, lastId: last.id });
    this.outputBytes += encoded.byteLength;
    this.events = [];
    this.eventBytes = 0;
  }

  private inOrder<Item>(items: readonly Item[]): readonly Item[] {
    return this.task.backwards ? items.toReversed() : items;
  }
}

function splitBatches(bytes: Uint8Array): StoredBatch[] {
  const batches: StoredBatch[] = [];
  for (let offset = skipEmptyBatches(bytes, 0); offset < bytes.byteLength;) {
    const batch = readBatch(bytes, offset);
    if (batch === undefined) throw new FlotillaError('DATA_LOSS', 'a record contains an invalid batch');
    batches.push(batch);
    offset = skipEmptyBatches(bytes, offset + batch.bytes.byteLength);
  }
  return batches;
}

/** Copies a view of a larger buffer, because transferring it to another thread would move the whole buffer. */
export function transferable(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  const { buffer, byteLength } = bytes;
  const isWhole = buffer instanceof ArrayBuffer && buffer.byteLength === byteLength;
  return isWhole ? new Uint8Array(buffer) : new Uint8Array(bytes);
}
