/** Recognizes the format of an input, and reads its events. */
import { invalidArgument } from '../../src/base/index.ts';
import { Ambiguities } from './ambiguities.ts';
import type { Entry, InputOptions, ReadOptions, RowReader } from './input.ts';
import { JsonReader, QUOTED_OBJECT } from './json-reader.ts';
import type { Omissions } from './omissions.ts';
import { backslashesOfTable, HEADER_LINES, headerError, headerOf } from './table-layout.ts';
import { TableReader } from './table-reader.ts';
import { type Lines, textLinesOf } from './text-lines.ts';

/** Rows are held back for at most this much waiting, so that a pipe that stays open makes progress. */
const LOOK_AHEAD_WAIT_MS = 5000;

export interface Input {
  /** The last line that earlier runs have imported. */
  readonly storedLine?: number | undefined;
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Decides whether to read a last line that has no line break. */
  isFinished(line: number, hidesTruncation: boolean): Promise<boolean>;
}

type Select = (entry: Entry) => Entry | undefined;

/** The rows of some lines. After a failure, lines are read only for their evidence about the rows before it. */
interface Block {
  readonly entries: Entry[];
  readonly failure: { readonly line: number; readonly error: unknown } | undefined;
}

/** Yields the rows that `select` returns. If a row is invalid or ambiguous, the earlier ones are yielded first. */
export async function* entriesIn(
  input: Input,
  options: InputOptions,
  omissions: Omissions,
  select: Select,
): AsyncGenerator<Entry[]> {
  const ambiguities = new Ambiguities(input.storedLine ?? 0, omissions);
  const blocks = blocksIn(input, { ambiguities, ...options }, omissions, select);
  const held: Entry[][] = [];
  let next: Promise<IteratorResult<Block>> | undefined;
  let failure: Block['failure'];
  let waitMs = Infinity;
  try {
    for (;;) {
      next ??= blocks.next();
      const startMs = performance.now();
      const result = await within(next, waitMs);
      if (result !== undefined) next = undefined;
      if (result?.done === false) {
        if (result.value.entries.length > 0) held.push(result.value.entries);
        failure = result.value.failure;
      }
      const { line, error } = ambiguities.settle(result?.done !== false, failure?.line);
      waitMs = line === Infinity ? Infinity : Math.min(LOOK_AHEAD_WAIT_MS, waitMs - (performance.now() - startMs));
      yield* takeBefore(line, held);
      if (error !== undefined) throw error;
      if (failure !== undefined && line === Infinity) throw failure.error;
      if (result?.done) return;
    }
  } finally {
    // Do not await the end of the input, which would block on an idle pipe.
    void blocks.return(undefined).catch(() => undefined);
  }
}

function within<Value>(promise: Promise<Value>, waitMs: number): Promise<Value | undefined> {
  if (waitMs === Infinity) return promise;
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, Math.max(0, waitMs), undefined);
    promise.finally(() => clearTimeout(timer)).then(resolve, reject);
  });
}

function* takeBefore(line: number, held: Entry[][]): Generator<Entry[]> {
  for (let [first] = held; first?.[0] !== undefined && first[0].line < line; [first] = held) {
    yield first.splice(0, first.findLastIndex((entry) => entry.line < line) + 1);
    if (first.length === 0) held.shift();
  }
}

async function* blocksIn(
  input: Input,
  options: ReadOptions,
  omissions: Omissions,
  select: Select,
): AsyncGenerator<Block> {
  const { position } = options.ambiguities;
  let last: RowReader | undefined;
  let failure: Block['failure'];
  try {
    for await (const [reader, lines] of withReader(textLinesOf(input.chunks, options), options, omissions)) {
      if (!lines.isTerminated && !(await input.isFinished(lines.firstLine, reader.hidesTruncation)))
        return omissions.count('unfinishedLines');
      const entries: Entry[] = [];
      for (const text of lines.texts) {
        position.characters += text.length + 1;
        try {
          const entry = reader.read(text, ++position.line, lines.isTerminated);
          if (entry === undefined) continue;
          const selected = failure === undefined && select(entry);
          if (selected) entries.push(dated(selected, input));
        } catch (error) {
          failure ??= { line: position.line, error };
        }
        position.rows++;
        if (failure !== undefined && !options.ambiguities.holdsRows) break;
      }
      yield { entries, failure };
      last = reader;
    }
    last?.end?.();
  } catch (error) {
    yield { entries: [], failure: failure ?? { line: position.line, error } };
  }
}

function dated(entry: Entry, { storedLine = 0 }: Input): Entry {
  if (entry.emptyTime === undefined || entry.line <= storedLine) return entry;
  throw invalidArgument(entry.emptyTime);
}

/** Holds the first lines back until they reveal the format. */
async function* withReader(
  blocks: AsyncIterable<Lines>,
  options: ReadOptions,
  omissions: Omissions,
): AsyncGenerator<[RowReader, Lines]> {
  const held: Lines[] = [];
  let reader: RowReader | undefined;
  function* release(isEnd: boolean): Generator<[RowReader, Lines]> {
    reader ??= readerFor(held, isEnd, options, omissions);
    if (reader !== undefined) for (const lines of held.splice(0)) yield [reader, lines];
  }
  for await (const lines of blocks) {
    held.push(lines);
    yield* release(false);
  }
  yield* release(true);
}

function startsJson(line: string): boolean {
  return /^\s*(?:\{|\[\s*(?:[{\]]|$))/.test(line) || QUOTED_OBJECT.test(line);
}

/** Returns undefined if it needs more lines. */
function readerFor(
  held: readonly Lines[],
  isEnd: boolean,
  options: ReadOptions,
  omissions: Omissions,
): RowReader | undefined {
  const { format, columns, fromLine = 0 } = options;
  const sample = held.flatMap(({ texts }) => texts);
  const first = sample.find((text) => text.trim() !== '') ?? '';
  if (format === 'jsonl' || (startsJson(first) && columns === undefined))
    return new JsonReader(sample, options, omissions);
  const header = first === '' ? undefined : headerOf(sample, options);
  const canWait = !isEnd && sample.length < HEADER_LINES;
  if (header?.missing.length === 0 && !(header.isOpen && canWait)) {
    if (/^-+(?:\+-+)+\s*$/.test(sample[header.lastLine] ?? ''))
      throw invalidArgument("the input is psql's aligned output, which alters values; run psql with --csv");
    return new TableReader(header, backslashesOfTable(sample, header, options), options, omissions);
  }
  if (canWait) return undefined;
  const hasJsonRows = columns === undefined && startsJson(sample[1] ?? '');
  // With a header, the \copy of one JSON column starts with the column's name.
  if (hasJsonRows && /^[\w?]+\s*$/.test(first) && (!options.isPlain || QUOTED_OBJECT.test(sample[1] ?? '')))
    return new JsonReader(sample, { ...options, fromLine: Math.max(2, fromLine) }, omissions);
  const isTable = header !== undefined && !hasJsonRows && (options.rules.length > 0 || /^[^[].*[,;|\t]/.test(first));
  if (isTable || header?.line === 0) throw headerError(header);
  return new JsonReader(sample, options, omissions);
}
