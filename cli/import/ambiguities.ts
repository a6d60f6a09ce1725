/**
 * The rule for input that has a second plausible reading. From the first row on which the readings differ, rows are
 * held back while later ones supply evidence. The import then continues, warns, or stops before that row.
 */
import { invalidArgument, LIMITS } from '../../src/base/index.ts';
import { excerpt } from '../../src/event/index.ts';
import type { Omissions } from './omissions.ts';

/** How much speaks for the second reading. With `none`, the input is ordinary CSV or JSON. */
export type Evidence = 'none' | 'weak' | 'strong';

/** How far the input has been read. */
interface Position {
  line: number;
  rows: number;
  characters: number;
}

interface Difference extends Readonly<Position> {
  /** Shows each value with the flag that selects it. */
  readonly text: string;
}

const SHOWN_ESCAPES: Readonly<Record<string, string>> = {
  '\\': '\\',
  b: '<BS>',
  f: '<FF>',
  n: '<LF>',
  r: '<CR>',
  t: '<TAB>',
};

/** With JSON's escapes, a value with a line break would look like `C:\new`, and the user would choose its flag. */
export function shown(value: string | null | undefined): string {
  if (value === undefined) return 'part of a longer row';
  return value === null ? 'NULL' : excerpt(value).replace(/\\(.)/g, (all, letter) => SHOWN_ESCAPES[letter] ?? all);
}

/** One alternative to the default reading. */
export class Ambiguity {
  isRefuted = false;
  evidence: Evidence = 'none';
  /** The first difference among the rows that are held back. */
  held: Difference | undefined;
  /** The first difference among the rows that have been imported. */
  private imported: Difference | undefined;
  private reason = '';
  private readonly position: Position;
  private readonly storedLine: number;

  constructor(position: Position, storedLine: number) {
    this.position = position;
    this.storedLine = storedLine;
  }

  /** Reports that the readings give different values for the current row. */
  differ(describe: () => string): void {
    if (this.isRefuted) this.imported ??= { text: describe(), ...this.position };
    else if (this.imported === undefined || (this.evidence === 'strong' && this.position.line > this.storedLine))
      this.hold(describe);
  }

  support(evidence: Evidence, reason = ''): void {
    if (evidence === 'none' || evidence === this.evidence || this.evidence === 'strong') return;
    if (evidence === 'strong') this.isRefuted = false;
    this.evidence = evidence;
    this.reason = reason;
    const earlier = this.held ?? this.imported;
    if (earlier !== undefined && !this.isRefuted) this.hold(() => earlier.text);
  }

  /** Reports that the current row is impossible in the second reading. */
  refute(): void {
    this.isRefuted = true;
    this.release();
  }

  release(): void {
    this.imported ??= this.held;
    this.held = undefined;
  }

  /** Whether a further difference would change nothing. */
  get isNoted(): boolean {
    return this.evidence !== 'strong' && (this.held ?? this.imported) !== undefined;
  }

  /** Stopping cannot undo what an earlier run has stored. */
  get stops(): boolean {
    return this.evidence === 'strong' && this.held !== undefined && this.held.line > this.storedLine;
  }

  get message(): string {
    const { held, imported } = this;
    const facts = held?.text.includes(this.reason) ? held.text : `${held?.text}; ${this.reason}`;
    if (!this.stops) return `${facts}. The first value is used; add the flag that fits the input`;
    if (imported === undefined) return `${facts}. To continue, add the flag that fits the input`;
    return (
      `${facts}. Line ${imported.line} is already imported as with the first flag. If that is right, add it. ` +
      'Otherwise check the stored events, and continue with the other flag, another --name and --from-line'
    );
  }

  private hold(describe: () => string): void {
    const { held, position, storedLine } = this;
    if (held !== undefined && held.line <= storedLine && position.line > storedLine) this.release();
    this.held ??= { text: describe(), ...position };
  }
}

/** The ambiguities of one pass over the input. */
export class Ambiguities {
  readonly position: Position = { line: 0, rows: 0, characters: 0 };
  private readonly byName = new Map<string, Ambiguity>();
  /** The last line that an earlier run has imported. */
  readonly storedLine: number;
  private readonly omissions: Omissions;

  constructor(storedLine: number, omissions: Omissions) {
    this.storedLine = storedLine;
    this.omissions = omissions;
  }

  /** Names come from the flags, never from the input, which limits their number. */
  about(name: string): Ambiguity {
    return this.byName.getOrInsertComputed(name, () => new Ambiguity(this.position, this.storedLine));
  }

  get holdsRows(): boolean {
    return [...this.byName.values()].some(({ held }) => held !== undefined);
  }

  /** Decides the differences whose look-ahead has ended. Only rows before the returned line may be imported. */
  settle(isEnd: boolean, failedLine = Infinity): { line: number; error?: Error } {
    const { rows, characters } = this.position;
    const open = [...this.byName.values()].flatMap((each) => (each.held ? { each, ...each.held } : []));
    open.sort((one, other) => one.line - other.line || Number(other.each.stops) - Number(one.each.stops));
    for (const { each, line, text, ...start } of open) {
      if (line > failedLine) break;
      const isNear =
        rows - start.rows < LIMITS.importLookAheadEvents && characters - start.characters < LIMITS.importLookAheadBytes;
      if (isNear && !isEnd) return { line };
      if (each.stops) return { line, error: invalidArgument(each.message) };
      if (each.evidence !== 'none') this.omissions.warnOnce(text, each.message);
      each.release();
    }
    return { line: Infinity };
  }
}
