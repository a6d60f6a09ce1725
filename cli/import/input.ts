import type { ExportedEvent } from '../../src/codecs/index.ts';
import type { Conventions } from './conventions.ts';
import type { MapRule } from './map-rules.ts';
import type { TimeOptions } from './times.ts';
import type { DecimalMark } from './values.ts';

export const FORMATS = ['jsonl', 'csv', 'tsv', 'postgres', 'unquoted', 'quote', 'ascii'] as const;

/** The flags that specify how to read the input. */
export interface InputOptions extends TimeOptions {
  readonly rules: readonly MapRule[];
  /** Whether the import has neither a name nor a mapping. It then drops the `timestamp` of a JSON line. */
  readonly isPlain: boolean;
  readonly format?: (typeof FORMATS)[number] | undefined;
  readonly delimiter?: string | undefined;
  readonly columns?: readonly string[] | undefined;
  readonly encoding?: string | undefined;
  readonly nullText?: string | undefined;
  readonly quotedNull?: 'text' | 'null' | undefined;
  readonly decimal?: DecimalMark | undefined;
  readonly fromLine?: number | undefined;
}

export interface ReadOptions extends InputOptions {
  /** The last line that earlier runs have imported, or 0. */
  readonly storedLine: number;
  readonly conventions: Conventions;
  /** Whether the current line is among them. It must then not stop the import, which could never continue. */
  isStored(): boolean;
}

/** The event of one row. */
export interface Entry extends ExportedEvent {
  /** The line on which the row ends. */
  readonly line: number;
  /** Set if the row's time is empty, which is an error unless the row is filtered out or already imported. */
  readonly emptyTime?: string | undefined;
}

/** Converts the lines of one format. */
export interface RowReader {
  /** Whether a row that was cut off can look complete. */
  readonly hidesTruncation: boolean;
  /** Returns undefined if the line completes no row. A row before `fromLine` only adds to the `conventions`. */
  read(text: string, line: number): Entry | undefined;
  /** Throws if the input ends inside a row. */
  end?(): void;
}
