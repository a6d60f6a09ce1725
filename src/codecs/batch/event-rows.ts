import { type ActorId, ByteSink, ByteSource, type Counter, uint32At, uint64At } from '../../base/index.ts';
import {
  BODY_HEADERS,
  EARLIEST_OCCURRENCE_MS,
  type Event,
  type EventId,
  isCompressed,
  type StoredBatch,
  sizeOf,
  withOccurrence,
  withTags,
} from '../../event/index.ts';
import { BodyCursor } from './body-cursor.ts';

/*
 * Rows encode events one by one, so that events from many places can be filtered, ordered and joined without being
 * decoded. The event index stores its copies as rows, and a node sends them as they are.
 *
 *     namespace   0, text. It applies to the rows that follow.
 *     row         counter, actor, timestamp, attributes, data
 *     attributes  empty, or flags and then the fields that they announce, in the order of the flags
 *
 * Numbers are varints. Text (UTF-8), attributes and data are preceded by their length, and lists by their size.
 */
export const NAMESPACE = 0;

/** The flag for a parent id, which is written as a counter and an actor id. */
const PARENT = 1;
const TYPE = 2;
const CONTENT_TYPE = 4;
/** The flag for metadata, which is written as a list of keys, each followed by its value. */
const METADATA = 8;
/** The flag for the JSON content type, which is so common that its text is not stored. */
const IS_JSON = 16;
const DELIVER_AT = 32;
const TAGS = 64;
/** The flag for an occurrence time, which counts from the year 1 because a varint cannot be negative. */
const OCCURRED_AT = 128;

const JSON_TYPE = 'application/json';
const attributes = new ByteSink();
/** Rows up to this size are joined in a reused buffer. */
const REUSED_BYTES = 256 * 1024;
const joined = new ByteSink();

/** Encoded events in ascending order. */
export interface EventRows {
  readonly bytes: Uint8Array;
  readonly count: number;
}

/** One encoded event: the range of `bytes` from `start` to `end`. */
export interface EventRow extends EventId {
  readonly namespace: string;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

export function writeRowNamespace(sink: ByteSink, namespace: string): void {
  sink.varint(NAMESPACE);
  writeText(sink, namespace);
}

/** Writes everything except the namespace. */
export function writeRow(sink: ByteSink, event: Event): void {
  sink.varint(event.id.counter);
  sink.varint(event.id.actor);
  sink.varint(event.timestampMs);
  writeAttributes(attributes, event);
  sink.varint(attributes.byteLength);
  attributes.moveTo(sink);
  sink.prefixed(event.data);
}

function writeAttributes(sink: ByteSink, event: Event): void {
  const { metadata, deliverAt, tags, occurredAt } = event;
  const flags = (metadata ? METADATA : 0) | (deliverAt ? DELIVER_AT : 0) | (tags ? TAGS : 0);
  writeLeadingAttributes(sink, event, flags | (occurredAt === undefined ? 0 : OCCURRED_AT));
  if (metadata) {
    sink.varint(metadata.size);
    for (const pair of metadata) for (const text of pair) writeText(sink, text);
  }
  if (deliverAt) sink.varint(deliverAt);
  if (tags) writeTags(sink, tags);
  if (occurredAt !== undefined) sink.varint(occurredAt - EARLIEST_OCCURRENCE_MS);
}

/**
 * Like {@link writeRow} for the only event of a checked batch, but copies its metadata and data without
 * decoding them. Returns undefined, and writes nothing, if the batch is compressed or has flags or times.
 */
export function transcodeRow(
  sink: ByteSink,
  { header, body }: StoredBatch,
): Pick<Event, 'namespace' | 'type' | 'tags' | 'parentId'> | undefined {
  const isTagged = body[0] === BODY_HEADERS.tagged;
  if (header.flags !== 0 || isCompressed(body) || !(isTagged || body[0] === BODY_HEADERS.plain)) return undefined;
  const cursor = new BodyCursor(body);
  cursor.array('it', body.length);
  cursor.number('version');
  cursor.number('count');
  const namespace = readSoleText(cursor);
  cursor.number('data lengths');
  const data = cursor.binary('data');
  const parent = cursor.skipNil() ? undefined : cursor.binary('parents');
  const parentId = parent && {
    counter: uint64At(parent, 0) as Counter,
    actor: (uint32At(parent, 6) >>> 16) as ActorId,
  };
  const type = readOptionalText(cursor);
  const contentType = readOptionalText(cursor, JSON_TYPE);
  const pairs = cursor.skipNil() ? 0 : cursor.array('metadata', 1) && cursor.array('metadata', body.length) / 2;
  writeLeadingAttributes(
    attributes,
    { parentId, type, contentType },
    (pairs > 0 ? METADATA : 0) | (isTagged ? TAGS : 0),
  );
  if (pairs > 0) attributes.varint(pairs);
  for (let left = 2 * pairs; left > 0; left--) {
    const bytes = cursor.skipText('metadata');
    attributes.varint(bytes);
    attributes.append(body, cursor.position - bytes, cursor.position);
  }
  const tags = isTagged ? ([] as string[]) : undefined;
  for (let left = tags ? cursor.array('tags', body.length) : 0; left > 0; left--) tags?.push(cursor.text('tags'));
  if (tags) writeTags(attributes, tags);
  sink.varint(header.baseCounter);
  sink.varint(header.actor);
  sink.varint(header.timestampMs);
  sink.varint(attributes.byteLength);
  attributes.moveTo(sink);
  sink.prefixed(data);
  return { namespace, type, tags, parentId };
}

/** Reads a list of one distinct text, and its absent index. */
function readSoleText(cursor: BodyCursor, likely?: string): string {
  cursor.array('a column', 1);
  const text = cursor.text('a column', likely);
  cursor.skipNil();
  return text;
}

function readOptionalText(cursor: BodyCursor, likely?: string): string | undefined {
  if (cursor.skipNil()) return undefined;
  cursor.array('a column', 2);
  return readSoleText(cursor, likely) || undefined;
}

/** Starts the sink with the flags and the attributes that precede the metadata. */
function writeLeadingAttributes(
  sink: ByteSink,
  { parentId, type, contentType }: Pick<Event, 'parentId' | 'type' | 'contentType'>,
  laterFlags: number,
): void {
  const contentFlag = contentType === JSON_TYPE ? IS_JSON : CONTENT_TYPE;
  const flags = (parentId ? PARENT : 0) | (type ? TYPE : 0) | (contentType ? contentFlag : 0) | laterFlags;
  sink.clear();
  if (flags === 0) return;
  sink.varint(flags);
  if (parentId) {
    sink.varint(parentId.counter);
    sink.varint(parentId.actor);
  }
  if (type) writeText(sink, type);
  if (contentType && contentFlag === CONTENT_TYPE) writeText(sink, contentType);
}

function writeTags(sink: ByteSink, tags: readonly string[]): void {
  sink.varint(tags.length);
  for (const tag of tags) writeText(sink, tag);
}

function writeText(sink: ByteSink, text: string): void {
  if (!sink.shortAscii(text)) sink.prefixed(Buffer.from(text));
}

/** Concatenates rows. `namespace` is the one that the reader assumes at the start, if any. */
export function joinRows(rows: readonly EventRow[], namespace?: string): EventRows {
  let size = 0;
  for (const { start, end } of rows) size += end - start;
  const sink = size > REUSED_BYTES ? new ByteSink() : joined;
  sink.clear();
  let current = namespace;
  for (const row of rows) {
    if (row.namespace !== current) writeRowNamespace(sink, row.namespace);
    current = row.namespace;
    sink.append(row.bytes, row.start, row.end);
  }
  return { bytes: Buffer.from(sink.bytes), count: rows.length };
}

/** Encodes events in the given order. */
export function rowsOfEvents(events: readonly Event[]): EventRows {
  const sink = events.reduce((size, event) => size + sizeOf(event), 0) > REUSED_BYTES ? new ByteSink() : joined;
  sink.clear();
  let current: string | undefined;
  for (const event of events) {
    if (event.namespace !== current) writeRowNamespace(sink, event.namespace);
    current = event.namespace;
    writeRow(sink, event);
  }
  return { bytes: Buffer.from(sink.bytes), count: events.length };
}

/** Finds the rows in a range of verified bytes without decoding them. `initial` is the namespace at the start. */
export function splitRows(
  { bytes, start, end }: Pick<EventRow, 'bytes' | 'start' | 'end'>,
  initial: string,
): EventRow[] {
  const rows: EventRow[] = [];
  let namespace = initial;
  for (const source = new ByteSource(bytes, start); source.position < end;) {
    const rowStart = source.position;
    const counter = source.varint() as Counter;
    if (counter === NAMESPACE) {
      namespace = readText(bytes, source);
      continue;
    }
    const actor = source.varint() as ActorId;
    skipRow(source);
    rows.push({ counter, actor, namespace, bytes, start: rowStart, end: source.position });
  }
  return rows;
}

/** Like {@link splitRows}, for a whole `EventRows.bytes`. */
export function rowsOf({ buffer, byteOffset, byteLength }: Uint8Array): EventRow[] {
  return splitRows({ bytes: Buffer.from(buffer, byteOffset, byteLength), start: 0, end: byteLength }, '');
}

/** Decodes a verified `EventRows.bytes`. The events' data are views of it. */
export function eventsInRows(bytes: Uint8Array): Event[] {
  return rowsOf(bytes).map(eventOfRow);
}

/** Reads `count` verified rows up to the id of the last one, and stores the lowest and the highest id in `bounds`. */
export function readRowBounds(
  source: ByteSource,
  count: number,
  bounds: { first: number; firstActor: number; last: number; lastActor: number },
): void {
  for (let left = count; left > 0;) {
    const counter = source.varint();
    if (counter === NAMESPACE) {
      source.skip(source.varint());
      continue;
    }
    bounds.last = counter;
    bounds.lastActor = source.varint();
    bounds.first ||= counter;
    bounds.firstActor ||= bounds.lastActor;
    if (--left > 0) skipRow(source);
  }
}

/** Skips the timestamp, the attributes and the data. */
function skipRow(source: ByteSource): void {
  source.skipVarint();
  source.skip(source.varint());
  source.skip(source.varint());
}

/** Decodes a row. The event's data is a view of it. */
export function eventOfRow({ counter, actor, namespace, bytes, start }: EventRow): Event {
  const source = new ByteSource(bytes, start);
  source.skipVarint();
  source.skipVarint();
  const timestampMs = source.varint();
  return eventWith({ counter, actor }, timestampMs, namespace, readAttributes(bytes, source), source.prefixed());
}

export type Attributes = Partial<Omit<Event, 'id' | 'timestampMs' | 'namespace' | 'data'>>;

export function eventWith(id: EventId, timestampMs: number, name: string, of: Attributes, data: Uint8Array): Event {
  const { parentId, type, contentType, metadata, deliverAt, tags, occurredAt } = of;
  const fields = { id, parentId, namespace: name, timestampMs, data, type, contentType, metadata };
  const event: Event = withTags(fields, tags);
  withOccurrence(event, occurredAt);
  return deliverAt === undefined ? event : Object.assign(event, { deliverAt });
}

/** Reads the attributes of a row, starting at their length. */
export function readAttributes(bytes: Buffer, source: ByteSource): Attributes {
  const length = source.varint();
  const end = source.position + length;
  const flags = length === 0 ? 0 : source.varint();
  const found = {
    parentId: flags & PARENT ? readId(source) : undefined,
    type: flags & TYPE ? readText(bytes, source) : undefined,
    contentType: flags & CONTENT_TYPE ? readText(bytes, source) : flags & IS_JSON ? JSON_TYPE : undefined,
    metadata: flags & METADATA ? readMetadata(bytes, source) : undefined,
    deliverAt: flags & DELIVER_AT ? source.varint() : undefined,
    tags: flags & TAGS ? readTags(bytes, source) : undefined,
    occurredAt: flags & OCCURRED_AT ? source.varint() + EARLIEST_OCCURRENCE_MS : undefined,
  };
  // A later release may add attributes.
  source.skip(Math.max(0, end - source.position));
  return found;
}

function readMetadata(bytes: Buffer, source: ByteSource): Map<string, string> {
  const metadata = new Map<string, string>();
  for (let pairs = source.varint(); pairs > 0; pairs--) metadata.set(readText(bytes, source), readText(bytes, source));
  return metadata;
}

function readTags(bytes: Buffer, source: ByteSource): string[] {
  const count = source.varint();
  // The first push would reserve room for 17 tags.
  if (count === 1) return [readText(bytes, source)];
  const tags: string[] = [];
  while (tags.length < count) tags.push(readText(bytes, source));
  return tags;
}

function readId(source: ByteSource): EventId {
  return { counter: source.varint() as Counter, actor: source.varint() as ActorId };
}

export function readText(bytes: Buffer, source: ByteSource): string {
  const start = source.skip(source.varint());
  return bytes.toString(undefined, start, source.position);
}
