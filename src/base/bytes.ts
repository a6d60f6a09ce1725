import { assert } from './assert.js';

/** Bytes with a DataView over exactly them. */
export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const TWO_POW_32 = 2 ** 32;

/** Little-endian unsigned 64 bits; only values that a number holds exactly. */
export function writeUint64(view: DataView, offset: number, value: number): void {
  if (!Number.isSafeInteger(value) || value < 0) assert(false, `not an unsigned safe integer: ${value}`);
  view.setUint32(offset, value >>> 0, true);
  view.setUint32(offset + 4, Math.floor(value / TWO_POW_32), true);
}

/** The inverse of {@link writeUint64}; above 2^53 the result is not exact and fails `Number.isSafeInteger`. */
export function readUint64(view: DataView, offset: number): number {
  const low = view.getUint32(offset, true);
  const high = view.getUint32(offset + 4, true);
  // Floating-point arithmetic would make V8 allocate even a small result, and every number derived from it.
  return high === 0 ? low : low + high * TWO_POW_32;
}

/** ASCII text, such as JSON of numbers and names of ours, where nothing else is at hand to encode it. */
export function asciiBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    assert(unit < 0x80, `not ASCII: ${unit}`);
    bytes[at] = unit;
  }
  return bytes;
}

/** The inverse of {@link asciiBytes}. */
export function asciiText(bytes: Uint8Array): string {
  let text = '';
  for (let from = 0; from < bytes.length; from += ASCII_CHUNK)
    text += String.fromCharCode(...bytes.subarray(from, from + ASCII_CHUNK));
  return text;
}

/** So many arguments may be given to a function on every stack. */
const ASCII_CHUNK = 8192;

/** Bytes that grow at their end. Whole numbers take as many bytes as they need (LEB128), others are little-endian. */
export class ByteSink {
  private buffer: Uint8Array<ArrayBuffer>;
  private end = 0;

  constructor(capacityBytes = 256) {
    this.buffer = new Uint8Array(capacityBytes);
  }

  /** A view of what was written, which holds until more is. */
  get bytes(): Uint8Array<ArrayBuffer> {
    return this.buffer.subarray(0, this.end);
  }

  get byteLength(): number {
    return this.end;
  }

  /** What is written next stands at the beginning. */
  clear(): void {
    this.end = 0;
  }

  /** A view of what was written from `start` on. */
  from(start: number): Uint8Array {
    return new Uint8Array(this.buffer.buffer, Math.min(start, this.end), Math.max(0, this.end - start));
  }

  /** Appends the content to `target`, and clears this sink. */
  moveTo(target: ByteSink): void {
    target.append(this.buffer, 0, this.end);
    this.clear();
  }

  append(source: Uint8Array, start: number, end: number): void {
    this.reserve(end - start);
    const { buffer } = this;
    // Creating a view costs more than copying a few bytes.
    if (end - start > 64) buffer.set(source.subarray(start, end), this.end);
    else for (let at = start, to = this.end; at < end; ) buffer[to++] = source[at++] ?? 0;
    this.end += end - start;
  }

  /** Writes one byte per character. */
  latin1(text: string): void {
    this.reserve(text.length);
    const { buffer, end } = this;
    for (let at = 0; at < text.length; at++) buffer[end + at] = text.charCodeAt(at);
    this.end = end + text.length;
  }

  uint16(value: number): void {
    this.reserve(2);
    this.buffer[this.end++] = value;
    this.buffer[this.end++] = value >>> 8;
  }

  uint32(value: number): void {
    this.reserve(4);
    const { buffer, end } = this;
    buffer[end] = value;
    buffer[end + 1] = value >>> 8;
    buffer[end + 2] = value >>> 16;
    buffer[end + 3] = value >>> 24;
    this.end = end + 4;
  }

  /** A whole number of up to 53 bits. */
  varint(value: number): void {
    this.reserve(8);
    const { buffer } = this;
    let { end } = this;
    if (value >= 0 && value < 0x80) {
      buffer[end] = value;
      this.end = end + 1;
      return;
    }
    assert(value >= 0 && value <= Number.MAX_SAFE_INTEGER, 'value is outside the range of unsigned safe integers');
    // Two integers, because V8 takes ten times as long over one of 53 bits.
    let low = value >>> 0;
    let high = (value - low) / 2 ** 32;
    for (; high > 0; high >>>= 7) {
      buffer[end++] = (low & 0x7f) | 0x80;
      low = ((low >>> 7) | (high << 25)) >>> 0;
    }
    for (; low > 0x7f; low >>>= 7) buffer[end++] = (low & 0x7f) | 0x80;
    buffer[end++] = low;
    this.end = end;
  }

  /** Content behind its length. */
  prefixed(content: Uint8Array): void {
    this.varint(content.byteLength);
    this.reserve(content.byteLength);
    this.buffer.set(content, this.end);
    this.end += content.byteLength;
  }

  private reserve(bytes: number): void {
    if (this.end + bytes > this.buffer.length) this.grow(this.end + bytes);
  }

  private grow(needed: number): void {
    const larger = new Uint8Array(Math.max(needed, this.buffer.length * 2));
    larger.set(this.bytes);
    this.buffer = larger;
  }
}

/** Reads what a {@link ByteSink} wrote. Its checksum has been verified, so reading past the end is a defect. */
export class ByteSource {
  private readonly bytes: Uint8Array;
  private at: number;

  constructor(bytes: Uint8Array, position = 0) {
    this.bytes = bytes;
    this.at = position;
  }

  get position(): number {
    return this.at;
  }

  get atEnd(): boolean {
    return this.at >= this.bytes.byteLength;
  }

  uint32(): number {
    const low = this.byte() | (this.byte() << 8) | (this.byte() << 16);
    return (low | (this.byte() << 24)) >>> 0;
  }

  varint(): number {
    const first = this.byte();
    if (first < 0x80) return first;
    // In integers as far as their bits reach: that is where most numbers end.
    let low = first & 0x7f;
    for (let shift = 7; shift < 28; shift += 7) {
      const byte = this.byte();
      if (byte < 0x80) return low | (byte << shift);
      low |= (byte & 0x7f) << shift;
    }
    let value = low;
    for (let factor = 2 ** 28; ; factor *= 128) {
      const byte = this.byte();
      if (byte < 0x80) return value + byte * factor;
      value += (byte & 0x7f) * factor;
    }
  }

  /** A view, no copy. */
  prefixed(): Uint8Array {
    const length = this.varint();
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + this.skip(length), length);
  }

  /** Returns the position of the skipped bytes. */
  skip(length: number): number {
    assert(this.at + length <= this.bytes.byteLength, 'read past the end of the buffer');
    this.at += length;
    return this.at - length;
  }

  private byte(): number {
    const byte = this.bytes[this.at++];
    assert(byte !== undefined, 'read past the end of the buffer');
    return byte;
  }
}
