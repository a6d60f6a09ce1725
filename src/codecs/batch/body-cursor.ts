import { isUtf8 } from 'node:buffer';
import { type FlotillaError, invalidArgument } from '../../base/index.ts';

const NIL = 0xc0;
const ARRAY_OF_ONE = 0x91;

/**
 * Reads the five MessagePack types that a body uses: nil, unsigned integers, strings, binary and arrays. Each must be
 * in its shortest form. Any other input throws INVALID_ARGUMENT.
 *
 * Bodies are written with msgpackr but not read with it. On untrusted input, it would follow extension and record
 * definitions, recurse without limit, replace invalid UTF-8 with U+FFFD and drop a leading U+FEFF.
 */
export class BodyCursor {
  private readonly bytes: Buffer;
  private at = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  /** The offset of the next value. */
  get position(): number {
    return this.at;
  }

  /** Skips the next value if it is nil, and returns whether it was. */
  skipNil(): boolean {
    if (this.bytes[this.at] !== NIL) return false;
    this.at++;
    return true;
  }

  /** Skips the next array header if the array has one element, and returns whether it has. */
  enterArrayOfOne(): boolean {
    if (this.bytes[this.at] !== ARRAY_OF_ONE) return false;
    this.at++;
    return true;
  }

  nextIsNil(): boolean {
    return this.bytes[this.at] === NIL;
  }

  nextIsBinary(): boolean {
    const kind = this.bytes[this.at] ?? 0;
    return kind >= 0xc4 && kind <= 0xc6;
  }

  /** Reads an unsigned integer below 2^32. */
  number(what: string): number {
    const kind = this.byte(what);
    return kind < 0x80 ? kind : this.sized(kind - 0xcc, 0x80, what, 'a number');
  }

  /** Skips a string and returns its length in bytes. */
  skipText(what: string): number {
    const kind = this.byte(what);
    const length = kind >= 0xa0 && kind <= 0xbf ? kind & 0x1f : this.sized(kind - 0xd9, 32, what, 'text');
    this.advance(length, what);
    return length;
  }

  /** Skips a namespace, and returns whether one of its components starts with a dot. */
  skipsDottedName(what: string): boolean {
    const length = this.skipText(what);
    const { bytes, at: end } = this;
    const start = end - length;
    for (let at = start; at < end; at++)
      if (bytes[at] === 0x2e && (at === start || bytes[at - 1] === 0x2f)) return true;
    return false;
  }

  /** Skips a string, and returns whether it starts with an ASCII text. */
  skipsTextStarting(prefix: string, what: string): boolean {
    const length = this.skipText(what);
    return length >= prefix.length && this.hasAscii(prefix, this.at - length);
  }

  /** Reads a string. If it equals `likely`, that is returned to save an allocation. */
  text(what: string, likely?: string): string {
    const length = this.skipText(what);
    const end = this.at;
    const start = end - length;
    if (likely?.length === length && this.hasAscii(likely, start)) return likely;
    const text = this.bytes.toString(undefined, start, end);
    // Invalid bytes decode to U+FFFD, so other texts need no validation.
    if (text.includes('\uFFFD') && !isUtf8(this.bytes.subarray(start, end))) throw malformed(`${what} is not UTF-8`);
    return text;
  }

  private hasAscii(text: string, start: number): boolean {
    for (let at = 0; at < text.length; at++) {
      const unit = text.charCodeAt(at);
      if (unit >= 0x80 || unit !== this.bytes[start + at]) return false;
    }
    return true;
  }

  /** Reads a binary value as a view, without copying it. */
  binary(what: string): Buffer {
    const length = this.sized(this.byte(what) - 0xc4, 0, what, 'binary');
    const start = this.at;
    return this.bytes.subarray(start, this.advance(length, what));
  }

  /** Reads an array header and returns the number of elements, which must not exceed `max`. */
  array(what: string, max: number): number {
    const kind = this.byte(what);
    let length: number;
    if (kind >= 0x90 && kind <= 0x9f) length = kind & 0x0f;
    else if (kind === 0xdc) length = this.uint(2, what, 16);
    else if (kind === 0xdd) length = this.uint(4, what, 2 ** 16);
    else throw malformed(`${what} is not an array`);
    // Each element takes at least one byte, so a forged length cannot cause a large allocation.
    if (length > max || length > this.bytes.length - this.at) throw malformed(`${what} has ${length} elements`);
    return length;
  }

  /** Throws if any bytes follow the last value. */
  end(): void {
    if (this.at !== this.bytes.length) throw malformed(`${this.bytes.length - this.at} bytes follow its end`);
  }

  /** Reads an integer of 1, 2 or 4 bytes. These widths have consecutive type codes, and `order` selects one. */
  private sized(order: number, min: number, what: string, expected: string): number {
    if (order === 0) return this.uint(1, what, min);
    if (order === 1) return this.uint(2, what, 2 ** 8);
    if (order === 2) return this.uint(4, what, 2 ** 16);
    throw malformed(`${what} is not ${expected}`);
  }

  /** Rejects a value below `min`, which has a shorter form. Accepting it would make the encoding non-canonical. */
  private uint(bytes: 1 | 2 | 4, what: string, min = 0): number {
    const start = this.advance(bytes, what) - bytes;
    let value = 0;
    for (let at = start; at < this.at; at++) value = value * 2 ** 8 + (this.bytes[at] ?? 0);
    if (value < min) throw malformed(`${what} is not in its shortest form`);
    return value;
  }

  private byte(what: string): number {
    const byte = this.bytes[this.at++];
    if (byte === undefined) throw malformed(`it ends within ${what}`);
    return byte;
  }

  /** Advances by `length` bytes and returns the new position. */
  private advance(length: number, what: string): number {
    if (length > this.bytes.length - this.at) throw malformed(`it ends within ${what}`);
    this.at += length;
    return this.at;
  }
}

/** The MessagePack header of a binary value. */
export function binaryHeader(length: number): number[] {
  if (length < 2 ** 8) return [0xc4, length];
  if (length < 2 ** 16) return [0xc5, length >>> 8, length & 0xff];
  return [0xc6, length >>> 24, (length >>> 16) & 0xff, (length >>> 8) & 0xff, length & 0xff];
}

export function malformed(why: string): FlotillaError {
  return invalidArgument(`packed.body: not a batch body: ${why}`);
}
