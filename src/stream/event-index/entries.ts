import { assert } from '../../base/index.js';

/*
 * An entry is a key's length (2 bytes), the key, and a value. Blocks and memory tables both hold entries in one buffer
 * and refer to them by offset. Sorting strings instead would miss the CPU cache on nearly every comparison.
 */

export function keyEnd(bytes: Uint8Array, entry: number): number {
  return entry + 2 + ((bytes[entry] ?? 0) | ((bytes[entry + 1] ?? 0) << 8));
}

export function keyAt(bytes: Buffer, entry: number): string {
  return bytes.toString('latin1', entry + 2, keyEnd(bytes, entry));
}

/** The length of the common prefix of an entry's key and `key`, which is known to be at least `known`. */
function sharedLength(bytes: Uint8Array, entry: number, key: string, known: number): number {
  const start = entry + 2;
  const end = Math.min(keyEnd(bytes, entry) - start, key.length);
  let at = known;
  while (at < end && bytes[start + at] === key.charCodeAt(at)) at++;
  return at;
}

/** Negative if the entry's key is less than `key`, and 0 if they are equal. */
export function compareKeyAt(
  bytes: Uint8Array,
  entry: number,
  key: string,
  shared = sharedLength(bytes, entry, key, 0),
): number {
  const length = keyEnd(bytes, entry) - entry - 2;
  if (shared === length || shared === key.length) return length - key.length;
  return (bytes[entry + 2 + shared] ?? 0) - key.charCodeAt(shared);
}

/** Sorted entries. Those with equal keys are ordered by log index. */
export interface SortedEntries {
  readonly bytes: Uint8Array;
  readonly rows: number;
  startOf(row: number): number;
  logIndexOf(entry: number): number;
}

/** The first row at or after a key and log index, or `rows` if there is none. */
export function lowerBound(sorted: SortedEntries, key: string, index: number): number {
  const { bytes } = sorted;
  let low = 0;
  let high = sorted.rows;
  // The rows between two probes match at least as much of the key as both probes, so those bytes are skipped.
  let lowShared = 0;
  let highShared = 0;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const entry = sorted.startOf(middle);
    const shared = sharedLength(bytes, entry, key, Math.min(lowShared, highShared));
    const order = compareKeyAt(bytes, entry, key, shared);
    if (order < 0 || (order === 0 && index > 0 && sorted.logIndexOf(entry) < index)) {
      low = middle + 1;
      lowShared = shared;
    } else {
      high = middle;
      highShared = shared;
    }
  }
  return low;
}

/**
 * The number of key bytes that form one digit of the radix sort. A digit and a position together fit into the 53 bits
 * of a float, which typed arrays sort natively.
 */
const DIGIT_BYTES = 4;
const POSITIONS = 2 ** 20;
const INSERTION_SORT_MAX = 16;

/** Sorts entries by key with a stable radix sort. All keys must agree in their first `depth` bytes. */
export function sortEntries(bytes: Uint8Array, entries: Uint32Array, start = 0, end = entries.length, depth = 0): void {
  if (end - start <= INSERTION_SORT_MAX) {
    insertionSort(bytes, entries, start, end, depth);
    return;
  }
  assert(end - start <= POSITIONS, 'too many index entries');
  const unsorted = entries.slice(start, end);
  let shared = Number.POSITIVE_INFINITY;
  for (let at = 1; at < unsorted.length && shared > depth; at++)
    shared = firstDifference(bytes, unsorted[0] ?? 0, unsorted[at] ?? 0, depth, shared);
  if (shared === Number.POSITIVE_INFINITY) return;
  const ranks = new Float64Array(unsorted.length);
  for (let at = 0; at < ranks.length; at++) ranks[at] = digitOf(bytes, unsorted[at] ?? 0, shared) * POSITIONS + at;
  ranks.sort();
  for (let at = 0; at < ranks.length; ) {
    const first = at;
    const base = Math.floor((ranks[at] ?? 0) / POSITIONS) * POSITIONS;
    for (; at < ranks.length && (ranks[at] ?? 0) < base + POSITIONS; at++)
      entries[start + at] = unsorted[(ranks[at] ?? 0) - base] ?? 0;
    sortEntries(bytes, entries, start + first, start + at, shared + DIGIT_BYTES);
  }
}

/**
 * Merges two sorted lists of entries. Among equal keys, those of `older` come first. It compares keys only a few times
 * per entry of `newer`, so adding a short list to a long one costs little more than a copy.
 */
export function mergeEntries(bytes: Uint8Array, older: Uint32Array, newer: Uint32Array): Uint32Array {
  const merged = new Uint32Array(older.length + newer.length);
  const stride = Math.ceil(older.length / (newer.length + 1));
  let taken = 0;
  for (let at = 0; at < newer.length; at++) {
    const entry = newer[at] ?? 0;
    let low = taken;
    while (low + stride < older.length && !isLess(bytes, entry, older[low + stride] ?? 0, 0)) low += stride;
    for (let high = Math.min(low + stride, older.length); low < high; ) {
      const middle = (low + high) >>> 1;
      if (isLess(bytes, entry, older[middle] ?? 0, 0)) high = middle;
      else low = middle + 1;
    }
    for (; taken < low; taken++) merged[taken + at] = older[taken] ?? 0;
    merged[taken + at] = entry;
  }
  for (; taken < older.length; taken++) merged[taken + newer.length] = older[taken] ?? 0;
  return merged;
}

/** Inserts an entry into a sorted list, after the entries with the same key. */
export function insertEntry(bytes: Uint8Array, entries: number[], entry: number): void {
  let low = 0;
  for (let high = entries.length; low < high; ) {
    const middle = (low + high) >>> 1;
    if (isLess(bytes, entry, entries[middle] ?? 0, 0)) high = middle;
    else low = middle + 1;
  }
  entries.splice(low, 0, entry);
}

/** Compares the keys of two entries that agree in their first `depth` bytes. */
function isLess(bytes: Uint8Array, left: number, right: number, depth: number): boolean {
  const leftLength = keyEnd(bytes, left) - left;
  const rightLength = keyEnd(bytes, right) - right;
  const end = Math.min(leftLength, rightLength);
  for (let at = 2 + depth; at < end; at++) {
    const difference = (bytes[left + at] ?? 0) - (bytes[right + at] ?? 0);
    if (difference !== 0) return difference < 0;
  }
  return leftLength < rightLength;
}

function insertionSort(bytes: Uint8Array, entries: Uint32Array, start: number, end: number, depth: number): void {
  for (let next = start + 1; next < end; next++) {
    const entry = entries[next] ?? 0;
    let at = next;
    for (; at > start && isLess(bytes, entry, entries[at - 1] ?? 0, depth); at--) entries[at] = entries[at - 1] ?? 0;
    entries[at] = entry;
  }
}

/** The first position from `depth` on at which two keys differ, but at most `limit`. */
function firstDifference(bytes: Uint8Array, left: number, right: number, depth: number, limit: number): number {
  const leftLength = keyEnd(bytes, left) - left - 2;
  const rightLength = keyEnd(bytes, right) - right - 2;
  const end = Math.min(leftLength, rightLength, limit);
  for (let at = depth; at < end; at++) if (bytes[left + 2 + at] !== bytes[right + 2 + at]) return at;
  return leftLength === rightLength ? limit : end;
}

/** The next bytes of a key as a number in base 257, in which 0 represents the end of the key. */
function digitOf(bytes: Uint8Array, entry: number, depth: number): number {
  const end = keyEnd(bytes, entry);
  let digit = 0;
  for (let at = entry + 2 + depth; at < entry + 2 + depth + DIGIT_BYTES; at++)
    digit = digit * 257 + (at < end ? (bytes[at] ?? 0) + 1 : 0);
  return digit;
}
