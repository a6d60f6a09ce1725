import { andThen } from '../../../async/index.ts';
import { type EventRow, splitRows } from '../../../codecs/index.ts';
import { namespaceKeyIn } from '../keys/id-pages.ts';
import { counterKey, isNamespaceKey, KEY_KINDS, textOf } from '../keys/keys.ts';
import { FORMS, firstPosting, type IndexPart, type KeyCursor, type Posting, WHOLE_LOG } from '../keys/posting.ts';

interface Parts {
  /** Oldest first. */
  readonly parts: readonly IndexPart[];
}

/** A promise only if the lookup must wait for the disk. */
export type Found<Value> = Value | undefined | Promise<Value | undefined>;

/** The page with an event's record and actor, or undefined if the index does not cover it. */
export function pageOf(tree: Parts, counter: number): Found<Posting> {
  const cursor = partOf(tree, counter)?.cursor();
  return cursor && pageAt(cursor, counter);
}

/** Like {@link pageOf}, in the part that covers the event. */
export function pageAt(cursor: KeyCursor, counter: number): Found<Posting> {
  const page = andThen(cursor.seek(counterKey(KEY_KINDS.record, counter)), (key) =>
    key?.charCodeAt(0) === KEY_KINDS.record ? firstPosting(cursor, key, WHOLE_LOG) : undefined,
  );
  return andThen(page, (found) => (found !== undefined && found.first <= counter ? found : undefined));
}

/** The copy of an event of a page, or undefined if the event is only in the log. */
export function copyOf(tree: Parts, page: Posting, counter: number): Found<EventRow> {
  const key = namespaceKeyIn(page, counter);
  const cursor = partOf(tree, counter)?.cursor();
  if (key === undefined || cursor === undefined) return undefined;
  return andThen(firstPosting(cursor, key, { from: page.index, to: page.index }), (posting) => rowOf(posting, counter));
}

export function rowOf(posting: Posting | undefined, counter: number): EventRow | undefined {
  const row = posting?.form === FORMS.rows ? rowsIn(posting).find((each) => each.counter === counter) : undefined;
  if (row === undefined) return undefined;
  // Copied, so that a slow reader does not retain a whole memory table.
  const bytes = Buffer.from(row.bytes.subarray(row.start, row.end));
  return { counter: row.counter, actor: row.actor, namespace: row.namespace, bytes, start: 0, end: bytes.byteLength };
}

export function rowsIn(posting: Posting): EventRow[] {
  return splitRows(posting, isNamespaceKey(posting.key) ? textOf(posting.key) : '');
}

function partOf({ parts }: Parts, counter: number): IndexPart | undefined {
  return parts.find(({ tail }) => counter < tail.nextCounter);
}
