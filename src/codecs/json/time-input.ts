import { types } from 'node:util';
import { invalidArgument, messageOf } from '../../base/index.ts';
import {
  checkOccurrenceTime,
  checkSchedule,
  EARLIEST_OCCURRENCE_MS,
  excerpt,
  type Schedule,
} from '../../event/index.ts';
import { parseAbsoluteTime, parsePointInTime } from '../filter/point-in-time.ts';

/**
 * Converts the `deliverAt` and `delayMs` that a program or a JSON document supplied. Fractions are rounded up, so that
 * an event is never early. Throws INVALID_ARGUMENT, which names `field`.
 */
export function scheduleFrom(deliverAt: unknown, delayMs: unknown, field: string): Schedule {
  if (delayMs !== undefined && typeof delayMs !== 'number')
    throw invalidArgument(`${field}.delayMs: must be a number of milliseconds`);
  const schedule: Schedule = {
    ...(deliverAt !== undefined && { deliverAt: timeOf(deliverAt, `${field}.deliverAt`) }),
    ...(delayMs !== undefined && { delayMs: Math.ceil(delayMs) }),
  };
  checkSchedule(schedule, field);
  return schedule;
}

/** Converts the `occurredAt` that a program or a document supplied. Throws INVALID_ARGUMENT, which names `field`. */
export function occurredAtFrom(value: unknown, field: string): number {
  // As milliseconds, the seconds of 1973 to 2286 would all fall in early 1970.
  if (typeof value === 'number' && value >= 1e8 && value < 1e10)
    throw invalidArgument(`${field}: ${value} looks like seconds; use milliseconds, or ISO 8601 for a time in 1970`);
  const timeMs = typeof value === 'number' ? Math.floor(value) : timeOf(value, field);
  checkOccurrenceTime(timeMs, field);
  return timeMs;
}

/** Like {@link occurredAtFrom}, but also accepts `now` and a duration before `nowMs`. */
export function occurrenceBoundFrom(value: unknown, field: string, nowMs: number): number {
  if (typeof value !== 'string') return occurredAtFrom(value, field);
  let timeMs: number;
  try {
    timeMs = parsePointInTime(value, nowMs, EARLIEST_OCCURRENCE_MS);
  } catch (cause) {
    throw invalidArgument(`${field}: ${messageOf(cause)}`, { cause });
  }
  return occurredAtFrom(new Date(timeMs), field);
}

/** Converts a reader's options to the `occurred` field of its request. */
export function occurrenceRangeFrom(
  { occurredSince, occurredUntil }: { readonly occurredSince?: unknown; readonly occurredUntil?: unknown },
  nowMs: number,
): { since: string; until: string } | undefined {
  if (occurredSince === undefined && occurredUntil === undefined) return undefined;
  const textOf = (value: unknown, field: string): string =>
    value === undefined ? '' : new Date(occurrenceBoundFrom(value, field, nowMs)).toISOString();
  return { since: textOf(occurredSince, 'occurredSince'), until: textOf(occurredUntil, 'occurredUntil') };
}

function timeOf(value: unknown, field: string): number {
  if (typeof value === 'number') return Math.ceil(value);
  if (types.isDate(value) && !Number.isNaN(value.getTime())) return value.getTime();
  const timeMs = typeof value === 'string' ? parseAbsoluteTime(value) : undefined;
  if (timeMs !== undefined) return timeMs;
  const what = typeof value === 'string' ? excerpt(value) : 'the value';
  throw invalidArgument(
    `${field}: ${what} is not a valid time; use ISO 8601, such as 2030-01-31T12:00:00Z, or Unix milliseconds`,
  );
}
