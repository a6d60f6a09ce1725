/** Position of the first value for which `holds`, which is false for the first ones and true from some on. */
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
