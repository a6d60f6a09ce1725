import { invalidArgument } from './errors.ts';

/** The notation of one kind of quantity. Factors are multiples of its smallest unit. */
export interface Units {
  /** The units used in output, in ascending order. */
  readonly printed: readonly (readonly [name: string, factor: number])[];
  /** The units accepted in input, in lower case. The empty name allows a bare number. */
  readonly factors: ReadonlyMap<string, number>;
  /** Spellings that other tools interpret in different ways, each with an explanation for the error message. */
  readonly ambiguous?: readonly [pattern: RegExp, why: string];
}

function factorsOf(spellings: Readonly<Record<string, number>>): Map<string, number> {
  return new Map(
    Object.entries(spellings).flatMap(([names, factor]) => names.split('|').map((name) => [name, factor])),
  );
}

/** Bytes. */
export const SIZE_UNITS: Units = {
  printed: Object.entries({ B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3 }),
  factors: factorsOf({
    '|b|byte|bytes': 1,
    kb: 1e3,
    mb: 1e6,
    gb: 1e9,
    tb: 1e12,
    pb: 1e15,
    'kib|ki': 1024,
    'mib|mi': 1024 ** 2,
    'gib|gi': 1024 ** 3,
    'tib|ti': 1024 ** 4,
    'pib|pi': 1024 ** 5,
  }),
  ambiguous: [/\d\s?[kmgt]$/i, 'the unit is ambiguous: KB, MB and GB are powers of 1000, and KiB, MiB and GiB of 1024'],
};

/** Milliseconds. */
export const DURATION_UNITS: Units = {
  printed: Object.entries({ ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }),
  factors: factorsOf({
    'ms|msec|millis|millisecond|milliseconds': 1,
    's|sec|secs|second|seconds': 1000,
    'm|min|mins|minute|minutes': 60_000,
    'h|hr|hrs|hour|hours': 3_600_000,
    'd|day|days': 86_400_000,
    'w|wk|week|weeks': 604_800_000,
  }),
  ambiguous: [
    /^P?[\d.]+\s?(?:M$|[Mm][Oo]|[Yy])/,
    'months and years vary in length, so use days; for minutes, use a lowercase m',
  ],
};

/** Whole numbers, such as `10000`, `10,000`, `10_000`, `1e4` or `10k`. */
export const COUNT_UNITS: Units = {
  printed: [],
  factors: factorsOf({ '': 1, k: 1e3, m: 1e6 }),
  ambiguous: [/\d\s?m$/, 'm could mean minutes; for millions, use M'],
};

const QUANTITY_LENGTH_MAX = 64;
const PART = /(?=\.?\d)(\d*)(?:\.(\d+))?(?:e\+?(\d\d?))?\s*([a-z]*)\s*/gy;
const GROUPED_DIGITS = /^[1-9]\d{0,2}(?:(?:,\d{3})+$|(?:_\d{3})+(?!\d))/;
const ISO_DURATION = /^p((?:[\d.]+[wd])*)(?:t((?:[\d.]+[hms])+))?$/;

/** Parses text such as `64MiB`, `1.5 GB`, `1h30m` or `PT5M` into the smallest unit. Undefined if it is invalid. */
export function parseQuantity(written: string, units: Units): number | undefined {
  const trimmed = written.trim();
  if (trimmed.length > QUANTITY_LENGTH_MAX || units.ambiguous?.[0].test(trimmed)) return undefined;
  const isDuration = units === DURATION_UNITS;
  const plain = trimmed.toLowerCase().replace(GROUPED_DIGITS, (digits) => digits.replace(/\D/g, ''));
  const text = isDuration ? plain.replace(ISO_DURATION, '$1$2') : plain;
  const parts = [...text.matchAll(PART)];
  if (text === '' || parts.map(([part]) => part).join('') !== text) return undefined;
  let total = 0;
  let previous = Number.POSITIVE_INFINITY;
  for (const [, whole = '', fraction = '', exponent, unit = ''] of parts) {
    const factor = units.factors.get(unit);
    // In much of the world, 1.000 is a thousand.
    if (factor === undefined || factor >= previous || (factor === 1 && fraction !== '' && !exponent)) return undefined;
    const scaled = BigInt(whole + fraction) * BigInt(factor) * 10n ** BigInt(exponent ?? 0);
    const divisor = 10n ** BigInt(fraction.length);
    // Only a size may be rounded: 1.1GiB is not a whole number of bytes.
    if (scaled % divisor !== 0n && units !== SIZE_UNITS) return undefined;
    total += Number(scaled / divisor);
    previous = isDuration ? factor : 0;
  }
  return total;
}

/** Formats a quantity so that it can be parsed again, such as `90s` or `64MiB`. */
export function exactQuantity(value: number, { printed }: Units): string {
  const [unit = '', factor = 1] =
    printed.findLast(([, each]) => value >= each && value % each === 0) ?? printed[0] ?? [];
  return `${value / factor}${unit}`;
}

/** Formats a quantity for people, such as `1.5 GiB`. */
export function roundedQuantity(value: number, { printed }: Units): string {
  const [unit = '', factor = 1] = printed.findLast(([, each]) => value >= each) ?? printed[0] ?? [];
  return `${factor === 1 ? Math.round(value) : (value / factor).toFixed(1)} ${unit}`;
}

/** Explains why {@link parseQuantity} rejected an ambiguous text, as a suffix for an error message. May be empty. */
export function quantityHint(text: string, { ambiguous }: Units): string {
  if (ambiguous?.[0].test(text.trim())) return `; ${ambiguous[1]}`;
  return /\d,\d|\d\.\d{3}$/.test(text) ? '; the separator could mark thousands or decimals' : '';
}

/** Throws INVALID_ARGUMENT, naming `field`, unless `value` is an integer from `min` to `max`. */
export function checkRange(field: string, value: number, min: number, max: number): void {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return;
  throw invalidArgument(`${field}: ${value} is not a whole number from ${min} to ${max}`);
}
