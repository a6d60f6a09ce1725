import { hash } from 'node:crypto';
import { type Caller, UNNAMED_PRINCIPALS } from '../../base/index.ts';
import { checkIdempotencyKey, type HashedKey, KEY_HASH_BYTES } from '../../event/index.ts';

const UNNAMED: readonly string[] = Object.values(UNNAMED_PRINCIPALS);

/** Validates a caller's idempotency key and returns the form in which it is stored. Each account has separate keys. */
export function hashOfKey({ principal }: Caller, key: unknown, field = 'idempotency_key'): Uint8Array {
  checkIdempotencyKey(key, field);
  return hashOf(principal, key);
}

/**
 * Like {@link hashOfKey}, with the hashes that the other callers without an account would store. They all share
 * one set of keys.
 */
export function hashesOfKey(caller: Caller, key: string): Pick<HashedKey, 'hash' | 'aliases'> {
  const { principal } = caller;
  const others = UNNAMED.includes(principal) ? UNNAMED.filter((each) => each !== principal) : [];
  return { hash: hashOfKey(caller, key), aliases: others.map((other) => hashOf(other, key)) };
}

function hashOf(principal: string, key: string): Uint8Array {
  return hash('sha256', JSON.stringify([principal, key]), 'buffer').subarray(0, KEY_HASH_BYTES);
}
