/*
 * Tags take two columns of a batch body. The first lists the distinct tags in order of first appearance. The second is
 * a bin with each event's number of tags (u8), followed by the positions of all events' tags in the first column: u8
 * for up to 256 distinct tags, u16 for up to 65,536, otherwise u32. An event's tags are sorted by UTF-16 code units.
 */
import { invalidArgument, LIMITS, uint32At, type Work } from '../../base/index.ts';
import { canonicalTags, type NewEvent, NO_TAGS, tagProblem } from '../../event/index.ts';
import { type BodyCursor, malformed } from './body-cursor.ts';

export interface TagsColumn {
  readonly distinct: readonly string[];
  /** The tags of event `p` are those from `index[offsets[p]]` up to, but not including, `index[offsets[p + 1]]`. */
  readonly offsets: Uint32Array;
  readonly index: Uint8Array | Uint32Array;
}

/** The number of tags or events to process between yields. */
const STEPS_PER_YIELD = 256;

function widthOf(distinct: number): number {
  if (distinct <= 2 ** 8) return 1;
  return distinct <= 2 ** 16 ? 2 : 4;
}

export function encodeTags(events: readonly NewEvent[]): [distinct: string[], lists: Uint8Array] {
  const known = new Map<string, number>();
  const distinct: string[] = [];
  const counts: number[] = [];
  const index: number[] = [];
  for (const event of events) {
    const tags = canonicalTags(event.tags ?? NO_TAGS);
    counts.push(tags.length);
    for (const tag of tags) {
      const position = known.get(tag) ?? distinct.push(tag) - 1;
      if (position === known.size) known.set(tag, position);
      index.push(position);
    }
  }
  const width = widthOf(known.size);
  const column = Buffer.allocUnsafe(events.length + index.length * width);
  column.set(counts);
  if (width === 1) column.set(index, events.length);
  else {
    let at = events.length;
    for (const position of index) for (let byte = 0; byte < width; byte++) column[at++] = position >>> (8 * byte);
  }
  return [distinct, column];
}

export function* readTags(cursor: BodyCursor, count: number): Work<TagsColumn> {
  const length = cursor.array('tags', count * 2 ** 8);
  if (length === 0) throw malformed('the column of tags is present but empty');
  const distinct: string[] = [];
  while (distinct.length < length) if (distinct.push(cursor.text('tags')) % STEPS_PER_YIELD === 0) yield;
  const column = cursor.binary('index of tags');
  const offsets = new Uint32Array(count + 1);
  let total = 0;
  for (let position = 0; position < count; position++) {
    total += column[position] ?? 0;
    offsets[position + 1] = total;
  }
  const width = widthOf(length);
  if (column.byteLength !== count + total * width)
    throw malformed(`index of tags: ${column.byteLength} bytes for ${count} events with ${total} tags`);
  const index = width === 1 ? column.subarray(count) : new Uint32Array(total);
  for (let at = 0; at < total; at++) {
    const start = count + at * width;
    if (width > 1)
      index[at] = width === 4 ? uint32At(column, start) : (column[start] ?? 0) | ((column[start + 1] ?? 0) << 8);
    if ((index[at] ?? 0) >= length) throw malformed(`index of tags points to tag ${index[at]} of ${length}`);
    if (at % 2 ** 16 === 2 ** 16 - 1) yield;
  }
  return { distinct, offsets, index };
}

/** Returns undefined if the event has no tags. */
export function tagsAt({ distinct, offsets, index }: TagsColumn, position: number): string[] | undefined {
  const start = offsets[position] ?? 0;
  const length = (offsets[position + 1] ?? 0) - start;
  if (length === 0) return undefined;
  const tags = new Array<string>(length);
  for (let at = 0; at < length; at++) tags[at] = distinct[index[start + at] ?? 0] ?? '';
  return tags;
}

/** Throws INVALID_ARGUMENT unless the tags are valid, and encoded exactly as {@link encodeTags} would. */
export function* checkingTags({ distinct, offsets, index }: TagsColumn, count: number): Work<void> {
  const seen = new Set<string>();
  for (let position = 0; position < count; position++) {
    if (position % STEPS_PER_YIELD === STEPS_PER_YIELD - 1) yield;
    const start = offsets[position] ?? 0;
    const length = (offsets[position + 1] ?? 0) - start;
    if (length > LIMITS.tags)
      throw invalidArgument(`events[${position}].tags: ${length} tags exceed the limit of ${LIMITS.tags}`);
    for (let at = 0, previous = ''; at < length; at++) {
      const entry = index[start + at] ?? 0;
      const tag = distinct[entry] ?? '';
      if (entry >= seen.size) {
        if (entry > seen.size || seen.has(tag))
          throw malformed('tags are not listed once each, in order of appearance');
        const problem = tagProblem(tag);
        if (problem !== undefined) throw invalidArgument(`events[${position}].tags[${at}]: ${problem}`);
        seen.add(tag);
      }
      if (tag <= previous) throw malformed(`the tags of event ${position} are not sorted or have duplicates`);
      previous = tag;
    }
  }
  if (seen.size !== distinct.length) throw malformed('tags have texts that no event uses');
}
