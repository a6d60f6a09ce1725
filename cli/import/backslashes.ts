/**
 * PostgreSQL's text format looks like TSV or JSON lines, but doubles backslashes and escapes tabs and line breaks.
 * Reading one as the other would silently change the data.
 */
import { isJson } from './values.ts';

export type Backslashes = 'escapes' | 'literal' | 'unknown';

export const POSTGRES_NULL = '\\N';

const ESCAPE = /\\(.?)/gs;
const CONTROLS: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' };

/** Excludes `Q:\nWhy` and `plan B:\nwait`, which are more likely to be two lines. */
const WINDOWS_PATH = /(?:^[A-Za-z]:|(?:\b[A-Z]:|^\\\\\w[\w.-]+)(?!\\n))(?:\\[a-z]{2}[^\\]*){1,64}/g;
const WORD_BOUNDARIES = /\\b[^\\]+\\b/g;

/** Whether a value has a backslash that neither a path nor the `\bword\b` of a regular expression explains. */
export function suggestsEscapes(value: string): boolean {
  return value.includes('\\') && value.replace(WINDOWS_PATH, '').replace(WORD_BOUNDARIES, '').includes('\\');
}

function meaningOf(letter: string, delimiter: string): string | undefined {
  return letter === '\\' || letter === delimiter ? letter : CONTROLS[letter];
}

export function unescaped(text: string, delimiter = '\t'): string {
  return text.includes('\\') ? text.replace(ESCAPE, (all, letter) => meaningOf(letter, delimiter) ?? all) : text;
}

/** Splits a line and keeps its escapes. A delimiter in a value follows a backslash, except that a tab becomes `\t`. */
export function postgresCells(text: string, delimiter: string): string[] {
  if (delimiter === '\t' || !text.includes(`\\${delimiter}`)) return text.split(delimiter);
  const cells: string[] = [];
  let start = 0;
  for (let at = 0; at < text.length; at += text[at] === '\\' ? 2 : 1) {
    if (text[at] !== delimiter) continue;
    cells.push(text.slice(start, at));
    start = at + 1;
  }
  return [...cells, text.slice(start)];
}

/** Decides what the backslashes in some cells or JSON lines mean, if only one reading is possible. */
export function backslashesIn(texts: readonly string[], delimiter = '\t'): Backslashes {
  const readings = texts.filter((text) => text.includes('\\')).map((text) => readingOf(text, delimiter));
  if (readings.includes('literal')) return 'literal';
  return readings.includes('escapes') ? 'escapes' : 'unknown';
}

function readingOf(text: string, delimiter: string): Backslashes {
  if (text === POSTGRES_NULL) return 'escapes';
  for (const [, letter = ''] of text.matchAll(ESCAPE)) if (!meaningOf(letter, delimiter)) return 'literal';
  if (!/^\s*[[{]/.test(text) || isJson(text) === isJson(unescaped(text, delimiter))) return 'unknown';
  return isJson(text) ? 'literal' : 'escapes';
}
