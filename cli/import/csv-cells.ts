import { CsvError, type Options, parse } from 'csv-parse/sync';
import { LIMITS } from '../../src/base/index.ts';
import { withoutReturn } from './text-lines.ts';

/** Null is an empty cell without quotes, which is how PostgreSQL writes NULL. */
export type Cell = string | null;

export interface Dialect {
  readonly delimiter: string;
  /** Whether spaces around a cell are padding, as in `a, "b"`. */
  readonly isPadded: boolean;
  /** Whether the cells are SQL literals: numbers, NULL, and text in single quotes. */
  readonly isSql?: boolean;
  /** Without quotes, this text is null too. */
  readonly nullText?: string | undefined;
}

export interface QuoteProblem {
  /** An `open` cell may continue on the next line. An `encoded` one is an SQL literal such as a blob. */
  readonly quote: 'open' | 'misplaced' | 'encoded';
  readonly column: number;
}

export interface Row {
  readonly text: string;
  /** The line on which the row starts. */
  readonly line: number;
  readonly cells: Cell[] | QuoteProblem;
}

const BARE_LITERAL = /^(?:NULL|-?(?:Inf|\d+(?:\.\d+)?(?:e[+-]?\d+)?))$/;
const ENCODED_LITERAL = /^(?:X|unistr\()'/i;

const ROW_LENGTH = 2 * LIMITS.eventDataBytesMax + LIMITS.messageOverheadBytes;
/** A short line takes several times its length in the heap, so the lines of a long row are moved to buffers. */
const LINES_PER_BUFFER = 1024;

/** Joins lines to headers and rows, whose quoted cells can contain line breaks. */
export class CsvRows {
  private readonly dialect: Dialect;
  private open: { first: Row; buffers: Buffer[]; texts: string[]; length: number; column: number } | undefined;

  constructor(dialect: Dialect) {
    this.dialect = dialect;
  }

  get isOpen(): boolean {
    return this.open !== undefined;
  }

  /** Returns undefined if the row continues on the next line. */
  add(text: string, line: number): Row | undefined {
    const { open } = this;
    if (open === undefined) {
      const first = this.rowOf(text, line);
      if (!isOpen(first.cells)) return first;
      this.open = { first, buffers: [], texts: [text], length: text.length, column: first.cells.column };
      return undefined;
    }
    if (open.texts.length === LINES_PER_BUFFER) open.buffers.push(Buffer.from(open.texts.splice(0).join('\n')));
    open.texts.push(text);
    open.length += text.length + 1;
    if (open.length > ROW_LENGTH) return this.end();
    const quote = this.dialect.isSql ? "'" : '"';
    if (!text.includes(quote)) return undefined;
    // Parse only the new line, because parsing the whole row after every line would take quadratic time.
    const { cells } = this.rowOf(quote + text, line);
    if (isOpen(cells)) {
      open.column += cells.column;
      return undefined;
    }
    this.open = undefined;
    return this.rowOf([...open.buffers, ...open.texts].join('\n'), open.first.line);
  }

  /** Returns the first line of a row that is still open. */
  end(): Row | undefined {
    const { open } = this;
    this.open = undefined;
    return open && { ...open.first, cells: { quote: 'open', column: open.column } };
  }

  private rowOf(text: string, line: number): Row {
    return { text, line, cells: cellsOf(withoutReturn(text), this.dialect) };
  }
}

function isOpen(cells: Row['cells']): cells is QuoteProblem {
  return !Array.isArray(cells) && cells.quote === 'open';
}

/** Splits one row, which has no final line break. */
export function cellsOf(text: string, dialect: Dialect): Cell[] | QuoteProblem {
  // Concatenated files can each have a byte order mark.
  const row = text.startsWith('\ufeff"') ? text.slice(1) : text;
  return (dialect.isPadded ? undefined : regularCells(row, dialect)) ?? parsedCells(row, dialect);
}

/** Defines how a row is read. */
export function parsedCells(row: string, dialect: Dialect, hasBareQuotes = false): Cell[] | QuoteProblem {
  const options: Options = {
    delimiter: dialect.delimiter,
    record_delimiter: '\n',
    trim: dialect.isPadded,
    // Relax quotes only when needed, because a stray opening quote would then swallow the following rows.
    relax_quotes: hasBareQuotes,
    cast: (value, { quoting }) => ((value === '' || value === dialect.nullText) && !quoting ? null : value),
  };
  try {
    return parse(row, options)[0] ?? [null];
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    const { code, index } = error;
    if (code === 'INVALID_OPENING_QUOTE') return parsedCells(row, dialect, true);
    return { quote: code === 'CSV_QUOTE_NOT_CLOSED' ? 'open' : 'misplaced', column: Number(index) };
  }
}

/**
 * The fast path for a row whose quoted cells all end at a delimiter. The parser inspects every byte, which takes longer
 * than the rest of an import.
 */
function regularCells(row: string, { delimiter, nullText, isSql }: Dialect): Cell[] | QuoteProblem | undefined {
  const quote = isSql ? "'" : '"';
  const cells: Cell[] = [];
  for (let start = 0, end = 0; start <= row.length; start = end + 1) {
    if (row[start] !== quote) {
      end = row.indexOf(delimiter, start);
      if (end < 0) end = row.length;
      const text = row.slice(start, end);
      if (isSql && !BARE_LITERAL.test(text))
        return { quote: ENCODED_LITERAL.test(text) ? 'encoded' : 'misplaced', column: cells.length };
      cells.push(text === (isSql ? 'NULL' : '') || text === nullText ? null : text);
      continue;
    }
    let cell = '';
    for (end = row.indexOf(quote, ++start) + 1; end > 0 && row[end] === quote; end = row.indexOf(quote, start) + 1) {
      cell += row.slice(start, end);
      start = end + 1;
    }
    if (end === 0) return { quote: 'open', column: cells.length };
    if (end < row.length && row[end] !== delimiter)
      return isSql ? { quote: 'misplaced', column: cells.length } : undefined;
    cells.push(cell + row.slice(start, end - 1));
  }
  return cells;
}
