import { createReadStream, fstatSync, open } from 'node:fs';
import { Socket } from 'node:net';
import { addAbortSignal, PassThrough, pipeline, type Readable } from 'node:stream';
import { promisify } from 'node:util';
import { FlotillaError, invalidArgument, LIMITS, messageOf } from '../../src/base/index.ts';
import { asUtf8 } from '../../src/codecs/text/index.ts';
import { LineBuffer } from './line-buffer.ts';

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;

/** The maximum size of one event as JSON. A data byte can take up to six bytes, as in `\u0000`. */
export const JSON_LINE_BYTES = 6 * LIMITS.eventDataBytesMax + LIMITS.messageOverheadBytes;

/** How much input is read ahead for the next call while one is in flight. */
const READ_AHEAD_BYTES = 1024 * 1024;

/**
 * Opens a file or stdin for reading. Must be called before a Ctrl-C handler is installed, because opening a FIFO blocks
 * until it has a writer and only a signal can interrupt that.
 */
export async function openInput(file?: string): Promise<Readable> {
  if (file === undefined) return standardInput();
  let fd: number;
  try {
    // Open eagerly, because a stream could emit an open error before any listener is attached.
    fd = await promisify(open)(file, 'r');
  } catch (error) {
    throw new Error(`the input can't be read: ${messageOf(error)}`, { cause: error });
  }
  return fstatSync(fd).isFIFO() ? new Socket({ fd, writable: false }) : createReadStream('', { fd });
}

/** Returns stdin. For a directory or block device, Node.js returns an empty stream, so those are read as files. */
export function standardInput(): Readable {
  const kind = fstatSync(0);
  return kind.isDirectory() || kind.isBlockDevice() ? createReadStream('', { fd: 0 }) : process.stdin;
}

/** Yields a source's text as UTF-8 until it ends or `signal` is aborted. */
export function textUntil(signal: AbortSignal, source: Readable): AsyncGenerator<Uint8Array> {
  return asUtf8(bytesUntil(signal, source), 'input');
}

export async function* bytesUntil(signal: AbortSignal, source: Readable): AsyncGenerator<Uint8Array> {
  // Errors surface in the iteration below.
  const ahead = pipeline(source, new PassThrough({ readableHighWaterMark: READ_AHEAD_BYTES }), () => undefined);
  try {
    yield* addAbortSignal(signal, ahead);
  } catch (error) {
    // An abort ends the iteration normally.
    if (signal.aborted) return;
    throw new Error(`the input can't be read: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * Splits byte chunks into lines without decoding them. Strips `\n` and `\r\n`, and accepts an unterminated last line.
 * Yields the complete lines of each chunk together. Throws MESSAGE_TOO_LARGE if a buffered line exceeds `maxBytes`.
 */
export async function* linesOf(
  chunks: AsyncIterable<Uint8Array>,
  maxBytes: number,
): AsyncGenerator<Uint8Array[], void, undefined> {
  const buffer = new LineBuffer(maxBytes);
  let lineNumber = 1;
  for await (const chunk of chunks) {
    const lines = split(buffer.take(chunk, '\n'));
    if (lines.length > 0) yield lines;
    lineNumber += lines.length;
    buffer.checkLength(lineNumber);
  }
  const last = buffer.end();
  if (last !== undefined) yield split(last);
}

function split(block: Buffer | undefined): Uint8Array[] {
  const lines: Uint8Array[] = [];
  for (let start = 0; block !== undefined && start <= block.length;) {
    const found = block.indexOf(LINE_FEED, start);
    const end = found < 0 ? block.length : found;
    lines.push(block.subarray(start, block[end - 1] === CARRIAGE_RETURN ? end - 1 : end));
    start = end + 1;
  }
  return lines;
}

/** A value parsed from one line. */
export interface ParsedLine<Value> {
  readonly lineNumber: number;
  /** The size of the line. */
  readonly bytes: number;
  readonly value: Value;
}

/**
 * Parses each line with `read`, which receives a label such as `line 3`, and skips undefined results. If `read` throws,
 * the earlier lines are yielded first.
 */
export async function* readLines<Value>(
  lines: AsyncIterable<Uint8Array[]>,
  read: (line: Uint8Array, field: string) => Value | undefined,
): AsyncGenerator<ParsedLine<Value>[], void, undefined> {
  let lineNumber = 0;
  for await (const some of lines) {
    const found: ParsedLine<Value>[] = [];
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

/** Decodes a line of JSON. Returns undefined if it is blank. Throws INVALID_ARGUMENT if it is not UTF-8. */
export function jsonText(line: Uint8Array, field: string): string | undefined {
  let text: string;
  try {
    text = utf8.decode(line);
  } catch (error) {
    throw new FlotillaError('INVALID_ARGUMENT', `${field}: is not UTF-8; save the input as UTF-8`, { cause: error });
  }
  checkJsonLine(text, field);
  return text.trim() === '' ? undefined : text;
}

/** Throws INVALID_ARGUMENT if a line is the start of a larger JSON document. */
export function checkJsonLine(text: string, field: string): void {
  if (/^\s*(?:\[|\{\s*$)/.test(text)) {
    const [form, filter] = text.includes('[') ? ['a JSON array', "'.[]'"] : ['indented JSON', '.'];
    throw invalidArgument(`${field}: expected one event per line, not ${form}; convert it with: jq -c ${filter}`);
  }
}
