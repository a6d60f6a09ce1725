import { NAME_END, type NamespaceFilter } from '../../event/index.js';

/*
 * A key is a string with one byte per character, so string comparison gives byte order. A namespace is its own key, in
 * UTF-8. Namespaces contain no control characters, so a first byte below 0x20 marks another kind of key.
 */

/** The kinds of key that hold an event counter. */
export const KEY_KINDS = {
  /** One key per record: the counter of its last event. */
  record: 1,
  /** One key per event that others name as their parent. */
  parent: 2,
  /** Scheduled events, by delivery time and by counter. See schedule-keys.ts. */
  dueTime: 3,
  scheduledId: 4,
  /** Aggregate snapshots, by a hash instead of a counter. */
  snapshot: 5,
} as const;

type KeyKind = (typeof KEY_KINDS)[keyof typeof KEY_KINDS];

/** No namespace sorts before this key. */
const FIRST_NAMESPACE = ' ';
const NOT_ASCII = /[\u0080-\uffff]/;

export function keyOf(text: string): string {
  return NOT_ASCII.test(text) ? Buffer.from(text).toString('latin1') : text;
}

export function textOf(key: string): string {
  return NOT_ASCII.test(key) ? Buffer.from(key, 'latin1').toString() : key;
}

/** The smallest key that is greater than `key`. */
export function keyAfter(key: string): string {
  return `${key}\0`;
}

export function counterKey(kind: KeyKind, counter: number): string {
  const high = Math.floor(counter / 2 ** 32);
  const low = counter >>> 0;
  return String.fromCharCode(
    kind,
    high >>> 16,
    (high >>> 8) & 255,
    high & 255,
    low >>> 24,
    (low >>> 16) & 255,
    (low >>> 8) & 255,
    low & 255,
  );
}

/** Returns undefined if the key is of another kind. */
export function counterIn(kind: KeyKind, key: string | undefined): number | undefined {
  if (key?.charCodeAt(0) !== kind) return undefined;
  let counter = 0;
  for (let at = 1; at < key.length; at++) counter = counter * 256 + key.charCodeAt(at);
  return counter;
}

/** The keys from `from` up to, but not including, `end`. */
export interface KeyRange {
  readonly from: string;
  readonly end: string;
  /** The range holds only `from`. */
  readonly isExact: boolean;
}

/** Disjoint ranges, in ascending order, that hold every namespace that the filter can match. */
export function keyRangesOf({ names, prefixes }: NamespaceFilter): KeyRange[] {
  const all = names?.map(exactRange) ?? prefixes.map(prefixRange);
  all.sort((left, right) => compareKeys(left.from, right.from) || compareKeys(right.end, left.end));
  const ranges: KeyRange[] = [];
  // Prefix ranges are nested or disjoint, so one that starts inside another also ends there.
  for (const range of all) if (range.from >= (ranges.at(-1)?.end ?? FIRST_NAMESPACE)) ranges.push(range);
  return ranges;
}

function exactRange(name: string): KeyRange {
  const from = keyOf(name);
  return { from, end: keyAfter(from), isExact: true };
}

function prefixRange(prefix: string): KeyRange {
  if (prefix.endsWith(NAME_END)) return exactRange(prefix.slice(0, -1));
  const key = keyOf(prefix);
  // UTF-8 never contains the byte 0xff.
  return { from: key || FIRST_NAMESPACE, end: `${key}\xff`, isExact: false };
}

export function compareKeys(left: string, right: string): number {
  return left < right ? -1 : Number(left > right);
}
