import { crc32 } from 'node:zlib';
import {
  type ActorId,
  actorId,
  assert,
  type Counter,
  counter,
  FlotillaError,
  LIMITS,
  uint32At,
  uint64At,
  viewOf,
  writeUint64,
} from '../../base/index.ts';
import type { Event } from '../../event/index.ts';
import { type BodyReader, openBody } from './batch-body.ts';
import { LATEST_TIMESTAMP_MS } from './batch-events.ts';
import { encodeBody } from './packed-body.ts';

/**
 * Events from many batches, packed together. Counters, actor ids and timestamps, which normally come from the batch
 * header, are stored with the events. A stamp holds the actor id and timestamp of a run of events. The layout is
 * little-endian:
 *
 *     offset  size
 *          0     1  format, 1
 *          1     3  0
 *          4     4  number of events
 *          8     8  counter of the first event
 *         16     4  number of stamps
 *         20     4  length of the body
 *         24     4  CRC-32 of bytes 0 to 23, then of everything after this field
 *         28        4 bytes per event: its counter minus the first counter, ascending
 *                   14 bytes per stamp: number of consecutive events (4), actor id (2), UTC milliseconds (8)
 *                   a batch body (see batch-body.ts)
 */
const HEADER_BYTES = 28;
const CHECKSUM_OFFSET = 24;
const FORMAT = 1;
const COUNTER_BYTES = 4;
const STAMP_BYTES = 14;

interface Stamp {
  /** The position after the last event with this stamp. */
  end: number;
  readonly actor: ActorId;
  readonly timestampMs: number;
}

/** Whether two events are close enough to be packed together. The gap after a restore can be too wide. */
export function fitOnePack(one: Event | undefined, other: Event | undefined): boolean {
  return one === undefined || other === undefined || Math.abs(other.id.counter - one.id.counter) < 2 ** 32;
}

/** Packs 1 to 65,536 events. Their counters must be ascending, and satisfy {@link fitOnePack}. */
export function packGathered(events: readonly Event[]): Buffer {
  const first = events[0];
  assert(first !== undefined, 'no events to pack');
  const stamps = stampsOf(events);
  const bodyAt = HEADER_BYTES + events.length * COUNTER_BYTES + stamps.length * STAMP_BYTES;
  const bytes = encodeBody(events, bodyAt);
  const view = viewOf(bytes);
  view.setUint32(0, FORMAT, true);
  view.setUint32(4, events.length, true);
  writeUint64(view, 8, first.id.counter);
  view.setUint32(16, stamps.length, true);
  view.setUint32(20, bytes.byteLength - bodyAt, true);
  let at = HEADER_BYTES;
  for (const { id } of events) {
    view.setUint32(at, id.counter - first.id.counter, true);
    at += COUNTER_BYTES;
  }
  let start = 0;
  for (const { end, actor, timestampMs } of stamps) {
    view.setUint32(at, end - start, true);
    view.setUint16(at + 4, actor, true);
    writeUint64(view, at + 6, timestampMs);
    start = end;
    at += STAMP_BYTES;
  }
  view.setUint32(CHECKSUM_OFFSET, checksumOf(bytes), true);
  return bytes;
}

/** Reads the result of {@link packGathered} lazily, by zero-based position. */
export class GatheredEvents {
  /** The packed bytes. */
  readonly bytes: Uint8Array;
  readonly count: number;
  readonly firstCounter: Counter;
  readonly body: BodyReader;
  private readonly view: DataView;
  private readonly stamps: readonly Stamp[];

  private constructor(bytes: Uint8Array, view: DataView, count: number, stamps: readonly Stamp[], body: BodyReader) {
    this.bytes = bytes;
    this.view = view;
    this.count = count;
    this.firstCounter = counter(uint64At(bytes, 8));
    this.stamps = stamps;
    this.body = body;
  }

  /** Opens the packed events at `offset`, ignoring any bytes after them. Throws DATA_LOSS if they are corrupt. */
  static open(source: Uint8Array, offset = 0): GatheredEvents {
    const bytes = wholeAt(source, offset);
    const view = viewOf(bytes);
    if (view.getUint8(0) !== FORMAT) {
      throw new FlotillaError(
        'FOREIGN_NODE',
        `packed events of format ${view.getUint8(0)} are not supported: use a newer Flotilla`,
      );
    }
    const count = view.getUint32(4, true);
    const stampsAt = HEADER_BYTES + count * COUNTER_BYTES;
    const bodyAt = stampsAt + view.getUint32(16, true) * STAMP_BYTES;
    const stamps: Stamp[] = [];
    let end = 0;
    for (let at = stampsAt; at < bodyAt; at += STAMP_BYTES) {
      end += view.getUint32(at, true);
      const actor = actorId(view.getUint16(at + 4, true));
      stamps.push({ end, actor, timestampMs: uint64At(bytes, at + 6) });
    }
    const body = openBody(bytes.subarray(bodyAt));
    const known = stamps.every(({ timestampMs }) => timestampMs <= LATEST_TIMESTAMP_MS);
    if (!known || end !== count || body.count !== count || count > LIMITS.eventsPerBatch)
      throw corruptionError('its sections are inconsistent');
    return new GatheredEvents(bytes, view, count, stamps, body);
  }

  get lastCounter(): Counter {
    return this.counterOf(this.count - 1);
  }

  counterOf(position: number): Counter {
    return counter(this.firstCounter + this.view.getUint32(HEADER_BYTES + position * COUNTER_BYTES, true));
  }

  /** Calls `visit` for each event, in order. */
  forEach(visit: (position: number, eventCounter: Counter, actor: ActorId, timestampMs: number) => void): void {
    let position = 0;
    for (const { end, actor, timestampMs } of this.stamps) {
      for (; position < end; position++) visit(position, this.counterOf(position), actor, timestampMs);
    }
  }

  toEvents(): Event[] {
    const events: Event[] = [];
    this.forEach((position, eventCounter, actor, timestampMs) => {
      events.push(this.body.eventAt(position, { counter: eventCounter, actor }, timestampMs));
    });
    return events;
  }
}

function stampsOf(events: readonly Event[]): Stamp[] {
  const stamps: Stamp[] = [];
  let last: Stamp | undefined;
  for (const { id, timestampMs } of events) {
    if (last === undefined || last.actor !== id.actor || last.timestampMs !== timestampMs) {
      last = { end: last?.end ?? 0, actor: id.actor, timestampMs };
      stamps.push(last);
    }
    last.end++;
  }
  return stamps;
}

function wholeAt(source: Uint8Array, offset: number): Uint8Array {
  const left = source.byteLength - offset;
  if (left < HEADER_BYTES) throw corruptionError('it ends in the header');
  const columns = uint32At(source, offset + 4) * COUNTER_BYTES + uint32At(source, offset + 16) * STAMP_BYTES;
  const length = HEADER_BYTES + columns + uint32At(source, offset + 20);
  if (length > left) throw corruptionError(`it ends after ${left} of ${length} bytes`);
  const bytes = length === source.byteLength ? source : source.subarray(offset, offset + length);
  if (uint32At(bytes, CHECKSUM_OFFSET) !== checksumOf(bytes)) throw corruptionError('checksum mismatch');
  return bytes;
}

function checksumOf(bytes: Uint8Array): number {
  return crc32(bytes.subarray(CHECKSUM_OFFSET + 4), crc32(bytes.subarray(0, CHECKSUM_OFFSET)));
}

function corruptionError(why: string): FlotillaError {
  return new FlotillaError('DATA_LOSS', `packed events are corrupt: ${why}`);
}
