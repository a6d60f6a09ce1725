import { randomBytes } from 'node:crypto';

/** Larger than any batch or compression window. */
const POOL_BYTES = 8 * 1024 * 1024;

/** Returns a function that yields incompressible payloads without allocating. */
export function randomPayloads(bytes) {
  const pool = randomBytes(POOL_BYTES);
  const payloads = Array.from({ length: Math.floor(POOL_BYTES / bytes) }, (_, n) =>
    pool.subarray(n * bytes, (n + 1) * bytes),
  );
  let next = 0;
  return () => payloads[next++ % payloads.length];
}
