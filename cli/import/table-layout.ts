/** Finds a table's header and delimiter by looking for the columns that the mapping names. */
import { type FlotillaError, invalidArgument } from '../../src/base/index.ts';
import { postgresCells } from './backslashes.ts';
import { type Cell, CsvRows, type Dialect } from './csv-cells.ts';
import type { InputOptions, ReadOptions } from './input.ts';
import { missingColumnsText, missingNames } from './map-rules.ts';
import { ASCII_SEPARATORS, DELIMITERS, withoutQuotedCells } from './text-lines.ts';

/** The header must be among this many lines. */
export const HEADER_LINES = 50;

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
  readonly isQuoted: boolean;
  readonly hasReturn: boolean;
  /** Whether more lines cannot change it. */
  readonly isFinal: boolean;
  /** Set if several delimiters split as many rows into the number of --columns. */
  readonly rivals?: readonly string[] | undefined;
  readonly missing: readonly string[];
}

/** Returns the first line that has all required columns, or else the closest one. */
export function headerOf(lines: readonly string[], options: ReadOptions): Header | undefined {
  if (options.columns !== undefined) return givenHeader(options.columns, lines, options);
  // A title can consist of the name of the only required column.
  const mayBeTitle = ({ columns }: Header): boolean =>
    columns.length === 1 && missingNames(options.rules, []).length > 0;
  let best: Header | undefined;
  for (const candidate of candidatesIn(lines, options)) {
    if (best?.missing.length === 0 && best.line < candidate.line && !mayBeTitle(best)) break;
    const gain = best === undefined ? 1 : best.missing.length - candidate.missing.length;
    const mayWiden = best !== undefined && (best.line === candidate.line || best.columns.length === 1);
    if (gain > 0 || (gain === 0 && mayWiden && candidate.columns.length > (best?.columns.length ?? 0)))
      best = candidate;
  }
  if (best === undefined) return undefined;
  // Some programs end every row with a delimiter, but not the header. One such row alone may have a stray delimiter.
  const { delimiter, width } = best;
  const rows = bareRowsOf(lines.slice(best.lastLine), delimiter, options);
  const [first, second] = rows.map((row) => row.split(delimiter).length);
  const knowsWidth = first !== undefined && (first <= width || second !== undefined);
  const isFinal = best.isFinal && best.missing.length === 0 && knowsWidth && !mayBeTitle(best);
  return { ...best, isFinal, width: Math.max(width, Math.min(first ?? 0, second ?? 0)) };
}

/** Without a header, the delimiter is the one that splits the most rows into the given number of columns. */
function givenHeader(columns: readonly string[], lines: readonly string[], options: ReadOptions): Header {
  const { format, rules, storedLine, fromLine = 1 } = options;
  const width = columns.length;
  const delimiters = [...delimitersOf(lines, options)];
  const all = bareRowsOf(lines.slice(fromLine <= HEADER_LINES ? fromLine - 1 : 0), delimiters.join(''), options);
  const fits = (row: string, delimiter: string): boolean => row.split(delimiter).length === width;
  const from = all.findIndex((row) => delimiters.some((each) => fits(row, each)));
  const rows = from < 0 ? [] : all.slice(from, width === 1 ? from + 1 : undefined);
  const counts = delimiters.map((each) => [...rows, undefined].findIndex((row) => !row || !fits(row, each)));
  const best = delimiters.filter((_, at) => counts[at] === Math.max(...counts));
  const [delimiter = '\t'] = best;
  // PostgreSQL escapes the tabs in a value, so any others are delimiters.
  const isCertain = from < 0 || width === 1 || storedLine > 0 || (format === 'postgres' && delimiter === '\t');
  const rivals = isCertain || best.length === 1 ? undefined : best;
  return {
    columns,
    width,
    line: 0,
    lastLine: 0,
    missing: missingNames(rules, columns),
    delimiter,
    rivals,
    isPadded: false,
    isSql: format === 'quote',
    isQuoted: lines[0]?.startsWith('"') === true,
    hasReturn: format !== 'ascii' && lines[0]?.endsWith('\r') === true,
    isFinal: from >= 0 && rivals === undefined,
  };
}

/** The complete rows that are not empty, without the delimiters and line breaks inside their cells. */
function bareRowsOf(lines: readonly string[], delimiters: string, { format }: InputOptions): string[] {
  if (format === 'ascii') return [...lines];
  let text = `${lines.join('\n')}\n`;
  if (format === 'postgres') text = text.replace(/\\./g, '_');
  else if (format === 'quote') text = text.replace(/'[^']*'?/g, '_');
  else if (format !== 'unquoted') text = withoutQuotedCells(text, delimiters);
  // An open quote has taken the last line break.
  return text
    .split('\n')
    .slice(0, -1)
    .filter((row) => /[^\s,;|]/.test(row));
}

function delimitersOf(lines: readonly string[], { format, delimiter }: InputOptions): string {
  const usual = format === 'postgres' || format === 'unquoted' ? '\t|,;' : DELIMITERS;
  return delimiter ?? SEPARATOR_LINE.exec(lines[0] ?? '')?.[1] ?? FIXED_DELIMITERS[format ?? ''] ?? usual;
}

function* candidatesIn(lines: readonly string[], options: InputOptions): Generator<Header> {
  for (let at = SEPARATOR_LINE.test(lines[0] ?? '') ? 1 : 0; at < lines.length; at++)
    for (const delimiter of delimitersOf(lines, options)) {
      const candidate = candidateAt(lines, at, delimiter, options);
      if (candidate.columns.length > 0) yield candidate;
    }
}

function candidateAt(lines: readonly string[], at: number, delimiter: string, { format, rules }: InputOptions): Header {
  const first = lines[at] ?? '';
  const parts = format === 'postgres' ? postgresCells(first, delimiter) : first.split(delimiter);
  const isSql = format === 'quote';
  const isPadded =
    !isSql && delimiter !== '\t' && parts.length > 1 && parts.slice(1).every((part) => part.startsWith(' '));
  const rows = new CsvRows({ delimiter, isPadded, isSql });
  let cells: readonly Cell[] = parts;
  let last = at;
  for (let next = at; next < lines.length && hasQuotes(format); next++) {
    const row = rows.add(lines[next] ?? '', next + 1);
    if (row === undefined) continue;
    if (Array.isArray(row.cells)) [cells, last] = [row.cells, next];
    else if (isSql && row.cells.quote === 'misplaced') cells = [first];
    break;
  }
  const columns = namesOf(cells);
  return {
    columns,
    width: cells.length,
    line: at + 1,
    lastLine: last + 1,
    missing: missingNames(rules, columns),
    delimiter,
    isPadded,
    isSql,
    isQuoted: first.startsWith('"'),
    isFinal: !rows.isOpen,
    hasReturn: format !== 'ascii' && lines[last]?.endsWith('\r') === true,
  };
}

export function hasQuotes(format: InputOptions['format']): boolean {
  return format !== 'postgres' && format !== 'unquoted' && format !== 'ascii';
}

export function namesOf(cells: readonly Cell[]): string[] {
  const names = cells.map((cell) => cell?.trim() ?? '');
  return names.slice(0, names.findLastIndex(Boolean) + 1).map((name, column) => name || `#${column + 1}`);
}

export function placeOf({ columns }: Header, line: number, column: number): string {
  const name = columns[column]?.replace(/\s+/g, ' ');
  return `line ${line}, column ${column + 1}${name === undefined ? '' : ` (${name})`}`;
}

export function headerError({ line, missing, columns, rivals }: Header): FlotillaError {
  if (rivals !== undefined) {
    const flags = rivals.map((each) => `--delimiter ${each === '\t' ? 'tab' : `'${each}'`}`);
    return invalidArgument(`several delimiters give the rows ${columns.length} cells; add ${flags.join(' or ')}`);
  }
  const problem = missingColumnsText(missing, columns);
  if (line === 0) return invalidArgument(`--columns ${problem}`);
  const isSql = columns.every((name) => /^'.*'$/.test(name));
  const advice = isSql ? 'for sqlite3 -quote, add --format quote' : 'if there is no header, use --columns';
  return invalidArgument(`line ${line}: the header ${problem} (${advice})`);
}
