import { asciiText, uint32At } from '../base/index.ts';
import { BATCH_HEADER_BYTES } from './batch-header.ts';

/**
 * The namespace of a blank: a placeholder that keeps the position of an erased event in its batch. No read returns a
 * blank.
 */
export const ERASED_NAMESPACE = '/$erased';

/** The flag of a batch without events that ends a purged record. Its body is a JSON array of {@link OriginalDigest}. */
export const DIGESTS_FLAG = 128;

/** The length and CRC-32 that the plain body of a stamped batch had before it was purged. */
export type OriginalDigest = readonly [baseCounter: number, bodyLength: number, bodyChecksum: number];

/** Returns undefined if no event in this events record was ever purged. */
export function originalDigestsIn(payload: Uint8Array): OriginalDigest[] | undefined {
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.byteLength;) {
    const bodyAt = offset + BATCH_HEADER_BYTES;
    const end = bodyAt + uint32At(payload, offset + 44);
    const isDigests = payload[offset + 1] === DIGESTS_FLAG && uint32At(payload, offset + 4) === 0;
    if (isDigests) return JSON.parse(asciiText(payload.subarray(bodyAt, end)));
    offset = end;
  }
  return undefined;
}
