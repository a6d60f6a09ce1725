import type { TimeSlices } from '../../../async/index.ts';
import { LIMITS } from '../../../base/index.ts';
import { ERASED_NAMESPACE, type NamespaceFilter } from '../../../event/index.ts';
import type { NamespaceCount } from '../../base/ports.ts';
import { compareKeys, keyAfter, keyOf, keyRangesOf, textOf } from '../keys/keys.ts';
import type { IndexPart, Span } from '../keys/posting.ts';
import { type EventCount, type Hidden, VisibleCounts } from './visible-counts.ts';

const BLANKS_KEY = keyOf(ERASED_NAMESPACE);

export interface NamespacePage {
  readonly namespaces: NamespaceFilter;
  readonly after: string;
  readonly limit: number;
  readonly slices: TimeSlices;
}

export interface CountedNamespaces {
  readonly rows: readonly NamespaceCount[];
  /** The number of names that do not match, or have no visible event in the span. */
  readonly skipped: number;
  /** The name after which the next page starts. Undefined on the last page. */
  readonly through: string | undefined;
}

/** A part's cursor and its current key. */
interface Head {
  readonly counts: VisibleCounts;
  key: string | undefined;
}

/**
 * Returns the next page of namespaces that sort after `after` and have events in a span. A page also ends after
 * `LIMITS.skippedNamespaces` other names, so it can be empty.
 */
export async function countNamespaces(
  parts: readonly IndexPart[],
  { namespaces, after, limit, slices }: NamespacePage,
  span: Span,
  hidden: Hidden | undefined,
): Promise<CountedNamespaces> {
  const heads: Head[] = parts
    .filter((part) => part.after < span.to && part.tail.index >= span.from)
    .map((part) => ({ counts: new VisibleCounts(part, hidden, slices), key: '' }));
  const start = keyAfter(keyOf(after));
  const rows: NamespaceCount[] = [];
  let skipped = 0;
  for (const { from, end } of keyRangesOf(namespaces)) {
    const first = compareKeys(from, start) > 0 ? from : start;
    if (first >= end) continue;
    for (const head of heads)
      if (head.key !== undefined && head.key < first) head.key = await head.counts.cursor.seek(first);
    for (let key = leastKey(heads, end); key < end; key = leastKey(heads, end)) {
      const total = await advance(heads, key, key !== BLANKS_KEY && namespaces.matches(textOf(key)) && span);
      if (total === undefined) skipped++;
      else rows.push({ name: Buffer.from(key, 'latin1'), count: total.count, first: total.first, last: total.last });
      if (slices.isDue) await slices.next();
      if (rows.length >= limit || skipped >= LIMITS.skippedNamespaces) return { rows, skipped, through: textOf(key) };
    }
  }
  return { rows, skipped, through: undefined };
}

/** Moves the heads past a key. If a span is given, returns the key's events in it. */
async function advance(heads: readonly Head[], key: string, span: Span | false): Promise<EventCount | undefined> {
  let total: EventCount | undefined;
  for (const head of heads) {
    if (head.key !== key) continue;
    const found = span && (await head.counts.of(key, span));
    if (found) total = total ? { count: total.count + found.count, first: total.first, last: found.last } : found;
    const next = head.counts.cursor.seek(keyAfter(key));
    head.key = next instanceof Promise ? await next : next;
  }
  return total;
}

function leastKey(heads: readonly Head[], end: string): string {
  return heads.reduce((least, { key }) => (key !== undefined && key < least ? key : least), end);
}
