import { andThen } from '../../../async/index.ts';
import { ByteSink, ByteSource } from '../../../base/index.ts';
import { type LogTail, readRowBounds } from '../../../codecs/index.ts';
import type { TagNames } from './tag-names.ts';

/*
 * A posting lists the events of one index key in one log record. Its encoding starts with the log index, the number of
 * events, and 4 * (payload length) + form (see `FORMS`). Unless the form is `rows`, the first event's counter and actor
 * follow. If there are several events, the distance to the last counter and the last actor follow too. The payload
 * comes last. All numbers are varints.
 */

/** What the payload of a posting holds. */
export const FORMS = {
  /** The ids of events that are to be read from their log record. */
  log: 0,
  /** The ids of events that have a copy under their namespace. */
  ids: 1,
  /** Copies of the events. They omit their namespace if it is the key. */
  rows: 2,
  /** A value whose meaning depends on the kind of key. */
  value: 3,
} as const;

export type Form = (typeof FORMS)[keyof typeof FORMS];

/** The events of one key in one log record. */
export interface Posting {
  readonly key: string;
  /** The log index of the record. */
  readonly index: number;
  readonly count: number;
  /** The counters and actors of the first and the last of these events. */
  readonly first: number;
  readonly last: number;
  readonly firstActor: number;
  readonly lastActor: number;
  readonly form: Form;
  /** The payload is the range from `start` to `end`. Keeping it retains a whole block or memory table. */
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

/** Receives the postings of a record. */
export interface PostingSink {
  /**
   * Starts the posting of a key, which the caller must write to the result at once. The key may be given in parts,
   * because joining them would cost more than storing them. The result still holds all earlier postings.
   */
  open(key: string, second?: string, third?: string): ByteSink;
}

/** Receives the postings of events. */
export interface EventSink extends PostingSink {
  readonly tagNames: TagNames;
  /** Whether a large batch may only list its events under their tags for now. True obliges the sink to copy them. */
  deferCopies(): boolean;
  /** Gives a key the posting that was written last. */
  repeat(key: string, second?: string, third?: string): void;
  /** Must be called for each event with tags. */
  noteTagged(typeHash: string, namespace: string): void;
}

type Bounds = Pick<Posting, 'index' | 'count' | 'first' | 'last' | 'firstActor' | 'lastActor'>;

const NO_BYTES = new Uint8Array(0);
const idList = new ByteSink();

export function writePosting(
  sink: ByteSink,
  bounds: Bounds,
  form: Form,
  payload: Uint8Array | ByteSink = NO_BYTES,
): void {
  writeStart(sink, bounds, form, payload.byteLength);
  sink.varint(bounds.first);
  sink.varint(bounds.firstActor);
  if (bounds.count > 1) {
    sink.varint(bounds.last - bounds.first);
    sink.varint(bounds.lastActor);
  }
  if (payload instanceof ByteSink) payload.copyTo(sink);
  else if (payload !== NO_BYTES) sink.append(payload, 0, payload.byteLength);
}

/** Writes a posting that belongs to a record, not to its events. The meaning of `first` depends on the kind of key. */
export function writeRecordPosting(sink: ByteSink, index: number, first = 0, value?: Uint8Array): void {
  writePosting(sink, { index, count: 1, first, last: first, firstActor: 0, lastActor: 0 }, FORMS.value, value);
}

/** Writes a posting that contains the copies of events in `rows`, which `lead` precedes. */
export function writeRowsPosting(
  sink: ByteSink,
  bounds: Pick<Posting, 'index' | 'count'>,
  rows: ByteSink,
  lead?: ByteSink,
): void {
  writeStart(sink, bounds, FORMS.rows, rows.byteLength + (lead?.byteLength ?? 0));
  lead?.copyTo(sink);
  rows.copyTo(sink);
}

function writeStart(
  sink: ByteSink,
  { index, count }: Pick<Posting, 'index' | 'count'>,
  form: Form,
  length: number,
): void {
  sink.varint(index);
  sink.varint(count);
  sink.varint(4 * length + form);
}

/**
 * Writes a posting that lists its events, so that a purge can remove some without reading the log. Each event between
 * the first and the last is encoded as twice its counter's distance from the previous event, plus 1 if a new actor
 * follows. The list is left out if those events are consecutive and have the same actor as the first event.
 *
 * If the posting stands in for copies that are yet to be made, a zero follows the whole list. No list ends with one.
 */
export function writeIdsPosting(
  sink: ByteSink,
  { index, form, awaitsCopies = false }: Pick<Posting, 'index' | 'form'> & { readonly awaitsCopies?: boolean },
  counters: readonly number[],
  actors: number | ((counter: number) => number),
): void {
  const count = counters.length;
  const first = counters[0] ?? 0;
  const last = counters.at(-1) ?? 0;
  const isOneActor = typeof actors === 'number';
  const firstActor = isOneActor ? actors : actors(first);
  const end = isOneActor && last - first < count && !awaitsCopies ? 0 : count - 1;
  let isImplied = !awaitsCopies;
  idList.clear();
  for (let at = 1, actor = firstActor; at < end; at++) {
    const counter = counters[at] ?? 0;
    const next = isOneActor ? actors : actors(counter);
    const step = 2 * (counter - (counters[at - 1] ?? 0)) + Number(next !== actor);
    idList.varint(step);
    if (next !== actor) idList.varint(next);
    isImplied &&= step === 2;
    actor = next;
  }
  if (awaitsCopies) idList.varint(0);
  const bounds = { index, count, first, last, firstActor, lastActor: isOneActor ? actors : actors(last) };
  writePosting(sink, bounds, form, isImplied ? NO_BYTES : idList);
}

export function awaitsCopies({ form, bytes, start, end }: Posting): boolean {
  return form === FORMS.ids && end > start && bytes[end - 1] === 0;
}

/** The actors of the events that {@link writeIdsPosting} listed, by counter in ascending order. */
export function idsOf({ count, first, last, firstActor, lastActor, bytes, start, end }: Posting): Map<number, number> {
  const ids = new Map([[first, firstActor]]);
  const source = new ByteSource(bytes, start);
  for (let left = count - 2, counter = first, actor = firstActor; left > 0; left--) {
    const step = start === end ? 2 : source.varint();
    counter += Math.floor(step / 2);
    if (step % 2 === 1) actor = source.varint();
    ids.set(counter, actor);
  }
  return ids.set(last, lastActor);
}

/** Decodes the posting at `position`. The next posting starts at its `end`. */
export function readPosting(key: string, bytes: Buffer, position: number): Posting {
  return nextPosting(key, bytes, new ByteSource(bytes, position));
}

/** Decodes the next posting of a source of `bytes`. */
export function nextPosting(key: string, bytes: Buffer, source: ByteSource): Posting {
  const index = source.varint();
  const count = source.varint();
  const size = source.varint();
  const form = (size % 4) as Form;
  const posting = { key, index, count, first: 0, last: 0, firstActor: 0, lastActor: 0, form, bytes, start: 0, end: 0 };
  if (form !== FORMS.rows) {
    posting.first = source.varint();
    posting.firstActor = source.varint();
    posting.last = count > 1 ? posting.first + source.varint() : posting.first;
    posting.lastActor = count > 1 ? source.varint() : posting.firstActor;
  }
  posting.start = source.position;
  posting.end = posting.start + (size - form) / 4;
  if (form === FORMS.rows) readRowBounds(source, count, posting);
  source.position = posting.end;
  return posting;
}

/** Locates the whole encoding of the posting at `start`, without reading its payload. */
export function postingExtent(bytes: Buffer, start: number): Pick<Posting, 'index' | 'count' | 'start' | 'end'> {
  const source = new ByteSource(bytes, start);
  const index = source.varint();
  const count = source.varint();
  const size = source.varint();
  for (let bounds = size % 4 === FORMS.rows ? 0 : count > 1 ? 4 : 2; bounds > 0; bounds--) source.skipVarint();
  return { index, count, start, end: source.position + (size >>> 2) };
}

/** The log records `from` to `to`, inclusive. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

export const WHOLE_LOG: Span = { from: 0, to: 2 ** 48 - 1 };

/** Receives postings, and returns whether it wants more. */
export type PostingVisitor = (posting: Posting) => boolean;

/** The events of one key in a span. */
export interface KeySummary {
  readonly count: number;
  readonly oldest: Posting;
  readonly newest: Posting;
}

/** Reads one part of an index, one call at a time. Calls for nearby keys are the cheapest. */
export interface KeyCursor {
  /** Returns the first key that is not less than `key`. */
  seek(key: string): Promise<string | undefined> | string | undefined;
  /** Visits a key's postings in log order, or in reverse. The visitor may shorten the span at its far end. */
  visit(key: string, span: Span, backwards: boolean, visitor: PostingVisitor): Promise<void> | void;
  summarize(key: string, span: Span): Promise<KeySummary | undefined> | KeySummary | undefined;
}

/** The records after log index `after`, up to `tail`. */
export interface Coverage {
  readonly after: number;
  readonly tail: LogTail;
  /** No event of these records has a lower counter. */
  readonly firstCounter: number;
  /** The data of the erasures up to this log index has been removed from this part. */
  readonly purgedThrough: number;
}

/** See shapes.ts. */
export interface PartShapes {
  /** False proves that no tagged event of the type matches any of the patterns. */
  mayMatch(typeHash: string, patterns: readonly number[][]): boolean;
}

/** A memory table or a run. */
export interface IndexPart extends Coverage {
  /** False if the part certainly lacks the key `UNLISTED_TAGS`, which saves every query by tag a lookup. */
  readonly hasUnlistedTags: boolean;
  /** Whether the part may have link keys, whose postings belong to earlier records than it covers. */
  readonly hasLinks: boolean;
  cursor(): KeyCursor;
  shapes(): PartShapes | Promise<PartShapes>;
}

/** The oldest posting of a key in a span, or the newest if `backwards` is set. */
export function firstPosting(
  cursor: KeyCursor,
  key: string,
  span: Span,
  backwards = false,
): Posting | undefined | Promise<Posting | undefined> {
  let found: Posting | undefined;
  const visiting = cursor.visit(key, span, backwards, (posting) => {
    found = posting;
    return false;
  });
  return andThen(visiting, () => found);
}
