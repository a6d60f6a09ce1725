import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.js';
import { defineEvents } from '../../../src/client/index.js';
import { startTestCluster } from '../../support/in-memory.js';
import { toArray } from '../../support/to-array.js';
import { captureWarnings } from '../../support/warnings.js';
import { addresses, importUsers, NEEDED, REGISTERED, release, UNTAGGED, USER } from './fixture.js';

const INVALID = { email: 'ann', coupon: 7 };

test('a rule warns of a stored event whose tag cannot be derived', async (context) => {
  await using cluster = await startTestCluster();
  const warnings = captureWarnings(context);
  await cluster.client.produce({ namespace: '/users/9/registered', data: INVALID, tags: ['email:cy'] });
  const id = await importUsers(cluster.client, INVALID);
  await release(cluster.client).register('ann');
  assert.equal(warnings.length, 1);
  assert.match(warnings.join(), new RegExp(`${id}.*coupon.*migrate\\(\\)`));
});

for (const isAccepted of [false, true])
  test(`an erasure warns of an invalid event without the tag, accepted: ${isAccepted}`, async (context) => {
    await using cluster = await startTestCluster();
    const warnings = captureWarnings(context);
    const id = await importUsers(cluster.client, 'ann', INVALID);
    const { store } = release(cluster.client);
    if (isAccepted) await store.migrate({ accept: ['INVALID_EVENTS'] });
    await store.erase({ tags: { email: 'bob' } }, { dryRun: true });
    assert.match(warnings.join(), new RegExp(`^an erasure .*${id}`));
    await store.erase({ ids: [id] });
    await store.migrate();
    assert.equal((await store.erase({ tags: { email: 'ann' } })).events, 1);
  });

test('migrate() names the projections that have passed an event that they now select', async (context) => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const warnings = captureWarnings(context);
  await importUsers(client, 'ann');
  const filters = {
    outdated: { anyOf: [{ tags: ['email:ann'] }] },
    'other-value': { tags: ['email:bob'] },
    'other-kind': { tags: ['email:ann'], glob: '/orders/*' },
    'had-it': { anyOf: [{ tags: ['email:ann'] }, { glob: '/users/**' }] },
  };
  await client.produce({ namespace: '/orders/1', tags: ['email:ann', 'email:bob'] });
  for (const [name, filter] of Object.entries(filters)) {
    const stop = new AbortController();
    await client.projection(name, filter).run(() => stop.abort(), { signal: stop.signal });
  }
  await client.projection('not-started', filters.outdated).create();
  await release(client).store.migrate();
  assert.equal(warnings.length, 1);
  assert.match(warnings.join(), /projection "outdated".*rebuild/);
});

test('migrate() points out a template that may have been renamed', async () => {
  await using cluster = await startTestCluster();
  await cluster.client.typed(UNTAGGED).migrate();
  const added = defineEvents({ '/users/{user}/joined': {}, '/orders/{id}/placed': {} });
  const renamed = await cluster.client.typed(added).migrate({ dryRun: true });
  const extended = await cluster.client.typed(added.merge(UNTAGGED)).migrate({ dryRun: true });
  assert.deepEqual(
    [...renamed.changes, ...extended.changes].map(({ message }) => message.includes('/users/{id}/registered')),
    [true, false, false, false],
  );
});

test('a key that is reused for another tag in the same namespace does not pass as a retry', async (context) => {
  await using cluster = await startTestCluster();
  const warnings = captureWarnings(context);
  const post = (account: string, amount: number, idempotencyKey: string) => {
    const tags = [`account:${account}`];
    const entries = cluster.client.aggregate({ tags }, 0, (count) => count + 1);
    return entries.change(() => [{ namespace: '/ledger', tags, data: { amount } }], { idempotencyKey });
  };
  await post('bob', 1, 'opening');
  await post('ann', -5, 'request');
  assert.equal((await post('ann', -5, 'request'))?.isDuplicate, true);
  await assert.rejects(post('bob', 5, 'request'), { code: 'SEQUENCE_REUSED' });
  await assert.rejects(post('bob', -5, 'request'), { code: 'SEQUENCE_REUSED' });
  assert.deepEqual(warnings, []);
});

for (const [kind, readsAgain] of [
  ['typed', false],
  ['plain', false],
  ['typed', true],
])
  test(`a ${kind} condition warns if its tag was added after the read, read again: ${readsAgain}`, async (context) => {
    await using cluster = await startTestCluster();
    const [{ client }, warnings] = [cluster, captureWarnings(context)];
    const after = await importUsers(client, 'ann', 'bob');
    const [{ store }, query] = [release(client), { tags: ['email:ann'] }];
    assert.deepEqual(await toArray(client.read(query)), []);
    await store.migrate();
    if (readsAgain) await toArray(store.read(query));
    await client.erase({ tags: ['email:cy'] });
    await (kind === 'typed' ? store : client).append([store.event(REGISTERED, { id: 9 }, { email: 'ann' })], {
      expectNone: query,
      after,
    });
    await client.close();
    assert.match(warnings.join(), readsAgain ? /^$/ : /^migrate\(\) added .*expectNone/);
  });

for (const isAccepted of [false, true])
  test(`an erasure covers invalid events whose raw data gives the tag, accepted: ${isAccepted}`, async (context) => {
    await using cluster = await startTestCluster();
    captureWarnings(context);
    const { store } = release(cluster.client);
    await store.produce(store.event(REGISTERED, { id: 1 }, { email: 'ann' }));
    const kept = await importUsers(cluster.client, ...new Array(20).fill(INVALID), { ...INVALID, email: 'bob' });
    if (isAccepted) await store.migrate({ accept: ['INVALID_EVENTS'] });
    const ann = { tags: { email: 'ann' } };
    assert.equal((await store.erase(ann, { dryRun: true })).events, 21);
    for (const maxEvents of [1, 20])
      await assert.rejects(store.erase(ann, { maxEvents }), { reason: 'TOO_MANY_EVENTS', message: /21 events/ });
    assert.equal((await store.erase(ann, { maxEvents: 21 })).events, 21);
    assert.deepEqual(
      (await toArray(cluster.client.read())).map(({ id }) => id),
      [kept],
    );
  });

test('an erasure by a parameter covers an invalid event, or is refused if the tags function fails', async (context) => {
  await using cluster = await startTestCluster();
  captureWarnings(context);
  const id = await importUsers(cluster.client, { email: '', coupon: 7 }, {});
  const store = cluster.client.typed(
    defineEvents({ [REGISTERED]: { data: USER, tags: (e) => ({ user: e.params.id, email: e.data.email.trim() }) } }),
  );
  assert.equal((await store.erase({ tags: { user: 0 } })).events, 1);
  await assert.rejects(store.erase({ tags: { user: 1 } }), { ...NEEDED, message: new RegExp(id) });
});

test('an erasure covers an invalid event that the recorded definition had no room to list', async (context) => {
  await using cluster = await startTestCluster();
  const [{ client }, warnings] = [cluster, captureWarnings(context)];
  const listed = new Array(LIMITS.definitionSamples).fill({ ...INVALID, email: 'bob' });
  const valid = addresses(LIMITS.migrationSampleEvents + 1);
  await importUsers(client, ...listed, ...valid, INVALID, ...valid);
  const { store } = release(client);
  await store.migrate({ accept: ['INVALID_EVENTS'] });
  await store.erase({ tags: { email: 'bob' } });
  await store.migrate();
  assert.equal((await store.erase({ tags: { email: 'ann' } }, { dryRun: true })).events, 1);

  warnings.length = 0;
  await client.erase({ tags: ['other:ann'] });
  assert.equal(warnings.length, 0);
  await client.erase({ tags: ['email:ann'] });
  assert.match(warnings.join(), /by the tag "email" may miss .*typed client/);
});

test('a gap that opens after a migration has closed the last one is reported again', async (context) => {
  await using cluster = await startTestCluster();
  const [{ client }, warnings] = [cluster, captureWarnings(context)];
  const { store, isTaken } = release(client);
  for (const email of ['ann', 'bob']) {
    const id = await importUsers(client, email);
    await isTaken(email).read();
    await release(client).isTaken(email).read();
    assert.match(warnings.splice(0).join('\n'), new RegExp(`^[^\n]*${id}.*migrate\\(\\)[^\n]*$`));
    await store.migrate();
  }
});
