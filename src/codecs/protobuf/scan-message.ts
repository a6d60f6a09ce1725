import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { invalidArgument } from '../../base/index.ts';
import type { FieldSchema, MessageSchema, RepeatedMax } from './message-schema.ts';
import { malformedMessage } from './messages.ts';

/** The default recursion limit of the official protobuf parsers. */
const DEPTH_MAX = 100;
const VARINT_BYTES = 10;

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
  const scan = new MessageScan(bytes, fieldsMax);
  return scan.message(schema, bytes.byteLength, 0, 0) ? scan.fields : undefined;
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
  fields = 0;
  private readonly bytes: Uint8Array;
  private readonly fieldsMax: number;
  private counts: Map<RepeatedMax, number> | undefined;
  private at = 0;

  constructor(bytes: Uint8Array, fieldsMax: number) {
    this.bytes = bytes;
    this.fieldsMax = fieldsMax;
  }

  /**
   * Scans a message up to `end` or, unless `group` is 0, the protobuf group with that field number. Returns false if
   * there are too many fields.
   */
  message(schema: MessageSchema | undefined, end: number, group: number, depth: number): boolean {
    if (depth > DEPTH_MAX) throw malformedMessage(`messages are nested more than ${DEPTH_MAX} deep`);
    let seen = 0;
    while (this.at < end) {
      if (++this.fields > this.fieldsMax) return false;
      const tag = this.varint32(end, 'a tag');
      const number = tag >>> 3;
      if (number === 0) throw malformedMessage('a field has the number 0');
      const type: WireType = tag & 7;
      const known = schema?.fields[number];
      const field = known?.wireType === type ? known : undefined;
      if (type === WireType.Varint) this.varint64(end, field);
      else if (type === WireType.StartGroup) {
        if (!this.message(undefined, end, number, depth + 1)) return false;
      } else if (type === WireType.EndGroup) {
        if (number === group) return true;
        throw malformedMessage(`unmatched end-group tag in field ${number}`);
      } else {
        const length = type === WireType.LengthDelimited ? this.varint32(end, 'a length') : widthOf(type, number);
        if (length > end - this.at) throw malformedMessage(`field ${number} extends past the end of its message`);
        if (field?.max !== undefined) this.count(field.max);
        // Packed numbers take at least one byte each.
        if (known !== undefined && field === undefined && type === WireType.LengthDelimited) this.fields += length;
        if (this.fields > this.fieldsMax) return false;
        if (field?.message === undefined) {
          this.at += length;
          continue;
        }
        // Protobuf merges the parts, but the generated decoder would drop the first.
        if ((seen & field.singleBit) !== 0)
          throw invalidArgument(`${field.name}: occurs twice in the request; merge its parts before you send it`);
        seen |= field.singleBit;
        if (!this.message(field.message, this.at + length, 0, depth + 1)) return false;
      }
    }
    if (group !== 0) throw malformedMessage(`the group of field ${group} has no end`);
    return true;
  }

  private count(max: RepeatedMax): void {
    this.counts ??= new Map();
    const count = (this.counts.get(max) ?? 0) + 1;
    if (count > max.count) throw invalidArgument(max.refusal);
    this.counts.set(max, count);
  }

  /** Reads a tag or length. A value above 32 bits is rejected instead of truncated. */
  private varint32(end: number, what: string): number {
    const { bytes } = this;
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

  private varint64(messageEnd: number, field: FieldSchema | undefined): void {
    const start = this.at;
    const end = Math.min(messageEnd, start + VARINT_BYTES);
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

function widthOf(type: WireType, number: number): number {
  if (type === WireType.Bit64) return 8;
  if (type === WireType.Bit32) return 4;
  throw malformedMessage(`field ${number} has the invalid wire type ${type}`);
}
