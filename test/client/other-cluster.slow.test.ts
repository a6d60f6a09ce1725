import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clientOf, cluster, code } from '../support/fakes/fake-cluster.ts';

test('a client whose hosts belong to two clusters uses only the first cluster it contacts', async () => {
  const [ours, theirs] = [await cluster(1), await cluster(1)];
  const [own, foreign] = [...ours.nodes, ...theirs.nodes];
  assert.ok(own !== undefined && foreign !== undefined);
  foreign.clusterId = 'd'.repeat(32);
  const client = clientOf([own, foreign], { connectTimeoutMs: 500 });
  const receipt = await client.produce({ namespace: '/a', data: '1' });
  const { port } = own;
  await own.kill();
  // This event may be sent before the client notices that its node is down.
  await client.produce({ namespace: '/a', data: 'lost' }).catch(() => undefined);
  await assert.rejects(client.produce({ namespace: '/a', data: '2' }), code('FOREIGN_NODE'));
  await assert.rejects(client.get(receipt.id), code('FOREIGN_NODE'));
  await assert.rejects(client.read().next(), code('FOREIGN_NODE'));
  await assert.rejects(client.status(), code('FOREIGN_NODE'));
  await assert.rejects(client.removeMember(1), code('FOREIGN_NODE'));
  assert.deepEqual(theirs.log.texts(), []);
  await own.start(port);
  assert.equal((await client.produce({ namespace: '/a', data: '3' })).eventId.counter, 2);
});

test('a tail fails instead of waiting forever when a restored cluster takes over its addresses', async () => {
  const { nodes } = await cluster(3);
  const client = clientOf(nodes, { connectTimeoutMs: 500 });
  await client.produce({ namespace: '/a', data: '1' });
  const tail = client.read({ tail: true });
  await tail.next();
  const ended = assert.rejects(tail.next(), code('FOREIGN_NODE'));
  const ports = nodes.map(({ port }) => port);
  await Promise.all(nodes.map((node) => node.kill()));
  for (const [at, node] of nodes.slice(0, 2).entries()) {
    node.clusterId = 'd'.repeat(32);
    await node.start(ports[at]);
  }
  await ended;
});
