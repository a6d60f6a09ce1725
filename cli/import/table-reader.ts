import { invalidArgument } from '../../src/base/index.ts';
import { excerpt } from '../../src/event/index.ts';
import { isEscapedJson, POSTGRES_NULL, postgresCells, unescaped } from './backslashes.ts';
import { type Cell, CsvRows, cellsOf, type Row } from './csv-cells.ts';
import type { Entry, ReadOptions, RowReader } from './input.ts';
import type { Omissions } from './omissions.ts';
import { RowMapping } from './row-mapping.ts';
import { type Header, hasQuotes, namesOf, placeOf, SEPARATOR_LINE } from './table-layout.ts';
import { withoutReturn } from './text-lines.ts';

/** The row count or end marker that psql prints after the rows. */
const FOOTER = /^(?:\(\d+ rows?\)|COPY \d+|\\\.)$/;

const IF_NOT_CSV = "if quotes are ordinary text, add --format unquoted, or --format postgres for PostgreSQL's \\copy";

const QUOTE_PROBLEMS = {
  open: `the quote that starts this cell is never closed; ${IF_NOT_CSV}`,
  misplaced: `has text after its closing quote; double each inner quote, or ${IF_NOT_CSV}`,
  encoded: 'is a blob or encoded text; select it as text, and export CSV',
};

/** Reads a table. Without --format, every delimiter has the quoting of CSV, and backslashes are literal. */
export class TableReader implements RowReader {
  readonly hidesTruncation = true;
  private readonly header: Header;
  private readonly options: ReadOptions;
  private readonly omissions: Omissions;
  private readonly mapping: RowMapping;
  private readonly rows: CsvRows;
  private quotesAll: boolean | undefined;
  /** The forms in which the marker of --null has appeared. */
  private readonly markers = new Set<'bare' | 'quoted'>();
  private isFirstRow = true;
  /** The first row that PostgreSQL's text format would have given other values. */
  private literalLine: number | undefined;

  constructor(header: Header, options: ReadOptions, omissions: Omissions) {
    this.header = header;
    this.options = options;
    this.omissions = omissions;
    this.mapping = new RowMapping(header, options, omissions);
    this.rows = new CsvRows(header);
  }

  read(text: string, line: number): Entry | undefined {
    const { header, options } = this;
    if (line === 1 && SEPARATOR_LINE.test(text)) return undefined;
    if (line <= header.lastLine) {
      if (line < header.line && /[^\s,;|"]/.test(text)) this.omissions.count('otherLines');
      return undefined;
    }
    const row = hasQuotes(options.format) ? this.rows.add(text, line) : { text, line, cells: this.split(text) };
    if (row === undefined) return undefined;
    const written = this.checkedCells(row);
    if (line < (options.fromLine ?? 0)) return void this.mapping.skim(written);
    if (this.isDecoration(row, written)) return void this.omissions.count('otherLines');
    const cells = this.withNulls(row, written);
    if (cells.every(isBlank)) return undefined;
    if (!options.isStored()) {
      if (this.isFirstRow && header.line === 0) this.refuseHeader(written, row.line, line);
      if (options.format === undefined && row.text.includes('\\')) this.refuseEscapes(row, cells);
      if (line > row.line) this.refuseMergedRows(row, cells);
    }
    this.isFirstRow = false;
    if (row.text.includes('\\') && this.hasEscape(cells)) this.literalLine ??= row.line;
    if (cells.length !== header.columns.length) this.checkWidth(row, cells);
    return this.mapping.entryOf(cells, line, row.line);
  }

  end(): void {
    const row = this.rows.end();
    if (row !== undefined) this.checkedCells(row);
  }

  /** Splits a line of a format without quotes. */
  private split(text: string): Cell[] {
    const { delimiter, hasReturn } = this.header;
    const { format, nullText } = this.options;
    if (format === 'postgres')
      return postgresCells(withoutReturn(text), delimiter).map((cell) =>
        cell === (nullText ?? POSTGRES_NULL) ? null : unescaped(cell, delimiter),
      );
    const cells = (hasReturn ? withoutReturn(text) : text).split(delimiter);
    return cells.map((cell) => (cell === '' || cell === nullText ? null : cell));
  }

  /** Between tabs, even a column that is not mapped reveals PostgreSQL's text format, which has no quoted cells. */
  private refuseEscapes(row: Row, cells: readonly Cell[]): void {
    const hasTabs = this.header.delimiter === '\t';
    const earlier = this.literalLine
      ? `. If backslashes are escapes, line ${this.literalLine} was misread, so first erase any events from there on`
      : '';
    for (const at of hasTabs ? cells.keys() : this.mapping.used) {
      const cell = cells[at] ?? '';
      const flags = `add --format postgres if backslashes are escapes, or else --format ${hasTabs ? 'tsv' : 'csv'}`;
      if (cell === POSTGRES_NULL && this.withBareNulls(row, cell)[at] === null)
        this.refuse(row, at, `\\N may be NULL; ${flags}. If only this marker is special, add --null '\\N'${earlier}`);
      if (isEscapedJson(cell) && row.text.includes(cell))
        this.refuse(row, at, `is JSON only when unescaped; ${flags}${earlier}`);
    }
  }

  private hasEscape(cells: readonly Cell[]): boolean {
    return this.mapping.used.values().some((at) => unescaped(cells[at] ?? '') !== (cells[at] ?? ''));
  }

  /** Many programs write tabs and bars without quoting, so `"Best` in one row and `12"` in a later one are no cell. */
  private refuseMergedRows(row: Row, cells: readonly Cell[]): void {
    const { delimiter, width } = this.header;
    const { format = 'tsv' } = this.options;
    if (format !== 'tsv' || ',;'.includes(delimiter) || width === 1) return;
    if (!row.text.split('\n').every((text) => text.split(delimiter).length === width)) return;
    const column = cells.findIndex((cell) => cell?.includes('\n'));
    this.refuse(row, column, `its quotes enclose whole rows; add --format csv if they are one cell; ${IF_NOT_CSV}`);
  }

  private refuseHeader(cells: readonly Cell[], line: number, lastLine: number): void {
    const plain = (names: readonly string[]): string =>
      names
        .join('\0')
        .replace(/[\s_-]/g, '')
        .toLowerCase();
    if (plain(namesOf(cells)) !== plain(this.header.columns)) return;
    throw invalidArgument(
      `line ${line}: looks like a header; to skip it, add --from-line ${lastLine + 1}. ` +
        'To import it, choose other names in --columns',
    );
  }

  private checkedCells(row: Row): Cell[] {
    const { cells } = row;
    if (Array.isArray(cells)) return cells;
    const isInvalidSql = this.header.isSql && cells.quote === 'misplaced';
    return this.refuse(row, cells.column, isInvalidSql ? 'is not an SQL literal' : QUOTE_PROBLEMS[cells.quote]);
  }

  /** PostgreSQL quotes the marker of --null if it is text. A program that quotes every cell also quotes NULL. */
  private withNulls(row: Row, written: Cell[]): Cell[] {
    const { header, markers } = this;
    const { format, nullText, quotedNull, isStored } = this.options;
    if (nullText === undefined || !hasQuotes(format) || !written.includes(nullText)) return written;
    const allNull = written.map((cell) => (cell === nullText ? null : cell));
    // SQL quotes all text, so a marker can only be quoted. Its own NULL never is.
    if (header.isSql) return nullText === 'NULL' || quotedNull === 'text' ? written : allNull;
    const bareNull = this.withBareNulls(row, nullText);
    if (quotedNull !== undefined) return quotedNull === 'null' ? allNull : bareNull;
    this.quotesAll ??= header.isQuoted || (/^"[\w./-]+"/.test(row.text) && written[0] !== nullText);
    if (!this.quotesAll) return nullText === '' ? allNull : bareNull;
    const quoted = [...this.mapping.used].find((at) => bareNull[at] === nullText);
    if (quoted !== undefined) markers.add('quoted');
    const bare = written.findIndex((cell, at) => cell !== bareNull[at]);
    if (bare >= 0) markers.add('bare');
    if (markers.size < 2 || isStored()) return allNull;
    const advice = 'add --quoted-null text if the quoted one is a value, or else --quoted-null null';
    return this.refuse(row, quoted ?? bare, `the input has ${excerpt(nullText)} with and without quotes; ${advice}`);
  }

  private withBareNulls(row: Row, nullText: string): Cell[] {
    return this.checkedCells({ ...row, cells: cellsOf(withoutReturn(row.text), { ...this.header, nullText }) });
  }

  /** Concatenated files repeat their header. */
  private isDecoration({ text, line }: Row, cells: readonly Cell[]): boolean {
    const { columns } = this.header;
    const startsFile = text[0] === '\ufeff';
    if (columns.length === 1 && !startsFile) return false;
    if (cells.length === 1 && FOOTER.test(cells[0] ?? '')) return true;
    if (!startsFile && (cells[0]?.trim() || '#1') !== columns[0]) return false;
    const names = namesOf(cells);
    if (columns.every((name, at) => names[at] === name)) return true;
    if (!startsFile || !columns.every((name) => names.includes(name))) return false;
    throw invalidArgument(`line ${line}: is a header with the columns in another order; import each file separately`);
  }

  private checkWidth(row: Row, cells: readonly Cell[]): void {
    const { columns, width, delimiter } = this.header;
    const { length } = columns;
    const problem = `the row has ${cells.length} cells instead of ${length}`;
    if (cells.length < length) this.refuse(row, cells.length, `is missing; ${problem}`);
    // An unquoted delimiter pushes an empty last cell past the header, so that is no harmless padding.
    if (cells.slice(length).every(isBlank) && (cells.length === width || this.options.isStored())) return;
    const ifEscaped = row.text.includes(`\\${delimiter}`) ? ', or add --format postgres if a backslash escapes it' : '';
    this.refuse(row, length, `${problem}; quote cells that contain ${JSON.stringify(delimiter)}${ifEscaped}`);
  }

  private refuse(row: Row, column: number, problem: string): never {
    throw invalidArgument(`${placeOf(this.header, row.line, column)}: ${problem}`);
  }
}

function isBlank(cell: Cell): boolean {
  return cell === null || cell.trim() === '';
}
