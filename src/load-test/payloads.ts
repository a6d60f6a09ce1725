import { randomBytes } from 'node:crypto';

/** Larger than any event and than a compressor's window. */
const NOISE_BYTES = 24 * 1024 * 1024;

let noise: Buffer | undefined;

/** Random ASCII text. It is a slice of one buffer, because generating each payload would slow down the client. */
export function randomPayload(bytes: number): Buffer {
  noise ??= Buffer.from(randomBytes((NOISE_BYTES * 3) / 4).toString('base64url'), 'latin1');
  const start = randomBelow(noise.length - bytes);
  return noise.subarray(start, start + bytes);
}

export function randomBelow(limit: number): number {
  return Math.floor(Math.random() * limit);
}
