/** Summarizes and prints measurements. */

/** Interpolates between ranks, so that the median of an even number of ratios favours neither side. NaN if empty. */
export function quantile(values: readonly number[], share: number): number {
  const sorted = Float64Array.from(values).sort();
  const rank = share * (sorted.length - 1);
  const lower = sorted[Math.floor(rank)] ?? Number.NaN;
  const upper = sorted[Math.ceil(rank)] ?? Number.NaN;
  return lower + (upper - lower) * (rank % 1);
}

export const median = (values: readonly number[]): number => quantile(values, 0.5);
export const quartiles = (values: readonly number[]): number[] => [0.25, 0.5, 0.75].map((at) => quantile(values, at));
export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** Rounds to three significant digits, or to an integer if that is more precise. */
export function rounded(value: number): number {
  return Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}

/** Prints one JSON line with rounded numbers. */
export function print(row: object): void {
  console.log(JSON.stringify(row, (_key, value: unknown) => (typeof value === 'number' ? rounded(value) : value)));
}
