import { invalidArgument, messageOf } from '../../base/index.ts';
import { LATEST_TIMESTAMP_MS, parsePointInTime, timeProblem } from '../../codecs/index.ts';
import { parseEventId } from '../../event/index.ts';

/* Converts range options to their protocol form. Each function throws INVALID_ARGUMENT naming the invalid option. */

export function idOf(id: string | undefined, field: string): string {
  if (id !== undefined) parseEventId(id, field);
  return id ?? '';
}

export function countOf(count: number | undefined, field: string): number {
  if (count === undefined) return 0;
  if (Number.isSafeInteger(count) && count >= 0) return count;
  throw invalidArgument(`${field}: ${String(count)} is not a number of events; use 0 or more`);
}

export function timeOf(time: number | Date | string | undefined, field: string): number | undefined {
  if (time === undefined) return undefined;
  if (typeof time === 'string') return parsedTime(time, field);
  const timeMs = time instanceof Date ? time.getTime() : time;
  if (!(Number.isSafeInteger(timeMs) && timeMs >= 0 && timeMs <= LATEST_TIMESTAMP_MS))
    throw invalidArgument(`${field}: ${String(time)} is not a valid time; use a Date or integer Unix milliseconds`);
  const problem = typeof time === 'number' ? timeProblem(time) : undefined;
  if (problem !== undefined) throw invalidArgument(`${field}: ${timeMs} ${problem}`);
  return timeMs;
}

function parsedTime(text: string, field: string): number {
  try {
    return parsePointInTime(text, Date.now());
  } catch (cause) {
    throw invalidArgument(`${field}: ${messageOf(cause)}`, { cause });
  }
}
