import { firstWhere, type Work } from '../../base/index.js';

const UNSORTED_MAX = 64;
const KEYS_AT_ONCE = 4096;

/** A growing set of keys, kept in a few sorted arrays whose lengths double. */
export class SortedKeys {
  /** The longest comes first. */
  private readonly sorted: string[][] = [];
  private unsorted: string[] = [];

  /** Adds a key that is not in the set. */
  add(key: string): void {
    this.unsorted.push(key);
  }

  /** Whether {@link sorting} is due. */
  get needsSorting(): boolean {
    return this.unsorted.length >= UNSORTED_MAX;
  }

  /** The first key that is not less than `key`. */
  seek(key: string): string | undefined {
    let least: string | undefined;
    for (const each of this.unsorted) if (each >= key && (least === undefined || each < least)) least = each;
    for (const keys of this.sorted) {
      const each = keys[firstWhere(keys, (other) => other >= key)];
      if (each !== undefined && (least === undefined || each < least)) least = each;
    }
    return least;
  }

  /** Merges arrays of similar length, or all of them, and returns the last array. The set stays readable meanwhile. */
  *sorting(extent: 'similar' | 'all'): Work<readonly string[]> {
    const { sorted } = this;
    let newer = this.unsorted.sort();
    sorted.push(newer);
    this.unsorted = [];
    for (let older = sorted.at(-2); older !== undefined; older = sorted.at(-2)) {
      if (extent === 'similar' && older.length >= 2 * newer.length) break;
      newer = yield* merging(older, newer);
      sorted.splice(-2, 2, newer);
    }
    return newer;
  }
}

function* merging(left: readonly string[], right: readonly string[]): Work<string[]> {
  const merged: string[] = [];
  let leftAt = 0;
  let rightAt = 0;
  while (leftAt < left.length && rightAt < right.length) {
    const isLeft = (left[leftAt] ?? '') < (right[rightAt] ?? '');
    if (merged.push((isLeft ? left[leftAt++] : right[rightAt++]) ?? '') % KEYS_AT_ONCE === 0) yield;
  }
  return merged.concat(left.slice(leftAt), right.slice(rightAt));
}
