import { createHash } from 'node:crypto';
import type { Caller } from '../../base/index.js';
import { checkIdempotencyKey, KEY_HASH_BYTES } from '../../event/index.js';

/** Validates a caller's idempotency key and returns the form in which it is stored. Each account has separate keys. */
export function hashOfKey({ principal }: Caller, key: unknown, field = 'idempotency_key'): Uint8Array {
  checkIdempotencyKey(key, field);
  return createHash('sha256')
    .update(JSON.stringify([principal, key]))
    .digest()
    .subarray(0, KEY_HASH_BYTES);
}
