import { firstWhere } from './binary-search.ts';

/** An immutable set of event counters, stored as sorted ranges of 16 bytes each. */
export class CounterSet {
  static readonly EMPTY = new CounterSet([], []);

  /** The inclusive bounds of the ranges, which neither overlap nor touch. */
  private readonly firsts: Float64Array;
  private readonly lasts: Float64Array;

  private constructor(firsts: readonly number[], lasts: readonly number[]) {
    this.firsts = Float64Array.from(firsts);
    this.lasts = Float64Array.from(lasts);
  }

  /** The counters may be in any order, and may repeat. */
  static of(counters: Iterable<number>): CounterSet {
    return CounterSet.ofSorted(singletons(Float64Array.from(counters).sort()));
  }

  /** The counters from `first` to `last`, inclusive. */
  static range(first: number, last: number): CounterSet {
    return first > last ? CounterSet.EMPTY : new CounterSet([first], [last]);
  }

  /** The ranges may be in any order, and may overlap. */
  static ofRanges(ranges: readonly Range[]): CounterSet {
    return CounterSet.union(ranges.map(([first, last]) => CounterSet.range(first, last)));
  }

  /** The inverse of {@link encode}. */
  static decode(deltas: readonly number[]): CounterSet {
    const firsts: number[] = [];
    const lasts: number[] = [];
    for (let at = 0, last = 0; at + 1 < deltas.length; at += 2) {
      const first = last + (deltas[at] ?? 0);
      last = first + (deltas[at + 1] ?? 0) - 1;
      firsts.push(first);
      lasts.push(last);
    }
    return new CounterSet(firsts, lasts);
  }

  /** Merges pairwise, so that many small sets cost O(n log n). */
  static union(sets: readonly CounterSet[]): CounterSet {
    if (sets.length <= 1) return sets[0] ?? CounterSet.EMPTY;
    const half = sets.length >>> 1;
    return CounterSet.ofSorted(interleave(CounterSet.union(sets.slice(0, half)), CounterSet.union(sets.slice(half))));
  }

  private static ofSorted(ranges: Iterable<Range>): CounterSet {
    const firsts: number[] = [];
    const lasts: number[] = [];
    for (const [first, last] of ranges) {
      const end = lasts.at(-1);
      if (end !== undefined && first <= end + 1) lasts[lasts.length - 1] = Math.max(end, last);
      else {
        firsts.push(first);
        lasts.push(last);
      }
    }
    return new CounterSet(firsts, lasts);
  }

  /** The number of counters. */
  get size(): number {
    return this.lasts.reduce((sum, last, at) => sum + last - (this.firsts[at] ?? 0) + 1, 0);
  }

  /** The highest counter, or 0 if the set is empty. */
  get last(): number {
    return this.lasts.at(-1) ?? 0;
  }

  has(counter: number): boolean {
    return this.overlaps(counter, counter);
  }

  /** Whether the set has a counter from `first` to `last`, inclusive. */
  overlaps(first: number, last: number): boolean {
    return this.firstFrom(first) <= last && first <= this.last;
  }

  /** The number of counters from `first` to `last`, inclusive. */
  countBetween(first: number, last: number): number {
    let count = 0;
    for (const [from, to] of this.ranges()) count += Math.max(0, Math.min(to, last) - Math.max(from, first) + 1);
    return count;
  }

  /** The lowest counter that is at least `counter`, or infinity. */
  firstFrom(counter: number): number {
    const first = this.firsts[firstWhere(this.lasts, (last) => last >= counter)];
    return first === undefined ? Number.POSITIVE_INFINITY : Math.max(first, counter);
  }

  *ranges(): Generator<Range, void, void> {
    for (const [at, first] of this.firsts.entries()) yield [first, this.lasts[at] ?? first];
  }

  /** Encodes the set as two numbers per range: the distance from the end of the previous range, and the length. */
  encode(): number[] {
    return [...this.ranges()].flatMap(([first, last], at) => [first - (this.lasts[at - 1] ?? 0), last - first + 1]);
  }
}

type Range = readonly [first: number, last: number];

function* singletons(counters: Iterable<number>): Generator<Range, void, void> {
  for (const counter of counters) yield [counter, counter];
}

/** The ranges of both sets, ordered by their first counters. */
function* interleave(one: CounterSet, other: CounterSet): Generator<Range, void, void> {
  const others = other.ranges();
  let next = others.next();
  for (const range of one.ranges()) {
    for (; next.done !== true && next.value[0] < range[0]; next = others.next()) yield next.value;
    yield range;
  }
  for (; next.done !== true; next = others.next()) yield next.value;
}
