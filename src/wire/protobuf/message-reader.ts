import { BinaryReader } from '@bufbuild/protobuf/wire';

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const decodeUtf8 = (bytes: Uint8Array): string => strictUtf8.decode(bytes);

/** A varint of this many bytes is below 2^28, so V8 stores it without an allocation. */
const SHORT_VARINT_BYTES = 4;

/** Rejects invalid UTF-8, and reads small 64-bit numbers without the cost of a BigInt. */
export class MessageReader extends BinaryReader {
  private readonly source: Uint8Array;
  /** Whether a signed value above 2^53 - 1 is clamped. */
  private readonly saturates: boolean;

  constructor(bytes: Uint8Array, saturates: boolean) {
    super(bytes, decodeUtf8);
    this.source = bytes;
    this.saturates = saturates;
  }

  override uint64(): bigint | string {
    return this.isShortVarint() ? String(this.uint32()) : super.uint64();
  }

  override int64(): bigint | string {
    const value = super.int64();
    if (!this.saturates || typeof value === 'string' || value <= Number.MAX_SAFE_INTEGER) return value;
    return BigInt(Number.MAX_SAFE_INTEGER);
  }

  private isShortVarint(): boolean {
    const end = Math.min(this.len, this.pos + SHORT_VARINT_BYTES);
    for (let at = this.pos; at < end; at++) if ((this.source[at] ?? 0) < 0x80) return true;
    return false;
  }
}
