import { types } from 'node:util';
import { invalidArgument } from '../../base/index.js';
import { checkSchedule, excerpt, type Schedule } from '../../event/index.js';
import { parseAbsoluteTime } from '../filter/point-in-time.js';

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
