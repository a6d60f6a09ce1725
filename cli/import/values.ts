/** Converts the text of a cell. Numbers stay text throughout, so they keep all their digits. */

import { elementTexts, memberTexts } from '../../src/codecs/index.ts';
import { excerpt } from '../../src/event/index.ts';
import type { Conventions } from './conventions.ts';

/** A value that cannot be converted. The mapping adds its line and column. */
export class BadValue extends Error {
  constructor(text: string, problem: string) {
    super(`${excerpt(text)} ${problem}`);
  }
}

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

export function checkedJson(text: string): string {
  if (!isJson(text)) throw new BadValue(text, 'is not valid JSON');
  return text;
}

/** Unquotes a JSON string, and returns any other value as it is written. */
export function textOfJson(json: string | null | undefined): string | null {
  if (json === undefined || json === null || json === 'null') return null;
  return json[0] === '"' ? JSON.parse(json) : json;
}

export function booleanOf(text: string): string {
  if (/^(?:t|true|y|yes|on|1)$/i.test(text)) return 'true';
  if (/^(?:f|false|n|no|off|0)$/i.test(text)) return 'false';
  throw new BadValue(text, 'is neither true nor false');
}

export const DECIMAL_MARKS = ['point', 'comma'] as const;
export type DecimalMark = (typeof DECIMAL_MARKS)[number];

const NUMBERS: Readonly<Record<DecimalMark, RegExp>> = {
  point: /^([+−-]?)(?=\.?\d)(\d*|[1-9]\d{0,2}(?:[,'’\s]\d{3})+)(?:\.(\d+))?(e[+-]?\d+)?$/i,
  comma: /^([+−-]?)(?=,?\d)(\d*|[1-9]\d{0,2}(?:[.'’\s]\d{3})+)(?:,(\d+))?(e[+-]?\d+)?$/i,
};

interface NumberOptions {
  readonly decimal?: DecimalMark | undefined;
  readonly conventions: Conventions;
  isStored(): boolean;
}

/**
 * Returns a JSON number. Without a decimal mark, 1.234 has a decimal point, except beside semicolons or decimal commas,
 * which come from regions in which it may be a whole number.
 */
export function numberOf(text: string, delimiter: string | undefined, options: NumberOptions): string {
  const { decimal, conventions } = options;
  const point = numberWith('point', text);
  const comma = /[.,]/.test(text) ? numberWith('comma', text) : point;
  const any = point ?? comma;
  if (any === undefined) throw new BadValue(text, 'is not a number');
  if (point === comma) return any;
  const assumed = decimal === 'comma' ? comma : point;
  if (assumed === undefined) {
    conventions.noteContrary('decimal', text);
    if (decimal !== undefined) throw new BadValue(text, `is not a number with a decimal ${decimal}`);
    return any;
  }
  if (point === undefined || comma === undefined) return assumed;
  const hasBareComma = decimal === undefined && text.includes(',');
  // The flag that 1,234 needs may change the meaning of an earlier 1.234.
  if (hasBareComma) conventions.noteContrary('decimal', text);
  else conventions.noteAmbiguous('decimal', text);
  const needsFlag = hasBareComma || (decimal === undefined && delimiter === ';');
  if (!needsFlag || options.isStored()) return assumed;
  throw new BadValue(
    text,
    `is ${point} with --decimal point, or ${comma} with --decimal comma; add the flag that fits the input`,
  );
}

function numberWith(mark: DecimalMark, text: string): string | undefined {
  const [, sign, whole, fraction, exponent = ''] = NUMBERS[mark].exec(text) ?? [];
  if (whole === undefined) return undefined;
  const digits = whole.replace(/^0+|\D/g, '') || '0';
  return `${sign === '' || sign === '+' ? '' : '-'}${digits}${fraction ? `.${fraction}` : ''}${exponent}`;
}

/** Returns a cell as part of a namespace or tag, in which a rounded id would merge different entities. */
export function identifierOf(text: string): string {
  if (text.includes('E+') && /^\d[.,]\d+E\+\d\d$/.test(text))
    throw new BadValue(text, 'looks like an id that a spreadsheet has rounded; format the column as text');
  return text;
}

/** Reads a JSON array or a PostgreSQL array, without its nulls. */
export function listOf(text: string): string[] {
  if (text.startsWith('[')) return elementTexts(checkedJson(text)).flatMap((json) => textOfJson(json) ?? []);
  const elements = text.match(/"(?:[^"\\]|\\.)*"|[^{},"]+/gs) ?? [];
  if (text !== `{${elements.join()}}`)
    throw new BadValue(text, 'is not a list such as ["a","b"] or {a,b}; for a single tag, use --map tag=...');
  return elements
    .filter((element) => element !== 'NULL')
    .map((element) => (element[0] === '"' ? element.slice(1, -1).replace(/\\(.)/gs, '$1') : element.trim()));
}

/** Reads a JSON object as text values, without its nulls. */
export function entriesOf(text: string): [string, string][] {
  if (text === 'null') return [];
  if (!text.startsWith('{') || !isJson(text))
    throw new BadValue(text, 'is not a JSON object; for a single value, use --map metadata.KEY=...');
  const written = memberTexts(text);
  return Object.entries(JSON.parse(text))
    .filter(([, value]) => value !== null)
    .map(([key, value]) => [key, typeof value === 'string' ? value : String(written.get(key))]);
}

export function bytesOfBase64(text: string): Uint8Array {
  // Remove whitespace, because PostgreSQL's encode() breaks its output into lines.
  const base64 = text.replace(/\s/g, '');
  const bytes = Buffer.from(base64, 'base64');
  if (bytes.toString('base64') !== base64) throw new BadValue(text, 'is not valid padded Base64');
  return bytes;
}
