import {
  type ActorId,
  actorId,
  COUNT_UNITS,
  DURATION_UNITS,
  findWord,
  isUnlimited,
  LIMITS,
  parseBoolean,
  parseQuantity,
  parseRateLimits,
  quantityHint,
  SIZE_UNITS,
  type Units,
} from '../../base/index.js';
import { checkStreamName, DEFAULT_STREAM } from '../../event/index.js';
import { LOG_LEVELS, LOG_MODULES, type LogLevel, type LogLevels, type LogModule } from '../../telemetry/index.js';
import { parseNetwork } from '../../webhook/index.js';
import { type Address, formatAddress, parseAddress, parseHost, parsePort } from './addresses.js';

/** Makes a setting of what was written; throws an Error that says what is wrong. */
export type Reader<T> = (written: unknown) => T;

/** Of one word or number. */
function word<T>(read: (text: string) => T): Reader<T> {
  return (written) => {
    if (!isWord(written) && typeof written !== 'boolean') throw new Error('requires a single value');
    return read(String(written).trim());
  };
}

/** Of a setting that may be given several times, or not at all. */
function list<T>(read: (texts: readonly string[]) => T, max: number): Reader<T> {
  return (written = []) => {
    const words: readonly unknown[] = Array.isArray(written) ? written : [written];
    if (words.length > max || !words.every(isWord)) throw new Error(`takes a list of at most ${max} values`);
    return read(words.map((each) => String(each).trim()));
  };
}

/** A list whose values never contain commas, so that commas can separate them as they do in the environment. */
function commaList<T>(read: (texts: readonly string[]) => T, max: number): Reader<T> {
  return list((texts) => list(read, max)(texts.flatMap((each) => each.split(','))), max);
}

function isWord(written: unknown): boolean {
  return typeof written === 'string' || typeof written === 'number';
}

/** Undefined where nothing was written. */
export function optional<T>(read: Reader<T>): Reader<T | undefined> {
  return (written) => (written === undefined ? undefined : read(written));
}

/** A retention limit, which `none` leaves unset. */
export function limit(read: Reader<number>): Reader<number | undefined> {
  return optional((written) => (isUnlimited(written) ? undefined : read(written)));
}

export const text = word((value) => {
  if (value === '') throw new Error('is empty');
  if (value.includes('\0')) throw new Error('contains a NUL character');
  return value;
});

export const flag = word((value) => {
  const isSet = parseBoolean(value);
  if (isSet !== undefined) return isSet;
  throw new Error(`${JSON.stringify(value)} is neither true nor false`);
});

/** A stream of the system's own. */
export const ownStream = word((value) => {
  checkStreamName(value, 'STREAM');
  if (value.toLowerCase() === DEFAULT_STREAM)
    throw new Error(`"${value}" is reserved for application events; choose another stream`);
  return value;
});

export const host = word(parseHost);

/** Paths, as they are written. */
export const paths = list((values) => values.map((value) => text(value)), LIMITS.clusterKeys);

/** 0 is a port here, too: any free one, or none. */
export const portOrZero = word((value) => parsePort(value, 0));

export const address: Reader<Address> = word(parseAddress);

/** Distinct addresses in their one spelling. */
export const addresses = commaList(
  (values) => [...new Set(values.map((value) => formatAddress(parseAddress(value))))],
  LIMITS.peerAddresses,
);

/** As browsers write them. */
export const origins = commaList((values) => values.map(parseOrigin), LIMITS.corsOrigins);

export const networks = commaList((values) => values.map(parseNetwork), LIMITS.webhookNetworks);

export const rateLimits = list(parseRateLimits, LIMITS.rateLimits);

function parseOrigin(value: string): string {
  const url = URL.canParse(value) ? new URL(value) : undefined;
  const origin = `${url?.protocol}//${url?.host}`;
  if (url !== undefined && url.href.replace(/\/$/, '') === origin && !origin.includes('*')) return origin;
  throw new Error(`${JSON.stringify(value)} is not a valid origin; use a form such as https://shop.example`);
}

export const actor: Reader<ActorId> = word((value) => {
  const id = /^[0-9]{1,5}$/.test(value) ? Number(value) : Number.NaN;
  if (!(id >= 1 && id <= LIMITS.actorIdMax))
    throw new Error(
      `${JSON.stringify(value)} is not a valid actor id; it must be a number from 1 to ${LIMITS.actorIdMax}`,
    );
  return actorId(id);
});

/** A bare number. */
export function count(min: number, max: number): Reader<number> {
  return quantity({ units: COUNT_UNITS, what: 'a whole number', min, max, show: String });
}

/** Bytes. */
export function size(min: number, max: number): Reader<number> {
  return quantity({
    units: SIZE_UNITS,
    what: 'a size, such as 512KiB, 64MiB, 1GiB or a number of bytes',
    min,
    max,
    show: formatSize,
  });
}

const DURATION = {
  units: DURATION_UNITS,
  what: 'a duration with its unit, such as 100ms, 1s, 5m, 2h or 7d',
  show: (ms: number) => `${ms}ms`,
};

/** Milliseconds. */
export function duration(min: number, max: number): Reader<number> {
  return quantity({ ...DURATION, min, max });
}

/** The same, or 0, which needs no unit and turns something off. */
export function durationOrZero(min: number, max: number): Reader<number> {
  return quantity({ ...DURATION, min, max, zero: true });
}

const LEVEL_SYNONYMS = new Map<string, LogLevel>([
  ['information', 'info'],
  ['warning', 'warn'],
  ['err', 'error'],
  ['off', 'silent'],
  ['none', 'silent'],
]);

/** LEVEL for all modules, MODULE=LEVEL for one; of several for the same the last one holds. */
export const logLevels: Reader<LogLevels> = commaList((values) => {
  let general: LogLevel = 'info';
  const modules: Partial<Record<LogModule, LogLevel>> = {};
  for (const value of values) {
    const equals = value.indexOf('=');
    const name = value.slice(equals + 1);
    const level = LEVEL_SYNONYMS.get(name.trim().toLowerCase()) ?? oneOf(LOG_LEVELS, name, 'log level');
    if (equals < 0) general = level;
    else modules[oneOf(LOG_MODULES, value.slice(0, equals), 'module')] = level;
  }
  return { default: general, modules };
}, LOG_MODULES.length * 4);

function oneOf<Word extends string>(words: readonly Word[], text: string, what: string): Word {
  const found = findWord(words, text);
  if (found !== undefined) return found;
  throw new Error(`${JSON.stringify(text)} is not a valid ${what}; use one of ${words.join(', ')}`);
}

interface Quantity {
  readonly units: Units;
  /** What it has to look like. */
  readonly what: string;
  readonly min: number;
  readonly max: number;
  readonly show: (amount: number) => string;
  /** A bare 0 is taken, too, whatever `min` is. */
  readonly zero?: true;
}

function quantity({ units, what, min, max, show, zero }: Quantity): Reader<number> {
  return word((value) => {
    const amount = zero && value === '0' ? 0 : parseQuantity(value, units);
    if (amount === undefined) throw new Error(`${JSON.stringify(value)} is not ${what}${quantityHint(value, units)}`);
    if (zero && amount === 0) return 0;
    if (amount < min || amount > max)
      throw new Error(`${JSON.stringify(value)} is out of range; it must be from ${show(min)} to ${show(max)}`);
    return amount;
  });
}

function formatSize(bytes: number): string {
  const [unit, factor] = SIZE_UNITS.printed.findLast(([, each]) => bytes >= each && bytes % each === 0) ?? ['', 1];
  return unit === '' ? String(bytes) : `${bytes / factor}${unit}`;
}
