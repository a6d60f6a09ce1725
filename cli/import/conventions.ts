/**
 * Keeps a value from being stored in a reading that the same input contradicts.
 *
 * `1.234` and `01/02/2024` are ambiguous: their meaning depends on the input's decimal mark or date order. `99,95` is
 * contrary to a decimal point, and `13/02/2024` to `--date-order mdy`. An import stops if its input has an ambiguous
 * and a contrary value of the same convention, in any of the mapped columns.
 */
import { invalidArgument } from '../../src/base/index.ts';
import { excerpt } from '../../src/event/index.ts';

/** Named after the flag that states it. */
type Convention = 'decimal' | 'date-order';

interface Sighting {
  readonly text: string;
  readonly line: number;
}

interface Flags {
  readonly decimal?: string | undefined;
  readonly dateOrder?: string | undefined;
  readonly fromLine?: number | undefined;
}

/** Collects the evidence of one pass over the input. */
export class Conventions {
  /** The line that is being read. */
  line = 0;
  private readonly stated: Readonly<Record<Convention, string | undefined>>;
  private readonly fromLine: number;
  private readonly lastAmbiguous = new Map<Convention, Sighting>();
  private readonly firstContrary = new Map<Convention, Sighting>();

  constructor({ decimal, dateOrder, fromLine = 0 }: Flags) {
    this.stated = { decimal, 'date-order': dateOrder };
    this.fromLine = fromLine;
  }

  get isLineAmbiguous(): boolean {
    return this.lastAmbiguous.size > 0 && this.lastAmbiguous.values().some(({ line }) => line === this.line);
  }

  noteAmbiguous(convention: Convention, text: string): void {
    if (this.line >= this.fromLine) this.lastAmbiguous.set(convention, { text, line: this.line });
  }

  noteContrary(convention: Convention, text: string): void {
    // A flag describes only the rows that are imported.
    if (this.line < this.fromLine && this.stated[convention] !== undefined) return;
    if (!this.firstContrary.has(convention)) this.firstContrary.set(convention, { text, line: this.line });
  }

  /** Takes over the contrary values that a pass over the whole input has found. */
  learnFrom(whole: Conventions): void {
    for (const [convention, sighting] of whole.firstContrary) this.firstContrary.set(convention, sighting);
  }

  /** Throws if the current line has one of two values that contradict each other. */
  checkLine(): void {
    for (const [convention, contrary] of this.firstContrary) {
      const ambiguous = this.lastAmbiguous.get(convention);
      if (ambiguous === undefined) continue;
      if (ambiguous.line === this.line || contrary.line === this.line)
        throw invalidArgument(this.describeConflict(convention, ambiguous, contrary));
    }
  }

  private describeConflict(convention: Convention, ambiguous: Sighting, contrary: Sighting): string {
    const stated = this.stated[convention];
    const start = `line ${ambiguous.line}: ${excerpt(ambiguous.text)} has two meanings`;
    const other = `${excerpt(contrary.text)} in line ${contrary.line}`;
    // Only a pipe gets this far, because a file is searched before its first ambiguous value is stored.
    const isLate = ambiguous.line < this.line;
    const stored = isLate
      ? `. The rows before line ${this.line} were already read; erase any that were stored wrongly`
      : '';
    if (stated !== undefined)
      return `${start}, and ${other} contradicts --${convention} ${stated}; correct the flag or that line${stored}`;
    return (
      `${start}, because ${other} suggests a decimal comma; add --decimal comma if points separate thousands. ` +
      `If only some columns have a decimal point, map those with :json instead of :number${stored}`
    );
  }
}
