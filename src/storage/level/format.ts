import { crc32c } from '@node-rs/crc32';

/** Reads LevelDB's encodings sequentially. Throws a RangeError if the input ends early. */
export class FormatReader {
  private readonly bytes: Uint8Array;
  private at = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.at >= this.bytes.length;
  }

  /** Reads a varint: seven bits per byte, least significant first. */
  varint(): number {
    const first = this.bytes[this.at] ?? 128;
    if (first < 128) {
      this.at++;
      return first;
    }
    let value = 0;
    for (let scale = 1; scale < 2 ** 63; scale *= 128) {
      const byte = this.bytes[this.at++];
      if (byte === undefined) break;
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
    throw new RangeError('unterminated varint');
  }

  /** Reads a length-prefixed byte string. */
  prefixed(): Uint8Array {
    return this.take(this.varint());
  }

  rest(): Uint8Array {
    return this.take(this.bytes.byteLength - this.at);
  }

  take(length: number): Uint8Array {
    const taken = this.bytes.subarray(this.at, this.at + length);
    if (taken.length < length) throw new RangeError(`${length} bytes at ${this.at} reach past the end`);
    this.at += length;
    return taken;
  }

  /** Copies the next `length` bytes into `target` at `offset`. */
  copy(length: number, target: Uint8Array, offset: number): void {
    for (let copied = 0; copied < length; copied++) {
      const byte = this.bytes[this.at++];
      if (byte === undefined || offset + copied >= target.length)
        throw new RangeError(`the length of ${length} bytes exceeds the limit`);
      target[offset + copied] = byte;
    }
  }
}

/**
 * LevelDB masks each CRC-32C, because the data may itself contain one. It rotates right by 15 bits and adds a constant.
 */
export function maskedChecksum(bytes: Uint8Array): number {
  return masked(crc32c(bytes));
}

export function masked(crc: number): number {
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;
}

/** The size of the suffix that LevelDB appends to a key: the operation and the sequence number. */
const KEY_SUFFIX_BYTES = 8;
const INDEX_BYTES = 8;

/**
 * Returns the greatest index whose key sorts at or before a LevelDB internal key. A separator key that LevelDB
 * generates may be shorter than a real key, and then sorts before all keys that start with it.
 */
export function lastIndexUpTo(internalKey: Uint8Array, keyBytes = internalKey.byteLength): number {
  const given = Math.min(INDEX_BYTES, keyBytes - KEY_SUFFIX_BYTES);
  let index = 0;
  for (let at = 0; at < INDEX_BYTES; at++) index = index * 256 + (at < given ? (internalKey[at] ?? 0) : 0);
  return given < INDEX_BYTES ? index - 1 : index;
}
