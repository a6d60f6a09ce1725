import { BinaryWriter } from '@bufbuild/protobuf/wire';

/** Shorter byte fields are cheaper to copy than to track. */
const DEFERRED_BYTES = 2048;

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
  private insertions: Insertion[] = [];

  get capacityBytes(): number {
    return this.state.buffer.byteLength;
  }

  private get state(): WriterState {
    return this as unknown as WriterState;
  }

  /** Most 64-bit fields hold small numbers, which need no conversion to BigInt. */
  override uint64(value: string | number | bigint): this {
    return typeof value === 'number' && value >>> 0 === value ? this.uint32(value) : super.uint64(value);
  }

  override bytes(value: Uint8Array): this {
    if (value.byteLength < DEFERRED_BYTES) return super.bytes(value);
    this.uint32(value.byteLength);
    this.insertions.push({ at: this.state.pos, bytes: value });
    return this;
  }

  override join(): this {
    const { insertions } = this;
    if (insertions.length === 0) return super.join();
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
  override finish(allocate: Allocate = Buffer.allocUnsafeSlow): Uint8Array<ArrayBuffer> {
    const { insertions, state } = this;
    if (insertions.length === 0) return super.finish();
    const message = allocate(state.pos + lengthOf(insertions));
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
    this.insertions = [];
    return message;
  }
}

function lengthOf(insertions: readonly Insertion[]): number {
  return insertions.reduce((sum, { bytes }) => sum + bytes.length, 0);
}

function varintOf(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varintOf(value >>> 7)];
}
