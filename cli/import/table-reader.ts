import { invalidArgument } from '../../src/base/index.ts';
import { excerpt } from '../../src/event/index.ts';
import { type Backslashes, POSTGRES_NULL } from './backslashes.ts';
import { type Cell, CsvRows, cellsOf, type Row } from './csv-cells.ts';
import type { Entry, ReadOptions, RowReader } from './input.ts';
import type { Omissions } from './omissions.ts';
import { RowMapping } from './row-mapping.ts';
import { SqlLiterals } from './sql-literals.ts';
import { type Header, namesOf, placeOf, SEPARATOR_LINE } from './table-layout.ts';
import { TableReadings } from './table-readings.ts';
import { withoutReturn } from './text-lines.ts';

/** The row count or end marker that psql prints after the rows. */
const FOOTER = /^(?:\(\d+ rows?\)|COPY \d+|\\\.)$/;

const QUOTE_PROBLEMS = {
  open: 'the quote that starts this cell is never closed',
  misplaced: 'has text after its closing quote; double each inner quote',
  encoded: 'is a blob or encoded text; select it as text, and export CSV',
};

const MIXED_LINE_ENDS =
  'lacks the carriage return that was dropped from the end of the first row. If that was part of a value, ' +
  'export with a header and use --format unquoted; otherwise add --format csv';

/** Reads CSV, TSV and PostgreSQL's text format. */
export class TableReader implements RowReader {
  readonly hidesTruncation = true;
  private readonly header: Header;
  private readonly options: ReadOptions;
  private readonly omissions: Omissions;
  private readonly mapping: RowMapping;
  private readonly readings: TableReadings;
  private readonly literals: SqlLiterals;
  private readonly rows: CsvRows;
  private quotesAll: boolean | undefined;
  private isFirstRow = true;

  constructor(header: Header, backslashes: Backslashes, options: ReadOptions, omissions: Omissions) {
    this.header = header;
    this.options = options;
    this.omissions = omissions;
    this.mapping = new RowMapping(header, options, omissions);
    this.literals = new SqlLiterals(this.mapping.used, options);
    this.readings = new TableReadings(header, backslashes, this.mapping.used, options);
    this.rows = new CsvRows(header);
  }

  read(text: string, line: number, isTerminated: boolean): Entry | undefined {
    const { header, readings, rows, options } = this;
    if (line === 1 && SEPARATOR_LINE.test(text)) return undefined;
    if (line <= header.lastLine) {
      if (line < header.line && /[^\s,;|"]/.test(text)) this.omissions.count('otherLines');
      return undefined;
    }
    if (line >= (options.fromLine ?? 0)) this.literals.compare(text, line);
    if (!rows.isOpen) readings.recognize(text, line);
    const row = readings.syntax === 'csv' ? rows.add(text, line) : { text, line, cells: readings.split(text) ?? [] };
    if (row === undefined) return undefined;
    const written = this.checkedCells(row);
    if (line < (options.fromLine ?? 0)) return undefined;
    if (this.isDecoration(row, written)) return void this.omissions.count('otherLines');
    const cells = this.withNulls(row, written);
    if (cells.every(isBlank)) return undefined;
    if (this.isFirstRow && header.line === 0) this.refuseHeader(written, row.line, line);
    this.isFirstRow = false;
    if (cells.length !== header.columns.length) this.checkWidth(row, cells);
    readings.compare(row, cells);
    if (isTerminated && !text.endsWith('\r') && readings.mayDropReturn)
      this.omissions.warnOnce('line ends', `line ${line}: ${MIXED_LINE_ENDS}`);
    if (options.format === undefined && readings.syntax === 'csv' && options.nullText !== POSTGRES_NULL)
      for (const column of this.mapping.used)
        if (cells[column] === POSTGRES_NULL)
          this.refuse(row, column, "may be NULL; add --null '\\N' if it is, or else --format csv");
    return this.mapping.entryOf(cells, line, row.line);
  }

  end(): void {
    const row = this.rows.end();
    if (row !== undefined) this.checkedCells(row);
  }

  /** A row that is already stored is accepted, because its import must resume with the same digest. */
  private refuseHeader(cells: readonly Cell[], line: number, lastLine: number): void {
    const plain = (names: readonly string[]): string =>
      names
        .join('\0')
        .replace(/[\s_-]/g, '')
        .toLowerCase();
    if (plain(namesOf(cells)) !== plain(this.header.columns) || lastLine <= this.options.ambiguities.storedLine) return;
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
    const { header, readings } = this;
    const { nullText, quotedNull, ambiguities } = this.options;
    if (nullText === undefined || readings.syntax === 'postgres') return written;
    // SQL quotes all text, so a marker can only be quoted. Its own NULL never is.
    if (header.isSql && (nullText === 'NULL' || quotedNull === 'text')) return written;
    if (header.isSql) return written.map((cell) => (cell === nullText ? null : cell));
    const texts = readings.syntax === 'csv' ? written : withoutReturn(row.text).split(header.delimiter);
    const empty = readings.nullable.find((at) => written[at] === null && !texts[at]);
    if (empty !== undefined && nullText !== '' && !written.every(isBlank)) {
      const advice = 'an empty cell is NULL even with --null; to keep empty text, export CSV that quotes it as ""';
      this.omissions.warnOnce('empty cells', `${placeOf(header, row.line, empty)}: ${advice}`);
    }
    if (!written.includes(nullText)) return written;
    const { delimiter, isPadded } = header;
    const marked = cellsOf(withoutReturn(row.text), { delimiter, isPadded, nullText });
    const asText = Array.isArray(marked) ? marked : written;
    this.quotesAll ??= header.text.startsWith('"') || (/^"[\w./-]+"/.test(row.text) && written[0] !== nullText);
    const isNull = quotedNull === undefined ? this.quotesAll || nullText === '' : quotedNull === 'null';
    if (quotedNull === undefined) {
      const ambiguity = ambiguities.about('quoted null');
      const values = [`${excerpt(nullText)} with --quoted-null text`, 'NULL with --quoted-null null'];
      if (isNull) values.reverse();
      for (const at of this.mapping.used)
        if (asText[at] === nullText)
          ambiguity.differ(() => `${placeOf(header, row.line, at)}: is ${values.join(', or ')}`);
      if (written.every((cell, at) => cell === asText[at])) ambiguity.support('weak');
      else if (isNull) ambiguity.support('strong', `line ${row.line} has the marker without quotes`);
      else ambiguity.refute();
    }
    return isNull ? written.map((cell) => (cell === nullText ? null : cell)) : asText;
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
    const { length } = this.header.columns;
    const problem = `the row has ${cells.length} cells instead of ${length}`;
    if (cells.length < length) this.refuse(row, cells.length, `is missing; ${problem}`);
    // An unquoted delimiter pushes an empty last cell past the header, so that is no harmless padding.
    if (cells.slice(length).every(isBlank) && cells.length === this.header.width) return;
    this.refuse(row, length, `${problem}; quote cells that contain ${JSON.stringify(this.header.delimiter)}`);
  }

  private refuse(row: Row, column: number, problem: string): never {
    const message = `${placeOf(this.header, row.line, column)}: ${problem}`;
    this.readings.compare(row, [], message);
    throw invalidArgument(message);
  }
}

function isBlank(cell: Cell): boolean {
  return cell === null || cell.trim() === '';
}
