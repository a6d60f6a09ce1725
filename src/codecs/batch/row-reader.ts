import { ByteSource, FlotillaError } from '../../base/index.ts';
import type { Event, EventId } from '../../event/index.ts';
import { type Attributes, eventWith, NAMESPACE, readAttributes, readText } from './event-rows.ts';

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

/** Reads the fields of one row lazily. They are only declared, because an initializer would run for every event. */
class RowReader extends AttributeReader {
  declare private readonly bytes: Buffer;
  declare private readonly namespace: string;
  declare private readonly attributesStart: number;
  declare private readonly dataStart: number;
  declare private readonly end: number;
  declare private attributes: Attributes | undefined;

  /** Moves the source from the row's attributes to its end. */
  constructor(bytes: Buffer, namespace: string, source: ByteSource) {
    super();
    this.bytes = bytes;
    this.namespace = namespace;
    this.attributesStart = source.position;
    source.skip(source.varint());
    this.dataStart = source.skip(source.varint());
    this.end = source.position;
    this.attributes = undefined;
  }

  namespaceOf(): string {
    return this.namespace;
  }

  textOf(): string {
    return this.bytes.toString(undefined, this.dataStart, this.end);
  }

  dataOf(): Uint8Array {
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + this.dataStart, this.end - this.dataStart);
  }

  eventAt(position: number, id: EventId, timestampMs: number): Event {
    return eventWith(id, timestampMs, this.namespace, this.attributesAt(position), this.dataOf());
  }

  protected attributesAt(position: number): Attributes {
    try {
      this.attributes ??= readAttributes(this.bytes, new ByteSource(this.bytes, this.attributesStart));
      return this.attributes;
    } catch (cause) {
      throw malformedRow(position, cause);
    }
  }
}

/** Locates the rows of `EventRows.bytes`, and wraps each in an item. Throws DATA_LOSS if they are malformed. */
export function wrapRows<Item>(
  { buffer, byteOffset, byteLength }: Uint8Array,
  wrapper: new (reader: RowReader, position: number, counter: number, actor: number, timestampMs: number) => Item,
): Item[] {
  const bytes = Buffer.from(buffer, byteOffset, byteLength);
  const items: Item[] = [];
  let namespace = '';
  try {
    for (const source = new ByteSource(bytes); source.position < byteLength;) {
      const counter = source.varint();
      if (counter === NAMESPACE) {
        namespace = readText(bytes, source);
        continue;
      }
      const actor = source.varint();
      const timestampMs = source.varint();
      items.push(new wrapper(new RowReader(bytes, namespace, source), items.length, counter, actor, timestampMs));
    }
  } catch (cause) {
    throw malformedRow(items.length, cause);
  }
  return items;
}

function malformedRow(position: number, cause: unknown): FlotillaError {
  return new FlotillaError('DATA_LOSS', `event rows are malformed after ${position} events`, { cause });
}
