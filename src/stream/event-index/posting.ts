import type { ByteSink, ByteSource } from '../../base/index.js';
import type { LogTail } from '../../wire/index.js';

/** The events of one key in one log record. */
export interface Posting {
  /** The log index of the record. */
  readonly index: number;
  readonly count: number;
  /** The counters and actors of the first and the last of these events. */
  readonly first: number;
  readonly last: number;
  readonly firstActor: number;
  readonly lastActor: number;
  /** The location of their copy. If `length` is 0, the events are only in the log. */
  readonly address: number;
  readonly length: number;
}

export function writePosting(sink: ByteSink, posting: Posting): void {
  sink.varint(posting.index);
  sink.varint(posting.count);
  sink.varint(posting.first);
  sink.varint(posting.firstActor);
  if (posting.count > 1) {
    sink.varint(posting.last - posting.first);
    sink.varint(posting.lastActor);
  }
  sink.varint(posting.length);
  if (posting.length > 0) sink.varint(posting.address);
}

export function readPosting(source: ByteSource): Posting {
  const index = source.varint();
  const count = source.varint();
  const first = source.varint();
  const firstActor = source.varint();
  const last = count > 1 ? first + source.varint() : first;
  const lastActor = count > 1 ? source.varint() : firstActor;
  const length = source.varint();
  return { index, count, first, last, firstActor, lastActor, address: length > 0 ? source.varint() : 0, length };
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
  /** Visits a key's postings in log order, or in reverse. */
  visit(key: string, span: Span, backwards: boolean, visitor: PostingVisitor): Promise<void> | void;
  summarize(key: string, span: Span): Promise<KeySummary | undefined> | KeySummary | undefined;
}

/** A memory table or a run: the keys of the records after log index `after`, up to `tail`. */
export interface IndexPart {
  readonly after: number;
  readonly tail: LogTail;
  /** The address after the last copy of this part. */
  readonly copyEnd: number;
  cursor(): KeyCursor;
}

/** The oldest posting of a key in a span, or the newest if `backwards` is set. */
export async function firstPosting(
  cursor: KeyCursor,
  key: string,
  span: Span,
  backwards = false,
): Promise<Posting | undefined> {
  let found: Posting | undefined;
  await cursor.visit(key, span, backwards, (posting) => {
    found = posting;
    return false;
  });
  return found;
}
