import { type ActorId, ByteSource, type Counter, FlotillaError, present } from '../../base/index.js';
import type { Event } from '../../event/index.js';
import { type EventRow, eventOfRow, NAMESPACE, type RowAttributes, readAttributes, readText } from './event-rows.js';

interface LocatedRow extends EventRow {
  readonly timestampMs: number;
  /** The data ends with the row. */
  readonly dataStart: number;
  readonly attributesStart: number;
  attributes: RowAttributes | undefined;
}

/** Reads the events of `EventRows.bytes` lazily, by zero-based position. Throws DATA_LOSS if they are malformed. */
export class RowReader {
  readonly rows: LocatedRow[] = [];

  constructor({ buffer, byteOffset, byteLength }: Uint8Array) {
    const bytes = Buffer.from(buffer, byteOffset, byteLength);
    let namespace = '';
    try {
      for (const source = new ByteSource(bytes); !source.atEnd; ) {
        const start = source.position;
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
        const end = source.position;
        this.rows.push({
          counter,
          actor,
          namespace,
          bytes,
          start,
          end,
          timestampMs,
          dataStart,
          attributesStart,
          attributes: undefined,
        });
      }
    } catch (cause) {
      throw malformedRow(this.rows.length, cause);
    }
  }

  namespaceOf(position: number): string {
    return this.rowAt(position).namespace;
  }

  textOf(position: number): string {
    const { bytes, dataStart, end } = this.rowAt(position);
    return bytes.toString(undefined, dataStart, end);
  }

  dataOf(position: number): Uint8Array {
    const { bytes, dataStart, end } = this.rowAt(position);
    return new Uint8Array(bytes.buffer, bytes.byteOffset + dataStart, end - dataStart);
  }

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

  occurredAtOf(position: number): number | undefined {
    return this.attributesAt(position).occurredAt;
  }

  deliverAtOf(position: number): Event['deliverAt'] {
    return this.attributesAt(position).deliverAt;
  }

  eventAt(position: number): Event {
    const row = this.rowAt(position);
    try {
      return eventOfRow(row);
    } catch (cause) {
      throw malformedRow(position, cause);
    }
  }

  private attributesAt(position: number): RowAttributes {
    return this.rows[position]?.attributes ?? this.decodeAttributes(position);
  }

  private decodeAttributes(position: number): RowAttributes {
    const row = this.rowAt(position);
    try {
      row.attributes = readAttributes(row.bytes, new ByteSource(row.bytes, row.attributesStart));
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
  const reader = new RowReader(bytes);
  return reader.rows.map((_, position) => reader.eventAt(position));
}

function malformedRow(position: number, cause: unknown): FlotillaError {
  return new FlotillaError('DATA_LOSS', `event rows are malformed after ${position} events`, { cause });
}
