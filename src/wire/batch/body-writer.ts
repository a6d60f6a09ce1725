const NIL = 0xc0;
const INITIAL_BYTES = 4096;
/** A larger buffer is not kept for the next body. */
const KEPT_BYTES = 512 * 1024;
const HEADER_BYTES_MAX = 5;
/** A string of fewer bytes has a one-byte header. */
const SHORT_TEXT_BYTES = 32;

/** The values that a body consists of. Numbers are unsigned and below 2^32, and strings are well-formed. */
export type BodyValue = null | number | string | Uint8Array | readonly BodyValue[];

/** Writes the MessagePack that `BodyCursor` reads, with every value in its shortest form. */
export class BodyWriter {
  /** The number of bytes written. */
  length = 0;
  private bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES);

  write(value: BodyValue): void {
    if (value === null) this.byte(NIL);
    else if (typeof value === 'string') this.text(value);
    else if (typeof value === 'number') this.number(value);
    else if (value instanceof Uint8Array) this.binary(value);
    else this.array(value);
  }

  byte(value: number): void {
    this.reserve(1);
    this.bytes[this.length++] = value;
  }

  binaryHeader(length: number): void {
    this.sized(0xc4, length);
  }

  /** Copies the content after `before` uninitialized bytes, and leaves `gapBytes` more at its offset `gapAt`. */
  finish(before: number, gapAt: number, gapBytes: number): Buffer {
    const { bytes, length } = this;
    const body = Buffer.allocUnsafe(before + length + gapBytes);
    bytes.copy(body, before, 0, length);
    body.copyWithin(before + gapAt + gapBytes, before + gapAt, before + length);
    if (bytes.length > KEPT_BYTES) this.bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES);
    return body;
  }

  clear(): void {
    this.length = 0;
  }

  private number(value: number): void {
    if (value < 0x80) this.byte(value);
    else this.sized(0xcc, value);
  }

  private text(text: string): void {
    if (text.length < 2 * SHORT_TEXT_BYTES && this.ascii(text)) return;
    const length = Buffer.byteLength(text);
    this.textHeader(length);
    this.length += this.bytes.write(text, this.length);
  }

  /** Faster than a native call for a short string. Returns false, and writes nothing, if it is not ASCII. */
  private ascii(text: string): boolean {
    const start = this.length;
    this.textHeader(text.length);
    const { bytes, length } = this;
    let units = 0;
    for (let at = 0; at < text.length; at++) {
      const unit = text.charCodeAt(at);
      bytes[length + at] = unit;
      units |= unit;
    }
    this.length = units < 0x80 ? length + text.length : start;
    return units < 0x80;
  }

  /** Also makes room for the text. */
  private textHeader(length: number): void {
    this.reserve(HEADER_BYTES_MAX + length);
    if (length < SHORT_TEXT_BYTES) this.bytes[this.length++] = 0xa0 + length;
    else this.sized(0xd9, length);
  }

  private binary(value: Uint8Array): void {
    this.binaryHeader(value.length);
    this.reserve(value.length);
    this.bytes.set(value, this.length);
    this.length += value.length;
  }

  private array(values: readonly BodyValue[]): void {
    if (values.length < 16) this.byte(0x90 + values.length);
    else this.wide(0xdc, values.length);
    for (const value of values) this.write(value);
  }

  /** Writes an integer of 1, 2 or 4 bytes. These widths have consecutive type codes, starting at `code`. */
  private sized(code: number, value: number): void {
    if (value >= 2 ** 8) this.wide(code + 1, value);
    else {
      this.byte(code);
      this.byte(value);
    }
  }

  /** Like {@link sized}, with 2 or 4 bytes. */
  private wide(code: number, value: number): void {
    const isLong = value >= 2 ** 16;
    this.reserve(HEADER_BYTES_MAX);
    this.bytes[this.length] = isLong ? code + 1 : code;
    this.length = this.bytes.writeUIntBE(value, this.length + 1, isLong ? 4 : 2);
  }

  private reserve(count: number): void {
    if (this.length + count <= this.bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(2 * (this.length + count));
    this.bytes.copy(grown, 0, 0, this.length);
    this.bytes = grown;
  }
}
