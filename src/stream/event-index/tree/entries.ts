import { type ByteSink, finish, type Work } from '../../../base/index.ts';

/*
 * An entry is a key's length (2 bytes), the key, and a value. Blocks and memory tables both hold entries in one buffer
 * and refer to them by offset. Sorting strings instead would miss the CPU cache on nearly every comparison.
 */

/** A sink's memory as a buffer. That is still `known`, unless the sink was full and has moved. */
export function memoryOf({ memory }: ByteSink, known: Buffer): Buffer {
  return known.length === memory.length ? known : Buffer.from(memory.buffer);
}

export function keyEnd(bytes: Uint8Array, entry: number): number {
  return entry + 2 + ((bytes[entry] ?? 0) | ((bytes[entry + 1] ?? 0) << 8));
}

export function keyAt(bytes: Buffer, entry: number): string {
  return bytes.toString('latin1', entry + 2, keyEnd(bytes, entry));
}

/** Returns an entry without a value, at offset 0. */
export function copyOfKey(bytes: Uint8Array, entry: number): Buffer {
  return Buffer.from(bytes.subarray(entry, keyEnd(bytes, entry)));
}

/** Compares from the end, at which sorted neighbors differ. */
export function haveSameKey(left: Uint8Array, leftEntry: number, right: Uint8Array, rightEntry: number): boolean {
  let at = keyEnd(left, leftEntry) - leftEntry;
  if (at !== keyEnd(right, rightEntry) - rightEntry) return false;
  while (--at > 1) if (left[leftEntry + at] !== right[rightEntry + at]) return false;
  return true;
}

/** Negative if the left key is less, and 0 if they are equal. Their first `depth` bytes must agree. */
export function compareEntries(
  left: Uint8Array,
  leftEntry: number,
  right: Uint8Array,
  rightEntry: number,
  depth = 0,
): number {
  const leftLength = keyEnd(left, leftEntry) - leftEntry;
  const rightLength = keyEnd(right, rightEntry) - rightEntry;
  const end = Math.min(leftLength, rightLength);
  for (let at = 2 + depth; at < end; at++) {
    const difference = (left[leftEntry + at] ?? 0) - (right[rightEntry + at] ?? 0);
    if (difference !== 0) return difference;
  }
  return leftLength - rightLength;
}

/**
 * Negative if the entry's key is less than `key`, and 0 if they are equal. Otherwise the magnitude is one more than the
 * length of their common prefix, which must be at least `known`.
 */
export function compareKeyAt(bytes: Uint8Array, entry: number, key: string, known = 0): number {
  const start = entry + 2;
  const length = keyEnd(bytes, entry) - start;
  const end = Math.min(length, key.length);
  let at = known;
  while (at < end && bytes[start + at] === key.charCodeAt(at)) at++;
  const difference = at === end ? length - key.length : (bytes[start + at] ?? 0) - key.charCodeAt(at);
  return Math.sign(difference) * (at + 1);
}

/** Sorted entries. Those with equal keys are ordered by log index. */
export interface SortedEntries {
  readonly bytes: Uint8Array;
  readonly rows: number;
  startOf(row: number): number;
  logIndexOf(entry: number): number;
}

/** The first row at or after a key and log index, or `rows` if there is none. A correct `guess` needs two probes. */
export function lowerBound(sorted: SortedEntries, key: string, index: number, guess = -1): number {
  const { bytes } = sorted;
  let low = 0;
  let high = sorted.rows;
  // The rows between two probes match at least as much of the key as both probes, so those bytes are skipped.
  let lowShared = 0;
  let highShared = 0;
  while (low < high) {
    const near = Math.min(guess, high - 1);
    const middle = near >= low && near >= guess - 1 ? near : (low + high) >>> 1;
    const entry = sorted.startOf(middle);
    const order = compareKeyAt(bytes, entry, key, Math.min(lowShared, highShared));
    const shared = order === 0 ? key.length : Math.abs(order) - 1;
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

const INSERTION_SORT_MAX = 16;
const SORTED_AT_ONCE = 4096;
/** Longer than any key. */
const ALL_EQUAL = 2 ** 16;
/** A digit of the radix sort is a byte plus 1, or 0 at the end of a key. */
const digitEnds = new Uint32Array(257);

/** Some entries whose keys agree in their first `depth` bytes. */
interface SortRange {
  readonly start: number;
  readonly end: number;
  readonly depth: number;
}

/** Sorts entries by key with a stable radix sort, most significant byte first. */
export function sortEntries(bytes: Uint8Array, entries: Uint32Array): void {
  finish(sortingEntries(bytes, entries));
}

export function* sortingEntries(bytes: Uint8Array, entries: Uint32Array): Work<void> {
  const unsorted = new Uint32Array(entries.length);
  const digits = new Uint16Array(entries.length);
  const ranges: SortRange[] = [{ start: 0, end: entries.length, depth: 0 }];
  for (; ranges.length > 0; yield) sortSome(bytes, entries, ranges, unsorted, digits);
}

/** Its loops are separate functions, because it is called too rarely for V8 to optimize it well. */
function sortSome(
  bytes: Uint8Array,
  entries: Uint32Array,
  ranges: SortRange[],
  unsorted: Uint32Array,
  digits: Uint16Array,
): void {
  for (let work = 0; work < SORTED_AT_ONCE;) {
    const range = ranges.pop();
    if (range === undefined) return;
    const { start, end } = range;
    work += end - start;
    const depth = commonLength(bytes, entries, range);
    if (depth === ALL_EQUAL) continue;
    if (end - start <= INSERTION_SORT_MAX) insertionSort(bytes, entries, start, end, depth);
    else {
      const split = { start, end, depth };
      countDigits(bytes, entries, split, unsorted, digits);
      splitRange(split, ranges);
      distribute(entries, split, unsorted, digits);
    }
  }
}

/** The length of the prefix that all keys of a range share. */
function commonLength(bytes: Uint8Array, entries: Uint32Array, { start, end, depth }: SortRange): number {
  let shared = ALL_EQUAL;
  for (let at = end - 1; at > start && shared > depth; at--)
    shared = firstDifference(bytes, entries[start] ?? 0, entries[at] ?? 0, depth, shared);
  return shared;
}

function countDigits(
  bytes: Uint8Array,
  entries: Uint32Array,
  { start, end, depth }: SortRange,
  unsorted: Uint32Array,
  digits: Uint16Array,
): void {
  digitEnds.fill(0);
  for (let at = start; at < end; at++) {
    const entry = entries[at] ?? 0;
    const digit = entry + 2 + depth < keyEnd(bytes, entry) ? (bytes[entry + 2 + depth] ?? 0) + 1 : 0;
    unsorted[at] = entry;
    digits[at] = digit;
    digitEnds[digit] = (digitEnds[digit] ?? 0) + 1;
  }
}

/** Turns the counts of the digits into their ends, and adds the ranges that remain to be sorted. */
function splitRange({ start, end, depth }: SortRange, ranges: SortRange[]): void {
  for (let digit = 0, next = start; next < end; digit++) {
    const count = digitEnds[digit] ?? 0;
    if (count > 1 && digit > 0) ranges.push({ start: next, end: next + count, depth: depth + 1 });
    next += count;
    digitEnds[digit] = next;
  }
}

function distribute(entries: Uint32Array, { start, end }: SortRange, unsorted: Uint32Array, digits: Uint16Array): void {
  for (let at = end - 1; at >= start; at--) {
    const digit = digits[at] ?? 0;
    const target = (digitEnds[digit] ?? 0) - 1;
    digitEnds[digit] = target;
    entries[target] = unsorted[at] ?? 0;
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
    for (let high = Math.min(low + stride, older.length); low < high;) {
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
  for (let high = entries.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (isLess(bytes, entry, entries[middle] ?? 0, 0)) high = middle;
    else low = middle + 1;
  }
  entries.splice(low, 0, entry);
}

function isLess(bytes: Uint8Array, left: number, right: number, depth: number): boolean {
  return compareEntries(bytes, left, bytes, right, depth) < 0;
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
