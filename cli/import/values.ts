/** Converts the text of a cell. Numbers stay text throughout, so they keep all their digits. */
import { excerpt } from '../../src/event/index.js';
import { elementTexts, memberTexts } from '../../src/wire/index.js';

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

/** Returns a JSON number. A file with semicolons comes from a region in which 1.234 may be a whole number. */
export function numberOf(text: string, mark: DecimalMark | undefined, hasSemicolons: boolean): string {
  const withPoint = mark === 'comma' ? undefined : numberWith('point', text);
  if (withPoint !== undefined && !hasSemicolons && !text.includes(',')) return withPoint;
  const withComma = mark === 'point' ? undefined : numberWith('comma', text);
  const number = withPoint ?? withComma;
  if (number === undefined) throw new BadValue(text, `is not a number${mark ? ` with a decimal ${mark}` : ''}`);
  if (number !== (withComma ?? number))
    throw new BadValue(text, 'is ambiguous; add --decimal point or --decimal comma');
  return number;
}

/** Returns a reader for one column. Unless the mark is given, it refuses to read 1.234 as a fraction beside 99,95. */
export function numberReader(mark: DecimalMark | undefined, hasSemicolons: boolean): (text: string) => string {
  let withComma: string | undefined;
  let maybeWhole: string | undefined;
  return (text) => {
    const number = numberOf(text, mark, hasSemicolons);
    if (mark !== undefined) return number;
    if (text.includes(',') && numberWith('point', text) === undefined) withComma ??= text;
    if (/^\D?[1-9]\d{0,2}\.\d{3}$/.test(text)) maybeWhole ??= text;
    if (withComma === undefined || maybeWhole === undefined) return number;
    const problem = `follows ${excerpt(text === withComma ? maybeWhole : withComma)}, so the point is ambiguous`;
    throw new BadValue(text, `${problem}; if it separates thousands, add --decimal comma`);
  };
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
  // PostgreSQL's encode() breaks its output into lines.
  const base64 = text.replace(/\s/g, '');
  const bytes = Buffer.from(base64, 'base64');
  if (bytes.toString('base64') !== base64) throw new BadValue(text, 'is not valid padded Base64');
  return bytes;
}
