import type { CounterRange } from './counter-ranges.ts';

/** A tuple that starts with an event counter. A tree may instead be sorted by names. */
type Entry = readonly [key: number | string, ...rest: unknown[]];
type KeyRange = readonly [first: Entry[0], last: Entry[0]];

/**
 * An immutable AVL tree of entries with distinct counters. A change takes logarithmic time and shares most nodes with
 * the previous tree, which stays valid for its readers. The empty tree is `undefined`.
 */
export type CounterTree<E extends Entry> =
  | { readonly left: CounterTree<E>; readonly entry: E; readonly right: CounterTree<E>; readonly height: number }
  | undefined;

/** Ranges that neither overlap nor touch. */
export type RangeTree = CounterTree<CounterRange>;

export const ALL_COUNTERS: CounterRange = [0, Number.POSITIVE_INFINITY];

export function treeOf<E extends Entry>(sorted: readonly E[], start = 0, end = sorted.length): CounterTree<E> {
  const middle = (start + end) >>> 1;
  const entry = start < end ? sorted[middle] : undefined;
  return entry && node(treeOf(sorted, start, middle), entry, treeOf(sorted, middle + 1, end));
}

/** Appends all entries, or those whose counters lie in a range, to `found` in ascending order, and returns it. */
export function entriesOf<E extends Entry>(tree: CounterTree<E>, range?: KeyRange, found: E[] = []): E[] {
  if (tree === undefined) return found;
  const key = tree.entry[0];
  if (range === undefined || key > range[0]) entriesOf(tree.left, range, found);
  if (range === undefined || (key >= range[0] && key <= range[1])) found.push(tree.entry);
  if (range === undefined || key < range[1]) entriesOf(tree.right, range, found);
  return found;
}

export function entryAt<E extends Entry>(tree: CounterTree<E>, key: E[0]): E | undefined {
  if (tree === undefined || key === tree.entry[0]) return tree?.entry;
  return entryAt(key < tree.entry[0] ? tree.left : tree.right, key);
}

export function firstEntryOf<E extends Entry>(tree: CounterTree<E>): E | undefined {
  return tree?.left === undefined ? tree?.entry : firstEntryOf(tree.left);
}

/** Adds an entry, or replaces the one with its counter. */
export function withEntry<E extends Entry>(tree: CounterTree<E>, entry: E): CounterTree<E> {
  if (tree === undefined || entry[0] === tree.entry[0]) return node(tree?.left, entry, tree?.right);
  return entry[0] < tree.entry[0]
    ? balanced(withEntry(tree.left, entry), tree.entry, tree.right)
    : balanced(tree.left, tree.entry, withEntry(tree.right, entry));
}

/** Removes the entries whose counters lie in a range. */
export function withoutEntries<E extends Entry>(tree: CounterTree<E>, range: KeyRange): CounterTree<E> {
  const left = below(tree, range[0]);
  const right = above(tree, range[1]);
  const next = firstEntryOf(right);
  return next === undefined ? left : join(left, next, above(right, next[0]));
}

/** Returns the range that contains a counter. */
export function rangeAt(tree: RangeTree, counter: number): CounterRange | undefined {
  if (tree === undefined) return undefined;
  if (counter < tree.entry[0]) return rangeAt(tree.left, counter);
  return counter > tree.entry[1] ? rangeAt(tree.right, counter) : tree.entry;
}

/** Adds a range, and merges it with those that it overlaps or touches. */
export function withRange(tree: RangeTree, range: CounterRange): RangeTree {
  const first = rangeAt(tree, range[0] - 1)?.[0] ?? range[0];
  const last = rangeAt(tree, range[1] + 1)?.[1] ?? range[1];
  return join(below(tree, first), [first, last], above(tree, last));
}

/** Subtracts a range, and keeps the rest of those that it overlaps. */
export function withoutRange(tree: RangeTree, range: CounterRange): RangeTree {
  const [first, last] = range;
  const start = rangeAt(tree, first)?.[0] ?? first;
  const end = rangeAt(tree, last)?.[1] ?? last;
  const rest: RangeTree =
    end > last ? join(below(tree, first), [last + 1, end], above(tree, last)) : withoutEntries(tree, range);
  return start < first ? withEntry(rest, [start, first - 1]) : rest;
}

function below<E extends Entry>(tree: CounterTree<E>, counter: Entry[0]): CounterTree<E> {
  if (tree === undefined) return undefined;
  const { left, entry, right } = tree;
  return entry[0] < counter ? join(left, entry, below(right, counter)) : below(left, counter);
}

function above<E extends Entry>(tree: CounterTree<E>, counter: Entry[0]): CounterTree<E> {
  if (tree === undefined) return undefined;
  const { left, entry, right } = tree;
  return entry[0] > counter ? join(above(left, counter), entry, right) : above(right, counter);
}

/** Joins trees of any heights. The entry's counter must lie between theirs. */
function join<E extends Entry>(left: CounterTree<E>, entry: E, right: CounterTree<E>): CounterTree<E> {
  if (left !== undefined && left.height > heightOf(right) + 1)
    return balanced(left.left, left.entry, join(left.right, entry, right));
  if (right !== undefined && right.height > heightOf(left) + 1)
    return balanced(join(left, entry, right.left), right.entry, right.right);
  return node(left, entry, right);
}

/** Joins trees whose heights differ by at most 2. */
function balanced<E extends Entry>(left: CounterTree<E>, entry: E, right: CounterTree<E>): CounterTree<E> {
  if (left !== undefined && left.height > heightOf(right) + 1) {
    const { left: outer, right: inner } = left;
    return inner === undefined || inner.height <= heightOf(outer)
      ? node(outer, left.entry, node(inner, entry, right))
      : node(node(outer, left.entry, inner.left), inner.entry, node(inner.right, entry, right));
  }
  if (right !== undefined && right.height > heightOf(left) + 1) {
    const { left: inner, right: outer } = right;
    return inner === undefined || inner.height <= heightOf(outer)
      ? node(node(left, entry, inner), right.entry, outer)
      : node(node(left, entry, inner.left), inner.entry, node(inner.right, right.entry, outer));
  }
  return node(left, entry, right);
}

function node<E extends Entry>(left: CounterTree<E>, entry: E, right: CounterTree<E>): CounterTree<E> {
  return { left, entry, right, height: Math.max(heightOf(left), heightOf(right)) + 1 };
}

function heightOf(tree: CounterTree<Entry>): number {
  return tree?.height ?? 0;
}
