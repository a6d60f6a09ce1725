import { crc32 } from 'node:zlib';
import { assert } from '../../base/index.js';
import { type RecordKind, traitsOf } from '../../machine/index.js';
import { CHECKSUM_OFFSET, type LogRecord, RECORD_HEADER_BYTES } from './record.js';

const PADDING_BYTES = 4;
const CRC_POLYNOMIAL = 0xedb88320;

/**
 * Encodes a record as another kind, whose decoder must ignore trailing bytes. The payload gains the four bytes that
 * leave the checksum unchanged, so later records still follow it, and a backup can resume after it.
 */
export function withKind(record: LogRecord, kind: RecordKind): Uint8Array {
  assert(record.purgedBy === undefined, 'a purged record must end with its trailer');
  const end = record.bytes.byteLength;
  const bytes = Buffer.concat([record.bytes], end + PADDING_BYTES);
  bytes.writeUInt8(traitsOf(kind).code, 1);
  bytes.writeUInt32LE(bytes.byteLength - RECORD_HEADER_BYTES, 4);
  const unpadded = crc32(bytes.subarray(RECORD_HEADER_BYTES, end), crc32(bytes.subarray(0, CHECKSUM_OFFSET)));
  bytes.writeInt32LE(paddingBetween(unpadded, record.checksum), end);
  return bytes;
}

/** CRC-32 XORs a word into its register and shifts 32 times. Undoing the shifts from the result gives that word. */
function paddingBetween(checksum: number, wanted: number): number {
  let register = ~wanted;
  for (let bit = 0; bit < 32; bit++) register = register < 0 ? ((register ^ CRC_POLYNOMIAL) << 1) | 1 : register << 1;
  return register ^ ~checksum;
}
