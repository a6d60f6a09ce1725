/** Compares each row of a table with what other formats and delimiters would make of it. */
import { type Ambiguity, shown } from './ambiguities.ts';
import {
  type Backslashes,
  backslashesIn,
  POSTGRES_NULL,
  postgresCells,
  suggestsEscapes,
  unescaped,
} from './backslashes.ts';
import { type Cell, cellsOf, type Row } from './csv-cells.ts';
import type { ReadOptions } from './input.ts';
import { findColumn, placeholdersOf, resolvedRules } from './map-rules.ts';
import { type Header, placeOf } from './table-layout.ts';
import { withoutReturn } from './text-lines.ts';

const SYNTAXES = ['csv', 'postgres', 'unquoted'] as const;
type Syntax = (typeof SYNTAXES)[number];

interface Rival {
  readonly syntax: Syntax;
  readonly delimiter: string;
  readonly ambiguity: Ambiguity;
}

export class TableReadings {
  /** The columns in which NULL and an empty text give different events. */
  readonly nullable: readonly number[];
  private readonly header: Header;
  private readonly options: ReadOptions;
  private readonly used: readonly number[];
  private readonly quotedCells: RegExp;
  private readonly hasTabs: boolean;
  /** With commas or semicolons, quotes and empty cells alone raise no doubt. */
  private readonly isOrdinary: boolean;
  private backslashes: Backslashes;
  private rivals: Rival[];
  private hasOpenQuote = false;
  private readonly seenEscapes = { backslash: false, control: false };

  constructor(header: Header, backslashes: Backslashes, used: Iterable<number>, options: ReadOptions) {
    const { delimiter, columns } = header;
    const { format, rules, ambiguities } = options;
    this.header = header;
    this.options = options;
    this.backslashes = backslashes;
    this.used = [...used];
    this.nullable = placeholdersOf(
      resolvedRules(rules, columns).filter(({ key, parts }) => key !== undefined && parts.length === 1),
    )
      .flatMap(({ name, type }) => (type === undefined && findColumn(columns, name)) || [])
      .flatMap(({ column, keys }) => (keys.length === 0 ? column : []));
    const gap = `\\u${delimiter.charCodeAt(0).toString(16).padStart(4, '0')}`;
    this.quotedCells = new RegExp(`(?<=^|${gap})"[^"]*(?:""[^"]*)*"(?=${gap}|$)`, 'g');
    this.hasTabs = delimiter === '\t';
    this.isOrdinary = delimiter === ',' || delimiter === ';';
    const isCsv = header.isPadded || (header.line > 0 && header.text.search(this.quotedCells) >= 0);
    // Some programs quote the cells of TSV and others do not.
    const syntaxes = SYNTAXES.filter((each) => format === undefined || (format === 'tsv' && each === 'unquoted'));
    // Other delimiters are reported first, because no format helps with the wrong one.
    this.rivals = [
      ...header.otherDelimiters.map((other) => ({ syntax: this.syntax, delimiter: other })),
      ...syntaxes.filter((syntax) => !isCsv || syntax === 'csv').map((syntax) => ({ syntax, delimiter })),
    ].map((each) => ({ ambiguity: ambiguities.about(each.syntax + each.delimiter), ...each }));
  }

  /** The default reading. */
  get syntax(): Syntax {
    if (this.options.format === 'unquoted' || this.options.format === 'ascii') return 'unquoted';
    return this.backslashes === 'escapes' ? 'postgres' : 'csv';
  }

  /** Whether the carriage return that ends the first row of a file without a header may belong to a mapped value. */
  get mayDropReturn(): boolean {
    const { line, hasReturn, columns } = this.header;
    if (line > 0 || !hasReturn || !this.used.includes(columns.length - 1)) return false;
    return this.syntax === 'unquoted' || this.rivals.some(({ syntax }) => syntax === 'unquoted');
  }

  /** Call it with the first line of each row. With tabs, PostgreSQL's NULL or escaped JSON changes the default. */
  recognize(text: string, line: number): void {
    if (this.backslashes !== 'unknown' || !text.includes('\\')) return;
    this.backslashes = backslashesIn(withoutReturn(text).split('\t'));
    const postgres = this.rivals.find(({ syntax }) => syntax === 'postgres');
    if (this.backslashes === 'escapes') postgres?.ambiguity.support('strong', `line ${line} has PostgreSQL's escapes`);
  }

  /** Splits one line. Returns no cells if its quotes are invalid, and undefined if a quote is still open. */
  split(text: string, syntax = this.syntax, delimiter = this.header.delimiter): Cell[] | undefined {
    const { nullText } = this.options;
    if (syntax === 'postgres')
      return postgresCells(withoutReturn(text), delimiter).map((cell) =>
        cell === (nullText ?? POSTGRES_NULL) ? null : unescaped(cell, delimiter),
      );
    if (syntax === 'unquoted') {
      const cells = (this.header.hasReturn ? withoutReturn(text) : text).split(delimiter);
      return cells.map((cell) => (cell === '' || cell === nullText ? null : cell));
    }
    const cells = cellsOf(withoutReturn(text), { delimiter, isPadded: false, nullText });
    if (Array.isArray(cells)) return cells;
    return cells.quote === 'open' ? undefined : [];
  }

  /** `problem` is the error if the row is invalid in the default reading. */
  compare(row: Row, cells: readonly Cell[], problem?: string): void {
    const { header } = this;
    const rivals = this.rivals.filter((each) => each.syntax !== this.syntax || each.delimiter !== header.delimiter);
    if (rivals.length === 0) return;
    // The rest of a quoted cell looks like a short row to a format without quotes.
    if (problem !== undefined && this.hasOpenQuote)
      rivals.find(({ syntax }) => syntax === 'csv')?.ambiguity.support('strong', problem);
    if (problem === undefined && this.isNothingNew(row, cells, rivals)) return;
    const lines = row.text.split('\n', problem === undefined ? undefined : 1);
    for (const rival of rivals) {
      // A row that is invalid in both readings says nothing about either.
      if (problem !== undefined || this.fits(rival, row, lines)) continue;
      rival.ambiguity.refute();
      this.rivals = this.rivals.filter((each) => each !== rival);
    }
    const readings = rivals
      .filter((rival) => (problem === undefined ? !rival.ambiguity.isRefuted : this.fits(rival, row, lines)))
      .map((rival) => ({ rival, cells: this.split(lines[0] ?? '', rival.syntax, rival.delimiter) }));
    this.hasOpenQuote = readings.some((each) => each.cells === undefined);
    for (const { rival, cells: other } of readings) {
      const differs = (at: number): boolean =>
        this.nullable.includes(at) ? cells[at] !== other?.[at] : (cells[at] ?? '') !== (other?.[at] ?? '');
      // A line break changes the number of events even in a column that is not mapped.
      const column = this.used.find(differs) ?? (lines.length > 1 ? cells.findIndex((_, at) => differs(at)) : -1);
      const alike = readings.filter(
        (each) => (each.rival.delimiter === header.delimiter) === (rival.delimiter === header.delimiter),
      );
      if (problem !== undefined) {
        const flags = readings.map((each) => this.flagOf(each.rival));
        const text = `${problem}; the row is valid with ${flags.join(' or ')}`;
        rival.ambiguity.differ(() => text);
        rival.ambiguity.support('strong', text);
        continue;
      }
      if (column >= 0)
        rival.ambiguity.differ(() => {
          const others = alike.map((each) => `${shown(each.cells?.[column])} with ${this.flagOf(each.rival)}`);
          const own = `${shown(cells[column])} with ${this.flagAgainst(rival, row)}`;
          return `${placeOf(header, row.line, column)}: is ${own}, or ${others.join(', or ')}`;
        });
      if (rival.delimiter !== header.delimiter) rival.ambiguity.support('strong');
      else this.weigh(rival, row, lines, cells, column >= 0);
    }
  }

  /** The fast path: empty cells and needless quotes matter only until they have caused a difference. */
  private isNothingNew({ text }: Row, cells: readonly Cell[], rivals: readonly Rival[]): boolean {
    const { delimiter, hasReturn } = this.header;
    if (/[\\\n]/.test(text) || (!hasReturn && text.endsWith('\r'))) return false;
    if (rivals.some((each) => each.delimiter !== delimiter)) return false;
    if (text.includes('"'))
      return (
        this.isOrdinary &&
        rivals.every(({ ambiguity }) => ambiguity.isNoted) &&
        !cells.some((cell) => cell?.includes('"') || cell?.includes(delimiter))
      );
    const readsAlike = ({ syntax }: Rival): boolean => syntax !== 'postgres' && this.syntax !== 'postgres';
    return this.nullable.every((at) => cells[at]) || rivals.every((each) => readsAlike(each) || each.ambiguity.isNoted);
  }

  private fits({ syntax, delimiter }: Rival, row: Row, lines: readonly string[]): boolean {
    const { columns, width } = this.header;
    const isWhole = (text: string, as = syntax): boolean =>
      [undefined, columns.length, width].includes(this.split(text, as, delimiter)?.length);
    if (delimiter !== this.header.delimiter) return SYNTAXES.some((as) => isWhole(this.outsideQuotes(row), as));
    // JSON is valid only with the right quotes and escapes.
    if (syntax !== 'csv' && row.text.includes('"{""')) return false;
    return lines.every((text) => {
      if (!isWhole(text)) return false;
      if (!text.includes('\\')) return true;
      const cells = postgresCells(withoutReturn(text), delimiter).filter((cell) => cell !== POSTGRES_NULL);
      if (syntax === 'postgres') return backslashesIn(cells, delimiter) !== 'literal';
      return this.syntax !== 'postgres' || backslashesIn(cells, delimiter) !== 'escapes';
    });
  }

  /** Looks for signs of a format that fits the row. */
  private weigh(rival: Rival, row: Row, lines: readonly string[], cells: readonly Cell[], differs: boolean): void {
    const { syntax, delimiter, ambiguity } = rival;
    const { text, line } = row;
    const { isOrdinary, header } = this;
    // With CRLF, empty cells and doubled quotes are those of a spreadsheet.
    const isSpreadsheet = header.hasReturn && (!text.includes('"') || /[^"\t|]""/.test(text));
    if (differs && !isOrdinary && !isSpreadsheet) ambiguity.support('weak');
    if (this.syntax === 'postgres') {
      if (differs) ambiguity.support('weak');
      if (backslashesIn(withoutReturn(text).split(delimiter)) === 'literal')
        ambiguity.support('strong', `line ${line} has a backslash that PostgreSQL would have doubled`);
      return;
    }
    const quoteEvidence = isOrdinary ? 'weak' : 'strong';
    if (lines.length > 1 && (!isOrdinary || lines.every((each) => /^\S*\d$/.test(each.split(delimiter)[0] ?? ''))))
      ambiguity.support(quoteEvidence, `line ${line + 1} looks like a row, but is inside quotes`);
    if (this.outsideQuotes(row).includes('"'))
      ambiguity.support(quoteEvidence, `line ${line} has a quote that CSV would have doubled`);
    if (differs && syntax === 'unquoted' && !header.hasReturn && text.endsWith('\r'))
      ambiguity.support('weak', `line ${line} ends with a carriage return, unlike the first line`);
    if (syntax !== 'postgres') return;
    // Tabs without a header are the default of \copy.
    if (differs && this.hasTabs && header.line === 0 && text.includes('"')) ambiguity.support('strong');
    if (text.includes('\\')) this.weighBackslashes(ambiguity, row, cells);
  }

  private weighBackslashes(ambiguity: Ambiguity, row: Row, cells: readonly Cell[]): void {
    const { isOrdinary, hasTabs, header, seenEscapes } = this;
    const { line } = row;
    const values = isOrdinary ? this.outsideQuotes(row).split(header.delimiter) : cells;
    const suspects = values.map((value) => (value && (hasTabs || suggestsEscapes(value)) ? value : ''));
    // Two backslashes at the start of a cell are a network path.
    seenEscapes.backslash ||= suspects.some((value) => value.includes('\\\\', 1));
    seenEscapes.control ||= suspects.some((value) => /\\[nrt]/.test(value.replaceAll('\\\\', '')));
    const isMapped = this.used.some((at) => cells[at] !== null && suspects[at]?.includes('\\'));
    const isSpreadsheet = isOrdinary && header.hasReturn;
    const isStrong = (isMapped && hasTabs) || (seenEscapes.backslash && seenEscapes.control && !isSpreadsheet);
    if (isStrong || isMapped || cells.includes(POSTGRES_NULL))
      ambiguity.support(isStrong ? 'strong' : 'weak', `line ${line} has a backslash that may be an escape`);
  }

  private outsideQuotes({ text }: Row): string {
    return withoutReturn(text).replace(this.quotedCells, '');
  }

  private flagOf({ syntax, delimiter }: Rival): string {
    return delimiter === this.header.delimiter ? `--format ${syntax}` : delimiterFlag(delimiter);
  }

  /** The flag that confirms the default reading. */
  private flagAgainst({ delimiter }: Rival, { text }: Row): string {
    if (delimiter !== this.header.delimiter) return delimiterFlag(this.header.delimiter);
    return `--format ${this.syntax === 'csv' && this.hasTabs && !/["\r]/.test(text) ? 'tsv' : this.syntax}`;
  }
}

function delimiterFlag(delimiter: string): string {
  return `--delimiter ${delimiter === '\t' ? 'tab' : `'${delimiter}'`}`;
}
