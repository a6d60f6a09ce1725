/** Tests that the shared test clusters vary their ids, and that the public test kit does not. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../src/client/index.ts';
import { createTestCluster } from '../../src/testing/index.ts';
import { withTestCluster } from '../support/in-memory.ts';
import { withEmbeddedCluster } from '../support/processes/cluster.ts';
import { backupFixture } from './backup/fixture.ts';

const PLAIN = ['1.1', '2.1', '3.1'];
const VARIED = ['1.702', '1000000000000002.703', '1000000000000003.701'];

async function appendedIds(client: FlotillaClient): Promise<string[]> {
  const append = async () => (await client.produce({ namespace: '/a' })).id;
  const ids = [await append(), await append(), await append()];
  const events = await Array.fromAsync(client.read());
  assert.deepEqual(
    events.map(({ id }) => id),
    ids,
  );
  return events.map(({ counter, actor }) => `${counter}.${actor}`);
}

async function assertVaried(client: FlotillaClient): Promise<void> {
  assert.deepEqual(await appendedIds(client), VARIED);
  assert.ok(!(await client.createStream('other')).actorIds.includes(1));
  await using other = client.forStream('other');
  assert.deepEqual(await appendedIds(other), VARIED);
}

for (const nodes of [1, 3]) {
  test(
    `an in-memory cluster of ${nodes} has several actors and a gap`,
    withTestCluster({ nodes }, ({ client }) => assertVaried(client)),
  );
  test(
    `an embedded cluster of ${nodes} has several actors and a gap`,
    withEmbeddedCluster({ nodes }, (cluster) => assertVaried(cluster.client())),
  );
}

test('a store with backups has several actors and a gap', async (context) => {
  await assertVaried((await backupFixture(context).open()).client);
});

test('a test can opt out of varied ids', async (context) => {
  const options = { nodes: 1, pristine: 'this tests the option' };
  await withTestCluster(options, async ({ client }) => assert.deepEqual(await appendedIds(client), PLAIN))();
  await withEmbeddedCluster(options, async (cluster) => assert.deepEqual(await appendedIds(cluster.client()), PLAIN))(
    context,
  );
});

test('the public test kit has plain ids', async () => {
  await using cluster = await createTestCluster();
  assert.deepEqual(await appendedIds(cluster.client), PLAIN);
});
