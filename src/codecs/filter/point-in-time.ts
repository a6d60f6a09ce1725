import { DURATION_UNITS, parseQuantity, quantityHint } from '../../base/index.ts';
import { timeProblem } from './times.ts';

const YEAR = /^(?:19|2\d)\d{2}$/;
const MONTHS = 'january february march april may june july august september october november december'.split(' ');

const CLOCK = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d{1,9}))?)?`;
const ZONE = String.raw` ?(?:Z|UTC|GMT)?(?:(?<sign>[+-])(?<zoneHour>[01]\d|2[0-3])(?::?(?<zoneMinute>[0-5]\d))?)?`;
const WEEKDAY = '(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?';

/** ISO 8601 in its extended and basic forms, dates with a month name (RFC 5322 and US order), and `date -u`. */
const DATES = [
  String.raw`(?<year>\d{4})[-/](?<month>\d\d?)[-/](?<day>\d\d?)(?:[T ]${CLOCK}${ZONE})?`,
  String.raw`(?<year>\d{4})(?<month>\d\d)(?<day>\d\d)T(?<hour>\d\d)(?<minute>\d\d)(?<second>\d\d)?${ZONE}`,
  String.raw`${WEEKDAY}(?<day>\d\d?) (?<month>[a-z]{3,9}) (?<year>\d{4})(?: ${CLOCK}${ZONE})?`,
  String.raw`${WEEKDAY}(?<month>[a-z]{3,9}) (?<day>\d\d?),? (?<year>\d{4})(?: ${CLOCK}${ZONE})?`,
  String.raw`${WEEKDAY}(?<month>[a-z]{3}) {1,2}(?<day>\d\d?) ${CLOCK}${ZONE} (?<year>\d{4})`,
].map((source) => new RegExp(`^${source}$`, 'i'));

/** Parses `now`, a duration before `nowMs`, or an absolute time into Unix milliseconds. Throws an Error. */
export function parsePointInTime(written: string, nowMs: number, earliestMs = 0): number {
  const text = written.trim();
  const durationMs = text.toLowerCase() === 'now' ? 0 : parseQuantity(text.replace(/ ago$/i, ''), DURATION_UNITS);
  const timeMs = durationMs === undefined ? parseAbsoluteTime(text) : nowMs - durationMs;
  if (timeMs !== undefined && timeMs >= earliestMs) return timeMs;
  throw new Error(`${JSON.stringify(written.slice(0, 64))} ${problemOf(text, earliestMs)}`);
}

function problemOf(text: string, earliestMs: number): string | undefined {
  if (YEAR.test(text)) return `looks like a year; use ${text}-01-01`;
  if (/^\d{1,20}$/.test(text)) return timeProblem(Number(text));
  if (/^\d\d?[./-]\d\d?[./-]\d\d/.test(text))
    return 'is ambiguous: the day or the month may come first; use YYYY-MM-DD';
  return (
    `is neither a duration before now (90s, 15m, 2h, 7d) nor a time${earliestMs === 0 ? ' since 1970' : ''} ` +
    `(2026-03-01T12:00:00Z, or UTC milliseconds)${quantityHint(text, DURATION_UNITS)}`
  );
}

/** Parses a date or Unix milliseconds. A date without a zone is in UTC, like all times that Flotilla prints. */
export function parseAbsoluteTime(text: string): number | undefined {
  if (/^\d{1,20}$/.test(text)) return timeProblem(Number(text)) === undefined ? Number(text) : undefined;
  const parts = DATES.map((form) => form.exec(text)?.groups).find((groups) => groups !== undefined);
  if (parts === undefined) return undefined;
  const { year, month = '', day, hour, minute, second, fraction = '0', sign, zoneHour, zoneMinute } = parts;
  const padded = (digits: string | number = 0): string => String(digits).padStart(2, '0');
  const monthNumber = Number(month) || MONTHS.findIndex((name) => name.startsWith(month.toLowerCase())) + 1;
  const date = `${year}-${padded(monthNumber)}-${padded(day)}`;
  const zone = `${sign ?? '+'}${padded(zoneHour)}:${padded(zoneMinute)}`;
  const timeMs = Date.parse(`${date}T${padded(hour)}:${padded(minute)}:${padded(second)}.${fraction}${zone}`);
  // Date.parse rolls February 31 over into March.
  return Number.isNaN(timeMs) || new Date(date).getUTCDate() !== Number(day) ? undefined : timeMs;
}
