export type Units = readonly (readonly [name: string, size: number])[];

export const BYTE_UNITS: Units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'].map((name, power) => [name, 1024 ** power]);
export const TIME_UNITS: Units = Object.entries({ ms: 1, s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 });

const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const DECIMAL = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 });

export const NO_VALUE = '–';

export const formatCount = (count: number): string => WHOLE.format(count);
export const formatCompact = (count: number): string => COMPACT.format(count);
export const formatBytes = (bytes: number): string => withUnit(bytes, BYTE_UNITS);
export const formatDuration = (ms: number): string => withUnit(ms, TIME_UNITS);
export const plural = (count: number, noun: string): string => `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;

function withUnit(value: number, units: Units): string {
  const [name, size] = units.findLast(([, each]) => each <= Math.max(1, value)) ?? ['', 1];
  return `${DECIMAL.format(value / size)} ${name}`;
}

/** The COUNTER.ACTOR form of a 25-digit id. The API and the CLI accept both. */
export function shortId(id: string): string {
  return /^\d{25}$/.test(id) ? `${Number(id.slice(0, 20))}.${Number(id.slice(20))}` : id;
}

/** Local time, with the date unless it is today. */
export function formatTime(time: string | number): string {
  const date = new Date(time);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString();
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? local.slice(11, 19) : local.slice(0, 19).replace('T', ' ');
}
