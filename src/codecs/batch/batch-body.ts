import {
  actorId,
  counter,
  FlotillaError,
  finish,
  LIMITS,
  present,
  uint32At,
  uint64At,
  viewOf,
  type Work,
} from '../../base/index.ts';
import {
  COMPRESSED_PREFIX_BYTES,
  decodeSchedule,
  dueMsOf,
  type Event,
  type EventId,
  hasOccurrences,
  hasSchedules,
  hasTags,
  isCompressed,
  plainLengthOf,
  SCHEDULE_BYTES,
  type Schedule,
  TAG_MARK_KEY,
  withOccurrence,
  withTags,
} from '../../event/index.ts';
import { BodyCursor, binaryHeader, malformed } from './body-cursor.ts';
import { DataBlocks } from './data-blocks.ts';
import { type OccurrencesColumn, occurrenceAt, readOccurrences } from './occurrences-column.ts';
import { readTags, type TagsColumn, tagsAt } from './tags-column.ts';

/**
 * A batch's body is encoded once, when its events enter the system. The same bytes are replicated, stored, cached and
 * sent to consumers.
 *
 * Version 1 is a MessagePack array of ten elements in a columnar layout. A filter only has to match the distinct
 * namespaces, and reading an event takes a few lookups at known offsets instead of a separate decode:
 *
 *     0  version          1
 *     1  count            number of events, 1 to 65,536
 *     2  namespaces       array of distinct values, in order of first appearance
 *     3  namespace index  bin, each event's position in element 2: u8 for up to 256 namespaces, otherwise u16;
 *                         nil if there is only one
 *     4  data lengths     bin, u32 per event; or a single number if all are equal
 *     5  data             bin, concatenated
 *     6  parents          bin, per event u64 counter and u16 actor, all zero for none; nil if no event has one
 *     7  types            [distinct, index] like elements 2 and 3, the empty string for none; nil if no event has one
 *     8  content types    like element 7
 *     9  metadata         array, per event nil or [key, value, key, value …]; nil if no event has any
 *
 * If any event has tags, two more columns follow (see tags-column.ts), and then any occurrence times (see
 * occurrences-column.ts). If any has a delivery time, a last column follows (see src/event/schedule.ts). A compressed
 * body differs only in elements 0 and 5 (see compressed-body.ts).
 *
 * Numbers inside a bin are little-endian. Metadata is sorted by key, comparing UTF-16 code units. Every MessagePack
 * value uses its shortest form, and nothing follows the array. The encoding is therefore canonical, and a digest of the
 * body identifies its events.
 */
export const BODY_VERSION = 1;
const BODY_COLUMNS = 10;
const BODY_COLUMNS_MAX = 15;
export const PARENT_BYTES = 10;
export const COMPRESSED_VERSION = 2;
/** The array header and the version of a plain body. */
export const PLAIN_PREFIX_BYTES = 2;
/** Element 0 of a compressed body: its version, and the length and CRC-32 of the plain body. */
export const SUMMARY_BYTES = 9;

/** An encoded body before the leader adds a batch header. */
export interface PackedBody {
  readonly body: Uint8Array;
  /** Number of events. */
  readonly count: number;
  /** CRC-32 of body. */
  readonly checksum: number;
}

/** The columns of a body. An optional column is undefined if no event has a value. */
interface Columns {
  readonly namespaces: TextColumn;
  /** The data length if it is the same for all events. Otherwise each event's start offset, followed by the end. */
  readonly lengths: number | readonly number[];
  readonly data: Buffer | DataBlocks;
  readonly parents: Uint8Array | undefined;
  readonly types: TextColumn | undefined;
  readonly contentTypes: TextColumn | undefined;
  /** Each event's keys and values, alternating. */
  readonly metadata: readonly (readonly string[] | undefined)[] | undefined;
  readonly tags: TagsColumn | undefined;
  readonly occurrences: OccurrencesColumn | undefined;
  readonly schedules: DataView | undefined;
}

/** A dictionary-encoded column: the distinct strings, and each event's index into them. */
export interface TextColumn {
  readonly distinct: readonly string[];
  /** Undefined if there is only one distinct string. */
  readonly index: Uint8Array | Uint16Array | undefined;
}

/** Reads the events of an encoded body lazily, by zero-based position. */
export class BodyReader {
  readonly count: number;
  readonly columns: Columns;

  constructor(count: number, columns: Columns) {
    this.count = count;
    this.columns = columns;
  }

  /** The distinct namespaces, in the order of their first appearance. */
  get namespaces(): readonly string[] {
    return this.columns.namespaces.distinct;
  }

  /** The index of an event's namespace in `namespaces`. */
  namespaceIndexOf(position: number): number {
    return this.columns.namespaces.index?.[position] ?? 0;
  }

  namespaceOf(position: number): string {
    return textAt(this.columns.namespaces, position);
  }

  dataLengthOf(position: number): number {
    const { lengths } = this.columns;
    return typeof lengths === 'number' ? lengths : offsetOf(lengths, position + 1) - offsetOf(lengths, position);
  }

  /** A view of the body, or of a block that is decompressed on first use. */
  dataOf(position: number): Uint8Array {
    const { data, lengths } = this.columns;
    if (data instanceof DataBlocks) return data.read(offsetOf(lengths, position), this.dataLengthOf(position));
    // Three times as fast as `subarray`, which would dominate the cost of decoding.
    return new Uint8Array(data.buffer, data.byteOffset + offsetOf(lengths, position), this.dataLengthOf(position));
  }

  /** Decodes the data as UTF-8, if possible without creating a view of it. */
  textOf(position: number): string {
    const { data, lengths } = this.columns;
    if (!(data instanceof DataBlocks))
      return data.toString(undefined, offsetOf(lengths, position), offsetOf(lengths, position + 1));
    const { buffer, byteOffset, byteLength } = this.dataOf(position);
    return Buffer.from(buffer, byteOffset, byteLength).toString();
  }

  parentOf(position: number): EventId | undefined {
    const { parents } = this.columns;
    if (parents === undefined) return undefined;
    const value = uint64At(parents, position * PARENT_BYTES);
    if (value === 0) return undefined;
    return { counter: counter(value), actor: actorId(parentActorAt(parents, position)) };
  }

  typeOf(position: number): string | undefined {
    const { types } = this.columns;
    return types === undefined ? undefined : textAt(types, position) || undefined;
  }

  contentTypeOf(position: number): string | undefined {
    const { contentTypes } = this.columns;
    return contentTypes === undefined ? undefined : textAt(contentTypes, position) || undefined;
  }

  metadataOf(position: number): ReadonlyMap<string, string> | undefined {
    const pairs = this.columns.metadata?.[position];
    if (pairs === undefined) return undefined;
    const metadata = new Map<string, string>();
    for (let at = 0; at < pairs.length; at += 2) metadata.set(pairs[at] ?? '', pairs[at + 1] ?? '');
    return metadata;
  }

  /** The event's own mark as a list, without building its metadata. See `TAG_MARK_KEY`. */
  marksOf(position: number): readonly string[] | undefined {
    const pairs = this.columns.metadata?.[position] ?? [];
    for (let at = 0; at < pairs.length; at += 2) if (pairs[at] === TAG_MARK_KEY) return pairs.slice(at + 1, at + 2);
    return undefined;
  }

  /** Sorted and distinct, or undefined if the event has none. */
  tagsOf(position: number): readonly string[] | undefined {
    const { tags } = this.columns;
    return tags === undefined ? undefined : tagsAt(tags, position);
  }

  occurredAtOf(position: number): number | undefined {
    const { occurrences } = this.columns;
    return occurrences && occurrenceAt(occurrences, position);
  }

  /** The schedule as the producer specified it. */
  scheduleOf(position: number): Schedule {
    return decodeSchedule(this.encodedScheduleOf(position));
  }

  deliverAtOf(position: number, timestampMs: number): number | undefined {
    return dueMsOf(this.encodedScheduleOf(position), timestampMs) || undefined;
  }

  private encodedScheduleOf(position: number): number {
    return this.columns.schedules?.getFloat64(position * SCHEDULE_BYTES, true) ?? 0;
  }

  /** Decodes a whole event. The caller supplies the id and timestamp, which are not in the body. */
  eventAt(position: number, id: EventId, timestampMs: number): Event {
    const event: Event = {
      id,
      parentId: this.parentOf(position),
      namespace: this.namespaceOf(position),
      timestampMs,
      data: this.dataOf(position),
      type: this.typeOf(position),
      contentType: this.contentTypeOf(position),
      metadata: this.metadataOf(position),
    };
    withTags(event, this.tagsOf(position));
    withOccurrence(event, this.occurredAtOf(position));
    const deliverAt = this.columns.schedules && this.deliverAtOf(position, timestampMs);
    return deliverAt === undefined ? event : Object.assign(event, { deliverAt });
  }
}

function textAt(column: TextColumn, position: number): string {
  return present(column.distinct[column.index?.[position] ?? 0], 'column index out of range');
}

function offsetOf(lengths: Columns['lengths'], position: number): number {
  return typeof lengths === 'number' ? lengths * position : (lengths[position] ?? 0);
}

/**
 * Opens a body and checks its whole structure, or throws INVALID_ARGUMENT. The values in the columns and the contents
 * of compressed blocks are checked by `checkPackedBody` when a body enters the cluster.
 */
export function openBody(body: Uint8Array): BodyReader {
  return finish(openingBody(body));
}

/** Like {@link openBody}, but yields periodically. */
export function* openingBody(body: Uint8Array): Work<BodyReader> {
  const cursor = new BodyCursor(body);
  const columns = cursor.array('it', BODY_COLUMNS_MAX);
  if (columns < BODY_COLUMNS) throw malformed(`it does not have ${BODY_COLUMNS} columns`);
  readVersion(cursor);
  const count = cursor.number('count');
  if (count < 1 || count > LIMITS.eventsPerBatch)
    throw malformed(`it has ${count} events; expected 1 to ${LIMITS.eventsPerBatch}`);
  const namespaces = readOnlyText(cursor, 'namespaces') ?? (yield* readTexts(cursor, count, 'namespaces'));
  const lengths = readLengths(cursor, count);
  const column = cursor.binary('data');
  const data = isCompressed(body) ? openBlocks(body, column, offsetOf(lengths, count)) : column;
  if (data.byteLength !== offsetOf(lengths, count))
    throw malformed(`it has ${data.byteLength} bytes of data, but the lengths add up to ${offsetOf(lengths, count)}`);
  const parents = cursor.skipNil() ? undefined : readParents(cursor, count);
  const types = entersPair(cursor, 'types')
    ? (readOnlyText(cursor, 'types') ?? (yield* readTexts(cursor, count, 'types')))
    : undefined;
  const contentTypes = entersPair(cursor, 'content types')
    ? (readOnlyText(cursor, 'content types', 'application/json') ?? (yield* readTexts(cursor, count, 'content types')))
    : undefined;
  const metadata = cursor.skipNil() ? undefined : yield* readMetadata(cursor, count);
  const isDated = hasOccurrences(body);
  const isTagged = isDated ? !cursor.nextIsNil() : hasTags(body);
  const tags = isTagged ? yield* readTags(cursor, count) : undefined;
  const occurrences = isDated ? readOccurrences(cursor, count, isTagged) : undefined;
  const schedules = hasSchedules(body) ? readSchedules(cursor, count) : undefined;
  cursor.end();
  return new BodyReader(count, {
    namespaces,
    lengths,
    data,
    parents,
    types,
    contentTypes,
    metadata,
    tags,
    occurrences,
    schedules,
  });
}

function readVersion(cursor: BodyCursor): void {
  if (cursor.nextIsBinary()) {
    const summary = cursor.binary('version');
    if (summary.byteLength === SUMMARY_BYTES && summary[0] === COMPRESSED_VERSION) return;
    throw malformed(`it is compressed, but not with version ${COMPRESSED_VERSION}`);
  }
  const version = cursor.number('version');
  if (version !== BODY_VERSION)
    throw malformed(`it has version ${version}, but only version ${BODY_VERSION} is supported`);
}

/** Checks the declared size, which memory budgets rely on, before anything is decompressed. */
function openBlocks(body: Uint8Array, column: Buffer, dataBytes: number): DataBlocks {
  const encodedSize = (length: number): number => binaryHeader(length).length + length;
  const otherBytes = body.byteLength - COMPRESSED_PREFIX_BYTES - encodedSize(column.byteLength);
  const length = PLAIN_PREFIX_BYTES + otherBytes + encodedSize(dataBytes);
  if (length > LIMITS.decompressedBodyBytes)
    throw new FlotillaError(
      'MESSAGE_TOO_LARGE',
      `packed.body: ${length} bytes after decompression exceed the limit of ${LIMITS.decompressedBodyBytes}; ` +
        'send fewer events at a time',
    );
  if (length !== plainLengthOf(body))
    throw malformed(`it has ${length} bytes after decompression, but declares ${plainLengthOf(body)}`);
  if (length <= body.byteLength) throw malformed('compression did not make it smaller; send it uncompressed');
  return new DataBlocks(column, dataBytes);
}

/** A view of the data column of a checked body. The other columns are not decoded. */
export function dataColumnIn(body: Uint8Array): Buffer {
  const cursor = cursorAtNamespaces(body);
  for (let left = cursor.array('namespaces', LIMITS.eventsPerBatch); left > 0; left--) cursor.skipText('namespaces');
  if (!cursor.skipNil()) cursor.binary('index of namespaces');
  if (cursor.nextIsBinary()) cursor.binary('data lengths');
  else cursor.number('data lengths');
  return cursor.binary('data');
}

/** The first `limit` distinct namespaces of a checked body. The rest of the body is not decoded. */
export function namespacesIn(body: Uint8Array, limit: number = LIMITS.eventsPerBatch): string[] {
  const cursor = cursorAtNamespaces(body);
  const length = Math.min(limit, cursor.array('namespaces', LIMITS.eventsPerBatch));
  const names = new Array<string>(length);
  for (let at = 0; at < length; at++) names[at] = cursor.text('namespaces');
  return names;
}

/** Whether any event of a checked body has an empty namespace. Only the first columns are read. */
export function hasEmptyNamespace(body: Uint8Array): boolean {
  const cursor = cursorAtNamespaces(body);
  for (let left = cursor.array('namespaces', LIMITS.eventsPerBatch); left > 0; left--)
    if (cursor.skipText('namespaces') === 0) return true;
  return false;
}

/** Whether a namespace of the batch has a component that starts with a dot. */
export function hasDottedNamespace(body: Uint8Array): boolean {
  const cursor = cursorAtNamespaces(body);
  for (let left = cursor.array('namespaces', LIMITS.eventsPerBatch); left > 0; left--)
    if (cursor.skipsDottedName('namespaces')) return true;
  return false;
}

/** Whether a namespace of the batch starts with an ASCII path. */
export function hasNamespaceBelow(body: Uint8Array, path: string): boolean {
  const cursor = cursorAtNamespaces(body);
  for (let left = cursor.array('namespaces', LIMITS.eventsPerBatch); left > 0; left--)
    if (cursor.skipsTextStarting(path, 'namespaces')) return true;
  return false;
}

function cursorAtNamespaces(body: Uint8Array): BodyCursor {
  const cursor = new BodyCursor(body);
  cursor.array('it', BODY_COLUMNS_MAX);
  readVersion(cursor);
  cursor.number('count');
  return cursor;
}

/** The number of strings to read between yields. */
const TEXTS_PER_YIELD = 256;

/** Reads a column if it has one distinct text, as all columns of a single event have. That needs no generator. */
function readOnlyText(cursor: BodyCursor, what: string, likely?: string): TextColumn | undefined {
  if (!cursor.enterArrayOfOne()) return undefined;
  const distinct = [cursor.text(what, likely)];
  if (!cursor.skipNil()) throw malformed(`${what} has one distinct text and an index`);
  return { distinct, index: undefined };
}

/** Reads a column with several distinct texts. */
function* readTexts(cursor: BodyCursor, count: number, what: string): Work<TextColumn> {
  const length = cursor.array(what, count);
  if (length === 0) throw malformed(`${what} is empty`);
  const distinct: string[] = [];
  while (distinct.length < length) {
    distinct.push(cursor.text(what));
    if (distinct.length % TEXTS_PER_YIELD === 0) yield;
  }
  return { distinct, index: readIndex(cursor, count, length, what) };
}

/** Reads the start of an optional column of texts. Returns false if the column is absent. */
function entersPair(cursor: BodyCursor, what: string): boolean {
  if (cursor.skipNil()) return false;
  if (cursor.array(what, 2) !== 2) throw malformed(`${what} is not a pair`);
  return true;
}

function readIndex(cursor: BodyCursor, count: number, distinct: number, what: string): Uint8Array | Uint16Array {
  const isWide = distinct > 2 ** 8;
  const column = readColumn(cursor, count, isWide ? 2 : 1, `index of ${what}`);
  const index = isWide ? readUint16s(column, count) : column;
  let max = 0;
  for (let at = 0; at < count; at++) max = Math.max(max, index[at] ?? 0);
  if (max >= distinct) throw malformed(`index of ${what} points to text ${max} of ${distinct}`);
  return index;
}

/** Reads a column with `width` bytes per event. */
function readColumn(cursor: BodyCursor, count: number, width: number, what: string): Buffer {
  const column = cursor.binary(what);
  if (column.byteLength === count * width) return column;
  throw malformed(`${what}: ${column.byteLength} bytes for ${count} events`);
}

/** Copies the values, because a Uint16Array cannot view a column at an unaligned offset. */
function readUint16s(column: Uint8Array, count: number): Uint16Array {
  const values = new Uint16Array(count);
  const view = viewOf(column);
  for (let at = 0; at < count; at++) values[at] = view.getUint16(at * 2, true);
  return values;
}

function readLengths(cursor: BodyCursor, count: number): Columns['lengths'] {
  if (!cursor.nextIsBinary()) return cursor.number('data lengths');
  const column = readColumn(cursor, count, 4, 'data lengths');
  // A typed array would cost more to allocate than a small batch takes to decode.
  const offsets = new Array<number>(count + 1);
  offsets[0] = 0;
  for (let at = 0, offset = 0; at < count; at++) {
    offset += uint32At(column, at * 4);
    offsets[at + 1] = offset;
  }
  return offsets;
}

function readSchedules(cursor: BodyCursor, count: number): DataView {
  const view = viewOf(readColumn(cursor, count, SCHEDULE_BYTES, 'delivery times'));
  for (let event = 0; event < count; event++) {
    const value = view.getFloat64(event * SCHEDULE_BYTES, true);
    if (!Number.isSafeInteger(value) || Object.is(value, -0))
      throw malformed(`the delivery time of event ${event} is not a whole number`);
  }
  return view;
}

function parentActorAt(parents: Uint8Array, position: number): number {
  return uint32At(parents, position * PARENT_BYTES + 6) >>> 16;
}

function readParents(cursor: BodyCursor, count: number): Uint8Array {
  const parents = readColumn(cursor, count, PARENT_BYTES, 'parents');
  for (let event = 0; event < count; event++) {
    const counterValue = uint64At(parents, event * PARENT_BYTES);
    const actorValue = parentActorAt(parents, event);
    if (counterValue > LIMITS.counterMax || (counterValue === 0) !== (actorValue === 0))
      throw malformed(`the parent of event ${event} is ${counterValue}.${actorValue}, which is not an event id`);
  }
  return parents;
}

function* readMetadata(cursor: BodyCursor, count: number): Work<NonNullable<Columns['metadata']>> {
  if (cursor.array('metadata', count) !== count) throw malformed(`metadata does not match the ${count} events`);
  const events: (readonly string[] | undefined)[] = [];
  let texts = 0;
  for (let at = 0; at < count; at++) {
    const pairs = cursor.skipNil() ? undefined : readPairs(cursor, events.at(-1));
    events.push(pairs);
    texts += 1 + (pairs?.length ?? 0);
    if (texts < TEXTS_PER_YIELD) continue;
    texts = 0;
    yield;
  }
  return events;
}

/** Reuses the strings of the `previous` event, because most events repeat its keys and many of its values. */
function readPairs(cursor: BodyCursor, previous: readonly string[] | undefined): readonly string[] {
  // All keys but one have at least one byte, so no event within the attribute limit can exceed this count.
  const length = cursor.array('metadata', 2 * (LIMITS.attributeBytes + 1));
  if (length === 0 || length % 2 !== 0) throw malformed(`metadata of an event has ${length} keys and values`);
  const pairs = new Array<string>(length);
  for (let at = 0; at < length; at++) pairs[at] = cursor.text('metadata', previous?.[at]);
  return pairs;
}
