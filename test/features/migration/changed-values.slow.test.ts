import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { LIMITS } from '../../../src/base/index.ts';
import { defineEvents, type FlotillaClient } from '../../../src/client/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { addresses, importUsers, NEEDED, REGISTERED, release, summaryOf, USER } from './fixture.ts';

/** Stores and migrates one user that a sample of the oldest and newest events does not include. */
async function migrateWithRare(client: FlotillaClient, user: object, tagsOf?: Parameters<typeof release>[1]) {
  const common = addresses(LIMITS.migrationSampleEvents + 1);
  await importUsers(client, ...common, user, ...common);
  for (let run = 0; run < 2; run++) await release(client, tagsOf).store.migrate();
}

test('migrate() adds the tag that a changed schema derives for a rare event', async () => {
  await using cluster = await startTestCluster();
  await migrateWithRare(cluster.client, { email: 'Ann' });
  const data = USER.extend({ email: z.string().toLowerCase() });
  const store = cluster.client.typed(defineEvents({ [REGISTERED]: { data, tags: (e) => ({ email: e.data.email }) } }));
  assert.deepEqual(summaryOf(await store.migrate()), ['TAG_MISSING email 1']);
});

test('migrate() adds the tag that a changed branch derives for a rare event', async () => {
  await using cluster = await startTestCluster();
  const guest = { email: 'ann', coupon: 'guest' };
  await migrateWithRare(cluster.client, guest, ({ email, coupon }) => ({
    email: coupon === 'guest' ? undefined : email,
  }));
  assert.deepEqual(summaryOf(await release(cluster.client).store.migrate()), ['TAG_MISSING email 1']);
});

test('migrate() adds the tag that a new upcast derives for a rare event', async () => {
  await using cluster = await startTestCluster();
  await migrateWithRare(cluster.client, { email: 'ann+shop' });
  const store = cluster.client.typed(
    defineEvents({
      [REGISTERED]: {
        version: 2,
        data: USER,
        upcast: [({ email }: { email: string }) => ({ email: email.replace('+shop', '') })],
        tags: ({ data }) => ({ email: data.email }),
      },
    }),
  );
  await assert.rejects(store.erase({ tags: { email: 'ann' } }), NEEDED);
  assert.deepEqual(summaryOf(await store.migrate()), ['VERSION_CHANGED', 'TAG_MISSING email 1']);
  assert.deepEqual(summaryOf(await store.migrate({ onProgress: () => assert.fail('it scanned') })), []);
});

test('a new version needs no scan if its tags come from parameters', async () => {
  await using cluster = await startTestCluster();
  await importUsers(cluster.client, 'ann');
  const first = defineEvents({ [REGISTERED]: { data: USER, tags: ({ params }) => ({ user: params.id }) } });
  const second = defineEvents({
    [REGISTERED]: {
      version: 2,
      data: USER,
      upcast: [(old: { email: string }) => old],
      tags: ({ params }) => ({ user: params.id }),
    },
  });
  await cluster.client.typed(first).migrate();
  await cluster.client.typed(second).migrate({ onProgress: () => assert.fail('it scanned') });
});
