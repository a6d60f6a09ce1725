import type { TimeSlices } from '../../async/index.js';
import { actorId, counter, LIMITS } from '../../base/index.js';
import { ERASED_NAMESPACE, type NamespaceFilter } from '../../event/index.js';
import type { NamespaceCount } from '../ports.js';
import type { IndexTree } from './index-tree.js';
import { compareKeys, keyAfter, keyOf, keyRangesOf, textOf } from './keys.js';
import type { KeyCursor, KeySummary, Span } from './posting.js';

const BLANKS_KEY = keyOf(ERASED_NAMESPACE);

export interface NamespacePage {
  readonly namespaces: NamespaceFilter;
  readonly after: string;
  readonly slices: TimeSlices;
}

/** A part's cursor and its current key. */
interface Head {
  readonly cursor: KeyCursor;
  key: string | undefined;
}

/**
 * Returns the next page of namespaces that sort after `after` and have events in a span. An empty page marks the end.
 */
export async function countNamespaces(
  tree: IndexTree,
  { namespaces, after, slices }: NamespacePage,
  span: Span,
): Promise<NamespaceCount[]> {
  const parts = tree.parts.filter((part) => part.after < span.to && part.tail.index >= span.from);
  const heads: Head[] = parts.map((part) => ({ cursor: part.cursor(), key: undefined }));
  const start = keyAfter(keyOf(after));
  const rows: NamespaceCount[] = [];
  for (const { from, end } of keyRangesOf(namespaces)) {
    for (const head of heads) head.key = await head.cursor.seek(compareKeys(from, start) > 0 ? from : start);
    for (let key = leastKey(heads, end); key < end; key = leastKey(heads, end)) {
      const matches = key !== BLANKS_KEY && namespaces.matches(textOf(key));
      let total: KeySummary | undefined;
      for (const head of heads) {
        if (head.key !== key) continue;
        const found = matches ? await head.cursor.summarize(key, span) : undefined;
        if (found !== undefined)
          total = { count: (total?.count ?? 0) + found.count, oldest: (total ?? found).oldest, newest: found.newest };
        head.key = await head.cursor.seek(keyAfter(key));
      }
      if (total !== undefined && rows.push(rowOf(key, total)) === LIMITS.listedNamespaces) return rows;
      if (slices.isDue) await slices.next();
    }
  }
  return rows;
}

function leastKey(heads: readonly Head[], end: string): string {
  return heads.reduce((least, { key }) => (key !== undefined && key < least ? key : least), end);
}

function rowOf(key: string, { count, oldest, newest }: KeySummary): NamespaceCount {
  return {
    name: Buffer.from(key, 'latin1'),
    count,
    first: { counter: counter(oldest.first), actor: actorId(oldest.firstActor) },
    last: { counter: counter(newest.last), actor: actorId(newest.lastActor) },
  };
}
