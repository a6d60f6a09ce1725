import type { Counter } from '../../base/index.js';
import { type Event, sizeOf } from '../../event/index.js';
import type { CounterRange } from '../../machine/stream/index.js';
import type { QueuedEvent } from '../schedule/due-copies.js';
import { DeliveryHistory } from './delivery-history.js';
import type { Lease } from './member.js';

/** What the objects of an event take beside its texts and data, about, and those of a pair of its metadata. */
const EVENT_OBJECT_BYTES = 512;
const PAIR_BYTES = 80;

/** Small events share a buffer of this size: to allocate one costs more than all else that is done for an event. */
const SLAB_BYTES = 2048;

/** What an event mostly has in common with the one before it. */
interface Shared extends Pick<Event, 'timestampMs' | 'type' | 'contentType'>, Pick<Event['id'], 'actor'> {
  /** Holds its data. */
  readonly slab: ArrayBuffer;
  /** What consumers see of an event with a delivery time. Such an event shares nothing. */
  readonly scheduled?: Pick<Event, 'id' | 'timestampMs' | 'deliverAt'>;
}

/** Events that go out one by one, each when the one before it is settled. */
export interface Lane {
  readonly name: string;
  /** Both are undefined if the lane is empty. */
  first: OpenEvent | undefined;
  last: OpenEvent | undefined;
  /** The newest event that was settled before the runner started. Under another order, it may have overtaken others. */
  lastSettled: number;
}

/**
 * An event that concerns a group and is not settled. Thousands wait at a time, and the garbage collector copies each
 * object that waits: so all that is known of the event is in the fields of this one, or shared with other events.
 */
export class OpenEvent {
  readonly counter: Counter;
  /** Bytes of its texts and data. */
  readonly size: number;
  namespace: string;
  /** Counter of the first event that is settled with it: those before it may not concern the group. */
  first: number;
  /** Of an event that was parked and comes again: the counters of copies, which are settled in its place. */
  copies: CounterRange | undefined = undefined;
  /** It belongs to a deferred namespace, whose cursor is settled in its place. */
  isReloaded = false;
  /** Undefined until a delivery ends without an acknowledgement. */
  history: DeliveryHistory | undefined = undefined;
  lane: Lane | undefined = undefined;
  /** The next of its lane, which waits for it. */
  behind: OpenEvent | undefined = undefined;
  /** While a member holds it; with the number of that delivery, and whether its answer is on its way into the log. */
  lease: Lease | undefined = undefined;
  delivery = 0;
  isSettling = false;
  private readonly shared: Shared;
  private readonly offset: number;
  private readonly length: number;
  private readonly parentId: Event['parentId'];
  private readonly metadata: Event['metadata'];

  /** See {@link EventCopier}. */
  constructor(event: Event, shared: Shared, offset: number) {
    this.counter = event.id.counter;
    this.size = sizeOf(event);
    this.namespace = event.namespace;
    this.first = event.id.counter;
    this.shared = shared;
    this.offset = offset;
    this.length = event.data.byteLength;
    this.parentId = event.parentId;
    this.metadata = event.metadata;
  }

  get event(): Event {
    const { counter, parentId, namespace, metadata } = this;
    const { slab, actor, timestampMs, type, contentType, scheduled } = this.shared;
    const data = new Uint8Array(slab, this.offset, this.length);
    const event = { id: { counter, actor }, parentId, namespace, timestampMs, data, type, contentType, metadata };
    return scheduled === undefined ? event : Object.assign(event, scheduled);
  }

  /** The number of its next attempt. */
  get attempt(): number {
    return this.history === undefined ? 1 : this.history.failures + this.history.interruptions + 1;
  }

  requireHistory(): DeliveryHistory {
    this.history ??= new DeliveryHistory();
    return this.history;
  }

  /** Bytes of the memory that it takes in all. */
  get weight(): number {
    return this.size + EVENT_OBJECT_BYTES + PAIR_BYTES * (this.metadata?.size ?? 0);
  }

  /** What the group's state knows its failed attempts by. */
  get key(): number {
    return this.copies?.[1] ?? this.counter;
  }
}

/** Makes open events, with copies of the data: a view would keep all in memory that was read with it. */
export class EventCopier {
  private bytes = new Uint8Array(0);
  private slab = this.bytes.buffer;
  private used = 0;
  private shared: Shared | undefined;

  copy(event: QueuedEvent): OpenEvent {
    const { byteLength } = event.data;
    if (this.used + byteLength > this.bytes.length) {
      this.slab = new ArrayBuffer(Math.max(SLAB_BYTES, byteLength));
      this.bytes = new Uint8Array(this.slab);
      this.used = 0;
    }
    const offset = this.used;
    this.bytes.set(event.data, offset);
    this.used += byteLength;
    const { deliverAt } = event;
    if (deliverAt === undefined) return new OpenEvent(event, this.sharedBy(event), offset);
    const { id, timestampMs } = event.original ?? event;
    return new OpenEvent(event, { scheduled: { id, timestampMs, deliverAt }, ...this.sharedBy(event) }, offset);
  }

  private sharedBy({ id: { actor }, timestampMs, type, contentType }: Event): Shared {
    const { shared, slab } = this;
    const isNeighbour = shared?.slab === slab && shared.actor === actor && shared.timestampMs === timestampMs;
    if (isNeighbour && shared.type === type && shared.contentType === contentType) return shared;
    this.shared = { slab, actor, timestampMs, type, contentType };
    return this.shared;
  }
}

export function weightOf(events: readonly OpenEvent[]): number {
  return events.reduce((sum, { weight }) => sum + weight, 0);
}
