import { counterIn, counterKey, KEY_KINDS } from '../keys/keys.ts';
import type { IndexPart, Posting, Span } from '../keys/posting.ts';

/** The events whose children are searched for. Both properties may change as children are found. */
export interface Parents {
  /** Returns the lowest parent counter at or after `from`, or Infinity. */
  nextParent(from: number): number;
  /** Only children below this counter are wanted. */
  readonly end: number;
}

const PAGE_POSTINGS = 256;

/** The postings of the children in one part, ordered by parent. Skips ahead in both the parents and the keys. */
export async function* childPostings(
  part: IndexPart,
  parents: Parents,
  span: Span,
): AsyncGenerator<{ readonly parent: number; readonly posting: Posting }, void, undefined> {
  const cursor = part.cursor();
  for (let parent = parents.nextParent(0); parent < Number.POSITIVE_INFINITY;) {
    const key = counterKey(KEY_KINDS.parent, parent);
    const found = counterIn(KEY_KINDS.parent, await cursor.seek(key));
    if (found === undefined) return;
    for (let { from } = span; found === parent;) {
      const page: Posting[] = [];
      await cursor.visit(
        key,
        { from, to: span.to },
        false,
        (each) => each.first < parents.end && page.push(each) < PAGE_POSTINGS,
      );
      for (const posting of page) yield { parent, posting };
      const last = page[PAGE_POSTINGS - 1];
      if (last === undefined) break;
      from = last.index + 1;
    }
    parent = parents.nextParent(Math.max(found, parent + 1));
  }
}
