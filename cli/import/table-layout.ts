/** Finds a table's header and delimiter by looking for the columns that the mapping names. */
import { type FlotillaError, invalidArgument } from '../../src/base/index.ts';
import { type Backslashes, backslashesIn, postgresCells } from './backslashes.ts';
import { type Cell, CsvRows, cellsOf, type Dialect } from './csv-cells.ts';
import type { InputOptions } from './input.ts';
import { missingColumnsText, missingNames } from './map-rules.ts';
import { ASCII_SEPARATORS, withoutReturn } from './text-lines.ts';

/** The header must be among this many lines. */
export const HEADER_LINES = 50;

/** The delimiters to detect, in the order of preference. */
export const DELIMITERS = ',\t;|';

const FIXED_DELIMITERS: Readonly<Record<string, string>> = { tsv: '\t', ascii: ASCII_SEPARATORS.cell };

export const SEPARATOR_LINE = /^"?sep=(.)"?[,;\s]*$/i;

export interface Header extends Dialect {
  readonly columns: readonly string[];
  /** The number of cells in a row, including empty ones after the last column. */
  readonly width: number;
  /** 0 if --columns names the columns. */
  readonly line: number;
  /** A quoted name can contain line breaks. */
  readonly lastLine: number;
  /** The line as written. With --columns, this is the first row. */
  readonly text: string;
  readonly hasReturn: boolean;
  /** Whether more lines could close a quote in it. */
  readonly isOpen: boolean;
  /** Those that also split the first row into the number of --columns. */
  readonly otherDelimiters: readonly string[];
  readonly missing: readonly string[];
}

/** Returns the first line that has all required columns, or else the closest one. */
export function headerOf(lines: readonly string[], options: InputOptions): Header | undefined {
  const required = missingNames(options.rules, []);
  const missingIn = (columns: readonly string[]): string[] => missingNames(options.rules, columns);
  const candidates = candidatesIn(lines.slice(0, HEADER_LINES), options);
  const { columns } = options;
  if (columns !== undefined) {
    const width = columns.length;
    const isSql = options.format === 'quote';
    const fits = (each: Candidate): boolean =>
      each.width === width ||
      (options.format !== 'csv' &&
        !each.isSql &&
        each.line === each.lastLine &&
        postgresCells(each.text, each.delimiter).length === width);
    const fitting = candidates.filter(fits).filter((each, _, [first]) => each.line === first?.line);
    const first = fitting.find((each) => each.width === width) ?? fitting[0];
    const { delimiter = options.delimiter ?? '\t', text = '', hasReturn = false } = first ?? {};
    // PostgreSQL escapes the tabs in a value, so any others are delimiters.
    const isCertain = width === 1 || isSql || (options.format === 'postgres' && delimiter === '\t');
    const otherDelimiters = isCertain ? [] : fitting.flatMap((each) => (each === first ? [] : each.delimiter));
    const isOpen = candidates.some((each) => each.isOpen && each.line === candidates[0]?.line);
    const layout = { delimiter, otherDelimiters, isPadded: false, isSql, text, hasReturn, isOpen };
    return { columns, width, line: 0, lastLine: 0, missing: missingIn(columns), ...layout };
  }
  let best: Header | undefined;
  for (const candidate of candidates) {
    // A title can consist of the name of the only required column.
    if (best?.missing.length === 0 && best.line < candidate.line && (best.columns.length > 1 || required.length === 0))
      break;
    const missing = missingIn(candidate.columns);
    const gain = best === undefined ? 1 : best.missing.length - missing.length;
    const mayWiden = best !== undefined && (best.line === candidate.line || best.columns.length === 1);
    if (gain > 0 || (gain === 0 && mayWiden && candidate.columns.length > (best?.columns.length ?? 0)))
      best = { missing, otherDelimiters: [], ...candidate };
  }
  return best && { ...best, width: widthOf(best, lines) };
}

/** Some programs end every row with a delimiter, but not the header. */
function widthOf(header: Header, lines: readonly string[]): number {
  const rows = lines
    .slice(header.lastLine, header.lastLine + HEADER_LINES)
    .map((text) => cellsOf(withoutReturn(text), header));
  const widths = rows.flatMap((cells) => (Array.isArray(cells) && cells.length >= header.width ? cells.length : []));
  return widths.length > 1 ? Math.min(...widths) : header.width;
}

type Candidate = Omit<Header, 'missing' | 'otherDelimiters'>;

function candidatesIn(lines: readonly string[], { format, delimiter }: InputOptions): Candidate[] {
  const declared = SEPARATOR_LINE.exec(lines[0] ?? '')?.[1];
  const usual = format === 'postgres' || format === 'unquoted' ? '\t|,;' : DELIMITERS;
  const only = format && FIXED_DELIMITERS[format];
  const delimiters = delimiter ?? declared ?? only ?? usual;
  return lines
    .flatMap((_, at) =>
      [...(at === 0 && declared ? '' : delimiters)].map((each) => candidateAt(lines, at, each, format)),
    )
    .filter(({ columns }) => columns.length > 0);
}

function candidateAt(
  lines: readonly string[],
  at: number,
  delimiter: string,
  format: InputOptions['format'],
): Candidate {
  const first = lines[at] ?? '';
  const parts = format === 'postgres' ? postgresCells(first, delimiter) : first.split(delimiter);
  const isSql = format === 'quote';
  const hasQuotes = format !== 'postgres' && format !== 'unquoted' && format !== 'ascii';
  const isPadded =
    !isSql && delimiter !== '\t' && parts.length > 1 && parts.slice(1).every((part) => part.startsWith(' '));
  const rows = new CsvRows({ delimiter, isPadded, isSql });
  const line = at + 1;
  let found: { text: string; cells: readonly Cell[]; lastLine: number } = { text: first, cells: parts, lastLine: line };
  for (let next = at; next < lines.length && hasQuotes; next++) {
    const row = rows.add(lines[next] ?? '', next + 1);
    if (row === undefined) continue;
    if (Array.isArray(row.cells)) found = { text: row.text, cells: row.cells, lastLine: next + 1 };
    else if (isSql && row.cells.quote === 'misplaced') found.cells = [first];
    break;
  }
  const { text, cells, lastLine } = found;
  const written = {
    text: withoutReturn(text),
    hasReturn: format !== 'ascii' && text.endsWith('\r'),
    isOpen: rows.isOpen,
  };
  return { delimiter, isPadded, isSql, columns: namesOf(cells), width: cells.length, line, lastLine, ...written };
}

export function namesOf(cells: readonly Cell[]): string[] {
  const names = cells.map((cell) => cell?.trim() ?? '');
  return names.slice(0, names.findLastIndex(Boolean) + 1).map((name, column) => name || `#${column + 1}`);
}

export function placeOf({ columns }: Header, line: number, column: number): string {
  const name = columns[column]?.replace(/\s+/g, ' ');
  return `line ${line}, column ${column + 1}${name === undefined ? '' : ` (${name})`}`;
}

export function headerError({ line, missing, columns }: Header): FlotillaError {
  const problem = missingColumnsText(missing, columns);
  if (line === 0) return invalidArgument(`--columns ${problem}`);
  const isSql = columns.every((name) => /^'.*'$/.test(name));
  const advice = isSql ? 'for sqlite3 -quote, add --format quote' : 'if there is no header, use --columns';
  return invalidArgument(`line ${line}: the header ${problem} (${advice})`);
}

/** Distinguishes PostgreSQL's text format from TSV. */
export function backslashesOfTable(lines: readonly string[], header: Header, { format }: InputOptions): Backslashes {
  if (format === 'postgres') return 'escapes';
  if (format !== undefined || header.delimiter !== '\t') return 'literal';
  const cells = lines.slice(header.lastLine).flatMap((line) => withoutReturn(line).split('\t'));
  return cells.some((cell) => cell.startsWith('"{""')) ? 'literal' : backslashesIn(cells);
}
