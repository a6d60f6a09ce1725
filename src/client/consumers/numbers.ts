import { invalidArgument } from '../../base/index.ts';

/** The maximum value of a 32-bit protocol field and of a timer delay. */
const INT32_MAX = 2 ** 31 - 1;

/** Rounds a duration up to whole milliseconds. Throws INVALID_ARGUMENT. */
export function durationOf(value: number, field: string, max = INT32_MAX): number {
  const ms = Math.ceil(numberOf(value));
  if (ms >= 0 && ms <= max) return ms;
  throw invalidArgument(`${field}: ${String(value)} is not a number of milliseconds from 0 to ${max}`);
}

/** Checks that a count can be encoded. The node checks its range. */
export function wholeNumberOf(value: number, field: string, min = 0): number {
  const count = numberOf(value);
  if (Number.isInteger(count) && count >= min && count <= INT32_MAX) return count;
  throw invalidArgument(`${field}: ${String(value)} is not a whole number from 1 to ${INT32_MAX}`);
}

/** Converts a setting whose minimum is 1. The protocol reads 0 as an omitted setting. */
export function settingOf(value: number | undefined, field: string, kind: string): number {
  if (value === undefined) return 0;
  const number = kind === 'duration' ? durationOf(value, field) : wholeNumberOf(value, field);
  if (number > 0) return number;
  throw invalidArgument(`${field}: must be at least 1; omit the key to use the default or the stored value`);
}

/** Accepts numeric strings, such as environment variables, and bigints. */
function numberOf(value: unknown): number {
  return ['number', 'string', 'bigint'].includes(typeof value) ? Number(value) : Number.NaN;
}
