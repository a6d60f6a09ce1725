import { invalidArgument } from '../../base/index.js';

/** Numbers from here to there are taken for UTC milliseconds: from 1973 to the year 33658. */
const PLAUSIBLE_FROM_MS = 1e11;
const PLAUSIBLE_BEFORE_MS = 1e15;

/** How many of them a millisecond has. */
const OTHER_UNITS = { seconds: 1e-3, microseconds: 1e3, nanoseconds: 1e6 } as const;

/**
 * Why a bare number can hardly be the UTC milliseconds that its writer means; undefined where it can. Seconds, taken
 * for milliseconds, are a day in January 1970: a read `since` then has everything, one `until` then nothing.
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
export function refuseSeconds(timeMs: number, field: string): void {
  if (timeMs >= 1e9 && timeMs < 1e10) throw invalidArgument(`${field}: ${timeMs} ${timeProblem(timeMs)}`);
}
