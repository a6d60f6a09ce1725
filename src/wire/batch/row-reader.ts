import { type ActorId, ByteSource, type Counter, FlotillaError, present } from '../../base/index.js';
import type { Event, EventId } from '../../event/index.js';
import { type Attributes, eventWith, NAMESPACE, readAttributes, readText } from './event-rows.js';

/** The part of an event source that returns single attributes, for sources that hold them in one object. */
export abstract class AttributeReader {
  protected abstract attributesAt(position: number): Attributes;

  parentOf(position: number): Event['parentId'] {
    return this.attributesAt(position).parentId;
  }

  typeOf(position: number): Event['type'] {
    return this.attributesAt(position).type;
  }

  contentTypeOf(position: number): Event['contentType'] {
    return this.attributesAt(position).contentType;
  }

  metadataOf(position: number): Event['metadata'] {
    return this.attributesAt(position).metadata;
  }

  tagsOf(position: number): Event['tags'] {
    return this.attributesAt(position).tags;
  }

  occurredAtOf(position: number): Event['occurredAt'] {
    return this.attributesAt(position).occurredAt;
  }

  deliverAtOf(position: number): Event['deliverAt'] {
    return this.attributesAt(position).deliverAt;
  }
}

interface LocatedRow {
  readonly namespace: string;
  readonly attributesStart: number;
  readonly dataStart: number;
  readonly end: number;
  attributes: Attributes | undefined;
}

type Wrap<Item> = (reader: RowReader, position: number, counter: Counter, actor: ActorId, timestampMs: number) => Item;

/** Reads the events of `EventRows.bytes` lazily, by zero-based position. Throws DATA_LOSS if they are malformed. */
export class RowReader extends AttributeReader {
  private readonly bytes: Buffer;
  private readonly rows: LocatedRow[] = [];

  private constructor({ buffer, byteOffset, byteLength }: Uint8Array) {
    super();
    this.bytes = Buffer.from(buffer, byteOffset, byteLength);
  }

  /** Locates the rows, and returns the result of `wrap` for each. */
  static map<Item>(encoded: Uint8Array, wrap: Wrap<Item>): Item[] {
    const reader = new RowReader(encoded);
    const { bytes, rows } = reader;
    const items: Item[] = [];
    let namespace = '';
    try {
      for (const source = new ByteSource(bytes); source.position < bytes.length; ) {
        const counter = source.varint() as Counter;
        if (counter === NAMESPACE) {
          namespace = readText(bytes, source);
          continue;
        }
        const actor = source.varint() as ActorId;
        const timestampMs = source.varint();
        const attributesStart = source.position;
        source.skip(source.varint());
        const dataStart = source.skip(source.varint());
        rows.push({ namespace, attributesStart, dataStart, end: source.position, attributes: undefined });
        items.push(wrap(reader, items.length, counter, actor, timestampMs));
      }
    } catch (cause) {
      throw malformedRow(items.length, cause);
    }
    return items;
  }

  namespaceOf(position: number): string {
    return this.rowAt(position).namespace;
  }

  textOf(position: number): string {
    const { dataStart, end } = this.rowAt(position);
    return this.bytes.toString(undefined, dataStart, end);
  }

  dataOf(position: number): Uint8Array {
    const { dataStart, end } = this.rowAt(position);
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + dataStart, end - dataStart);
  }

  eventAt(position: number, id: EventId, timestampMs: number): Event {
    return eventWith(id, timestampMs, this.namespaceOf(position), this.attributesAt(position), this.dataOf(position));
  }

  protected attributesAt(position: number): Attributes {
    return this.rows[position]?.attributes ?? this.decodeAttributes(position);
  }

  private decodeAttributes(position: number): Attributes {
    const row = this.rowAt(position);
    try {
      row.attributes = readAttributes(this.bytes, new ByteSource(this.bytes, row.attributesStart));
    } catch (cause) {
      throw malformedRow(position, cause);
    }
    return row.attributes;
  }

  private rowAt(position: number): LocatedRow {
    return present(this.rows[position], 'row position out of range');
  }
}

/** Decodes `EventRows.bytes`. The events' data are views of them. Throws DATA_LOSS if they are malformed. */
export function eventsInRows(bytes: Uint8Array): Event[] {
  return RowReader.map(bytes, (reader, at, counter, actor, timeMs) => reader.eventAt(at, { counter, actor }, timeMs));
}

function malformedRow(position: number, cause: unknown): FlotillaError {
  return new FlotillaError('DATA_LOSS', `event rows are malformed after ${position} events`, { cause });
}
