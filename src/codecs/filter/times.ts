import { invalidArgument } from '../../base/index.ts';

/** The range of numbers that are plausible as Unix milliseconds, from 1973 to the year 33658. */
const PLAUSIBLE_FROM_MS = 1e11;
const PLAUSIBLE_BEFORE_MS = 1e15;

/** The number of each unit in one millisecond. */
const OTHER_UNITS = { seconds: 1e-3, microseconds: 1e3, nanoseconds: 1e6 } as const;

/**
 * Explains why a number is implausible as Unix milliseconds, or returns undefined if it is plausible. Seconds read as
 * milliseconds fall in January 1970, so `since` would match everything and `until` nothing.
 */
export function timeProblem(number: number): string | undefined {
  if (number === 0 || isPlausible(number)) return undefined;
  for (const [unit, perMs] of Object.entries(OTHER_UNITS)) {
    const timeMs = Math.floor(number / perMs);
    if (isPlausible(timeMs)) return `looks like ${unit}; use milliseconds: ${timeMs}`;
  }
  return 'is not a valid event time in Unix milliseconds';
}

function isPlausible(timeMs: number): boolean {
  return timeMs >= PLAUSIBLE_FROM_MS && timeMs < PLAUSIBLE_BEFORE_MS;
}

/** Throws INVALID_ARGUMENT if a field in Unix milliseconds holds a present-day time in seconds. */
export function rejectSeconds(timeMs: number, field: string): void {
  if (timeMs >= 1e9 && timeMs < 1e10) throw invalidArgument(`${field}: ${timeMs} ${timeProblem(timeMs)}`);
}
