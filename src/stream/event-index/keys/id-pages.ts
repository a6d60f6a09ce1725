import { ByteSink, ByteSource } from '../../../base/index.ts';
import { FORMS, type Posting, writePosting } from './posting.ts';

/*
 * Id pages support reads by event id. A page covers consecutive events of one record and one actor. The index stores
 * copies of events sorted by namespace, so a page leads from an id to a copy by listing each event's namespace. Unlike
 * a file position, a namespace stays valid when runs are merged.
 *
 * The payload is empty if no event has a copy. Otherwise each event has a 0 if it has no copy, or else the part of its
 * namespace that differs from the first one in the page: its length plus 1, the lengths of the common prefix and
 * suffix, and its bytes.
 */

/** The maximum number of events in a page that lists namespaces. */
export const PAGE_EVENTS = 64;

const names = new ByteSink();

/**
 * Writes a page. `keys` has the namespace key of each event that has a copy in the index. It may be empty if no event
 * has a copy.
 */
export function writePage(
  sink: ByteSink,
  { index, first, last, firstActor }: Pick<Posting, 'index' | 'first' | 'last' | 'firstActor'>,
  keys: readonly (string | undefined)[],
): void {
  let base = '';
  names.clear();
  for (const key of keys) {
    if (key === undefined) names.varint(0);
    else writeDifference(key, base);
    base ||= key ?? '';
  }
  const bounds = { index, count: last - first + 1, first, last, firstActor, lastActor: firstActor };
  writePosting(sink, bounds, FORMS.value, base === '' ? undefined : names);
}

function writeDifference(key: string, base: string): void {
  const shortest = Math.min(key.length, base.length);
  let prefix = 0;
  while (prefix < shortest && key.charCodeAt(prefix) === base.charCodeAt(prefix)) prefix++;
  let suffix = 0;
  while (
    prefix + suffix < shortest &&
    key.charCodeAt(key.length - 1 - suffix) === base.charCodeAt(base.length - 1 - suffix)
  )
    suffix++;
  names.varint(key.length - prefix - suffix + 1);
  names.varint(prefix);
  names.varint(suffix);
  names.latin1(key.slice(prefix, key.length - suffix));
}

/** The key under which an event of a page has its copy, or undefined if it has none. */
export function namespaceKeyIn({ first, bytes, start, end }: Posting, counter: number): string | undefined {
  const source = new ByteSource(bytes, start);
  let base = '';
  for (let each = first; each <= counter && source.position < end; each++) {
    const length = source.varint() - 1;
    if (length < 0) continue;
    const prefix = source.varint();
    const suffix = source.varint();
    const middleStart = source.skip(length);
    if (each < counter && base !== '') continue;
    const middle = bytes.toString('latin1', middleStart, source.position);
    if (each === counter) return base.slice(0, prefix) + middle + base.slice(base.length - suffix);
    base = middle;
  }
  return undefined;
}
