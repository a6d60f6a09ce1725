import { isUtf8 } from 'node:buffer';
import { type FlotillaError, invalidArgument } from '../../base/index.js';

const NIL = 0xc0;

/**
 * Reads the five kinds of MessagePack values that a body is made of (nil, unsigned numbers, text, binary, arrays), each
 * in its shortest form, and throws INVALID_ARGUMENT for everything else, whatever the bytes.
 *
 * msgpackr writes bodies but does not read them: on bytes from a client its reader would follow extension and record
 * definitions, recurse as deep as they say, take invalid UTF-8 for U+FFFD, and drop a leading U+FEFF.
 */
export class BodyCursor {
  private readonly bytes: Buffer;
  private at = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  /** Steps over a nil, where there is one. */
  skipNil(): boolean {
    if (this.bytes[this.at] !== NIL) return false;
    this.at++;
    return true;
  }

  nextIsBinary(): boolean {
    const kind = this.bytes[this.at] ?? 0;
    return kind >= 0xc4 && kind <= 0xc6;
  }

  /** An unsigned number below 2^32. */
  number(what: string): number {
    const kind = this.byte(what);
    return kind < 0x80 ? kind : this.sized(kind - 0xcc, 0x80, what, 'a number');
  }

  /** Steps over a text, and returns its length in bytes. */
  skipText(what: string): number {
    const kind = this.byte(what);
    const length = kind >= 0xa0 && kind <= 0xbf ? kind & 0x1f : this.sized(kind - 0xd9, 32, what, 'text');
    this.advance(length, what);
    return length;
  }

  /** Returns `likely` if that is the text, which saves creating a string. */
  text(what: string, likely?: string): string {
    const length = this.skipText(what);
    const end = this.at;
    const start = end - length;
    let same = likely?.length === length ? likely : undefined;
    for (let at = start; at < end; at++) {
      const byte = this.bytes[at] ?? 0;
      if (same !== undefined && same.charCodeAt(at - start) !== byte) same = undefined;
      if (byte < 0x80) continue;
      if (!isUtf8(this.bytes.subarray(start, end))) throw malformed(`${what} is not UTF-8`);
      return this.bytes.toString('utf8', start, end);
    }
    return same ?? this.bytes.toString('latin1', start, end);
  }

  /** A view, no copy. */
  binary(what: string): Buffer {
    const length = this.sized(this.byte(what) - 0xc4, 0, what, 'binary');
    const start = this.at;
    return this.bytes.subarray(start, this.advance(length, what));
  }

  /** Number of elements that follow; at most `max`. */
  array(what: string, max: number): number {
    const kind = this.byte(what);
    let length: number;
    if (kind >= 0x90 && kind <= 0x9f) length = kind & 0x0f;
    else if (kind === 0xdc) length = this.uint(2, what, 16);
    else if (kind === 0xdd) length = this.uint(4, what, 2 ** 16);
    else throw malformed(`${what} is not an array`);
    // Each element takes a byte at least: nothing is allocated for elements that can't be there.
    if (length > max || length > this.bytes.length - this.at) throw malformed(`${what} has ${length} elements`);
    return length;
  }

  /** Refuses what stands after the last value. */
  end(): void {
    if (this.at !== this.bytes.length) throw malformed(`${this.bytes.length - this.at} bytes follow its end`);
  }

  /** A number of 1, 2 or 4 bytes, for which the format has three kinds in a row: `order` says which. */
  private sized(order: number, min: number, what: string, expected: string): number {
    if (order === 0) return this.uint(1, what, min);
    if (order === 1) return this.uint(2, what, 2 ** 8);
    if (order === 2) return this.uint(4, what, 2 ** 16);
    throw malformed(`${what} is not ${expected}`);
  }

  /** A longer form than the value needs, which is one below `min`, would be a second encoding of the same events. */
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

  /** The position after the next `length` bytes. */
  private advance(length: number, what: string): number {
    if (length > this.bytes.length - this.at) throw malformed(`it ends within ${what}`);
    this.at += length;
    return this.at;
  }
}

/** The MessagePack header of a binary value. */
export function binaryHeader(length: number): Uint8Array {
  if (length < 2 ** 8) return new Uint8Array([0xc4, length]);
  if (length < 2 ** 16) return new Uint8Array([0xc5, length >>> 8, length & 0xff]);
  return new Uint8Array([0xc6, length >>> 24, (length >>> 16) & 0xff, (length >>> 8) & 0xff, length & 0xff]);
}

export function malformed(why: string): FlotillaError {
  return invalidArgument(`packed.body: not a batch body: ${why}`);
}
