import type { ByteBudget, Work } from '../../base/index.js';
import { type FilterKeys, NameFilter } from './name-filter.js';

/** Each filter of a log takes so many times the keys of the one before it, up to a bound. */
const GROWTH = 4;
const KEYS_MAX = 2 * 1024 * 1024;
/** Between two places where other work may go first. */
const KEYS_AT_ONCE = 1024;

/**
 * One filter for the names of many segments, in memory only. To ask the filter of each segment takes as many waits for
 * memory as there are segments; and a name that is in all of them is in this one once. No key is ever taken out: the
 * filter goes with the last of its segments.
 */
export class JointFilter {
  readonly capacity: number;
  private readonly filter: NameFilter;
  private readonly budget: ByteBudget;
  private keys = 0;
  private segments = 0;
  /** All of its segments are asked the same, one after another. */
  private last: { readonly keys: FilterKeys; readonly isLacking: boolean } | undefined;

  private constructor(capacity: number, filter: NameFilter, budget: ByteBudget) {
    this.capacity = capacity;
    this.filter = filter;
    this.budget = budget;
  }

  /** Undefined where the budget has no room for it. */
  static within(budget: ByteBudget, capacity: number): JointFilter | undefined {
    const filter = NameFilter.empty(capacity);
    if (budget.take(filter.byteLength)) return new JointFilter(capacity, filter, budget);
    budget.give(filter.byteLength);
    return undefined;
  }

  /** True where none of its segments has any of the keys. */
  lacks(keys: FilterKeys): boolean {
    if (this.last?.keys !== keys) this.last = { keys, isLacking: !this.filter.mayHold(keys) };
    return this.last.isLacking;
  }

  /** `hashes`: two for each key of a segment. */
  *hasRoomFor(hashes: readonly number[]): Work<boolean> {
    let { keys } = this;
    for (let at = 0; at < hashes.length; at += 2) {
      if (!this.filter.has(hashes[at] ?? 0, hashes[at + 1] ?? 0)) keys++;
      if (at % (2 * KEYS_AT_ONCE) === 0) yield;
    }
    return keys <= this.capacity && this.segments > 0;
  }

  /** A segment begins to add its keys, and is to {@link leave} when it goes. */
  enter(): void {
    this.segments++;
  }

  *add(hashes: readonly number[]): Work<void> {
    for (let at = 0; at < hashes.length; at += 2) {
      if (this.filter.add(hashes[at] ?? 0, hashes[at + 1] ?? 0)) this.keys++;
      if (at % (2 * KEYS_AT_ONCE) === 0) yield;
    }
    this.last = undefined;
  }

  leave(): void {
    if (--this.segments === 0) this.budget.give(this.filter.byteLength);
  }
}

/** Makes the joint filters of one log, for one segment at a time. */
export class JointFilters {
  private readonly budget: ByteBudget;
  private youngest: JointFilter | undefined;

  constructor(budget: ByteBudget) {
    this.budget = budget;
  }

  /** Enters a filter that has room for the keys of a segment; undefined where memory is short. */
  *enter(hashes: readonly number[]): Work<JointFilter | undefined> {
    let filter = this.youngest;
    if (filter === undefined || !(yield* filter.hasRoomFor(hashes))) {
      const keys = hashes.length / 2;
      const capacity = Math.max(keys, Math.min(KEYS_MAX, GROWTH * Math.max(keys, filter?.capacity ?? 0)));
      filter = JointFilter.within(this.budget, capacity);
      this.youngest = filter;
    }
    filter?.enter();
    return filter;
  }
}
