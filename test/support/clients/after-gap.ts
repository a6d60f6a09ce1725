import assert from 'node:assert/strict';
import type { FlotillaClient, Receipt } from '../../../src/client/index.ts';

/** Asserts that this is the first append since a restore or recovery, which kept the events up to `lastCounter`. */
export async function assertAfterGap(client: FlotillaClient, { eventId }: Receipt, lastCounter: number): Promise<void> {
  const parent = (await client.stream()).ancestors?.at(-1);
  assert.deepEqual([parent?.lastCounter, parent?.nextCounter], [lastCounter, eventId.counter]);
  assert.ok(eventId.counter > lastCounter + 1);
}
