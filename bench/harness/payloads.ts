import { randomBytes } from 'node:crypto';
import type { EventInput } from '../../src/client/index.ts';
import { times } from './load.ts';

export const REPEATED = Buffer.alloc(128, 65);
/** The number of 128-byte events in an encoded batch of about 64 KiB. */
export const BATCH_EVENTS = 480;

/** Larger than any batch or compression window. */
const POOL_BYTES = 8 * 1024 * 1024;

/** Returns a function that yields the items in turn, without end. */
export function cycle<Item>(items: readonly Item[]): () => Item {
  let next = 0;
  return () => items[next++ % items.length] as Item;
}

/** Returns a function that yields incompressible payloads without allocating. */
export function randomPayloads(bytes: number): () => Buffer {
  const pool = randomBytes(Math.max(POOL_BYTES, bytes));
  return cycle(times(Math.floor(pool.length / bytes), (at) => pool.subarray(at * bytes, (at + 1) * bytes)));
}

/** Returns a function that yields events for ten namespaces in turn. */
export function plainEvents(payload: () => Buffer = () => REPEATED): () => EventInput {
  const namespace = cycle(times(10, (at) => `/s/a/${at}`));
  return () => ({ namespace: namespace(), data: payload() });
}
