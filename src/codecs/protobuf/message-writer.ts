import { BinaryWriter } from '@bufbuild/protobuf/wire';

/** Shorter byte fields are cheaper to copy than to track. */
const DEFERRED_BYTES = 8192;
const UINT32_BYTES_MAX = 5;

export type Allocate = (bytes: number) => Uint8Array<ArrayBuffer>;

/** The private state of BinaryWriter; see docs/adr/0026-library-internals.md. */
interface WriterState {
  readonly buffer: Uint8Array;
  pos: number;
  /** For each open submessage, the position of the one byte that is reserved for its length. */
  readonly stackPos: number[];
}

/** Bytes that `finish` inserts before a position of the buffer. */
interface Insertion {
  readonly at: number;
  readonly bytes: ArrayLike<number>;
}

/**
 * Writes the same bytes as BinaryWriter, but copies a large byte field only once. BinaryWriter copies it into its
 * buffer, moves it for the length of each enclosing message, and copies it out again.
 */
export class MessageWriter extends BinaryWriter {
  /** In output order. */
  private readonly insertions: Insertion[] = [];
  private readonly state = this as unknown as WriterState;

  get capacityBytes(): number {
    return this.state.buffer.byteLength;
  }

  /** Every tag and length is written here. The library's checks would be compiled into every caller. */
  override uint32(value: number): this {
    const { state } = this;
    const { buffer } = state;
    let { pos } = state;
    if (value >>> 0 !== value || pos + UINT32_BYTES_MAX > buffer.length) return super.uint32(value);
    let rest = value;
    for (; rest >= 0x80; rest >>>= 7) buffer[pos++] = rest | 0x80;
    buffer[pos] = rest;
    state.pos = pos + 1;
    return this;
  }

  /** Most 64-bit fields hold safe integers, which need no conversion to BigInt. */
  override uint64(given: string | number | bigint): this {
    const value = Number(given);
    if (!Number.isSafeInteger(value) || value < 0) return super.uint64(given);
    if (value < 2 ** 32) return this.uint32(value);
    // Bit 28 forces four bytes with continuation bits. The fifth byte is then replaced with the high bits.
    const high = Math.floor(value / 2 ** 28);
    this.uint32(value - (high - 1) * 2 ** 28);
    this.state.pos--;
    return this.uint32(high);
  }

  override int64(value: string | number | bigint): this {
    return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0
      ? this.uint64(value)
      : super.int64(value);
  }

  override bytes(value: Uint8Array): this {
    if (value.byteLength < DEFERRED_BYTES) return super.bytes(value);
    this.uint32(value.byteLength);
    this.insertions.push({ at: this.state.pos, bytes: value });
    return this;
  }

  override join(): this {
    return this.insertions.length === 0 ? super.join() : this.joinAroundInsertions();
  }

  private joinAroundInsertions(): this {
    const { insertions } = this;
    const { buffer, pos, stackPos } = this.state;
    const start = stackPos.at(-1) ?? pos;
    const first = insertions.findLastIndex(({ at }) => at <= start) + 1;
    if (first === insertions.length) return super.join();
    stackPos.pop();
    const [head = 0, ...rest] = varintOf(pos - start - 1 + lengthOf(insertions.slice(first)));
    buffer[start] = head;
    insertions.splice(first, 0, { at: start + 1, bytes: rest });
    return this;
  }

  /** `allocate` supplies the memory of a message with large fields. */
  override finish(allocate: Allocate = Buffer.allocUnsafe): Uint8Array<ArrayBuffer> {
    const { insertions, state } = this;
    const message =
      insertions.length === 0 ? Buffer.allocUnsafe(state.pos) : allocate(state.pos + lengthOf(insertions));
    let from = 0;
    let to = 0;
    for (const { at, bytes } of insertions) {
      message.set(state.buffer.subarray(from, at), to);
      message.set(bytes, to + at - from);
      to += at - from + bytes.length;
      from = at;
    }
    message.set(state.buffer.subarray(from, state.pos), to);
    state.pos = 0;
    if (insertions.length > 0) insertions.length = 0;
    return message;
  }
}

function lengthOf(insertions: readonly Insertion[]): number {
  return insertions.reduce((sum, { bytes }) => sum + bytes.length, 0);
}

function varintOf(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varintOf(value >>> 7)];
}
