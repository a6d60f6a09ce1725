import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startTestCluster } from '../../support/in-memory.ts';
import { importUsers, NEEDED, REGISTERED, release, summaryOf, tagsIn, UNTAGGED } from './fixture.ts';

test('a new tag stops commands until migrate() has added it to the stored events', async () => {
  await using cluster = await startTestCluster();
  const { client, connect } = cluster;
  assert.deepEqual(summaryOf(await client.typed(UNTAGGED).migrate()), ['DEFINITION_ADDED']);
  const lastId = await importUsers(client, 'ann', 'bob');
  const [deployer, writer] = [release(client).store, release(connect())];
  assert.deepEqual(summaryOf(await deployer.migrate({ dryRun: true })), ['TAG_ADDED email 2']);
  await Promise.all(['ann', 'bob', 'ann'].map((each) => assert.rejects(writer.register(each), NEEDED)));
  await assert.rejects(
    writer.store.change({ ann: writer.isTaken('ann') }, () => []),
    NEEDED,
  );
  assert.deepEqual(await tagsIn(client), ['', '']);
  assert.deepEqual(summaryOf(await deployer.migrate()), ['TAG_ADDED email 2']);
  assert.deepEqual(await client.definitions(), [
    {
      template: REGISTERED,
      version: 1,
      compatibleSince: 1,
      type: 'users.registered',
      orderBy: '/users/{id}',
      tags: [{ name: 'email', completeThrough: lastId, pending: false, removed: false }],
    },
  ]);
  assert.deepEqual([await writer.register('ann'), await writer.register('cy')], [false, true]);
});
