import { isAscii } from 'node:buffer';
import { AttributeReader, type Attributes, eventWith } from '../../codecs/index.ts';
import { type EventId, type Event as PlainEvent, sizeOf } from '../../event/index.ts';
import { Event, type EventSource, plainEvent } from '../read/event.ts';

/** The approximate memory that an event uses besides the bytes of its strings and data. */
const OVERHEAD_BYTES = { plain: 400, compact: 200, parent: 40, tag: 48 };
/** Larger data is kept outside the JavaScript heap. */
const TEXT_BYTES_MAX = 1024;

/** Wraps an event with a copy of its data, for a history that outlives the original. */
export function copiedEvent(event: PlainEvent): Event {
  const { id, data, timestampMs, metadata, deliverAt, occurredAt } = event;
  if ((metadata ?? deliverAt ?? occurredAt) === undefined && data.byteLength <= TEXT_BYTES_MAX && isAscii(data))
    return new Event(new CompactEvent(event), 0, id.counter, id.actor, timestampMs);
  return plainEvent({ ...event, data: new Uint8Array(data) });
}

export function memoryOf(events: readonly Event[]): number {
  let bytes = 0;
  for (const event of events) {
    if (event.source instanceof CompactEvent) bytes += event.source.memoryBytes;
    else bytes += OVERHEAD_BYTES.plain + sizeOf(event as Omit<Event, 'parentId' | 'deliverAt' | 'occurredAt'>);
  }
  return bytes;
}

/** Holds ASCII data as a string, which is smaller than a buffer and can be parsed without decoding. */
class CompactEvent extends AttributeReader implements EventSource {
  readonly memoryBytes: number;
  readonly parentId: PlainEvent['parentId'];
  readonly type: PlainEvent['type'];
  readonly contentType: PlainEvent['contentType'];
  readonly tags: PlainEvent['tags'];
  private readonly namespace: string;
  private readonly text: string;

  constructor(event: PlainEvent) {
    super();
    const { data, parentId, tags } = event;
    const { compact, parent, tag } = OVERHEAD_BYTES;
    this.memoryBytes = compact + (parentId ? parent : 0) + tag * (tags?.length ?? 0) + sizeOf(event);
    this.namespace = event.namespace;
    this.text = Buffer.from(data.buffer, data.byteOffset, data.byteLength).toString('latin1');
    this.parentId = parentId;
    this.type = event.type;
    this.contentType = event.contentType;
    this.tags = tags;
  }

  namespaceOf(): string {
    return this.namespace;
  }

  textOf(): string {
    return this.text;
  }

  dataOf(): Uint8Array {
    return Buffer.from(this.text, 'latin1');
  }

  eventAt(_: number, id: EventId, timestampMs: number): PlainEvent {
    return eventWith(id, timestampMs, this.namespace, this, this.dataOf());
  }

  protected attributesAt(): Attributes {
    return this;
  }
}
