import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { startTestCluster, textsOf } from '../../support/in-memory.ts';
import { retain } from '../derived/fixture.ts';
import { importUsers, release } from './fixture.ts';

const ANN = { tags: { email: 'ann' } };
const BOB = '{"email":"bob"}';

async function parkTwo(client: FlotillaClient, group: string, glob: string): Promise<void> {
  let parked = 0;
  for await (const delivery of client.group(group, { glob }).deliveries()) {
    await delivery.park('no mailbox');
    if (++parked === 2) break;
  }
}

for (const migration of ['never', 'before parking', 'after parking'])
  test(`an erasure by a derived tag finds the parked copy of an expired event, migrated: ${migration}`, async () => {
    await using cluster = await startTestCluster();
    const { client } = cluster;
    const { store } = release(client);
    await importUsers(client, 'ann', 'bob');
    if (migration === 'before parking') await store.migrate();
    await parkTwo(client, 'mail', '/users/**');
    if (migration === 'after parking') await store.migrate();
    await retain(client, 2);
    assert.equal((await store.erase({ ...ANN, where: 'data.email=bob' })).copies, 0);
    for (const dryRun of [true, false]) {
      const { events, copies } = await store.erase(ANN, { dryRun, maxEvents: 0 });
      assert.deepEqual({ events, copies }, { events: 0, copies: 1 });
    }
    assert.deepEqual(await textsOf(client.read({ subtree: '/$parked' })), [BOB]);
  });

test('an erasure by a derived tag finds due copies, and copies of expired copies', async () => {
  for (const [retained, left] of [
    [6, 3],
    [2, 1],
  ]) {
    await using cluster = await startTestCluster();
    const { client } = cluster;
    await client.append(
      ['ann', 'bob'].map((email) => ({ namespace: `/users/${email}/registered`, data: { email }, delayMs: 1 })),
    );
    await parkTwo(client, 'mail', '/users/**');
    await parkTwo(client, 'alerts', '/$parked/mail/**');
    await retain(client, retained);
    await release(client).store.erase(ANN);
    assert.deepEqual(await textsOf(client.read({ subtree: ['/$parked', '/$due'] })), new Array(left).fill(BOB));
  }
});
