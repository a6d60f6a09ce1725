import { runSliced, type TimeSlices } from '../../async/index.ts';
import { type Counter, type LogIndex, logIndex } from '../../base/index.ts';
import { type BodyReader, eventIn, eventOfRow, type LogRecord, openingStoredBatch } from '../../codecs/index.ts';
import {
  ERASED_NAMESPACE,
  type Event,
  type EventId,
  offsetOfCounter,
  readBatch,
  type StoredBatch,
} from '../../event/index.ts';
import { firstOf, type StreamGroup } from '../base/stream-group.ts';
import type { EventIndex } from '../event-index/index.ts';
import { withAdded } from '../event-index/index.ts';

export interface LocatedEvent {
  readonly id: EventId;
  /** The log index of the record that contains the event. */
  readonly index: LogIndex;
}

/** The batch that the last call read from the log, for a caller that gets many events in a row. */
export interface LastBatch {
  opened?: { readonly batch: StoredBatch; readonly body: BodyReader; readonly erasureIndex: LogIndex };
}

/** Decoding a cached record with up to this many events is cheaper than an index lookup. */
const DECODED_EVENTS = 16;

/** Finds committed events by counter. Each call returns undefined if the event does not exist or was removed. */
export class EventLookup {
  private readonly group: StreamGroup;
  private readonly index: EventIndex;
  /** Cached because every read looks up the last event of the stream. */
  private newest: LocatedEvent | undefined;

  constructor(group: StreamGroup, index: EventIndex) {
    this.group = group;
    this.index = index;
  }

  async locate(sought: Counter): Promise<LocatedEvent | undefined> {
    if (this.isRemoved(sought)) return undefined;
    return this.locateCached(sought) ?? this.remember(await this.find(sought));
  }

  /** Like {@link locate}, but also returns undefined if the answer is not in memory. */
  locateCached(sought: Counter): LocatedEvent | undefined {
    if (this.isRemoved(sought)) return undefined;
    return this.newest?.id.counter === sought ? this.newest : this.remember(locateIn(this.cached(sought), sought));
  }

  private remember(found: LocatedEvent | undefined): LocatedEvent | undefined {
    if (found !== undefined && found.id.counter > (this.newest?.id.counter ?? 0)) this.newest = found;
    return found;
  }

  /** Also returns undefined if the event was erased, unlike {@link locate}. */
  async get(sought: Counter, slices: TimeSlices, last: LastBatch = {}): Promise<Event | undefined> {
    const event = await this.asAppended(sought, slices, last);
    if (event === undefined) return undefined;
    const { links } = this.index;
    return links.lastIndex === 0 ? event : withAdded(event, (await links.between(sought, sought, slices)).get(sought));
  }

  /** Like {@link get}, without added tags. */
  async asAppended(sought: Counter, slices: TimeSlices, last: LastBatch): Promise<Event | undefined> {
    const event = await this.stored(sought, slices, last);
    return event?.namespace === ERASED_NAMESPACE ? undefined : event;
  }

  private async stored(sought: Counter, slices: TimeSlices, last: LastBatch): Promise<Event | undefined> {
    if (this.isRemoved(sought)) return undefined;
    const { erasureIndex } = this.group.state.machine;
    // A batch that was read before an erasure may still hold its events.
    const known = last.opened?.erasureIndex === erasureIndex ? eventOf(last, sought) : undefined;
    if (known !== undefined) return known;
    const cached = this.cached(sought);
    const isCheap = cached !== undefined && cached.eventCount <= DECODED_EVENTS;
    const found = isCheap
      ? undefined
      : await this.index.queryAvailable(this.group.commitIndex, (view) => view.event(sought));
    const indexed =
      found !== undefined && found.index <= this.group.commitIndex && !this.isRemoved(sought) ? found : undefined;
    if (indexed?.copy !== undefined) return indexed.copy === 'erased' ? undefined : eventOfRow(indexed.copy);
    if (!isCheap) await slices.reserve?.();
    const batch = batchIn(cached ?? (await this.read(sought, indexed?.index)), sought);
    if (batch === undefined) return undefined;
    last.opened = { batch, body: await runSliced(slices, openingStoredBatch(batch)), erasureIndex };
    return eventOf(last, sought);
  }

  private async find(sought: Counter): Promise<LocatedEvent | undefined> {
    const { group, index } = this;
    // Use the index only if it is already open. An unfiltered read calls this for its first and last event, and should
    // neither open the index nor wait for it.
    const page = index.state === 'closed' ? undefined : await index.queryAvailable(0, (view) => view.locate(sought));
    if (page !== undefined && page.index <= group.commitIndex)
      return { id: { counter: sought, actor: page.actor }, index: page.index };
    return locateIn(await this.read(sought, page?.index), sought);
  }

  private isRemoved(sought: Counter): boolean {
    return sought < firstOf(this.group).firstCounter;
  }

  private cached(sought: Counter): LogRecord | undefined {
    const record = this.group.cachedRecordOf(sought);
    return record !== undefined && record.index <= this.group.commitIndex ? record : undefined;
  }

  private async read(sought: Counter, known: number | undefined): Promise<LogRecord | undefined> {
    const { group } = this;
    const index = known === undefined ? await group.indexOfCounter(sought) : logIndex(known);
    return index === undefined || index > group.commitIndex ? undefined : (await group.read(index, index, 1))[0];
  }
}

function batchIn(record: LogRecord | undefined, sought: Counter): StoredBatch | undefined {
  return record && readBatch(record.payload, offsetOfCounter(record.payload, sought));
}

function locateIn(record: LogRecord | undefined, sought: Counter): LocatedEvent | undefined {
  const batch = batchIn(record, sought);
  return record && batch && { id: { counter: sought, actor: batch.header.actor }, index: record.index };
}

export function holds({ opened }: LastBatch, sought: number): boolean {
  const { baseCounter = 0, count = 0 } = opened?.batch.header ?? {};
  return sought >= baseCounter && sought < baseCounter + count;
}

function eventOf(last: LastBatch, sought: Counter): Event | undefined {
  const { opened } = last;
  if (opened === undefined || !holds(last, sought)) return undefined;
  return eventIn(opened.batch, opened.body, sought - opened.batch.header.baseCounter);
}
