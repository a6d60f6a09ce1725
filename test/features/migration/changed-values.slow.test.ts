import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { definitionsByGlob } from '../../../src/client/admin/recorded-definitions.ts';
import { callWithRetry } from '../../../src/client/connection/call-with-retry.ts';
import { defineEvents, type FlotillaClient } from '../../../src/client/index.ts';
import { describe } from '../../../src/client/typed/migration/definition-changes.ts';
import { proto } from '../../../src/codecs/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { addresses, importUsers, NEEDED, REGISTERED, release, summaryOf, USER } from './fixture.ts';

/** Stores and migrates one user that a sample of the oldest and newest events does not include. */
async function migrateWithRare(client: FlotillaClient, user: object) {
  const common = addresses(LIMITS.migrationSampleEvents + 1);
  await importUsers(client, ...common, user, ...common);
  for (let run = 0; run < 2; run++) await release(client).store.migrate();
}

const UNSET = { pending: false, removed: false, revision: 0, addedThrough: '', version: 0 };
const lowerCase = ({ email }: { email: string }) => ({ email: email.toLowerCase() });

test('migrate() adds the changed value of a rare event once tagsVersion is raised', async () => {
  await using cluster = await startTestCluster();
  await migrateWithRare(cluster.client, { email: 'Ann' });
  const { store, register } = release(cluster.client, lowerCase, 2);
  await assert.rejects(store.erase({ tags: { email: 'ann' } }), NEEDED);
  assert.deepEqual(summaryOf(await store.migrate()), ['TAG_MISSING email 1']);
  assert.equal(await register('ann'), false);
});

test("validate: 'all' adds the changed value of a rare event without a higher tagsVersion", async () => {
  await using cluster = await startTestCluster();
  await migrateWithRare(cluster.client, { email: 'Ann' });
  const { store } = release(cluster.client, lowerCase);
  assert.deepEqual(summaryOf(await store.migrate({ validate: 'all' })), ['TAG_MISSING email 1']);
});

test('an erasure is refused for an event that was tagged by hand with another value', async () => {
  await using cluster = await startTestCluster();
  const { store } = release(cluster.client, lowerCase);
  await store.migrate();
  await cluster.client.produce({ namespace: '/users/1/registered', data: { email: 'Ann' }, tags: ['email:Ann'] });
  await assert.rejects(store.erase({ tags: { email: 'ann' } }), NEEDED);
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

test('a definition that 0.8.0 has recorded keeps its accepted events and its progress', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const invalidId = await importUsers(client, { email: 7 });
  const { store, register } = release(client);
  const context = Reflect.get(store, 'context');
  const { fingerprints: _, ...fields } = describe(Reflect.get(store, 'catalog').kinds[0]);
  const tag = { name: 'email', completeThrough: invalidId, derivation: 'hash of 0.8.0', ...UNSET };
  const old = { ...fields, fingerprints: ['0.8.0'], tags: [tag], checkedThrough: invalidId, invalidIds: [invalidId] };
  const request = { stream: 'default', incarnation: '', definitions: [{ ...old, sampleIds: [] }] };
  await callWithRetry(context, proto.DefinitionServiceDefinition, 'recordDefinitions', request, {});
  await register('ann');
  const { store: withCoupon } = release(client, ({ email, coupon }) => ({ email, coupon }));
  assert.deepEqual(summaryOf(await withCoupon.migrate({ dryRun: true })), ['TAG_ADDED coupon 0', 'INVALID_EVENTS 1']);
  assert.deepEqual(summaryOf(await store.migrate()), []);
  const [recorded] = (await definitionsByGlob(context)).values();
  assert.deepEqual([recorded?.invalidIds, recorded?.tags[0]?.revision], [[invalidId], 0]);
});
