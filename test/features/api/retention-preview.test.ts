import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { idAt } from '../../support/ids.ts';
import { withTestCluster } from '../../support/in-memory.ts';

const MINUTE = 60_000;
const DRY = { dryRun: true } as const;

async function fill(client: FlotillaClient, count: number): Promise<void> {
  for (let at = 0; at < count; at++) await client.produce({ namespace: '/a', data: 'x'.repeat(1000) });
}

for (const [limits, deletedEvents] of [
  [{ maxEvents: 7 }, 3],
  [{ maxBytes: 2600 }, 8],
  [{ maxAgeMs: 10 * MINUTE }, 4],
  [{ maxEvents: 5, maxAgeMs: 10 * MINUTE, maxBytes: null }, 5],
  [{ maxEvents: 10 }, 0],
] as const)
  test(
    `a dry run of ${JSON.stringify(limits)} changes nothing, and predicts the real change`,
    withTestCluster({}, async ({ client, advanceTime }) => {
      await fill(client, 4);
      await advanceTime(20 * MINUTE);
      await fill(client, 6);
      const { settings } = await client.stream();
      const retainedEvents = 10 - deletedEvents;
      assert.deepEqual(await client.setStream({ ...limits, deadLetters: true }, DRY), {
        deletedEvents,
        firstDeletedId: deletedEvents === 0 ? null : await idAt(client, 1),
        lastDeletedId: deletedEvents === 0 ? null : await idAt(client, deletedEvents),
        deferredEvents: 0,
        lostJobs: [],
        retainedEvents,
      });
      await advanceTime(2000);
      const after = await client.stream();
      assert.deepEqual([after.events, after.settings], [10, settings]);
      await client.setStream(limits, { dryRun: false });
      await advanceTime(2000);
      assert.equal((await client.stream()).events, retainedEvents);
    }),
  );

test(
  'a dry run counts the events that a scheduled event holds back, but only for a limit that changes',
  withTestCluster({}, async ({ client, advanceTime }) => {
    await fill(client, 2);
    await client.produce({ namespace: '/later', delayMs: 60 * MINUTE });
    await fill(client, 4);
    const countsOf = async (maxEvents: number): Promise<unknown[]> => {
      const { firstDeletedId, deletedEvents, deferredEvents } = await client.setStream({ maxEvents }, DRY);
      return [firstDeletedId, deletedEvents, deferredEvents];
    };
    assert.deepEqual(await countsOf(2), [await idAt(client, 1), 5, 3]);
    await client.setStream({ maxEvents: 2 });
    await advanceTime(2000);
    assert.deepEqual(await countsOf(2), [null, 0, 0]);
    assert.deepEqual(await countsOf(1), [await idAt(client, 3), 4, 4]);
  }),
);

test(
  'a malformed dry run is refused instead of applied',
  withTestCluster({}, async ({ client }) => {
    for (const [changes, options] of [
      [{}, { dryRun: 'true' }],
      [{}, { dryrun: true }],
      [{}, { preview: true }],
      [DRY, {}],
      [{ schemas: { '/a': { type: 'nonsense' } } }, DRY],
    ])
      await assert.rejects(client.setStream({ maxEvents: 1, ...changes }, options as never), {
        code: 'INVALID_ARGUMENT',
      });
    assert.equal((await client.stream()).settings.maxEvents, null);
  }),
);
