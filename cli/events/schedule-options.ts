import { DURATION_UNITS, parseQuantity } from '../../src/base/index.js';
import type { Schedule } from '../../src/event/index.js';
import { parseAbsoluteTime, scheduleFrom } from '../../src/wire/index.js';
import { durationOrZeroOf, type Settings } from '../io/options.js';

/** Reads `--deliver-at` and `--delay`. */
export function scheduleOf(settings: Settings): Schedule {
  const [given, other] = ['deliver-at', 'delay'].filter((name) => settings.isGiven(name));
  if (given === undefined) return {};
  if (other !== undefined) settings.reject(other, `cannot be combined with --${given}`);
  if (settings.flag('non-durable')) settings.reject(given, 'cannot be combined with --non-durable');
  return settings.parsed(given, given === 'delay' ? parseDelay : parseTime) ?? {};
}

function parseDelay(text: string): Schedule {
  return scheduleFrom(undefined, durationOrZeroOf(text), 'event');
}

function parseTime(text: string): Schedule {
  if (text.toLowerCase() === 'now') return {};
  const timeMs = parseAbsoluteTime(text.trim());
  if (timeMs !== undefined) return scheduleFrom(timeMs, undefined, 'event');
  // Other commands read a duration as a time in the past.
  if (parseQuantity(text, DURATION_UNITS) !== undefined) throw new Error(`for a duration, use --delay ${text}`);
  throw new Error(`${JSON.stringify(text)} is not a time, such as 2030-01-31T12:00:00Z or Unix milliseconds`);
}
