/** Recognizes the format of an input, and reads its events. */
import { invalidArgument } from '../../src/base/index.ts';
import { isEscapedJson, POSTGRES_NULL } from './backslashes.ts';
import { Conventions } from './conventions.ts';
import type { Entry, InputOptions, ReadOptions, RowReader } from './input.ts';
import { JsonReader, QUOTED_OBJECT } from './json-reader.ts';
import { Omissions } from './omissions.ts';
import { HEADER_LINES, headerError, headerOf } from './table-layout.ts';
import { TableReader } from './table-reader.ts';
import { type Lines, START_LENGTH, textLinesOf, withoutReturn } from './text-lines.ts';

export interface Input {
  /** The last line that earlier runs have imported. */
  readonly storedLine?: number | undefined;
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Decides whether to read a last line that has no line break. */
  isFinished(line: number, hidesTruncation: boolean): Promise<boolean>;
  /** Opens the input a second time. Returns undefined for a pipe. */
  reopen?(): Input | undefined;
}

/**
 * Yields the rows that `select` returns. If a row is invalid, the earlier ones are yielded first. Before the first
 * ambiguous value is yielded, the whole file is searched for one that contradicts it.
 */
export async function* entriesIn(
  input: Input,
  given: InputOptions,
  omissions: Omissions,
  select: (entry: Entry) => Entry | undefined,
): AsyncGenerator<Entry[]> {
  const { storedLine = 0 } = input;
  const conventions = new Conventions(given);
  const options = { storedLine, isStored: () => conventions.line <= storedLine, conventions, ...given };
  let hasLookedAhead = false;
  for await (const [reader, lines] of finishedLines(input, options, omissions)) {
    const entries: Entry[] = [];
    try {
      for (const text of lines.texts) {
        const line = ++conventions.line;
        const entry = reader.read(text, line);
        if (entry !== undefined && line > storedLine) {
          if (!hasLookedAhead && conventions.isLineAmbiguous) {
            hasLookedAhead = true;
            await lookAhead(input, options);
          }
          conventions.checkLine();
        }
        const selected = entry && select(entry);
        if (selected?.emptyTime !== undefined && line > storedLine) throw invalidArgument(selected.emptyTime);
        if (selected !== undefined) entries.push(selected);
      }
    } finally {
      if (entries.length > 0) yield entries;
    }
  }
}

/** Skims every row of a file. Throws if the rows cannot be separated or decoded, which could hide a contrary value. */
async function lookAhead(input: Input, given: ReadOptions): Promise<void> {
  const again = input.reopen?.();
  if (again === undefined) return;
  const conventions = new Conventions(given);
  const options = { ...given, conventions, fromLine: Number.POSITIVE_INFINITY, isStored: () => true };
  for await (const [reader, lines] of finishedLines(again, options, Omissions.unreported()))
    for (const text of lines.texts) reader.read(text, ++conventions.line);
  given.conventions.learnFrom(conventions);
}

/** Leaves out a last line that is still being written. */
async function* finishedLines(
  input: Input,
  options: ReadOptions,
  omissions: Omissions,
): AsyncGenerator<[RowReader, Lines]> {
  let last: RowReader | undefined;
  for await (const [reader, lines] of withReader(textLinesOf(input.chunks, options), options, omissions)) {
    if (!lines.isTerminated && !(await input.isFinished(lines.firstLine, reader.hidesTruncation)))
      return omissions.count('unfinishedLines');
    yield [reader, lines];
    last = reader;
  }
  last?.end?.();
}

/** Collects the first lines until they reveal the layout. */
async function* withReader(
  blocks: AsyncIterable<Lines>,
  given: ReadOptions,
  omissions: Omissions,
): AsyncGenerator<[RowReader, Lines]> {
  let options = given;
  let start: string[] = [];
  const unread: Lines[] = [];
  let reader: RowReader | undefined;
  function* release(isEnd: boolean): Generator<[RowReader, Lines]> {
    reader ??= readerFor(start, isEnd, options, omissions);
    if (reader !== undefined) for (const lines of unread.splice(0)) yield [reader, lines];
  }
  for await (const lines of blocks) {
    unread.push(lines);
    if (reader === undefined) start = start.concat(lines.texts);
    if (options.format === undefined && wasReadAsPostgres(lines, options)) {
      options = { ...options, format: 'postgres' };
      reader = undefined;
    }
    yield* release(false);
  }
  yield* release(true);
}

/**
 * Whether an imported line would stop a new import. Until 0.8.0, such a line selected PostgreSQL's text format, and the
 * import must continue in it.
 */
function wasReadAsPostgres({ firstLine, texts }: Lines, { storedLine, nullText }: ReadOptions): boolean {
  return texts.slice(0, Math.max(0, storedLine + 1 - firstLine)).some((text) => {
    const cells = text.includes('\\') ? withoutReturn(text).split('\t') : [];
    const hasNull = cells.length > 1 && nullText !== POSTGRES_NULL && cells.includes(POSTGRES_NULL);
    return hasNull || cells.some(isEscapedJson);
  });
}

function startsJson(line: string): boolean {
  return /^\s*(?:\{|\[\s*(?:[{\]]|$))/.test(line) || QUOTED_OBJECT.test(line);
}

/**
 * Returns undefined while more lines could change the result. A file, which arrives in large blocks, therefore gets
 * the same reader as a pipe that delivers single lines.
 */
function readerFor(
  lines: readonly string[],
  isEnd: boolean,
  options: ReadOptions,
  omissions: Omissions,
): RowReader | undefined {
  const { format, columns, storedLine } = options;
  let length = 0;
  const start: string[] = [];
  for (const text of lines) {
    if (length < START_LENGTH) start.push(text);
    length += text.length + 1;
  }
  const isWholeStart = isEnd || length >= START_LENGTH;
  // Stored lines delay nothing, and may select the format.
  if (!isWholeStart && lines.length < storedLine) return undefined;
  const jsonReader = (fromLine = options.fromLine): RowReader | undefined => {
    const reader = new JsonReader(start[0] ?? '', { ...options, fromLine }, omissions);
    return reader.checkKeys(start, isWholeStart) ? reader : undefined;
  };
  const top = lines.slice(0, HEADER_LINES);
  const first = top.find((text) => text.trim() !== '') ?? '';
  if (format === 'jsonl' || (startsJson(first) && columns === undefined)) return jsonReader();
  const header = first === '' ? undefined : headerOf(top, options);
  if (!header?.isFinal && !isEnd && top.length < HEADER_LINES) return undefined;
  if (header?.missing.length === 0 && header.rivals === undefined) {
    if (/^-+(?:\+-+)+\s*$/.test(top[header.lastLine] ?? ''))
      throw invalidArgument("the input is psql's aligned output, which alters values; run psql with --csv");
    return new TableReader(header, options, omissions);
  }
  const hasJsonRows = columns === undefined && startsJson(top[1] ?? '');
  // With a header, the \copy of one JSON column starts with the column's name.
  if (hasJsonRows && /^[\w?]+\s*$/.test(first) && (!options.isPlain || QUOTED_OBJECT.test(top[1] ?? '')))
    return jsonReader(Math.max(2, options.fromLine ?? 0));
  const isTable = header !== undefined && !hasJsonRows && (options.rules.length > 0 || /^[^[].*[,;|\t]/.test(first));
  if (isTable || header?.line === 0) throw headerError(header);
  return jsonReader();
}
