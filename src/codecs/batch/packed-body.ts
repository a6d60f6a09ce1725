import { crc32 } from 'node:zlib';
import { Packr } from 'msgpackr';
import { assert, finish, invalidArgument, LIMITS, viewOf, type Work, writeUint64 } from '../../base/index.ts';
import {
  bodyHeaderOf,
  checkAttributes,
  checkDataSize,
  checkSchedule,
  type EventLimits,
  encodeSchedule,
  type NewEvent,
  namespaceProblem,
  SCHEDULE_BYTES,
  utf8Length,
} from '../../event/index.ts';
import {
  BODY_VERSION,
  type BodyReader,
  openingBody,
  PARENT_BYTES,
  type PackedBody,
  type TextColumn,
} from './batch-body.ts';
import { binaryHeader, malformed } from './body-cursor.ts';
import { checkingBlocks } from './compressed-body.ts';
import { DataBlocks } from './data-blocks.ts';
import { encodeOccurrences } from './occurrences-column.ts';
import { checkingTags, encodeTags } from './tags-column.ts';

/** Encodes a batch of 1 to 65,536 events that have passed `checkNewEvent`. Each event's data is copied once. */
export function packBody(events: readonly NewEvent[]): PackedBody {
  const body = encodeBody(events);
  return { body, count: events.length, checksum: crc32(body) };
}

/** Encodes a body without a checksum, after `before` uninitialized bytes that the caller must fill. */
export function encodeBody(events: readonly NewEvent[], before = 0): Buffer {
  const count = events.length;
  assert(count >= 1 && count <= LIMITS.eventsPerBatch, `invalid batch size: ${count} events`);
  const lengths = events.map(({ data }) => data.length);
  let hasParents = false;
  let hasTypes = false;
  let hasContentTypes = false;
  let hasMetadata = false;
  let isTagged = false;
  let isDated = false;
  let isScheduled = false;
  for (const event of events) {
    hasParents ||= event.parentId !== undefined;
    hasTypes ||= Boolean(event.type);
    hasContentTypes ||= Boolean(event.contentType);
    hasMetadata ||= event.metadata !== undefined && event.metadata.size > 0;
    isTagged ||= event.tags !== undefined && event.tags.length > 0;
    isDated ||= event.occurredAt !== undefined;
    isScheduled ||= encodeSchedule(event) !== 0;
  }

  const dataBytes = lengths.reduce((sum, length) => sum + length, 0);
  const namespaces = textsColumn(events, (event) => event.namespace);
  const front = packElements([BODY_VERSION, count, namespaces[0], namespaces[1], lengthsColumn(lengths)]);
  const columns: unknown[] = [
    hasParents ? parentsColumn(events) : null,
    hasTypes ? textsColumn(events, (event) => event.type ?? '') : null,
    hasContentTypes ? textsColumn(events, (event) => event.contentType ?? '') : null,
    hasMetadata ? metadataColumn(events) : null,
  ];
  if (isTagged) columns.push(...encodeTags(events));
  else if (isDated) columns.push(null, null);
  if (isDated) columns.push(...encodeOccurrences(events));
  if (isScheduled) columns.push(schedulesColumn(events));
  const back = packElements(columns);

  const dataHeader = binaryHeader(dataBytes);
  let offset = before + front.length + dataHeader.length;
  const body = Buffer.allocUnsafe(offset + dataBytes + back.length - 1);
  // The array header of each piece is overwritten by what precedes it in the body.
  body.set(back, offset + dataBytes - 1);
  body.set(front, before);
  body[before] = bodyHeaderOf(isTagged, isScheduled, isDated);
  body.set(dataHeader, before + front.length);
  let position = 0;
  for (const { data } of events) {
    body.set(data, offset);
    // Reuse the saved length, because reading it from a typed array that is not in the CPU cache is slow.
    offset += lengths[position++] ?? 0;
  }
  return body;
}

const packr = new Packr({ useRecords: false, structuredClone: false, moreTypes: false, bundleStrings: false });

/**
 * Encodes elements after a one-byte array header, so that a body can be assembled from pieces around its data. The
 * result is never overwritten, but callers should copy it, because it keeps a larger buffer alive.
 */
function packElements(elements: readonly unknown[]): Uint8Array {
  assert(elements.length < 16, 'too many elements for a one-byte array header');
  return packr.pack(elements);
}

/** Builds a dictionary-encoded column: distinct strings in order of first appearance, and an index per event. */
function textsColumn(
  events: readonly NewEvent[],
  textOf: (event: NewEvent) => string,
): [distinct: string[], index: Uint8Array | null] {
  let last = textOf(events[0] as NewEvent);
  let at = 1;
  while (at < events.length && textOf(events[at] as NewEvent) === last) at++;
  if (at === events.length) return [[last], null];
  const known = new Map([[last, 0]]);
  const positions = new Uint16Array(events.length);
  for (let position = 0; at < events.length; at++) {
    const text = textOf(events[at] as NewEvent);
    if (text !== last) position = known.get(text) ?? known.size;
    if (position === known.size) known.set(text, position);
    last = text;
    positions[at] = position;
  }
  return [[...known.keys()], known.size <= 2 ** 8 ? new Uint8Array(positions) : wideIndex(positions)];
}

function wideIndex(positions: Uint16Array): Uint8Array {
  const column = Buffer.allocUnsafe(positions.length * 2);
  const view = viewOf(column);
  for (let at = 0; at < positions.length; at++) view.setUint16(at * 2, positions[at] ?? 0, true);
  return column;
}

function lengthsColumn(lengths: readonly number[]): Uint8Array | number {
  const first = lengths[0] ?? 0;
  if (lengths.every((length) => length === first)) return first;
  const column = Buffer.allocUnsafe(lengths.length * 4);
  const view = viewOf(column);
  for (let at = 0; at < lengths.length; at++) view.setUint32(at * 4, lengths[at] ?? 0, true);
  return column;
}

function parentsColumn(events: readonly NewEvent[]): Uint8Array {
  const column = Buffer.alloc(events.length * PARENT_BYTES);
  const view = viewOf(column);
  for (let at = 0; at < events.length; at++) {
    const parentId = events[at]?.parentId;
    if (parentId === undefined) continue;
    writeUint64(view, at * PARENT_BYTES, parentId.counter);
    view.setUint16(at * PARENT_BYTES + 8, parentId.actor, true);
  }
  return column;
}

function schedulesColumn(events: readonly NewEvent[]): Uint8Array {
  const values = Buffer.allocUnsafe(events.length * SCHEDULE_BYTES);
  for (const [at, event] of events.entries()) values.writeDoubleLE(encodeSchedule(event), at * SCHEDULE_BYTES);
  return values;
}

function metadataColumn(events: readonly NewEvent[]): (string[] | null)[] {
  return events.map(({ metadata }) => (metadata === undefined || metadata.size === 0 ? null : sortedPairs(metadata)));
}

/** Up to this many pairs, an insertion sort is several times faster than `Array.sort`. */
const INSERTED_PAIRS_MAX = 32;

/** Returns alternating keys and values, sorted by key so that every encoder produces the same bytes. */
function sortedPairs(metadata: ReadonlyMap<string, string>): string[] {
  if (metadata.size > INSERTED_PAIRS_MAX)
    return [...metadata].sort(([left], [right]) => (left < right ? -1 : 1)).flat();
  const pairs = new Array<string>(2 * metadata.size);
  let end = 0;
  for (const [key, value] of metadata) {
    let at = end;
    for (; at > 0 && (pairs[at - 2] ?? '') > key; at -= 2) {
      pairs[at] = pairs[at - 2] ?? '';
      pairs[at + 1] = pairs[at - 1] ?? '';
    }
    pairs[at] = key;
    pairs[at + 1] = value;
    end += 2;
  }
  return pairs;
}

/**
 * Validates a packed body from a client. A valid one is byte for byte what this node would have packed from events that
 * passed `checkNewEvent`. Throws INVALID_ARGUMENT, or MESSAGE_TOO_LARGE if an event's data is too large.
 */
export function checkPackedBody(packed: PackedBody, limits: EventLimits): void {
  finish(checkingPackedBody(packed, limits));
}

/** The number of strings or events to check between yields. */
const CHECKS_PER_YIELD = 256;

function endsStep(at: number): boolean {
  return at % CHECKS_PER_YIELD === CHECKS_PER_YIELD - 1;
}

/** Like {@link checkPackedBody}, but yields periodically. */
export function* checkingPackedBody({ body, count, checksum }: PackedBody, limits: EventLimits): Work<void> {
  const actual = crc32(body);
  if (checksum !== actual)
    throw invalidArgument(`packed.checksum: it is ${checksum}, but the body's CRC-32 is ${actual}`);
  const reader = yield* openingBody(body);
  if (reader.count !== count)
    throw invalidArgument(`packed.count: it is ${count}, but the body has ${reader.count} events`);
  const { namespaces, data, types, contentTypes, parents, metadata, tags, schedules } = reader.columns;
  if (namespaces.index !== undefined) yield* checkTexts(namespaces, count, 'namespaces');
  yield* checkNamespaces(reader);
  checkData(reader, limits);
  if (types?.index !== undefined) yield* checkTexts(types, count, 'types');
  else checkSoleText(types, 'types');
  if (contentTypes?.index !== undefined) yield* checkTexts(contentTypes, count, 'content types');
  else checkSoleText(contentTypes, 'content types');
  if (parents !== undefined) checkParents(reader);
  if (schedules !== undefined) yield* checkSchedules(reader);
  if (tags !== undefined) yield* checkingTags(tags, count);
  if (metadata !== undefined) yield* checkMetadata(metadata);
  if (types !== undefined || contentTypes !== undefined || metadata !== undefined) yield* checkEachAttributes(reader);
  if (data instanceof DataBlocks) yield* checkingBlocks({ body, count, checksum }, data);
}

function* checkNamespaces(reader: BodyReader): Work<void> {
  const { namespaces } = reader;
  for (let index = 0; index < namespaces.length; index++) {
    const namespace = namespaces[index] ?? '';
    if (endsStep(index)) yield;
    const problem = namespace === '' ? undefined : namespaceProblem(namespace);
    if (problem === undefined) continue;
    let position = 0;
    while (reader.namespaceIndexOf(position) !== index) position++;
    throw invalidArgument(`events[${position}].namespace: ${problem}`);
  }
}

function checkData(reader: BodyReader, limits: EventLimits): void {
  const first = reader.dataLengthOf(0);
  checkDataSize(first, limits, 'events[0]');
  if (typeof reader.columns.lengths === 'number') return;
  let uniform = true;
  for (let position = 1; position < reader.count; position++) {
    const length = reader.dataLengthOf(position);
    if (length !== first) uniform = false;
    if (length > limits.eventDataBytes) checkDataSize(length, limits, `events[${position}]`);
  }
  if (uniform) throw malformed('data lengths are all the same and not written as one number');
}

/** Checks that a dictionary is canonical: no duplicates, no unused entries, and in order of first appearance. */
function* checkTexts({ distinct, index }: TextColumn, count: number, what: string): Work<void> {
  let seen = 0;
  for (let position = 0; position < count; position++) {
    const text = index?.[position] ?? 0;
    if (text > seen) throw malformed(`${what} are not in the order of their first appearance`);
    if (text === seen) seen++;
  }
  if (seen !== distinct.length) throw malformed(`${what} have texts that no event uses`);
  const met = new Set<string>();
  for (let at = 0; at < distinct.length; at++) {
    met.add(distinct[at] ?? '');
    if (endsStep(at)) yield;
  }
  if (met.size !== distinct.length) throw malformed(`${what} have the same text twice`);
}

function checkSoleText(column: TextColumn | undefined, what: string): void {
  if (column?.distinct[0] === '') throw malformed(`the column of ${what} is present but empty`);
}

function checkParents(reader: BodyReader): void {
  for (let position = 0; position < reader.count; position++) if (reader.parentOf(position) !== undefined) return;
  throw malformed('the column of parents is present but empty');
}

function* checkSchedules(reader: BodyReader): Work<void> {
  let isEmpty = true;
  for (let position = 0; position < reader.count; position++) {
    if (endsStep(position)) yield;
    const schedule = reader.scheduleOf(position);
    checkSchedule(schedule, `events[${position}]`);
    isEmpty &&= encodeSchedule(schedule) === 0;
  }
  if (isEmpty) throw malformed('the column of delivery times is present but empty');
}

function* checkMetadata(metadata: readonly (readonly string[] | undefined)[]): Work<void> {
  if (metadata.every((pairs) => pairs === undefined)) throw malformed('the metadata column is present but empty');
  for (let position = 0; position < metadata.length; position++) {
    if (endsStep(position)) yield;
    const pairs = metadata[position];
    if (pairs === undefined) continue;
    for (let at = 2; at < pairs.length; at += 2) {
      if ((pairs[at - 2] ?? '') >= (pairs[at] ?? ''))
        throw malformed(`metadata of event ${position} is not sorted by key or has duplicate keys`);
    }
  }
}

/** Checks attribute sizes on the columns. Only an invalid event is decoded, to build the error message. */
function* checkEachAttributes(reader: BodyReader): Work<void> {
  const { types, contentTypes, metadata } = reader.columns;
  const typeBytes = new Array<number>(types?.distinct.length ?? 0);
  const contentTypeBytes = new Array<number>(contentTypes?.distinct.length ?? 0);
  for (let position = 0; position < reader.count; position++) {
    if (endsStep(position)) yield;
    let bytes = sizeAt(types, position, typeBytes) + sizeAt(contentTypes, position, contentTypeBytes);
    const pairs = metadata?.[position];
    if (pairs !== undefined) for (const text of pairs) bytes += attributeSize(text);
    if (bytes <= LIMITS.attributeBytes) continue;
    checkAttributes(
      {
        type: reader.typeOf(position),
        contentType: reader.contentTypeOf(position),
        metadata: reader.metadataOf(position),
      },
      `events[${position}]`,
    );
  }
}

/** The UTF-8 length of a type or metadata text, or infinity if the text is not allowed. */
function attributeSize(text: string): number {
  return (text.includes('\0') ? undefined : utf8Length(text)) ?? Number.POSITIVE_INFINITY;
}

/** The size of an event's text in a column. `sizes` holds those of the distinct texts that have been measured. */
function sizeAt(column: TextColumn | undefined, position: number, sizes: number[]): number {
  if (column === undefined) return 0;
  const at = column.index?.[position] ?? 0;
  sizes[at] ??= attributeSize(column.distinct[at] ?? '');
  return sizes[at];
}
