import { type ActorId, type Counter, present } from '../../base/index.js';
import { type Event, sizeOf } from '../../event/index.js';
import type { CounterRange } from '../../machine/stream/index.js';

/** What the objects of an event take beside its texts and data, about, and those of a pair of its metadata. */
const EVENT_OBJECT_BYTES = 512;
const PAIR_BYTES = 80;

/** Small events share a buffer of this size: to allocate one costs more than all else that is done for an event. */
const SLAB_BYTES = 2048;

/** Where an event stands in the progress of its group. It outlives the event, which may be large. */
export interface Place {
  /** Counter of the first that is settled with it. */
  readonly first: number;
  /** The log says so, or is about to. */
  isSettled: boolean;
}

/** Holds copies of the data of events: a view would keep all in memory that was read with it. */
export class Slabs {
  /** The last copy is in this one, and ends at `used`. */
  buffer = new ArrayBuffer(0);
  used = 0;
  private bytes = new Uint8Array(this.buffer);

  add(data: Uint8Array, length: number): void {
    if (this.used + length > this.bytes.length) {
      this.buffer = new ArrayBuffer(Math.max(SLAB_BYTES, length));
      this.bytes = new Uint8Array(this.buffer);
      this.used = 0;
    }
    this.bytes.set(data, this.used);
    this.used += length;
  }
}

/**
 * An event that concerns a group and is not settled. Thousands wait at a time, and the garbage collector copies each
 * object that waits: so the event is kept in the fields of this one, and is put together again when it goes out.
 */
export class OpenEvent {
  readonly counter: Counter;
  readonly namespace: string;
  /** Bytes of its texts and data, and of the memory that it takes in all. */
  readonly size: number;
  readonly weight: number;
  /** One that was parked and comes again has none. */
  place: Place | undefined = undefined;
  /** That have failed. */
  attempts = 0;
  /** The next of its lane, which waits for it. */
  behind: OpenEvent | undefined = undefined;
  private readonly copies: CounterRange | undefined;
  private readonly actor: ActorId;
  private readonly parentId: Event['parentId'];
  private readonly timestampMs: number;
  private readonly type: Event['type'];
  private readonly contentType: Event['contentType'];
  private readonly metadata: Event['metadata'];
  private readonly slab: ArrayBuffer;
  private readonly offset: number;
  private readonly length: number;

  /** `copies`: of an event that was parked and comes again, the counters of copies that are settled with it. */
  constructor(event: Event, slabs: Slabs, copies?: CounterRange) {
    this.counter = event.id.counter;
    this.namespace = event.namespace;
    this.size = sizeOf(event);
    this.weight = this.size + EVENT_OBJECT_BYTES + PAIR_BYTES * (event.metadata?.size ?? 0);
    this.copies = copies;
    this.actor = event.id.actor;
    this.parentId = event.parentId;
    this.timestampMs = event.timestampMs;
    this.type = event.type;
    this.contentType = event.contentType;
    this.metadata = event.metadata;
    this.length = event.data.byteLength;
    slabs.add(event.data, this.length);
    this.slab = slabs.buffer;
    this.offset = slabs.used - this.length;
  }

  get event(): Event {
    const { counter, actor, parentId, namespace, timestampMs, type, contentType, metadata } = this;
    const data = new Uint8Array(this.slab, this.offset, this.length);
    return { id: { counter, actor }, parentId, namespace, timestampMs, data, type, contentType, metadata };
  }

  /** What is settled with it: it, and all before it that do not concern the group; or its copies. */
  get range(): CounterRange {
    return this.copies ?? [present(this.place, 'an event that was read has its place').first, this.counter];
  }
}

export function weightOf(events: readonly OpenEvent[]): number {
  return events.reduce((sum, { weight }) => sum + weight, 0);
}
