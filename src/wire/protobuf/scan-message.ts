import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { invalidArgument } from '../../base/index.js';
import type { FieldSchema, MessageSchema, RepeatedMax } from './message-schema.js';
import { malformedMessage } from './messages.js';

/** The default recursion limit of the official protobuf parsers. */
const DEPTH_MAX = 100;
const VARINT_BYTES = 10;

/** A message or protobuf group that is being scanned. */
interface Level {
  readonly schema: MessageSchema | undefined;
  readonly end: number;
  /** The field number of a protobuf group, or 0 for a message. */
  readonly group: number;
  readonly depth: number;
  readonly outer: Level | undefined;
}

/**
 * Validates a message's bytes without decoding them. The generated decoder allocates as it goes, does not check that a
 * field ends within its message, and treats a stray end-group tag as the end of the message.
 *
 * Returns the number of fields, including nested ones. If there are more than `fieldsMax`, it stops and returns
 * undefined. Throws INVALID_ARGUMENT for malformed protobuf, for a field that repeats too often, and for a number above
 * 2^53 - 1, naming its field. Unknown fields are skipped, as protobuf requires.
 *
 * The running time depends on the number of fields, not on their size.
 */
export function scanMessage(schema: MessageSchema, bytes: Uint8Array, fieldsMax: number): number | undefined {
  return new MessageScan(schema, bytes).run(fieldsMax);
}

/** Reads a top-level varint field, or returns 0 if it is absent. The bytes must have passed `scanMessage`. */
export function varintOf(bytes: Uint8Array, field: number): bigint {
  const reader = new BinaryReader(bytes);
  let value = 0n;
  while (reader.pos < reader.len) {
    const [number, type] = reader.tag();
    if (number === field && type === WireType.Varint) value = BigInt(reader.uint64());
    else reader.skip(type, number);
  }
  return value;
}

class MessageScan {
  private readonly bytes: Uint8Array;
  private counts: Map<RepeatedMax, number> | undefined;
  private level: Level;
  private at = 0;

  constructor(schema: MessageSchema, bytes: Uint8Array) {
    this.bytes = bytes;
    this.level = { schema, end: bytes.byteLength, group: 0, depth: 0, outer: undefined };
  }

  run(fieldsMax: number): number | undefined {
    let fields = 0;
    while (true) {
      while (this.at === this.level.end) {
        if (this.level.group !== 0) throw malformedMessage(`the group of field ${this.level.group} has no end`);
        const { outer } = this.level;
        if (outer === undefined) return fields;
        this.level = outer;
      }
      if (++fields > fieldsMax) return undefined;
      this.field();
    }
  }

  private field(): void {
    const tag = this.varint32('a tag');
    const number = tag >>> 3;
    if (number === 0) throw malformedMessage('a field has the number 0');
    const field = this.level.schema?.fields[number];
    const type = tag & 7;
    switch (type) {
      case 0:
        this.varint64(field?.wireType === type ? field : undefined);
        return;
      case 1:
        this.skip(8, number);
        return;
      case 2:
        this.lengthDelimited(number, field?.wireType === type ? field : undefined);
        return;
      case 3:
        this.enter(undefined, this.level.end, number);
        return;
      case 4:
        this.leaveGroup(number);
        return;
      case 5:
        this.skip(4, number);
        return;
      default:
        throw malformedMessage(`field ${number} has the invalid wire type ${type}`);
    }
  }

  private lengthDelimited(number: number, field: FieldSchema | undefined): void {
    const length = this.varint32('a length');
    this.skip(length, number);
    if (field?.max !== undefined) this.count(field.max);
    if (field?.message === undefined) return;
    this.enter(field.message, this.at, 0);
    this.at -= length;
  }

  private count(max: RepeatedMax): void {
    this.counts ??= new Map();
    const count = (this.counts.get(max) ?? 0) + 1;
    if (count > max.count) throw invalidArgument(max.refusal);
    this.counts.set(max, count);
  }

  private enter(schema: MessageSchema | undefined, end: number, group: number): void {
    const outer = this.level;
    if (outer.depth === DEPTH_MAX) throw malformedMessage(`messages are nested more than ${DEPTH_MAX} deep`);
    this.level = { schema, end, group, depth: outer.depth + 1, outer };
  }

  private leaveGroup(number: number): void {
    const outer = this.level.group === number ? this.level.outer : undefined;
    if (outer === undefined) throw malformedMessage(`unmatched end-group tag in field ${number}`);
    this.level = outer;
  }

  private skip(bytes: number, number: number): void {
    if (bytes > this.level.end - this.at) throw malformedMessage(`field ${number} extends past the end of its message`);
    this.at += bytes;
  }

  /** Reads a tag or length. A value above 32 bits is rejected instead of truncated. */
  private varint32(what: string): number {
    const { bytes } = this;
    const { end } = this.level;
    let value = 0;
    for (let factor = 1; factor < 2 ** 35; factor *= 128) {
      if (this.at === end) throw malformedMessage(`it ends within ${what}`);
      const byte = bytes[this.at++] ?? 0;
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) {
        if (value > 0xffff_ffff) break;
        return value;
      }
    }
    throw malformedMessage(`${what} takes more than 32 bits`);
  }

  private varint64(field: FieldSchema | undefined): void {
    const start = this.at;
    const end = Math.min(this.level.end, start + VARINT_BYTES);
    while (this.at < end) {
      if ((this.bytes[this.at++] ?? 0) >= 0x80) continue;
      // Seven bytes and four more bits always hold less than 2^53, so most numbers need no range check.
      const isSafe = this.at - start < 8 || (this.at - start === 8 && (this.bytes[this.at - 1] ?? 0) < 0x10);
      if (field?.wide === true && !isSafe) this.checkWide(field, start);
      return;
    }
    throw malformedMessage(
      end === start + VARINT_BYTES ? `a number takes more than ${VARINT_BYTES} bytes` : 'it ends within a number',
    );
  }

  private checkWide(field: FieldSchema, start: number): void {
    let value = 0n;
    for (let at = start; at < this.at; at++) value |= BigInt((this.bytes[at] ?? 0) & 0x7f) << BigInt(7 * (at - start));
    const number = field.signed ? BigInt.asIntN(64, value) : BigInt.asUintN(64, value);
    if (number >= Number.MIN_SAFE_INTEGER && (number <= Number.MAX_SAFE_INTEGER || field.saturates)) return;
    throw invalidArgument(`${field.name}: ${number} is outside the supported range of ±(2^53 - 1)`);
  }
}
