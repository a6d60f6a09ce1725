import {
  type ActorId,
  actorId,
  type Counter,
  counter,
  invalidArgument,
  LIMITS,
  type LogIndex,
  uint32At,
  uint64At,
  viewOf,
} from '../base/index.ts';
import { BATCH_HEADER_BYTES, KEY_FLAG } from './batch-header.ts';

/*
 * An idempotency key is stored as a part of an events record, directly before its batch. The part has a batch header
 * with KEY_FLAG, no events, and the batch's actor and first counter. It does not depend on the batch's body, which an
 * erasure may rewrite. Its own body is little-endian:
 *
 *     offset  size
 *          0     1  format, 1
 *          1    16  hash of the account and the key
 *         17     4  number of events in the batch
 *         21     4  digest of the events
 *
 * A unique call that finds an unfinished job appends no batch. From version 9, its key is stored alone, with 0 events:
 *
 *         25     8  counter of that job
 *         33     2  actor of that job
 */
const KEY_FORMAT = 1;
export const KEY_HASH_BYTES = 16;
const COUNT_OFFSET = 1 + KEY_HASH_BYTES;
const DIGEST_OFFSET = COUNT_OFFSET + 4;
export const KEY_BODY_BYTES = DIGEST_OFFSET + 4;
const JOB_ACTOR_OFFSET = KEY_BODY_BYTES + 8;
export const JOB_KEY_BODY_BYTES = JOB_ACTOR_OFFSET + 2;

/** The idempotency key of an append. */
export interface HashedKey {
  /** The first bytes of the SHA-256 of the account and the key. */
  readonly hash: Uint8Array;
  /** Other hashes under which the same key may be stored. */
  readonly aliases?: readonly Uint8Array[] | undefined;
  /**
   * A log index that precedes the first attempt, if the caller reported that attempt's age. The append then fails if
   * the stream may have forgotten the attempt.
   */
  readonly bornAfter?: LogIndex | undefined;
  /** The producer's replacement for the digest of the events. */
  readonly digest?: number | undefined;
}

/** The hashes to look up, in order of precedence. Releases before 0.5.0 may have stored a batch under each. */
export function hashesOf({ hash, aliases = [] }: HashedKey): Uint8Array[] {
  return [hash, ...aliases];
}

/** The batch that used a key. */
export interface KeyedBatch {
  readonly firstCounter: Counter;
  readonly actor: ActorId;
  readonly count: number;
  /** Identifies the events as the producer sent them. */
  readonly digest: number;
}

export interface StoredKey extends KeyedBatch {
  readonly hash: Uint8Array;
  /** Set if the key has no batch, and names the job of an earlier record. */
  readonly isAlone?: true;
}

/** Throws INVALID_ARGUMENT. */
export function checkIdempotencyKey(key: unknown, field: string): asserts key is string {
  if (typeof key !== 'string' || key === '' || key.length > LIMITS.idempotencyKeyLength)
    throw invalidArgument(`${field}: must have 1 to ${LIMITS.idempotencyKeyLength} characters`);
  // UTF-8 would turn different lone surrogates into the same character, and so different keys into one.
  if (/\p{Surrogate}/u.test(key)) throw invalidArgument(`${field}: must not contain a lone surrogate`);
}

/** The first 53 bits of a hash. Before cluster version 5, an HTTP key is stored as the producer with this id. */
export function producerIdOf(hash: Uint8Array): number {
  return (uint32At(hash, 4) % 2 ** 21) * 2 ** 32 + uint32At(hash, 0) || 1;
}

export function encodeKeyBody(
  { hash, count, digest }: Pick<StoredKey, 'hash' | 'count' | 'digest'>,
  job?: Pick<KeyedBatch, 'firstCounter' | 'actor'>,
): Uint8Array {
  const body = new Uint8Array(job === undefined ? KEY_BODY_BYTES : JOB_KEY_BODY_BYTES);
  const view = viewOf(body);
  body[0] = KEY_FORMAT;
  body.set(hash, 1);
  view.setUint32(COUNT_OFFSET, count, true);
  view.setUint32(DIGEST_OFFSET, digest, true);
  if (job === undefined) return body;
  view.setBigUint64(KEY_BODY_BYTES, BigInt(job.firstCounter), true);
  view.setUint16(JOB_ACTOR_OFFSET, job.actor, true);
  return body;
}

/** The idempotency keys in the payload of an events record. */
export function keysIn(payload: Uint8Array): StoredKey[] {
  const keys: StoredKey[] = [];
  for (let offset = 0; offset + BATCH_HEADER_BYTES <= payload.length;) {
    const bodyAt = offset + BATCH_HEADER_BYTES;
    if (payload[offset + 1] === KEY_FLAG)
      keys.push({
        hash: payload.subarray(bodyAt + 1, bodyAt + COUNT_OFFSET),
        firstCounter: counter(uint64At(payload, offset + 8)),
        actor: actorId(uint32At(payload, offset) >>> 16),
        count: uint32At(payload, bodyAt + COUNT_OFFSET),
        digest: uint32At(payload, bodyAt + DIGEST_OFFSET),
        ...(uint32At(payload, offset + 44) === JOB_KEY_BODY_BYTES && jobAt(payload, bodyAt)),
      });
    offset = bodyAt + uint32At(payload, offset + 44);
  }
  return keys;
}

function jobAt(payload: Uint8Array, bodyAt: number): Omit<StoredKey, 'hash' | 'digest'> {
  const actor = actorId(viewOf(payload).getUint16(bodyAt + JOB_ACTOR_OFFSET, true));
  return { firstCounter: counter(uint64At(payload, bodyAt + KEY_BODY_BYTES)), actor, count: 1, isAlone: true };
}

/** The hashes of the idempotency keys in a record of any kind. */
export function idempotencyKeysIn(record: { readonly kind: string; readonly payload: Uint8Array }): Uint8Array[] {
  const { kind, payload } = record;
  const hashes: Uint8Array[] = [];
  for (let offset = 0; kind === 'events' && offset + BATCH_HEADER_BYTES <= payload.length;) {
    const bodyAt = offset + BATCH_HEADER_BYTES;
    if (payload[offset + 1] === KEY_FLAG) hashes.push(payload.subarray(bodyAt + 1, bodyAt + COUNT_OFFSET));
    offset = bodyAt + uint32At(payload, offset + 44);
  }
  return hashes;
}
