import { setImmediate as turn } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import { actorId, counter, FlotillaError, messageOf } from '../../base/index.ts';
import {
  AttributeReader,
  decodePayload,
  type EventJson,
  eventToJson,
  GatheredEvents,
  type NonDurableEventJson,
  nonDurableToJson,
  openStoredBatch,
} from '../../codecs/index.ts';
import {
  type EventId,
  formatEventId,
  givenOccurrenceOf,
  NO_TAGS,
  type Event as PlainEvent,
  type NonDurableEvent as PlainNonDurableEvent,
  readBatch,
} from '../../event/index.ts';
import { withJsonForm } from '../options/metadata.ts';

/** The source from which an event's fields are lazily decoded. Positions are zero-based. */
export interface EventSource {
  namespaceOf(position: number): string;
  dataOf(position: number): Uint8Array;
  /** @internal */
  dataLengthOf?(position: number): number;
  /** Decodes the data as UTF-8 without creating a view of it. */
  textOf?(position: number): string;
  parentOf(position: number): EventId | undefined;
  typeOf(position: number): string | undefined;
  contentTypeOf(position: number): string | undefined;
  metadataOf(position: number): PlainEvent['metadata'];
  tagsOf(position: number): readonly string[] | undefined;
  occurredAtOf(position: number): number | undefined;
  deliverAtOf(position: number, timestampMs: number): number | undefined;
  eventAt(position: number, id: EventId, timestampMs: number): PlainEvent;
}

/** `ignoreBOM` preserves a leading U+FEFF, which the decoder would otherwise strip from the producer's data. */
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** An event read from a stream. Its fields are decoded on first access. */
export class Event {
  // The fields are only declared, because an initializer would run for every event.
  /** The event's position in the stream, starting at 1. It is 0 for a non-durable event. */
  declare readonly counter: number;
  /** The node that accepted the event from its producer. */
  declare readonly actor: number;
  /** @internal `timestamp` in Unix milliseconds. */
  declare readonly timestampMs: number;
  /** @internal */
  declare readonly source: EventSource;
  /** @internal */
  declare readonly position: number;

  /** @internal */
  constructor(source: EventSource, position: number, eventCounter: number, actor: number, timestampMs: number) {
    this.counter = eventCounter;
    this.actor = actor;
    this.timestampMs = timestampMs;
    this.source = source;
    this.position = position;
  }

  /** The 25-digit id, which can be used to resume a read. Empty for a non-durable event. */
  get id(): string {
    return this.durable ? formatEventId(this.eventId) : '';
  }

  /** False for non-durable events, which only tails with `nonDurable` receive. */
  get durable(): boolean {
    return this.counter > 0;
  }

  private get eventId(): EventId {
    return { counter: counter(this.counter), actor: actorId(this.actor) };
  }

  /** Id of the event that caused this one. */
  get parentId(): string | undefined {
    const parent = this.source.parentOf(this.position);
    return parent === undefined ? undefined : formatEventId(parent);
  }

  get namespace(): string {
    return this.source.namespaceOf(this.position);
  }

  /** When the event was appended, by the clock of the leader of its stream. Not monotonic. */
  get timestamp(): Date {
    return new Date(this.timestampMs);
  }

  /** When the event happened, as its producer specified. Equals `timestamp` if it specified nothing. */
  get occurredAt(): Date {
    return new Date(this.givenOccurrenceMs() ?? this.timestampMs);
  }

  /** @internal A caller that has decoded the metadata passes it. */
  givenOccurrenceMs(metadata?: PlainEvent['metadata']): number | undefined {
    const { source, position } = this;
    return source.occurredAtOf(position) ?? givenOccurrenceOf({ metadata: metadata ?? source.metadataOf(position) });
  }

  /** The delivery time, if the event was appended with `deliverAt` or `delayMs`. */
  get deliverAt(): Date | undefined {
    const dueMs = this.source.deliverAtOf(this.position, this.timestampMs);
    return dueMs === undefined ? undefined : new Date(dueMs);
  }

  /** The payload, possibly empty. It is a view of the received message, so copy it for long-term storage. */
  get data(): Uint8Array {
    return this.source.dataOf(this.position);
  }

  get type(): string | undefined {
    return this.source.typeOf(this.position);
  }

  /** Sorted, and empty if the event has none. */
  get tags(): readonly string[] {
    return this.source.tagsOf(this.position) ?? NO_TAGS;
  }

  get contentType(): string | undefined {
    return this.source.contentTypeOf(this.position);
  }

  /** `JSON.stringify` writes it as an object. */
  get metadata(): ReadonlyMap<string, string> {
    return withJsonForm(this.source.metadataOf(this.position) ?? new Map());
  }

  /** Decodes the data as UTF-8. Invalid bytes become U+FFFD. */
  text(): string {
    const { source, position } = this;
    return source.textOf?.(position) ?? utf8.decode(source.dataOf(position));
  }

  /** Parses the data as JSON, ignoring a leading byte order mark. Throws a SyntaxError if it is invalid. */
  json(): unknown {
    const text = this.text();
    return JSON.parse(text[0] === '\uFEFF' ? text.slice(1) : text);
  }

  /**
   * Decodes the data by content type: JSON, MessagePack, text, or otherwise raw bytes. Throws UNEXPECTED_EVENT if the
   * data does not match its content type.
   */
  value(): unknown {
    const { data, contentType } = this;
    if (contentType === undefined) return data;
    try {
      return decodePayload(data, contentType);
    } catch (error) {
      throw new FlotillaError('UNEXPECTED_EVENT', `the data of event ${this.id}: ${messageOf(error)}`, {
        cause: error,
      });
    }
  }

  /**
   * The event's JSON form: id, parentId, namespace, timestamp, type, tags, contentType, metadata, data or dataBase64.
   */
  toJSON(): EventJson | NonDurableEventJson {
    const { source, position, timestampMs } = this;
    if (this.durable) return eventToJson(source.eventAt(position, this.eventId, timestampMs));
    return nonDurableToJson(source.eventAt(position, NO_ID, timestampMs));
  }

  /** Makes `console.log(event)` show the decoded fields. */
  [Symbol.for('nodejs.util.inspect.custom')](): EventJson | NonDurableEventJson {
    return this.toJSON();
  }
}

/** Like `event.data.byteLength`, but creates no view and decompresses nothing. */
export function dataBytesOf({ source, position }: Event): number {
  return source.dataLengthOf?.(position) ?? source.dataOf(position).byteLength;
}

const NO_METADATA: ReadonlyMap<string, string> = new Map();

/** A cheaper `event.metadata`, which must not reach the application. */
export function plainMetadataOf({ source, position }: Event): ReadonlyMap<string, string> {
  return source.metadataOf(position) ?? NO_METADATA;
}

/** A placeholder id for non-durable events. It never appears in output. */
const NO_ID: EventId = { counter: counter(1), actor: actorId(1) };

/** Wraps an event that was received individually instead of in an encoded batch. */
export function plainEvent(event: PlainEvent): Event {
  return new Event(new SingleEvent(event), 0, event.id.counter, event.id.actor, event.timestampMs);
}

export function nonDurableEvent(event: PlainNonDurableEvent): Event {
  return new Event(new SingleEvent(event), 0, 0, 0, event.timestampMs);
}

class SingleEvent extends AttributeReader implements EventSource {
  private readonly event: PlainNonDurableEvent;

  constructor(event: PlainNonDurableEvent) {
    super();
    this.event = event;
  }

  namespaceOf(): PlainEvent['namespace'] {
    return this.event.namespace;
  }

  dataOf(): PlainEvent['data'] {
    return this.event.data;
  }

  protected attributesAt(): PlainNonDurableEvent {
    return this.event;
  }

  eventAt(_: number, id: EventId): PlainEvent {
    return { ...this.event, id };
  }
}

/** Decodes the events of stored batches. Throws DATA_LOSS if a batch is corrupt. */
export function eventsOfBatches(batches: readonly Uint8Array[], backwards: boolean): Event[] {
  const events: Event[] = [];
  for (const bytes of batches) {
    const batch = readBatch(bytes, 0);
    if (
      batch === undefined ||
      batch.bytes.byteLength !== bytes.byteLength ||
      crc32(batch.body) !== batch.header.bodyChecksum
    ) {
      throw new FlotillaError('DATA_LOSS', 'received a corrupt batch: invalid header or checksum');
    }
    const reader = openStoredBatch(batch);
    const { baseCounter, actor, timestampMs } = batch.header;
    for (let step = 0; step < reader.count; step++) {
      const position = backwards ? reader.count - 1 - step : step;
      events.push(new Event(reader, position, baseCounter + position, actor, timestampMs));
    }
  }
  return events;
}

/** Decodes packs, in which a node has combined events from several batches. */
export function eventsOfPacks(packs: readonly Uint8Array[]): Event[] {
  const events: Event[] = [];
  for (const bytes of packs) {
    const gathered = GatheredEvents.open(bytes);
    gathered.forEach((position, eventCounter, actor, timestampMs) => {
      events.push(new Event(gathered.body, position, eventCounter, actor, timestampMs));
    });
  }
  return events;
}

/**
 * How long to iterate over buffered events before yielding to the event loop. Otherwise the application's timers would
 * be delayed, and unprocessed pings would make the connection time out.
 */
const LOOP_HOLD_MS = 50;

/** Iterates over the events of a read. It avoids `async function*`, which is several times slower per event. */
export class EventIterator implements AsyncIterable<Event>, AsyncIterator<Event, undefined, undefined> {
  private readonly batches: AsyncGenerator<Event[], void, undefined>;
  private batch: readonly Event[] = [];
  private position = 0;
  /** The last `next` call that had to wait for a batch. Later calls queue behind it. */
  private refilling: Promise<IteratorResult<Event, undefined>> | undefined;
  private over = false;
  private deliveredCount = 0;
  private turnedMs = performance.now();
  private readonly stop: () => void;

  /** @internal `stop` aborts a pending wait for the next batch. */
  constructor(batches: AsyncGenerator<Event[], void, undefined>, stop: () => void = () => undefined) {
    this.batches = batches;
    this.stop = stop;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<Event, undefined>> {
    const value = this.refilling === undefined ? this.batch[this.position] : undefined;
    // Check the clock only every 64 events, because reading it costs as much as delivering an event.
    if (value !== undefined && (++this.deliveredCount % 64 !== 0 || !this.isYieldDue)) {
      this.position++;
      return Promise.resolve({ done: false, value });
    }
    const waiting = this.refill(this.refilling).finally(() => {
      if (this.refilling === waiting) this.refilling = undefined;
    });
    this.refilling = waiting;
    return waiting;
  }

  async return(): Promise<IteratorResult<Event, undefined>> {
    this.over = true;
    this.batch = [];
    this.stop();
    await this.batches.return();
    return { done: true, value: undefined };
  }

  private get isYieldDue(): boolean {
    return performance.now() - this.turnedMs > LOOP_HOLD_MS;
  }

  private async refill(before: Promise<unknown> | undefined): Promise<IteratorResult<Event, undefined>> {
    await before;
    if (this.isYieldDue) {
      await turn();
      this.turnedMs = performance.now();
    }
    for (;;) {
      const value = this.batch[this.position];
      this.position++;
      if (value !== undefined) return { done: false, value };
      if (this.over) return { done: true, value: undefined };
      await this.nextBatch();
    }
  }

  private async nextBatch(): Promise<void> {
    try {
      const next = await this.batches.next();
      this.batch = next.value ?? [];
      this.position = 0;
      if (next.done === true) this.over = true;
    } catch (error) {
      // The wait was aborted because the caller exited the iteration, which is not a failure.
      if (this.over) return;
      this.over = true;
      throw error;
    }
  }
}
