/** Reads the times that databases and spreadsheets write. Unlike a flag, a file has no default time zone. */
import { offsetMsOf, type TimeZone } from '../../src/codecs/index.ts';
import type { Conventions } from './conventions.ts';
import { BadValue } from './values.ts';

export const DATE_ORDERS = ['dmy', 'mdy'] as const;
export const TIME_UNITS = ['unix', 'ticks'] as const;

export interface TimeOptions {
  readonly timeZone?: TimeZone | undefined;
  readonly dateOrder?: (typeof DATE_ORDERS)[number] | undefined;
  readonly timeUnit?: (typeof TIME_UNITS)[number] | undefined;
  readonly conventions?: Conventions;
  isStored?(): boolean;
}

const MONTHS = 'january february march april may june july august september october november december'.split(' ');
const HOUR_MS = 3_600_000;
const REGION = 'its region, such as America/Chicago';

/** Abbreviations that have only one meaning, unlike CST or IST. */
const ZONE_HOURS = new Map(
  Object.entries({ Z: 0, UTC: 0, GMT: 0, WET: 0, WEST: 1, CET: 1, CEST: 2, EET: 2, EEST: 3, JST: 9, EST: -5, EDT: -4 }),
);

/** The offsets that other common abbreviations can have. --time-zone selects one. */
const POSSIBLE_HOURS = new Map(
  Object.entries({
    ACDT: [10.5],
    ACST: [9.5],
    ADT: [-3, 4],
    AEDT: [11],
    AEST: [10],
    AKDT: [-8],
    AKST: [-9],
    AST: [-4, 3],
    AWST: [8],
    BST: [1, 6, 11],
    CDT: [-5, -4, 9],
    CST: [-6, -5, 8],
    HKT: [8],
    HST: [-10],
    IDT: [3],
    IST: [1, 2, 5.5],
    KST: [8.5, 9],
    MDT: [-6],
    MSD: [4],
    MSK: [3, 4],
    MST: [-7, 8],
    NZDT: [13],
    NZST: [12],
    PDT: [-7],
    PST: [-8, 8],
    SAST: [2],
    SGT: [8],
    WIB: [7],
    WIT: [9],
    WITA: [8],
  }),
);

const SECONDS = String.raw`(?<second>\d\d)(?:(?:[.,]|:(?=\d{3}(?!\d)))(?<fraction>\d{1,9}))?`;
/** Oracle and Db2 write dots, and always the seconds. Without those, 14.30 could be a decimal number of hours. */
const MINUTES = String.raw`(?::|\.(?=\d\d\.\d\d))(?<minute>\d\d)`;
const CLOCK = String.raw`(?<hour>\d\d?)${MINUTES}(?:[:.]${SECONDS})?(?: ?(?<half>[ap])\.?m\.?)?`;
/** An offset makes the name after it redundant. Go appends its monotonic clock. */
const OFFSET_NAME = String.raw`(?: \(.*\)| [a-z]{3,5}| [+-]\d{2,4}|\[[\w/+:-]+\])?(?: m=[+-][\d.]+)?`;
const OFFSET = String.raw`(?:UTC|GMT)?(?<offset>[+-][\d:]+)${OFFSET_NAME}`;
const ABBREVIATION = `(?<zone>Z|UTC|[a-z]{2,3}T|${[...POSSIBLE_HOURS.keys()].join('|')})`;
const ZONE = `(?: ?(?:${OFFSET}|${ABBREVIATION}))?`;
const TIME = `(?:(?:[T_:]|-(?=\\d\\d\\.)|,? (?:(?:@|at|-) )?)${CLOCK}${ZONE})?`;
const WEEKDAY = '(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?';
const DAY = String.raw`(?<day>\d\d?)(?:st|nd|rd|th)?`;
const MONTH = String.raw`(?<month>[a-z]{3,9})\.?`;

const FORMS = [
  String.raw`(?<year>\d{4})[-/.:](?<month>\d\d?|[a-z]{3})[-/.:](?<day>\d\d?)${TIME}`,
  String.raw`(?<first>\d\d?)[-/.](?<next>\d\d?)[-/.](?<year>\d{4}|\d\d)${TIME}`,
  String.raw`${WEEKDAY}${DAY}[ /-]${MONTH},?[ /-](?<year>\d{4}|\d\d)${TIME}`,
  String.raw`${WEEKDAY}${MONTH} ${DAY},? (?<year>\d{4})${TIME}`,
  String.raw`${WEEKDAY}${MONTH} ${DAY} ${CLOCK} (?<year>\d{4})${ZONE}`,
  String.raw`${WEEKDAY}${DAY} ${MONTH} ${CLOCK} (?<year>\d{4})${ZONE}`,
  String.raw`${WEEKDAY}${MONTH} ${DAY} ${CLOCK}${ZONE} (?<year>\d{4})`,
  String.raw`${WEEKDAY}${DAY} ${MONTH} ${CLOCK}${ZONE} (?<year>\d{4})`,
  String.raw`(?<year>[12]\d{3})(?<month>\d\d)(?<day>\d\d)(?:T?(?<hour>\d\d)(?<minute>\d\d)(?:${SECONDS})?${ZONE})?`,
].map((source) => new RegExp(`^${source}$`, 'i'));

/** Only the days that exist in every year, because Date.parse rolls February 30 over into March. */
const USUAL_DAY = String.raw`[12]\d{3}-(?!02-(?:29|3)|(?:0[469]|11)-31)(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])`;
/** The fast path: ISO 8601 with an offset, as PostgreSQL and JSON have it. */
const USUAL = new RegExp(String.raw`^${USUAL_DAY}[T ]\d\d:\d\d:\d\d(?:\.\d{1,6})?(?:Z|[+-][01]\d(?::[0-5]\d)?)$`);
/** Matches a date with an hour, such as 2024030114, which would also be a valid Unix time in 2034. */
const DATE_WITH_HOUR = /^(?:19|20)\d\d(?:0[1-9]|1[0-2])(?:0[1-9]|[12]\d|3[01])(?:[01]\d|2[0-3])$/;

/** The brackets of a web server's log, and the region that Java appends to UTC. */
const DECORATION = /^\[(.*)\]$|(Z)\[[\w/]+\]$/;

/** .NET's ticks of the years 1870 to 2219 are also the Unix nanoseconds of about 1990. */
const PLAUSIBLE_TICKS = /^(?:59|6\d)\d{16}$/;

type Parts = Readonly<Record<string, string | undefined>>;

/** Returns Unix milliseconds. Finer fractions are cut off. */
export function timeOf(text: string, options: TimeOptions): number {
  if (options.timeUnit === 'ticks' && /^\d+$/.test(text)) return ticksTimeOf(text, options);
  const knownMs = USUAL.test(text) ? Date.parse(text) : unixTimeOf(text);
  if (options.timeUnit === undefined && PLAUSIBLE_TICKS.test(text) && !options.isStored?.()) {
    const [unix, ticks] = [knownMs, ticksTimeOf(text, options)].map((each) => new Date(each).toISOString());
    throw new BadValue(text, `is ${unix} with --time-unit unix, or ${ticks} with --time-unit ticks`);
  }
  if (!Number.isNaN(knownMs)) return knownMs;
  const spaced = text.replace(/\s+/g, ' ').replace(DECORATION, '$1$2');
  for (const form of FORMS) {
    const parts = form.exec(spaced)?.groups;
    if (parts !== undefined)
      return inZone(text, parts, dayMsOf(text, parts, options) + clockMsOf(text, parts), options);
  }
  if (/^\d{5}(?:[.,]\d+)?$/.test(text))
    throw new BadValue(text, "looks like a spreadsheet's day number; format the column as a date");
  throw invalidTime(text);
}

/** Ticks count 100 ns from the year 1 and have no zone. The default is UTC. */
function ticksTimeOf(text: string, options: TimeOptions): number {
  if (text.length !== 18) throw new BadValue(text, 'is not a time in ticks, which has 18 digits');
  const localMs = Date.parse('0001-01-01T00:00Z') + Number(text.slice(0, -4));
  return options.timeZone === undefined ? localMs : inZone(text, {}, localMs, options);
}

function invalidTime(text: string): BadValue {
  return new BadValue(text, 'is not a valid time; write it like 2024-03-01 14:30:00+01');
}

/** The number of digits gives the unit, from seconds to nanoseconds. 202403011430 is a date. */
function unixTimeOf(text: string): number {
  if (DATE_WITH_HOUR.test(text) && 1000 * Number(text) > Date.now())
    throw new BadValue(
      text,
      'can be a date with an hour, or a Unix time in the future; write it like 2024-03-01 14:00',
    );
  const [, seconds, finer, fraction = ''] = /^([1-4]\d{9}|[3-9]\d{8})((?:\d{3}){0,3})(?:\.(\d+))?$/.exec(text) ?? [];
  return 1000 * Number(seconds) + millisecondsOf(finer || fraction);
}

function millisecondsOf(fraction: string): number {
  return Number(fraction.slice(0, 3).padEnd(3, '0'));
}

function dayMsOf(text: string, parts: Parts, { dateOrder, conventions }: TimeOptions): number {
  const { first, next, year = '' } = parts;
  let { day, month = '' } = parts;
  if (first !== undefined && next !== undefined) {
    const isEvident = year.length === 4 && (Number(first) > 12 || Number(next) > 12 || Number(first) === Number(next));
    if (dateOrder === undefined && !isEvident)
      throw new BadValue(text, 'is ambiguous; add --date-order dmy if the day comes first, or --date-order mdy');
    const isDayFirst = dateOrder === undefined ? Number(first) > 12 : dateOrder === 'dmy';
    [day, month] = isDayFirst ? [first, next] : [next, first];
    if (Number(day) <= 12 && Number(month) > 12) conventions?.noteContrary('date-order', text);
    else if (Number(day) <= 12 && Number(day) !== Number(month)) conventions?.noteAmbiguous('date-order', text);
  }
  const monthIndex = Number(month)
    ? Number(month) - 1
    : MONTHS.findIndex((name) => name.startsWith(month.toLowerCase()));
  // As in POSIX, two digits stand for 1969 to 2068.
  const fullYear = year.length === 4 ? Number(year) : 1969 + ((Number(year) + 31) % 100);
  const date = new Date(0);
  date.setUTCFullYear(fullYear, monthIndex, Number(day));
  if (fullYear > 0 && date.getUTCMonth() === monthIndex) return date.getTime();
  throw first && dateOrder ? new BadValue(text, `is not a date in the order ${dateOrder}`) : invalidTime(text);
}

function clockMsOf(text: string, { hour = '0', minute = '0', second = '0', fraction = '', half }: Parts): number {
  if (Number(hour) > (half ? 12 : 23) || Number(minute) > 59 || Number(second) > 59) throw invalidTime(text);
  const hours = half ? (Number(hour) % 12) + (half.toLowerCase() === 'p' ? 12 : 0) : Number(hour);
  return hours * HOUR_MS + 60_000 * Number(minute) + 1000 * Number(second) + millisecondsOf(fraction);
}

function inZone(text: string, { offset, zone = '' }: Parts, localMs: number, { timeZone }: TimeOptions): number {
  if (offset !== undefined) {
    const offsetMs = offsetMsOf(offset);
    if (offsetMs === undefined) throw invalidTime(text);
    return localMs - offsetMs;
  }
  const hours = ZONE_HOURS.get(zone.toUpperCase());
  if (hours !== undefined) return localMs - hours * HOUR_MS;
  if (timeZone === undefined) {
    if (zone !== '') throw new BadValue(text, `has an ambiguous time zone; add --time-zone with ${REGION}`);
    throw new BadValue(text, 'has no time zone; add --time-zone with a name such as UTC or Europe/Berlin');
  }
  const instants = timeZone.instantsOf(localMs);
  const [instant, second] = zone === '' ? instants : instants.filter((each) => canMean(zone, localMs - each));
  if (instant === undefined && instants.length > 0)
    throw new BadValue(text, `is in another zone: ${timeZone.name} does not use ${zone} at that time; name ${REGION}`);
  if (instant !== undefined && second === undefined) return instant;
  const problem = instant === undefined ? 'does not exist' : 'occurs twice';
  throw new BadValue(text, `${problem} in ${timeZone.name}, because the clocks change; add its offset, such as +01:00`);
}

/** The abbreviations of UTC are all known, so an unknown one has some other offset. */
function canMean(abbreviation: string, offsetMs: number): boolean {
  return POSSIBLE_HOURS.get(abbreviation.toUpperCase())?.includes(offsetMs / HOUR_MS) ?? offsetMs !== 0;
}
