import { uint32At } from '../base/index.ts';
import { BATCH_HEADER_BYTES, type BatchHeader, readBatchHeader } from './batch-header.ts';
import { DIGESTS_FLAG, originalDigestsIn } from './erased.ts';

/*
 * A compressed body starts with the length and CRC-32 of the uncompressed body. Their positions are fixed, so that
 * memory budgets and deduplication need no decoding. See docs/internals/formats.md.
 */
export const PLAIN_LENGTH_OFFSET = 4;
export const PLAIN_CHECKSUM_OFFSET = 8;
export const COMPRESSED_PREFIX_BYTES = 12;
/**
 * The MessagePack header of a short binary, which identifies a compressed body. A plain body has its version number at
 * this position.
 */
const BINARY = 0xc4;

/** Offsets in a batch header. */
const COUNT_OFFSET = 4;
const PRODUCER_OFFSET = 24;
const BODY_LENGTH_OFFSET = 44;

export function isCompressed(body: Uint8Array): boolean {
  return body[1] === BINARY && body.byteLength >= COMPRESSED_PREFIX_BYTES;
}

/** The length of a body after decompression. */
export function plainLengthOf(body: Uint8Array): number {
  return isCompressed(body) ? uint32At(body, PLAIN_LENGTH_OFFSET) : body.byteLength;
}

/** The CRC-32 of a body after decompression. `checksum` is the CRC-32 of the stored body. */
export function plainChecksumOf(body: Uint8Array, checksum: number): number {
  return isCompressed(body) ? uint32At(body, PLAIN_CHECKSUM_OFFSET) : checksum;
}

/** The bytes that compression saves in an events record. It is positive if any batch is compressed. */
export function savedBytesIn(payload: Uint8Array): number {
  let saved = 0;
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.byteLength;) {
    const bodyAt = offset + BATCH_HEADER_BYTES;
    const length = uint32At(payload, offset + BODY_LENGTH_OFFSET);
    if (payload[bodyAt + 1] === BINARY && uint32At(payload, offset + COUNT_OFFSET) > 0)
      saved += uint32At(payload, bodyAt + PLAIN_LENGTH_OFFSET) - length;
    offset = bodyAt + length;
  }
  return saved;
}

/**
 * The headers of the stamped batches in an events record, with the length and checksum of their plain bodies. A retry
 * is therefore recognized whether or not it is compressed.
 */
export function stampedBatches(payload: Uint8Array): BatchHeader[] {
  const found: BatchHeader[] = [];
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.byteLength;) {
    const producerAt = offset + PRODUCER_OFFSET;
    const isStamped = uint32At(payload, producerAt) !== 0 || uint32At(payload, producerAt + 4) !== 0;
    const header = isStamped ? readBatchHeader(payload, offset) : undefined;
    if (header !== undefined) found.push(plainHeaderOf(header, payload, offset + BATCH_HEADER_BYTES));
    else if (payload[offset + 1] === DIGESTS_FLAG) return withOriginalDigests(found, payload);
    offset += BATCH_HEADER_BYTES + uint32At(payload, offset + BODY_LENGTH_OFFSET);
  }
  return found;
}

function withOriginalDigests(headers: readonly BatchHeader[], payload: Uint8Array): BatchHeader[] {
  const digests = new Map(originalDigestsIn(payload)?.map((digest) => [digest[0], digest]));
  return headers.map((header) => {
    const digest = header.count === 0 ? undefined : digests.get(header.baseCounter);
    return digest === undefined ? header : { ...header, bodyLength: digest[1], bodyChecksum: digest[2] };
  });
}

function plainHeaderOf(header: BatchHeader, payload: Uint8Array, bodyAt: number): BatchHeader {
  if (payload[bodyAt + 1] !== BINARY) return header;
  const body = payload.subarray(bodyAt, bodyAt + header.bodyLength);
  return { ...header, bodyLength: plainLengthOf(body), bodyChecksum: plainChecksumOf(body, header.bodyChecksum) };
}
