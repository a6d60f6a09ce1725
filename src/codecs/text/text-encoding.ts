import { isUtf8 } from 'node:buffer';
import { TextDecoder } from 'node:util';
import { invalidArgument } from '../../base/index.js';

/** UTF-32 comes first, because its little-endian byte order mark starts with that of UTF-16. */
const MARKS = [
  ['utf-32', '\xff\xfe\0\0'],
  ['utf-32', '\0\0\xfe\xff'],
  ['utf-8', '\xef\xbb\xbf'],
  ['utf-16le', '\xff\xfe'],
  ['utf-16be', '\xfe\xff'],
] as const;

/** JSON, or a complete line, in which every other byte is NUL. */
const UNMARKED_UTF16 = /^\0?(?:[[{]\0[\s"{]\0|(?:[^\0\n]\0)+\n(?:\0|$))/;
const SNIFFED_BYTES = 4096;
const NOTHING = new Uint8Array(0);

function startOf({ buffer, byteOffset, byteLength }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, byteLength).toString('latin1', 0, SNIFFED_BYTES);
}

export function hasByteOrderMark(bytes: Uint8Array): boolean {
  const start = startOf(bytes);
  return MARKS.some(([, mark]) => start.startsWith(mark));
}

/**
 * Converts text from a file, stdin or a request to UTF-8 without a byte order mark. Input without a mark passes through
 * unchanged. Throws INVALID_ARGUMENT for an encoding that it recognizes but cannot decode.
 */
export class Utf8Converter {
  private readonly field: string;
  /** The input so far, until the encoding is known. */
  private head: Uint8Array | undefined = NOTHING;
  private utf16: TextDecoder | undefined;

  constructor(field: string) {
    this.field = field;
  }

  take(chunk: Uint8Array, isLast = false): Uint8Array {
    const bytes = this.head === undefined ? chunk : this.detect(this.head, chunk, isLast);
    if (this.utf16 === undefined) return bytes;
    try {
      return Buffer.from(this.utf16.decode(bytes, { stream: !isLast }));
    } catch (cause) {
      throw invalidArgument(`${this.field}: is marked as UTF-16 but is not valid UTF-16; save it as UTF-8`, { cause });
    }
  }

  end(): Uint8Array {
    return this.take(NOTHING, true);
  }

  private detect(head: Uint8Array, chunk: Uint8Array, isLast: boolean): Uint8Array {
    const bytes = head.length === 0 ? chunk : Buffer.concat([head, chunk]);
    const start = startOf(bytes);
    const isUndecided = !isLast && MARKS.some(([, mark]) => mark.length > start.length && mark.startsWith(start));
    this.head = isUndecided ? bytes : undefined;
    if (isUndecided) return NOTHING;
    const [encoding = 'utf-8', mark = ''] = MARKS.find(([, each]) => start.startsWith(each)) ?? [];
    if (encoding === 'utf-32') throw invalidArgument(`${this.field}: is UTF-32; save it as UTF-8`);
    if (mark === '' && UNMARKED_UTF16.test(start))
      throw invalidArgument(`${this.field}: looks like UTF-16 without a byte order mark; save it as UTF-8`);
    if (encoding !== 'utf-8') this.utf16 = new TextDecoder(encoding, { fatal: true, ignoreBOM: true });
    return bytes.subarray(mark.length);
  }
}

/** Applies a {@link Utf8Converter} to a stream. */
export async function* asUtf8(chunks: AsyncIterable<Uint8Array>, field: string): AsyncGenerator<Uint8Array> {
  const converter = new Utf8Converter(field);
  for await (const chunk of chunks) yield converter.take(chunk);
  yield converter.end();
}

/** Decodes a whole file. Throws INVALID_ARGUMENT, which names the first line that is not UTF-8. */
export function decodeText(bytes: Uint8Array, field: string): string {
  const utf8 = Buffer.from(new Utf8Converter(field).take(bytes, true));
  const text = utf8.toString();
  if (isUtf8(utf8)) return text;
  const line = text.slice(0, text.indexOf('\ufffd')).split('\n').length;
  throw invalidArgument(`${field}: is not UTF-8 in line ${line}; save it as UTF-8`);
}
