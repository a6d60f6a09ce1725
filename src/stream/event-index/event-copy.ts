import { actorId, type ByteSink, ByteSource, counter } from '../../base/index.js';
import { type BatchHeader, type Event, NO_TAGS, withTags } from '../../event/index.js';
import type { BodyReader } from '../../wire/index.js';
import { verified } from './block.js';
import { IndexFault } from './folder.js';
import { keyOf } from './keys.js';

/*
 * A copy holds the events of one namespace in one record: the namespace, the events, and a CRC-32. An event is its
 * counter, actor, timestamp, flags and data, followed by the optional fields that the flags announce. Numbers are
 * varints; strings and data are preceded by their length.
 */
const PARENT = 1;
const TYPE = 2;
const CONTENT_TYPE = 4;
const METADATA = 8;
/** The most common content type takes no space. */
const IS_JSON = 16;
const JSON_TYPE = 'application/json';
const DELIVER_AT = 32;
const TAGS = 64;

/** The approximate size of an event's fixed fields. */
const COPY_OVERHEAD_BYTES = 12;

/** A batch whose body has been opened. */
export interface OpenBatch {
  readonly header: BatchHeader;
  readonly body: BodyReader;
}

export function writeKey(sink: ByteSink, key: string): void {
  sink.varint(key.length);
  sink.latin1(key);
}

/** Estimates how much {@link writeEvent} writes. */
export function copiedSize(body: BodyReader, position: number): number {
  let bytes = COPY_OVERHEAD_BYTES + body.dataLengthOf(position);
  bytes += (body.typeOf(position)?.length ?? 0) + (body.contentTypeOf(position)?.length ?? 0);
  const metadata = body.columns.metadata?.[position];
  if (metadata !== undefined) for (const text of metadata) bytes += text.length;
  for (const tag of body.tagsOf(position) ?? NO_TAGS) bytes += tag.length;
  return bytes;
}

/** {@link copiedSize} without the data, if that is the same for all events of the batch. */
export function commonCopiedSize(body: BodyReader): number | undefined {
  const { types, contentTypes, metadata, tags } = body.columns;
  if (types?.index !== undefined || contentTypes?.index !== undefined || (metadata ?? tags) !== undefined)
    return undefined;
  return copiedSize(body, 0) - body.dataLengthOf(0);
}

export function writeEvent(sink: ByteSink, { header, body }: OpenBatch, position: number): void {
  const parent = body.parentOf(position);
  const type = body.typeOf(position);
  const contentType = body.contentTypeOf(position);
  const metadata = body.columns.metadata?.[position];
  const tags = body.tagsOf(position);
  const contentFlag = contentType === JSON_TYPE ? IS_JSON : CONTENT_TYPE;
  const deliverAt = body.deliverAtOf(position, header.timestampMs);
  const flags = (parent ? PARENT : 0) | (type ? TYPE : 0) | (contentType ? contentFlag : 0);
  sink.varint(header.baseCounter + position);
  sink.varint(header.actor);
  sink.varint(header.timestampMs);
  sink.varint(flags | (metadata ? METADATA : 0) | (tags ? TAGS : 0) | (deliverAt ? DELIVER_AT : 0));
  sink.prefixed(body.dataOf(position));
  if (parent) {
    sink.varint(parent.counter);
    sink.varint(parent.actor);
  }
  if (type) writeKey(sink, keyOf(type));
  if (contentType && contentFlag === CONTENT_TYPE) writeKey(sink, keyOf(contentType));
  if (metadata) {
    sink.varint(metadata.length / 2);
    for (const text of metadata) writeKey(sink, keyOf(text));
  }
  if (tags) {
    sink.varint(tags.length);
    for (const tag of tags) writeKey(sink, keyOf(tag));
  }
  if (deliverAt) sink.varint(deliverAt);
}

/** Verifies and decodes a copy, which must contain the event with the counter `expected`. */
export function readCopy(copy: Uint8Array, seed: number, expected: number): Event[] {
  const bytes = verified(copy, seed, 'an event copy');
  const source = new ByteSource(bytes);
  const namespace = readText(bytes, source);
  const events: Event[] = [];
  while (!source.atEnd) events.push(readEvent(bytes, source, namespace));
  if (events.some(({ id }) => id.counter === expected)) return events;
  throw new IndexFault('corrupt', `the copy of event ${expected} contains other events`);
}

function readEvent(bytes: Buffer, source: ByteSource, namespace: string): Event {
  const id = { counter: counter(source.varint()), actor: actorId(source.varint()) };
  const timestampMs = source.varint();
  const flags = source.varint();
  const data = source.prefixed();
  const parentId = flags & PARENT ? { counter: counter(source.varint()), actor: actorId(source.varint()) } : undefined;
  const type = flags & TYPE ? readText(bytes, source) : undefined;
  const contentType = flags & CONTENT_TYPE ? readText(bytes, source) : flags & IS_JSON ? JSON_TYPE : undefined;
  const metadata = flags & METADATA ? new Map<string, string>() : undefined;
  for (let pairs = metadata ? source.varint() : 0; pairs > 0; pairs--)
    metadata?.set(readText(bytes, source), readText(bytes, source));
  const event: Event = { id, parentId, namespace, timestampMs, data, type, contentType, metadata };
  if (flags & TAGS)
    withTags(
      event,
      Array.from({ length: source.varint() }, () => readText(bytes, source)),
    );
  return flags & DELIVER_AT ? Object.assign(event, { deliverAt: source.varint() }) : event;
}

function readText(bytes: Buffer, source: ByteSource): string {
  const start = source.skip(source.varint());
  return bytes.toString('utf8', start, source.position);
}
