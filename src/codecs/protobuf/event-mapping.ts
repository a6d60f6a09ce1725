import { invalidArgument, logIndex } from '../../base/index.ts';
import {
  asUnstored,
  type Event,
  type EventAttributes,
  type EventId,
  formatEventId,
  givenOccurrenceOf,
  type HashedKey,
  KEY_HASH_BYTES,
  type NewEvent,
  NO_PRODUCER,
  type NonDurableEvent,
  type ProducerStamp,
  parseEventId,
  withGivenOccurrence,
} from '../../event/index.ts';
import { LATEST_TIMESTAMP_MS } from '../batch/batch-events.ts';
import { occurredAtFrom } from '../json/time-input.ts';
import type * as proto from './proto.ts';

/** Converts an event that must still pass `checkNewEvent`. Throws INVALID_ARGUMENT for an invalid id or time. */
export function newEventFromProto(message: proto.NewEvent, field: string): NewEvent {
  const event: NewEvent = {
    namespace: message.namespace,
    data: message.data,
    parentId: message.parentId === '' ? undefined : parseEventId(message.parentId, `${field}.parent_id`),
    ...attributesOf(message),
    ...(message.tags.length > 0 && { tags: message.tags }),
    ...(message.deliverAtMs !== 0 && { deliverAt: message.deliverAtMs }),
    ...(message.delayMs !== 0 && { delayMs: message.delayMs }),
  };
  const { occurredAt } = message;
  return occurredAt ? withGivenOccurrence(event, occurredAtFrom(occurredAt, `${field}.occurred_at`)) : event;
}

export function newEventToProto(event: NewEvent): proto.NewEvent {
  const { id: _, timestampMs: __, ...content } = eventToProto(asUnstored(event));
  return { ...content, delayMs: event.delayMs ?? 0 };
}

/** A non-durable event gets an empty id. */
export function eventToProto(event: Event | NonDurableEvent): proto.Event {
  const occurredMs = givenOccurrenceOf(event);
  return {
    id: 'id' in event ? formatEventId(event.id) : '',
    parentId: event.parentId === undefined ? '' : formatEventId(event.parentId),
    namespace: event.namespace,
    timestampMs: event.timestampMs,
    data: event.data,
    type: event.type ?? '',
    contentType: event.contentType ?? '',
    metadata: new Map(event.metadata),
    tags: event.tags === undefined ? [] : [...event.tags],
    deliverAtMs: event.deliverAt ?? 0,
    occurredAt: occurredMs === undefined ? '' : new Date(occurredMs).toISOString(),
  };
}

/** Converts a stored event that a node sent. Throws INVALID_ARGUMENT if an id or the timestamp is invalid. */
export function eventFromProto(message: proto.Event): Event {
  return { id: parseEventId(message.id, 'event.id'), ...nonDurableFromProto(message) };
}

/** Like {@link eventFromProto}, for a non-durable event. */
export function nonDurableFromProto(message: proto.Event): NonDurableEvent {
  if (Math.abs(message.timestampMs) > LATEST_TIMESTAMP_MS) {
    throw invalidArgument(`event.timestamp_ms: ${message.timestampMs} is not a time`);
  }
  return {
    parentId: message.parentId === '' ? undefined : parseEventId(message.parentId, 'event.parent_id'),
    namespace: message.namespace,
    timestampMs: message.timestampMs,
    data: message.data,
    ...attributesOf(message),
    ...(message.tags.length > 0 && { tags: message.tags }),
    ...(message.deliverAtMs !== 0 && { deliverAt: message.deliverAtMs }),
    ...(message.occurredAt !== '' && { occurredAt: occurredAtFrom(new Date(message.occurredAt), 'event.occurred_at') }),
  };
}

/** On the wire, an empty field means that it is absent. */
function attributesOf(message: Pick<proto.Event, keyof EventAttributes>): Required<EventAttributes> {
  const { type, contentType, metadata } = message;
  return {
    type: type || undefined,
    contentType: contentType || undefined,
    metadata: metadata.size === 0 ? undefined : metadata,
  };
}

/** A producer's receipt, with parsed event ids. */
interface EventReceipt
  extends Omit<proto.Receipt, 'firstId' | 'lastId' | 'deadLetters' | 'replicas' | 'isDuplicate' | 'timestampMs'> {
  readonly firstId: EventId;
  readonly lastId: EventId;
  readonly deadLetters: readonly number[];
  readonly replicas?: number;
  readonly isDuplicate?: boolean;
  readonly timestampMs?: number | undefined;
}

export function receiptToProto(receipt: EventReceipt): proto.Receipt {
  return {
    firstId: formatEventId(receipt.firstId),
    lastId: formatEventId(receipt.lastId),
    count: receipt.count,
    term: receipt.term,
    logIndex: receipt.logIndex,
    incarnation: receipt.incarnation,
    deadLetters: [...receipt.deadLetters],
    replicas: receipt.replicas ?? 0,
    isDuplicate: receipt.isDuplicate ?? false,
    timestampMs: receipt.timestampMs ?? 0,
  };
}

/** Converts an idempotency key for forwarding to another node. */
export function keyToProto({ hash, aliases = [], bornAfter, digest }: HashedKey): proto.ForwardRequest['key'] {
  const contentDigest = digest === undefined ? undefined : { checksum: digest };
  return { hash, aliases: [...aliases], hasAge: bornAfter !== undefined, bornAfter: bornAfter ?? 0, contentDigest };
}

/** The inverse of {@link keyToProto}. Throws INVALID_ARGUMENT if a hash has the wrong length. */
export function keyFromProto(key: NonNullable<proto.ForwardRequest['key']>): HashedKey {
  const { hash, aliases, hasAge, bornAfter, contentDigest } = key;
  if ([hash, ...aliases].some(({ byteLength }) => byteLength !== KEY_HASH_BYTES))
    throw invalidArgument(`key.hash: must have ${KEY_HASH_BYTES} bytes`);
  return { hash, aliases, bornAfter: hasAge ? logIndex(bornAfter) : undefined, digest: contentDigest?.checksum };
}

/** Converts a producer stamp for forwarding to another node. Returns undefined if the batch has no producer. */
export function stampToProto(stamp: ProducerStamp): proto.ProducerStamp | undefined {
  const { producer: producerId, epoch, sequence, bornAfter = 0 } = stamp;
  return producerId === 0 ? undefined : { producerId, epoch, sequence, incarnation: '', firstSentMsAgo: 0, bornAfter };
}

/** The inverse of {@link stampToProto}. Throws INVALID_ARGUMENT if the id, epoch or sequence is missing. */
export function stampFromPeer(message: proto.ProducerStamp | undefined): ProducerStamp {
  return message === undefined ? NO_PRODUCER : { bornAfter: logIndex(message.bornAfter), ...stampFromProto(message) };
}

/** Converts a client's producer stamp. Throws INVALID_ARGUMENT if the id, epoch or sequence is missing. */
export function stampFromProto(message: proto.ProducerStamp | undefined): ProducerStamp {
  if (message === undefined) return NO_PRODUCER;
  for (const field of ['producerId', 'epoch', 'sequence'] as const) {
    if (message[field] === 0) throw invalidArgument(MISSING[field]);
  }
  return { producer: message.producerId, epoch: message.epoch, sequence: message.sequence };
}

const MISSING = {
  producerId: 'producer.producer_id: is missing; use a random 53-bit number or the id from OpenProducer',
  epoch: 'producer.epoch: is missing; use 1 or the epoch from OpenProducer',
  sequence: 'producer.sequence: is missing; number batches from 1, or from last_sequence + 1',
} as const;
