/** Finds a table's header and delimiter by looking for the columns that the mapping names. */
import { type FlotillaError, invalidArgument } from '../../src/base/index.js';
import { type Backslashes, backslashesIn } from './backslashes.js';
import { cellsOf, type Dialect } from './csv-cells.js';
import type { InputOptions } from './input.js';
import { missingColumnsText, missingNames } from './map-rules.js';
import { withoutReturn } from './text-lines.js';

/** The header must be among this many lines. */
export const HEADER_LINES = 50;

export const SEPARATOR_LINE = /^"?sep=(.)"?[,;\s]*$/i;

export interface Header extends Dialect {
  readonly columns: readonly string[];
  /** The number of cells in a row, including empty ones after the last column. */
  readonly width: number;
  /** 0 if --columns names the columns. */
  readonly line: number;
  readonly missing: readonly string[];
}

/** Returns the first line that has all required columns, or else the closest one. */
export function headerOf(lines: readonly string[], options: InputOptions): Header | undefined {
  const required = missingNames(options.rules, []);
  const missingIn = (columns: readonly string[]): string[] => missingNames(options.rules, columns);
  const candidates = candidatesIn(lines.slice(0, HEADER_LINES), options);
  const { columns } = options;
  if (columns !== undefined) {
    const { delimiter = '\t' } = candidates.find((each) => each.width === columns.length) ?? {};
    return { delimiter, isPadded: false, columns, width: columns.length, line: 0, missing: missingIn(columns) };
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
      best = { missing, ...candidate };
  }
  return best && { ...best, width: widthOf(best, lines) };
}

/** Some programs end every row with a delimiter, but not the header. */
function widthOf(header: Header, lines: readonly string[]): number {
  const rows = lines.slice(header.line, header.line + HEADER_LINES).map((text) => cellsOf(withoutReturn(text), header));
  const widths = rows.flatMap((cells) => (Array.isArray(cells) && cells.length >= header.width ? cells.length : []));
  return widths.length > 1 ? Math.min(...widths) : header.width;
}

type Candidate = Omit<Header, 'missing'>;

function candidatesIn(lines: readonly string[], { format }: InputOptions): Candidate[] {
  const declared = SEPARATOR_LINE.exec(lines[0] ?? '')?.[1];
  const delimiters = declared ?? (format === 'tsv' || format === 'postgres' ? '\t' : ',\t;|');
  return lines.flatMap((text, at) =>
    [...(at === 0 && declared ? '' : delimiters)].flatMap((delimiter) => {
      const gaps = text.split(delimiter).slice(1);
      const isPadded = delimiter !== '\t' && gaps.length > 0 && gaps.every((gap) => gap.startsWith(' '));
      const parsed = cellsOf(withoutReturn(text), { delimiter, isPadded });
      const cells = Array.isArray(parsed) ? parsed : text.split(delimiter);
      const names = cells.map((cell) => cell?.trim() ?? '');
      const columns = names.slice(0, names.findLastIndex(Boolean) + 1).map((name, column) => name || `#${column + 1}`);
      return columns.length === 0 ? [] : { delimiter, isPadded, columns, line: at + 1, width: cells.length };
    }),
  );
}

export function headerError({ line, missing, columns }: Header): FlotillaError {
  const problem = missingColumnsText(missing, columns);
  if (line === 0) return invalidArgument(`--columns ${problem}`);
  return invalidArgument(`line ${line}: the header ${problem} (if there is no header, use --columns)`);
}

/** Distinguishes PostgreSQL's text format from TSV. */
export function backslashesOfTable(lines: readonly string[], header: Header, { format }: InputOptions): Backslashes {
  if (format === 'postgres') return 'escapes';
  if (format !== undefined || header.delimiter !== '\t') return 'literal';
  const cells = lines.slice(header.line).flatMap((line) => withoutReturn(line).split('\t'));
  return cells.some((cell) => cell.startsWith('"{""')) ? 'literal' : backslashesIn(cells);
}
