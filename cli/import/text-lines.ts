import { isUtf8 } from 'node:buffer';
import { invalidArgument } from '../../src/base/index.ts';
import { asUtf8, hasByteOrderMark } from '../../src/codecs/text/index.ts';
import { LineBuffer } from '../events/line-buffer.ts';
import { JSON_LINE_BYTES } from '../events/lines.ts';
import type { InputOptions } from './input.ts';

/** Consecutive lines. The CR of a CRLF is kept, because it is data inside a quoted cell. */
export interface Lines {
  readonly firstLine: number;
  readonly texts: readonly string[];
  /** False for a last line that has no line break. */
  readonly isTerminated: boolean;
}

/** Small enough that the rows of a block are freed by the cheap, young garbage collection. */
const BLOCK_BYTES = 64 * 1024;

export const ASCII_SEPARATORS = { cell: '\x1f', row: '\x1e' };

const NOT_TEXT = [
  ['PK\x03\x04', 'a workbook or a ZIP archive; save the sheet as CSV'],
  ['\xd0\xcf\x11\xe0', 'a workbook; save the sheet as CSV'],
  ['\x1f\x8b', 'compressed; use: gzip -dc FILE | flotilla import'],
  ['PGCOPY\n', "in PostgreSQL's binary format; use: \\copy ... csv header"],
] as const;

/** Decodes the input in blocks of lines. If a line cannot be decoded, the earlier ones are yielded first. */
export async function* textLinesOf(
  chunks: AsyncIterable<Uint8Array>,
  { encoding, format }: InputOptions,
): AsyncGenerator<Lines> {
  const buffer = new LineBuffer(JSON_LINE_BYTES);
  let firstLine = 1;
  let lineBreak = format === 'ascii' ? ASCII_SEPARATORS.row : undefined;
  for await (const chunk of asUtf8(encoding === undefined ? chunks : converted(chunks, encoding), 'input')) {
    for (let at = 0; at < chunk.length; at += BLOCK_BYTES) {
      const block = Buffer.from(chunk.buffer, chunk.byteOffset + at, Math.min(BLOCK_BYTES, chunk.length - at));
      if (lineBreak === undefined && encoding === undefined) refuseUnmarkedUtf16(block.toString('latin1'));
      lineBreak ??= lineBreakOf(block.toString('latin1'), format);
      const lines = buffer.take(block, lineBreak);
      if (lines !== undefined) firstLine += yield* decoded(lines, lineBreak, firstLine, true);
      buffer.checkLength(firstLine);
    }
  }
  const last = buffer.end();
  if (last !== undefined) yield* decoded(last, format === 'ascii' ? ASCII_SEPARATORS.row : '\n', firstLine, false);
}

/** Excel's "CSV (Macintosh)" ends lines with CR alone. In JSON, that is only white space. */
function lineBreakOf(start: string, format: InputOptions['format']): string {
  for (const [mark, what] of NOT_TEXT) if (start.startsWith(mark)) throw invalidArgument(`the input is ${what}`);
  const { cell, row } = ASCII_SEPARATORS;
  if (format === undefined && start.split(/[,;|\t\r\n"]/, 1)[0]?.includes(cell) && start.includes(row))
    throw invalidArgument('the input has the separators of sqlite3 -ascii; add --format ascii, or else --format csv');
  if (/^\s*\{/.test(start)) return /^[^\r\n]*\}\r\{/.test(start) ? '\r' : '\n';
  // A value in the first row can contain either character.
  const outside = start.replace(/(?<=^|[,;|\t\r\n])"[^"]*(?:""[^"]*)*"?/g, '""');
  const hasMoreReturns = outside.split(/\r(?![\r\n])/).length > outside.split('\n').length;
  return hasMoreReturns && /^[^\r\n]*\r+[^\r\n]/.test(outside) ? '\r' : '\n';
}

/** UTF-16 pads each ASCII character with a zero byte. That is valid UTF-8 too, so it would be imported as data. */
function refuseUnmarkedUtf16(start: string): void {
  const lineEnd = start.indexOf('\n');
  const isLittleEndian = lineEnd % 2 === 0;
  if (lineEnd === -1 || start[lineEnd + (isLittleEndian ? 1 : -1)] !== '\0') return;
  const encoding = isLittleEndian ? 'utf-16le' : 'utf-16be';
  throw invalidArgument(
    `the input seems to be UTF-16 without a byte order mark; add --encoding ${encoding}, or else --encoding utf-8`,
  );
}

/** Returns the number of lines. */
function* decoded(
  bytes: Buffer,
  lineBreak: string,
  firstLine: number,
  isTerminated: boolean,
): Generator<Lines, number> {
  const texts = bytes.toString().split(lineBreak);
  if (isUtf8(bytes)) {
    yield { firstLine, texts, isTerminated };
    return texts.length;
  }
  const undecoded = bytes.toString('latin1').split(lineBreak);
  const valid = undecoded.findIndex((line) => !isUtf8(Buffer.from(line, 'latin1')));
  yield { firstLine, texts: texts.slice(0, valid), isTerminated: true };
  throw invalidArgument(
    `line ${firstLine + valid}: is not UTF-8; save the input as UTF-8, or name its encoding, ` +
      'as in --encoding windows-1252',
  );
}

/** A byte order mark overrides `encoding`. */
async function* converted(chunks: AsyncIterable<Uint8Array>, encoding: string): AsyncGenerator<Uint8Array> {
  const decoder = new TextDecoder(encoding, { fatal: true });
  const convert = (chunk?: Uint8Array): Uint8Array => {
    try {
      return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }));
    } catch (cause) {
      throw invalidArgument(`the input is not valid ${encoding}; check --encoding`, { cause });
    }
  };
  let isUnicode: boolean | undefined;
  for await (const chunk of chunks) {
    isUnicode ??= decoder.encoding === 'utf-8' || hasByteOrderMark(chunk);
    yield isUnicode ? chunk : convert(chunk);
  }
  yield convert();
}

export function withoutReturn(line: string): string {
  let end = line.length;
  // A CSV writer on a Windows text stream ends its lines with CR CR LF.
  while (line[end - 1] === '\r') end--;
  return line.slice(0, end);
}
