import type { Writable } from 'node:stream';
import {
  ERRORS,
  escapeControlsInJson,
  FlotillaError,
  messageOf,
  oneLine,
  SIZE_UNITS,
  stringifyJson,
} from '../../src/base/index.js';

/** Exit codes of the command line; those of a failed operation stand in the table of errors. */
export const EXIT = { success: 0, failed: 1, usage: 2, interrupted: 130 } as const;

type OutputStream = Writable & { readonly isTTY?: boolean };

/** What is written in one go. */
const CHUNK_BYTES = 64 * 1024;

/**
 * Results, on stdout or in a file. Collects small pieces, and makes the writer wait while a
 * slow reader of the pipe has not taken what came before, so memory stays flat.
 * Control characters are escaped for a terminal. Pipes and files get the exact bytes.
 */
export class Output {
  readonly isTerminal: boolean;
  /** The reader of the output has gone: nothing more can be written, and no one misses it. */
  closed = false;
  private pieces: (string | Uint8Array)[] = [];
  private bytes = 0;
  private onClosed: () => void = () => undefined;

  private readonly stream: OutputStream;

  constructor(stream: OutputStream = process.stdout) {
    this.stream = stream;
    this.isTerminal = stream.isTTY === true;
    stream.on('error', (error: NodeJS.ErrnoException) => {
      // That of stdout is told of, for all that writes to it, by watchStdout.
      if (stream !== process.stdout && !isReaderGone(error)) tellOfFailedWrite('the file', error);
      this.closed = true;
      this.onClosed();
    });
  }

  /** What to do as soon as the reader is gone. */
  whenClosed(listener: () => void): void {
    this.onClosed = listener;
    if (this.closed) listener();
  }

  /** Keeps a piece for the next `write`. */
  collect(piece: string | Uint8Array): void {
    if (!this.isTerminal) this.collectUnescaped(piece);
    else this.collectUnescaped(escapeControlsInJson(typeof piece === 'string' ? piece : Buffer.from(piece).toString()));
  }

  /** For text with the command's own escape sequences. The caller escapes the data in it. */
  collectUnescaped(piece: string | Uint8Array): void {
    this.pieces.push(piece);
    this.bytes += piece.length;
  }

  /** Undefined where more may follow at once. */
  write(piece: string | Uint8Array): Promise<void> | undefined {
    this.collect(piece);
    return this.bytes < CHUNK_BYTES ? undefined : this.flush();
  }

  /** Resolves when everything so far has been handed to the system, or its reader has gone. */
  async flush(): Promise<void> {
    if (this.closed || this.pieces.length === 0) return;
    const chunk = Buffer.concat(this.pieces.map((piece) => (typeof piece === 'string' ? Buffer.from(piece) : piece)));
    this.pieces = [];
    this.bytes = 0;
    // The callback also runs after a failed write, which the 'error' event above tells of.
    await new Promise<void>((resolve) => this.stream.write(chunk, () => resolve()));
  }
}

/** Whether stdout is a terminal that takes colours: see no-color.org. */
export function showsColours(): boolean {
  const { NO_COLOR: noColour } = process.env;
  return process.stdout.isTTY && (noColour === undefined || noColour === '');
}

/** Shared, because each Output adds a listener to stdout. */
let results: Output | undefined;

/** A result that is known as a whole: text, or an object that goes out as JSON. */
export async function printResult(result: string | object): Promise<void> {
  results ??= new Output();
  results.collect(typeof result === 'string' ? result : `${stringifyJson(result, 2)}\n`);
  await results.flush();
}

/** Prints text with color codes, in which the caller has escaped all data. */
export async function printColored(text: string): Promise<void> {
  results ??= new Output();
  results.collectUnescaped(text);
  await results.flush();
}

/**
 * From here on a failed write to stdout is reported once, whichever code made it, and the exit code that a command ends
 * with is a failure's. A reader that has gone is no failure of ours: `flotilla consume | head`.
 */
export function watchStdout(): (exitCode: number) => number {
  let failed = false;
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (!failed && !isReaderGone(error)) {
      failed = true;
      tellOfFailedWrite('stdout', error);
    }
  });
  return (exitCode) => (failed && exitCode === EXIT.success ? EXIT.failed : exitCode);
}

const isReaderGone = (error: NodeJS.ErrnoException): boolean => error.code === 'EPIPE';

function tellOfFailedWrite(what: string, error: Error): void {
  tellError(`${what} can't be written: ${error.message}`);
}

/** Tells of a failure on stderr, and returns the exit code that belongs to it. */
export function reportError(error: unknown): number {
  const isOurs = error instanceof FlotillaError;
  tellError(isOurs ? `${error.message} (${error.code})` : messageOf(error));
  return isOurs ? ERRORS[error.code].exit : EXIT.failed;
}

export function tellError(message: string): void {
  note(`error: ${message}`);
}

export function warn(message: string): void {
  note(`warning: ${message}`);
}

/** On stderr, in one line; on a terminal, in place of what {@link withProgress} shows there. */
export function note(message: string): void {
  process.stderr.write(`${process.stderr.isTTY ? CLEARED_LINE : ''}${oneLine(message)}\n`);
}

const CLEARED_LINE = '\r\x1b[K';

/** Sizes as people read them: `1.5 GiB`. */
export function sizeText(bytes: number): string {
  const [unit, factor] = SIZE_UNITS.printed.findLast(([, each]) => bytes >= each) ?? ['B', 1];
  return factor === 1 ? `${bytes} B` : `${(bytes / factor).toFixed(1)} ${unit}`;
}

/** {@link alignedLines}, each with its end. */
export function tableOf(rows: readonly (readonly string[])[]): string {
  return alignedLines(rows)
    .map((line) => `${oneLine(line)}\n`)
    .join('');
}

/** Formats rows as lines, with the columns aligned. */
export function alignedLines(rows: readonly (readonly string[])[]): string[] {
  const widths: number[] = [];
  for (const row of rows)
    for (const [column, cell] of row.entries()) widths[column] = Math.max(widths[column] ?? 0, cell.length);
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}

/** Nothing is shown of what ends sooner. */
const HIDDEN_MS = 500;
const PERIOD_MS = 1000;

/**
 * Shows on a terminal that `work` is still under way, and for how long: one line
 * on stderr, which is gone when the work has ended. Elsewhere nothing is shown.
 * The work may say how far it is.
 */
export async function withProgress<Result>(
  doing: string,
  work: (say: (doing: string) => void) => Promise<Result>,
): Promise<Result> {
  const { stderr } = process;
  if (stderr.isTTY !== true) return await work(() => undefined);
  const begunMs = performance.now();
  let latest = doing;
  let shown = false;
  const show = (): void => {
    const passedMs = performance.now() - begunMs;
    if (passedMs < HIDDEN_MS) return;
    shown = true;
    stderr.write(`${CLEARED_LINE}${oneLine(latest)} … ${Math.round(passedMs / 1000)} s`);
  };
  const timer = setInterval(show, PERIOD_MS);
  try {
    return await work((now) => {
      latest = now;
    });
  } finally {
    clearInterval(timer);
    if (shown) stderr.write(CLEARED_LINE);
  }
}
