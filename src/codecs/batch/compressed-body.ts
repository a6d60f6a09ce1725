import { crc32 } from 'node:zlib';
import { finish, LIMITS, messageOf, type Work } from '../../base/index.ts';
import {
  COMPRESSED_PREFIX_BYTES,
  PLAIN_CHECKSUM_OFFSET,
  PLAIN_LENGTH_OFFSET,
  plainChecksumOf,
} from '../../event/index.ts';
import {
  BODY_VERSION,
  COMPRESSED_VERSION,
  dataColumnIn,
  type PackedBody,
  PLAIN_PREFIX_BYTES,
  SUMMARY_BYTES,
} from './batch-body.ts';
import { binaryHeader, malformed } from './body-cursor.ts';
import { compressingData, type DataBlocks } from './data-blocks.ts';

/** Smaller data is not worth the fixed cost of compression. */
const DATA_BYTES_MIN = 2048;
/** A body stays uncompressed unless it shrinks to this fraction of its size. */
const SHARE_MAX = 7 / 8;

/** Compresses the data column of a plain body. Returns its argument if that would save too little. */
export function compressBody(plain: PackedBody): PackedBody {
  return finish(compressingBody(plain));
}

/** Like {@link compressBody}, but yields periodically. */
export function* compressingBody(plain: PackedBody): Work<PackedBody> {
  const { byteLength } = plain.body;
  if (byteLength < DATA_BYTES_MIN || byteLength > LIMITS.decompressedBodyBytes) return plain;
  const data = dataColumnIn(plain.body);
  const pieces = data.byteLength < DATA_BYTES_MIN ? undefined : yield* compressingData(data, SHARE_MAX);
  if (pieces === undefined) return plain;
  const prefix = Buffer.allocUnsafe(COMPRESSED_PREFIX_BYTES);
  prefix.set([plain.body[0] ?? 0, ...binaryHeader(SUMMARY_BYTES), COMPRESSED_VERSION]);
  prefix.writeUInt32LE(byteLength, PLAIN_LENGTH_OFFSET);
  prefix.writeUInt32LE(plain.checksum, PLAIN_CHECKSUM_OFFSET);
  const [front, back] = columnsAround(plain.body.subarray(PLAIN_PREFIX_BYTES), data);
  const dataHeader = Buffer.from(binaryHeader(pieces.reduce((sum, piece) => sum + piece.byteLength, 0)));
  const body = Buffer.concat([prefix, front, dataHeader, ...pieces, back]);
  return body.byteLength > SHARE_MAX * byteLength ? plain : { body, count: plain.count, checksum: crc32(body) };
}

/** Decompresses one block at a time. Throws INVALID_ARGUMENT unless the result has the declared checksum. */
export function* checkingBlocks({ body, checksum }: PackedBody, blocks: DataBlocks): Work<void> {
  let actual = 0;
  try {
    for (const piece of plainPieces(body, blocks)) {
      actual = crc32(piece, actual);
      yield;
    }
  } catch (error) {
    throw malformed(messageOf(error));
  }
  const declared = plainChecksumOf(body, checksum);
  if (actual !== declared) throw malformed(`its CRC-32 after decompression is ${actual}, but it declares ${declared}`);
}

function* plainPieces(body: Uint8Array, blocks: DataBlocks): Generator<Uint8Array, void, void> {
  const [front, back] = columnsAround(body.subarray(COMPRESSED_PREFIX_BYTES), blocks.column);
  yield Buffer.from([body[0] ?? 0, BODY_VERSION]);
  yield front;
  yield Buffer.from(binaryHeader(blocks.byteLength));
  for (let index = 0; index < blocks.count; index++) yield blocks.decompress(index);
  yield back;
}

/** The bytes before and after the data column, which is a view of `columns`. */
function columnsAround(columns: Uint8Array, data: Uint8Array): [front: Uint8Array, back: Uint8Array] {
  const start = data.byteOffset - columns.byteOffset;
  const front = columns.subarray(0, start - binaryHeader(data.byteLength).length);
  return [front, columns.subarray(start + data.byteLength)];
}
