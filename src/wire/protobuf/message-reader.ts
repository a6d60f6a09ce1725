import { BinaryReader } from '@bufbuild/protobuf/wire';

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const decodeUtf8 = (bytes: Uint8Array): string => strictUtf8.decode(bytes);

/** A varint of this many bytes is below 2^49, which is enough for counters and timestamps. */
const SHORT_VARINT_BYTES = 7;

/** Shorter text has a length of one byte. */
const SHORT_TEXT_BYTES = 128;

/** Rejects invalid UTF-8, and reads short text and small 64-bit numbers without a decoder or a BigInt. */
export class MessageReader extends BinaryReader {
  private readonly source: Buffer;
  /** Whether a signed value above 2^53 - 1 is clamped. */
  private readonly saturates: boolean;

  constructor(bytes: Uint8Array, saturates: boolean) {
    super(bytes, decodeUtf8);
    this.source = bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.saturates = saturates;
  }

  override string(): string {
    const { source } = this;
    const start = this.pos + 1;
    const length = source[this.pos] ?? SHORT_TEXT_BYTES;
    const end = start + length;
    if (length >= SHORT_TEXT_BYTES || end > this.len || !isAscii(source, start, end)) return super.string();
    this.pos = end;
    return source.toString(undefined, start, end);
  }

  override uint64(): bigint | string {
    return this.shortVarint() ?? super.uint64();
  }

  override int64(): bigint | string {
    const value = this.shortVarint() ?? super.int64();
    if (!this.saturates || typeof value === 'string' || value <= Number.MAX_SAFE_INTEGER) return value;
    return BigInt(Number.MAX_SAFE_INTEGER);
  }

  /** Returns undefined, and reads nothing, if the varint is longer or truncated. */
  private shortVarint(): string | undefined {
    const end = Math.min(this.len, this.pos + SHORT_VARINT_BYTES);
    for (let at = this.pos, value = 0, factor = 1; at < end; at++, factor *= 0x80) {
      const byte = this.source[at] ?? 0;
      value += (byte & 0x7f) * factor;
      if (byte >= 0x80) continue;
      this.pos = at + 1;
      return String(value);
    }
    return undefined;
  }
}

function isAscii(bytes: Uint8Array, start: number, end: number): boolean {
  let all = 0;
  for (let at = start; at < end; at++) all |= bytes[at] ?? 0;
  return all < 0x80;
}
