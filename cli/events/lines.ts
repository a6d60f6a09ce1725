import { createReadStream, fstatSync, open } from 'node:fs';
import { Socket } from 'node:net';
import { addAbortSignal, PassThrough, pipeline, type Readable } from 'node:stream';
import { promisify } from 'node:util';
import { FlotillaError, invalidArgument, LIMITS, messageOf } from '../../src/base/index.js';
import { asUtf8 } from '../../src/wire/text/index.js';

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;

/** One event in JSON, whoever wrote it: a byte of data takes up to six there, as in `\u0000`. */
export const JSON_LINE_BYTES = 6 * LIMITS.eventDataBytesMax + LIMITS.messageOverheadBytes;

/** What is read ahead while a call is under way, and travels with the next one. */
const READ_AHEAD_BYTES = 1024 * 1024;

/**
 * A file, or standard input, to be read. To open a FIFO waits for its writer, which nothing but a signal breaks off: so
 * this comes before anything listens for Ctrl-C.
 */
export async function openInput(file?: string): Promise<Readable> {
  if (file === undefined) return standardInput();
  let fd: number;
  try {
    // At once: a stream that opens it tells of a failure when it likes, and nobody may listen yet.
    fd = await promisify(open)(file, 'r');
  } catch (error) {
    throw new Error(`the input can't be read: ${messageOf(error)}`, { cause: error });
  }
  return fstatSync(fd).isFIFO() ? new Socket({ fd, writable: false }) : createReadStream('', { fd });
}

/** Node gives an empty stream for what it does not know, such as a directory: read as a file, it says what it is. */
export function standardInput(): Readable {
  const kind = fstatSync(0);
  return kind.isDirectory() || kind.isBlockDevice() ? createReadStream('', { fd: 0 }) : process.stdin;
}

/** The text of a source as UTF-8, until its end or the signal. */
export function textUntil(signal: AbortSignal, source: Readable): AsyncGenerator<Uint8Array> {
  return asUtf8(bytesUntil(signal, source), 'input');
}

async function* bytesUntil(signal: AbortSignal, source: Readable): AsyncGenerator<Uint8Array> {
  // A failure comes out of the iteration.
  const ahead = pipeline(source, new PassThrough({ readableHighWaterMark: READ_AHEAD_BYTES }), () => undefined);
  try {
    yield* addAbortSignal(signal, ahead);
  } catch (error) {
    // The signal breaks the iteration off.
    if (signal.aborted) return;
    throw new Error(`the input can't be read: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * Cuts chunks of bytes into lines, without decoding them: `\n` and `\r\n` are
 * taken off, everything else stays as it is, and the last line needs no `\n`.
 * Yields the whole lines of each chunk together. Holds at most one line of
 * `maxBytes`; a longer one is MESSAGE_TOO_LARGE.
 */
export async function* linesOf(
  chunks: AsyncIterable<Uint8Array>,
  maxBytes: number,
): AsyncGenerator<Uint8Array[], void, undefined> {
  let parts: Uint8Array[] = [];
  let partBytes = 0;
  let lineNumber = 1;
  for await (const chunk of chunks) {
    const lines: Uint8Array[] = [];
    let start = 0;
    for (let end = chunk.indexOf(LINE_FEED); end >= 0; end = chunk.indexOf(LINE_FEED, start)) {
      const rest = chunk.subarray(start, end);
      lines.push(withoutCarriageReturn(parts.length === 0 ? rest : Buffer.concat([...parts, rest])));
      parts = [];
      partBytes = 0;
      lineNumber++;
      start = end + 1;
    }
    if (start < chunk.byteLength) {
      parts.push(chunk.subarray(start));
      partBytes += chunk.byteLength - start;
    }
    if (lines.length > 0) yield lines;
    // The last byte may be the `\r` of a line end.
    if (partBytes > maxBytes + 1)
      throw new FlotillaError('MESSAGE_TOO_LARGE', `line ${lineNumber} is longer than ${maxBytes} bytes`);
  }
  if (parts.length > 0) yield [withoutCarriageReturn(Buffer.concat(parts))];
}

function withoutCarriageReturn(line: Uint8Array): Uint8Array {
  return line.at(-1) === CARRIAGE_RETURN ? line.subarray(0, -1) : line;
}

/** What was made of a line. */
export interface LineOf<Value> {
  readonly lineNumber: number;
  /** Its size. */
  readonly bytes: number;
  readonly value: Value;
}

/**
 * Makes something of each line; undefined is left out. `read` is told what to call the line, such as `line 3`. Where it
 * throws, what was made of the lines before comes out first.
 */
export async function* readLines<Value>(
  lines: AsyncIterable<Uint8Array[]>,
  read: (line: Uint8Array, field: string) => Value | undefined,
): AsyncGenerator<LineOf<Value>[], void, undefined> {
  let lineNumber = 0;
  for await (const some of lines) {
    const found: LineOf<Value>[] = [];
    try {
      for (const line of some) {
        lineNumber++;
        const value = read(line, `line ${lineNumber}`);
        if (value !== undefined) found.push({ lineNumber, bytes: line.byteLength, value });
      }
    } finally {
      yield found;
    }
  }
}

const utf8 = new TextDecoder('utf-8', { fatal: true });

/** The text of a line that holds JSON; undefined for a blank one. Throws INVALID_ARGUMENT where it is not UTF-8. */
export function jsonText(line: Uint8Array, field: string): string | undefined {
  let text: string;
  try {
    text = utf8.decode(line);
  } catch (error) {
    throw new FlotillaError('INVALID_ARGUMENT', `${field}: is not UTF-8; save the input as UTF-8`, { cause: error });
  }
  if (/^\s*(?:\[|\{\s*$)/.test(text)) {
    const [form, filter] = text.includes('[') ? ['a JSON array', "'.[]'"] : ['indented JSON', '.'];
    throw invalidArgument(`${field}: expected one event per line, not ${form}; convert it with: jq -c ${filter}`);
  }
  return text.trim() === '' ? undefined : text;
}
