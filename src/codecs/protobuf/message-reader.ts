import { BinaryReader, type WireType } from '@bufbuild/protobuf/wire';
import { uint32At } from '../../base/index.ts';

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** A varint of this many bytes is below 2^49, which is enough for counters and timestamps. */
const SHORT_VARINT_BYTES = 7;

/** For longer text, a decoder is faster than a check for ASCII. */
const SHORT_TEXT_BYTES = 128;

/**
 * The reader of the generated decoders. It rejects invalid UTF-8, and leaves rare and malformed values to the library's
 * reader, which takes longer to create than most messages take to read.
 */
export class MessageReader {
  pos = 0;
  readonly len: number;
  private readonly input: Uint8Array;
  private readonly source: Buffer;
  /** Whether a signed value above 2^53 - 1 is clamped. */
  private readonly saturates: boolean;
  private library: BinaryReader | undefined;

  constructor(input: Uint8Array, saturates = false) {
    this.len = input.length;
    this.input = input;
    this.source = input instanceof Buffer ? input : Buffer.from(input.buffer, input.byteOffset, input.byteLength);
    this.saturates = saturates;
  }

  /** Tags and most lengths have one byte. */
  uint32(): number {
    const byte = this.source[this.pos] ?? 0x80;
    if (byte >= 0x80) return (this.shortVarint() ?? this.delegate((reader) => reader.uint32())) >>> 0;
    this.pos++;
    return byte;
  }

  int32(): number {
    return this.uint32() | 0;
  }

  bool(): boolean {
    return Boolean(this.shortVarint() ?? this.delegate((reader) => reader.bool()));
  }

  uint64(): number | bigint | string {
    return this.shortVarint() ?? this.delegate((reader) => reader.uint64());
  }

  int64(): number | bigint | string {
    const value = this.shortVarint() ?? this.delegate((reader) => reader.int64());
    return this.saturates && Number(value) > Number.MAX_SAFE_INTEGER ? Number.MAX_SAFE_INTEGER : value;
  }

  fixed32(): number {
    return uint32At(this.source, this.advance(4));
  }

  bytes(): Uint8Array {
    const start = this.advance(this.uint32());
    return this.input.subarray(start, this.pos);
  }

  string(): string {
    const { source } = this;
    const start = this.advance(this.uint32());
    const isPlain = this.pos - start < SHORT_TEXT_BYTES && isAscii(source, start, this.pos);
    return isPlain ? source.toString(undefined, start, this.pos) : strictUtf8.decode(source.subarray(start, this.pos));
  }

  tag(): [field: number, type: WireType] {
    return this.delegate((reader) => reader.tag());
  }

  skip(type: WireType, field?: number): void {
    this.delegate((reader) => reader.skip(type, field));
  }

  /** Returns the position of the passed bytes. */
  private advance(length: number): number {
    if (length > this.len - this.pos) throw new RangeError('premature EOF');
    this.pos += length;
    return this.pos - length;
  }

  /** Returns undefined, and reads nothing, if the varint is longer or truncated. */
  private shortVarint(): number | undefined {
    const end = Math.min(this.len, this.pos + SHORT_VARINT_BYTES);
    for (let at = this.pos, value = 0, factor = 1; at < end; at++, factor *= 0x80) {
      const byte = this.source[at] ?? 0;
      value += (byte & 0x7f) * factor;
      if (byte >= 0x80) continue;
      this.pos = at + 1;
      return value;
    }
    return undefined;
  }

  private delegate<Value>(read: (reader: BinaryReader) => Value): Value {
    this.library ??= new BinaryReader(this.input);
    this.library.pos = this.pos;
    const value = read(this.library);
    this.pos = this.library.pos;
    return value;
  }
}

function isAscii(bytes: Uint8Array, start: number, end: number): boolean {
  let all = 0;
  for (let at = start; at < end; at++) all |= bytes[at] ?? 0;
  return all < 0x80;
}
