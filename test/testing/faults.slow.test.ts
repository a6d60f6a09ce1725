import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seededRandom } from '../../src/base/index.ts';
import { createTestCluster } from '../../src/testing/index.ts';
import { textsOf } from '../support/in-memory.ts';
import { scaled } from '../support/scale.ts';

test('clusters in one process share neither data nor time', async () => {
  await using one = await createTestCluster();
  await using other = await createTestCluster();
  await one.client.produce({ namespace: '/a', data: 'mine' });
  await one.advanceTime(3_600_000);
  await one.kill(1);
  assert.deepEqual(await textsOf(other.client.read()), []);
  assert.ok(one.now() - other.now() > 3_000_000);
  assert.deepEqual([one.leader(), other.leader()], [undefined, 1]);
  await one.restart(1);
  assert.deepEqual(await textsOf(one.client.read()), ['mine']);
});

for (const fault of ['kill', 'partition'] as const) {
  test(`a tail and a producer continue after a ${fault} of the leader`, async () => {
    await using cluster = await createTestCluster({ nodes: 3 });
    const { client } = cluster;
    const tail = textsOf(client.tail({ limit: 2 }));
    await client.produce({ namespace: '/a', data: 'before' });
    const old = cluster.leader() ?? 0;
    await (fault === 'kill' ? cluster.kill(old) : cluster.partition([old]));
    assert.notEqual(cluster.leader() ?? old, old);
    await client.produce({ namespace: '/a', data: 'after' });
    assert.deepEqual(await textsOf(client.read()), ['before', 'after']);
    assert.deepEqual(await tail, ['before', 'after']);
  });
}

test('without a majority nothing is acknowledged until the partitions heal', async () => {
  await using cluster = await createTestCluster({ nodes: 3 });
  await Promise.all([cluster.partition([1]), cluster.partition([2])]);
  assert.equal(cluster.leader(), undefined);
  const patient = cluster.client.produce({ namespace: '/patient', data: 'a' });
  await assert.rejects(cluster.connect({ timeoutMs: 100 }).produce({ namespace: '/hasty' }), { name: 'FlotillaError' });
  await cluster.heal();
  assert.equal((await cluster.client.get((await patient).id)).text(), 'a');
});

test('random faults cause no lost or duplicate events', async () => {
  await using cluster = await createTestCluster({ nodes: 5 });
  await cluster.client.createStream('orders', { replicas: 3 });
  const client = cluster.connect({ stream: 'orders', timeoutMs: 600_000 });
  const random = seededRandom(1);
  const actor = (): number => 1 + Math.floor(random() * 5);
  const restart = () => cluster.restart(actor());
  const faults = [
    () => cluster.kill(actor()),
    restart,
    restart,
    () => cluster.partition([actor(), actor()]),
    cluster.heal,
  ];
  const texts = Array.from({ length: scaled(8, 300) }, (_, index) => String(index));
  const receipts: Promise<unknown>[] = [];
  for (const data of texts) {
    receipts.push(client.produce({ namespace: '/a', data }));
    await faults[Math.floor(random() * faults.length)]?.();
  }
  await Promise.all([cluster.heal(), ...[1, 2, 3, 4, 5].map(cluster.restart), ...receipts]);
  assert.deepEqual(await textsOf(client.read({ consistency: 'confirmed' })), texts);
});

test('faults still work after a member is removed', async () => {
  await using cluster = await createTestCluster({ nodes: 4 });
  await cluster.client.removeMember(4);
  await cluster.restart(4);
  await cluster.kill(1);
  assert.ok([2, 3].includes(cluster.leader() ?? 0));
});

test('closing rejects appends that cannot commit, and all later calls', async () => {
  const cluster = await createTestCluster();
  await cluster.kill(1);
  const rejected = assert.rejects(cluster.client.produce({ namespace: '/a' }), { code: 'STORE_CLOSED' });
  await Promise.all([cluster.close(), cluster.close(), rejected]);
  await assert.rejects(cluster.restart(1), { code: 'STORE_CLOSED' });
  assert.throws(() => cluster.connect(), { code: 'STORE_CLOSED' });
});

test('the error for an invalid argument names the argument', async () => {
  const invalid = (call: Promise<unknown>, message: RegExp) =>
    assert.rejects(call, { code: 'INVALID_ARGUMENT', message });
  for (const nodes of [0, 1.5, 10, '3', null]) await invalid(createTestCluster({ nodes } as never), /^nodes: /);
  await invalid(createTestCluster(3 as never), /^options: must be an object/);
  await invalid(createTestCluster({ node: 3 } as never), /"node" is not supported/);
  await invalid(createTestCluster({ flags: { 'http-port': 1 } }), /"http-port" is not supported/);
  await using cluster = await createTestCluster();
  await invalid(cluster.kill(2), /^actorId: 2 /);
  await invalid(cluster.partition(1 as never), /^actorIds: /);
  for (const ms of [-1, Number.NaN, 1 / 0, '1h']) await invalid(cluster.advanceTime(ms as never), /^ms: /);
  assert.throws(() => cluster.connect({ apiKey: 'key' } as never), /apiKey: an in-process client/);
});
