/** Recognizes the output of `sqlite3 -quote` without a header, which is often valid CSV of other values. */
import { type Ambiguity, shown } from './ambiguities.ts';
import { CsvRows } from './csv-cells.ts';
import type { ReadOptions } from './input.ts';
import { DELIMITERS } from './table-layout.ts';
import { withoutReturn } from './text-lines.ts';

interface Reading {
  readonly delimiter: string;
  readonly rows: CsvRows;
  readonly ambiguity: Ambiguity;
}

export class SqlLiterals {
  private readonly width: number;
  private readonly used: readonly number[];
  private readonly nullText: string | undefined;
  /** One for each delimiter that has fitted every row. */
  private readonly readings = new Set<Reading>();

  constructor(used: Iterable<number>, { columns, format, delimiter: given, nullText, ambiguities }: ReadOptions) {
    this.width = columns?.length ?? 0;
    this.used = [...used];
    this.nullText = nullText;
    if (columns === undefined || format !== undefined) return;
    for (const delimiter of given ?? DELIMITERS) {
      const rows = new CsvRows({ delimiter, isPadded: false, isSql: true });
      this.readings.add({ delimiter, rows, ambiguity: ambiguities.about(`quote${delimiter}`) });
    }
  }

  compare(text: string, line: number): void {
    for (const reading of this.readings) {
      if (text.trim() === '' || this.fits(reading, text, line)) continue;
      reading.ambiguity.refute();
      this.readings.delete(reading);
    }
  }

  private fits({ delimiter, rows, ambiguity }: Reading, text: string, line: number): boolean {
    const row = rows.add(text, line);
    const cells = row?.cells;
    if (Array.isArray(cells) ? cells.length !== this.width : cells && cells.quote !== 'encoded') return false;
    const written = withoutReturn(text).split(delimiter);
    const isSplitAlike = Array.isArray(cells) && row?.line === line && written.length === this.width;
    const column = isSplitAlike ? this.used.find((at) => (cells[at] ?? this.nullText) !== written[at]) : -1;
    if (column === undefined) return true;
    ambiguity.differ(() => {
      if (!isSplitAlike) return `line ${line}: has plain text with --format csv, or SQL literals with --format quote`;
      const [own, other] = [written[column], cells[column]].map(shown);
      return `line ${line}, column ${column + 1}: is ${own} with --format csv, or ${other} with --format quote`;
    });
    if (row !== undefined) ambiguity.support(row.text.includes("'") ? 'strong' : 'weak');
    // A quote that stays open beyond the look-ahead is an apostrophe.
    return ambiguity.evidence !== 'none' || ambiguity.held !== undefined;
  }
}
