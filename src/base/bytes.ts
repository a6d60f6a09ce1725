import { AssertionFailure, assert } from './assert.ts';

/** Only a Node.js buffer has `copy`, and a `toString` that decodes. */
interface MaybeBuffer extends Uint8Array {
  copy?(target: Uint8Array, to: number, start: number, end: number): unknown;
  toString(encoding?: 'latin1'): string;
}

/** Returns a DataView over exactly these bytes. */
export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const TWO_POW_32 = 2 ** 32;

/** Writes a little-endian uint64. The value must be a non-negative safe integer. */
export function writeUint64(view: DataView, offset: number, value: number): void {
  assert(Number.isSafeInteger(value) && value >= 0, `not an unsigned safe integer: ${value}`);
  view.setUint32(offset, value >>> 0, true);
  view.setUint32(offset + 4, Math.floor(value / TWO_POW_32), true);
}

/** Reads a little-endian uint32. For a few fields, this is cheaper than creating a DataView. */
export function uint32At(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16);
  return (low | ((bytes[at + 3] ?? 0) << 24)) >>> 0;
}

/** The inverse of {@link writeUint64}; above 2^53 the result is not exact and fails `Number.isSafeInteger`. */
export function uint64At(bytes: Uint8Array, at: number): number {
  const low = uint32At(bytes, at);
  const high = uint32At(bytes, at + 4);
  // Floating-point arithmetic would make V8 allocate the result on the heap, along with every number derived from it.
  return high === 0 ? low : low + high * TWO_POW_32;
}

/** Encodes ASCII text, such as internal JSON of numbers and names, in code that has no `TextEncoder`. */
export function asciiBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    assert(unit < 0x80, 'the text is not ASCII');
    bytes[at] = unit;
  }
  return bytes;
}

/** The inverse of {@link asciiBytes}. */
export function asciiText(bytes: MaybeBuffer): string {
  if (bytes.copy !== undefined) return bytes.toString('latin1');
  let text = '';
  for (let from = 0; from < bytes.length; from += ASCII_CHUNK)
    // Spreading a typed array would run its iterator, which is several times slower.
    text += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(from, from + ASCII_CHUNK));
  return text;
}

/** An argument count that is safe to spread without overflowing the stack. */
const ASCII_CHUNK = 8192;

/** A growable byte buffer. Varints are LEB128, and fixed-width integers are little-endian. */
export class ByteSink {
  /** The content and the free space after it, valid until the next write. It costs less than a view. */
  memory: Uint8Array<ArrayBuffer>;
  byteLength = 0;

  constructor(capacityBytes = 256) {
    this.memory = new Uint8Array(capacityBytes);
  }

  /** A view of the content, valid until the next write. */
  get bytes(): Uint8Array<ArrayBuffer> {
    return this.memory.subarray(0, this.byteLength);
  }

  clear(): void {
    this.byteLength = 0;
  }

  /** Returns a view of the content from offset `start`. */
  from(start: number): Uint8Array {
    return new Uint8Array(this.memory.buffer, Math.min(start, this.byteLength), Math.max(0, this.byteLength - start));
  }

  copyTo(target: ByteSink): void {
    target.append(this.memory, 0, this.byteLength);
  }

  /** Appends the content to `target`, and clears this sink. */
  moveTo(target: ByteSink): void {
    this.copyTo(target);
    this.clear();
  }

  /** Replaces a range of the content with the content of `source`. */
  replace(start: number, end: number, source: ByteSink): void {
    const growth = source.byteLength - (end - start);
    const oldEnd = this.extend(growth);
    const { memory } = this;
    if (growth !== 0) memory.copyWithin(end + growth, end, oldEnd);
    for (let at = 0; at < source.byteLength; at++) memory[start + at] = source.memory[at] ?? 0;
  }

  append(source: MaybeBuffer, start: number, end: number): void {
    let to = this.extend(end - start);
    const { memory } = this;
    // Creating a view costs more than copying a few bytes, and a Node.js buffer needs none.
    if (end - start <= 64) for (let at = start; at < end;) memory[to++] = source[at++] ?? 0;
    else if (source.copy === undefined) memory.set(source.subarray(start, end), to);
    else source.copy(memory, to, start, end);
  }

  appendAll(content: Uint8Array): void {
    const at = this.extend(content.byteLength);
    this.memory.set(content, at);
  }

  /** Adds bytes that the caller must fill in, and returns their offset. */
  private extend(length: number): number {
    const start = this.byteLength;
    if (start + length > this.memory.length) this.grow(start + length);
    this.byteLength += length;
    return start;
  }

  /** Writes one byte per character. */
  latin1(text: string): void {
    const start = this.extend(text.length);
    const { memory } = this;
    for (let at = 0; at < text.length; at++) memory[start + at] = text.charCodeAt(at);
  }

  /** Writes short ASCII text with a length prefix. Returns false, and writes nothing, for any other text. */
  shortAscii(text: string): boolean {
    const { length } = text;
    if (length >= 0x80) return false;
    const start = this.extend(1 + length);
    const { memory } = this;
    memory[start] = length;
    let units = 0;
    for (let at = 0; at < length; at++) {
      const unit = text.charCodeAt(at);
      units |= unit;
      memory[start + 1 + at] = unit;
    }
    if (units >= 0x80) this.byteLength = start;
    return units < 0x80;
  }

  uint16(value: number): void {
    const at = this.extend(2);
    this.memory[at] = value;
    this.memory[at + 1] = value >>> 8;
  }

  uint32(value: number): void {
    const at = this.extend(4);
    const { memory } = this;
    memory[at] = value;
    memory[at + 1] = value >>> 8;
    memory[at + 2] = value >>> 16;
    memory[at + 3] = value >>> 24;
  }

  /** Writes an unsigned integer of up to 53 bits. */
  varint(value: number): void {
    let end = this.extend(8);
    const { memory } = this;
    if (value >= 0 && value < 0x80) {
      memory[end] = value;
      this.byteLength = end + 1;
      return;
    }
    assert(value >= 0 && value <= Number.MAX_SAFE_INTEGER, 'value is outside the range of unsigned safe integers');
    // Split into two 32-bit integers, because V8 is ten times slower with one 53-bit number.
    let low = value >>> 0;
    let high = (value - low) / 2 ** 32;
    for (; high > 0; high >>>= 7) {
      memory[end++] = (low & 0x7f) | 0x80;
      low = ((low >>> 7) | (high << 25)) >>> 0;
    }
    for (; low > 0x7f; low >>>= 7) memory[end++] = (low & 0x7f) | 0x80;
    memory[end++] = low;
    this.byteLength = end;
  }

  /** Writes `content` with a length prefix. */
  prefixed(content: Uint8Array): void {
    this.varint(content.byteLength);
    this.appendAll(content);
  }

  private grow(needed: number): void {
    const larger = new Uint8Array(Math.max(needed, this.memory.length * 2));
    larger.set(this.bytes);
    this.memory = larger;
  }
}

/** Reads the output of a {@link ByteSink}. The checksum is already verified, so reading past the end is a bug. */
export class ByteSource {
  /** The offset of the next byte. */
  position: number;
  private readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array, position = 0) {
    this.bytes = bytes;
    this.position = position;
  }

  get atEnd(): boolean {
    return this.position >= this.bytes.length;
  }

  uint32(): number {
    return uint32At(this.bytes, this.skip(4));
  }

  varint(): number {
    let value = 0;
    for (let factor = 1; ; factor *= 0x80) {
      const byte = this.bytes[this.position++] ?? failPastTheEnd();
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
    }
  }

  skipVarint(): void {
    while ((this.bytes[this.position++] ?? failPastTheEnd()) >= 0x80);
  }

  /** Reads length-prefixed bytes. Returns a view, not a copy. */
  prefixed(): Uint8Array {
    const length = this.varint();
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + this.skip(length), length);
  }

  /** Returns the position of the skipped bytes. */
  skip(length: number): number {
    if (this.position + length > this.bytes.length) failPastTheEnd();
    this.position += length;
    return this.position - length;
  }
}

function failPastTheEnd(): never {
  throw new AssertionFailure('read past the end of the buffer');
}
