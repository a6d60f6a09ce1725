/**
 * Returns the index of the first value that satisfies `holds`. The predicate must be false for a prefix of the values
 * and true for all later values.
 */
export function firstWhere<Value>(values: ArrayLike<Value>, holds: (value: Value) => boolean): number {
  let low = 0;
  let high = values.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const value = values[middle];
    if (value !== undefined && holds(value)) high = middle;
    else low = middle + 1;
  }
  return low;
}
