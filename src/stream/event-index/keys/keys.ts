import { crc32 } from 'node:zlib';
import { NAME_END, type NamespaceFilter } from '../../../event/index.ts';

/*
 * A key is a string with one byte per character, so string comparison gives byte order. A namespace is its own key, in
 * UTF-8. Namespaces contain no control characters, so a first byte below 0x20 marks another kind of key.
 */

/** The first byte of each key that is not a namespace. */
export const KEY_KINDS = {
  /** One key per page of a record's events, made from the counter of the page's last event. See id-pages.ts. */
  record: 1,
  /** One key per event that other events name as their parent. */
  parent: 2,
  /** Scheduled events, by delivery time and by counter. See schedule-keys.ts. */
  dueTime: 3,
  scheduledId: 4,
  /** Aggregate snapshots, keyed by a hash instead of a counter, and the failures of jobs. See failure-keys.ts. */
  snapshot: 5,
  /** The hash of an idempotency key. */
  idempotency: 6,
  /** The hash of a type, and tag names. See tag-names.ts. */
  type: 7,
  /** A tag, a zero byte and the hash of a type, so that a query for both skips the tag's other events. */
  tag: 8,
  /** The key of a namespace, component, type or tag, a zero byte and a pass. See link-keys.ts. */
  link: 9,
  /** One key, which describes the namespaces of each type. See shapes.ts. */
  shapes: 10,
  /** A component of a namespace. See component-keys.ts. */
  component: 11,
  /** A namespace without its id. See template-keys.ts. */
  template: 12,
  /** A bucket of counters and another key. See back-references.ts. */
  backReference: 31,
} as const;

type KeyKind = (typeof KEY_KINDS)[keyof typeof KEY_KINDS];

/** No namespace sorts before this key. */
const FIRST_NAMESPACE = ' ';
export const NAMESPACE_KIND = FIRST_NAMESPACE.charCodeAt(0);
const SLASH = 0x2f;
const NOT_ASCII = /[\u0080-\uffff]/;

export function keyOf(text: string): string {
  return NOT_ASCII.test(text) ? Buffer.from(text).toString('latin1') : text;
}

export function textOf(key: string): string {
  return NOT_ASCII.test(key) ? Buffer.from(key, 'latin1').toString() : key;
}

/**
 * Tag keys and type keys end with a type hash of this many bytes. A collision only adds events that the query then
 * rejects.
 */
export const TYPE_HASH_BYTES = 4;

/** A call of `crc32` costs several times as much as a lookup. */
const typeHashes = new Map<string, string>();
const CACHED_TYPES = 1024;

export function typeHashOf(type: string): string {
  const known = typeHashes.get(type);
  if (known !== undefined) return known;
  const crc = crc32(type);
  const hash = String.fromCharCode(crc >>> 24, (crc >>> 16) & 255, (crc >>> 8) & 255, crc & 255);
  if (typeHashes.size === CACHED_TYPES) typeHashes.clear();
  typeHashes.set(type, hash);
  return hash;
}

export function typeKey(typeHash: string): string {
  return String.fromCharCode(KEY_KINDS.type) + typeHash;
}

export const TAG_PREFIX = String.fromCharCode(KEY_KINDS.tag);
export const TAG_END = '\0';

/** Returns the key for a tag and a type hash. Without a hash, returns the common prefix of all the tag's keys. */
export function tagKey(tag: string, typeHash = ''): string {
  return `${TAG_PREFIX}${keyOf(tag)}${TAG_END}${typeHash}`;
}

/**
 * A special key that lists the tagged events of records with too many tags to index. Every query by tag must read those
 * records.
 */
export const UNLISTED_TAGS = TAG_PREFIX;

export const LINK_PREFIX = String.fromCharCode(KEY_KINDS.link);

/** `pass` is printable ASCII. */
export function linkKey(key: string, pass: string): string {
  return `${LINK_PREFIX}${key}\0${pass}`;
}

export function isLinkKey(key: string): boolean {
  return key.charCodeAt(0) === KEY_KINDS.link;
}

/** Whether a key can belong to a link, and so can have several postings for one record. */
export function mayRepeatRecord(key: string): boolean {
  return isLinkKey(key) || key.charCodeAt(0) === KEY_KINDS.backReference;
}

/** The inverse of {@link linkKey}. */
export function linkedKeyIn(key: string): string {
  return key.slice(1, key.lastIndexOf('\0'));
}

export function passIn(key: string): string {
  return key.slice(key.lastIndexOf('\0') + 1);
}

/** The type hash in the key of a tag, or in its link key. */
export function typeHashIn(key: string): string {
  return (isLinkKey(key) ? linkedKeyIn(key) : key).slice(-TYPE_HASH_BYTES);
}

/** The link keys for the keys of a range. */
export function linkRangeOf({ from, end, isExact }: KeyRange): KeyRange {
  return { from: LINK_PREFIX + from, end: LINK_PREFIX + (isExact ? `${from}\x01` : end), isExact: false };
}

export function isNamespaceKey(key: string): boolean {
  return key >= FIRST_NAMESPACE;
}

/** Whether the postings of the keys with this first byte can hold copies of events or aggregate snapshots. */
export function holdsCopies(kind: number): boolean {
  return kind >= NAMESPACE_KIND || kind === KEY_KINDS.tag || kind === KEY_KINDS.snapshot || kind === KEY_KINDS.link;
}

/**
 * The length of the prefix that the keys share which one query is likely to read after the key in a range of bytes:
 * its tag, or the parent of its namespace. Undefined for other kinds of keys.
 */
export function relatedLength(bytes: Uint8Array, start: number, end: number): number | undefined {
  const isLink = bytes[start] === KEY_KINDS.link;
  const from = isLink ? start + 1 : start;
  const kind = bytes[from] ?? 0;
  let until = isLink ? bytes.lastIndexOf(0, end - 1) : end;
  if (kind === KEY_KINDS.tag) return Math.max(from + 1, until - TYPE_HASH_BYTES) - start;
  if (kind < NAMESPACE_KIND) return undefined;
  while (until > from && bytes[until - 1] !== SLASH) until--;
  return until - start;
}

/** The smallest key that is greater than `key`. */
export function keyAfter(key: string): string {
  return `${key}\0`;
}

export function hashKey(kind: KeyKind, hash: Uint8Array): string {
  // A concatenation would have to be flattened for each use.
  const codes: number[] = [kind];
  for (let at = 0; at < hash.length; at++) codes.push(hash[at] ?? 0);
  return String.fromCharCode(...codes);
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
  const all = names?.map((name) => exactRange(keyOf(name))) ?? prefixes.map(prefixRange);
  if (all.every(followsPrevious)) return all;
  all.sort((left, right) => compareKeys(left.from, right.from) || compareKeys(right.end, left.end));
  const ranges: KeyRange[] = [];
  // Prefix ranges are nested or disjoint, so a range that starts inside another also ends inside it.
  for (const range of all) if (followsPrevious(range, ranges.length, ranges)) ranges.push(range);
  return ranges;
}

function followsPrevious({ from }: KeyRange, at: number, ranges: readonly KeyRange[]): boolean {
  return from >= (at === 0 ? FIRST_NAMESPACE : (ranges[at - 1]?.end ?? ''));
}

export function exactRange(key: string): KeyRange {
  return { from: key, end: keyAfter(key), isExact: true };
}

/** The keys that start with a kind and some arbitrary bytes. */
export function rangeBelow(from: string): KeyRange {
  const stem = from.replace(/\xff+$/, '');
  return { from, end: stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1), isExact: false };
}

function prefixRange(prefix: string): KeyRange {
  if (prefix.endsWith(NAME_END)) return exactRange(keyOf(prefix.slice(0, -1)));
  const key = keyOf(prefix);
  // UTF-8 never contains the byte 0xff.
  return { from: key || FIRST_NAMESPACE, end: `${key}\xff`, isExact: false };
}

export function compareKeys(left: string, right: string): number {
  return left < right ? -1 : Number(left > right);
}
