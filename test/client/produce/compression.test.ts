import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.js';
import { FlotillaClient } from '../../../src/client/index.js';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.js';
import type { FakeNode } from '../../support/fakes/fake-node.js';
import { until } from '../../support/until.js';

const EVENT = { namespace: '/a', data: 'text '.repeat(2000) };

async function compresses(client: FlotillaClient, node: FakeNode): Promise<boolean> {
  await client.produce(EVENT);
  return (node.received.at(-1)?.bytes ?? 0) < EVENT.data.length;
}

test('the client compresses only on request, and only once version 4 is active', async () => {
  const { nodes } = await cluster(1);
  const [node, client] = [only(nodes), clientOf(nodes, { compression: true })];
  node.activeVersion = 3;
  assert.equal(await compresses(client, node), false);
  node.activeVersion = 4;
  await until('the client notices the new version', () => compresses(client, node));
  assert.equal(await compresses(clientOf(nodes), node), false);
});

test('the client sends uncompressed batches if it cannot determine the cluster version', async () => {
  const { nodes } = await cluster(1);
  only(nodes).activeVersion = 4;
  only(nodes).onListMembers = () => {
    throw new FlotillaError('NOT_READY', 'not yet');
  };
  assert.equal(await compresses(clientOf(nodes, { compression: true }), only(nodes)), false);
});

test('the name of a codec is not a valid value for compression', () => {
  const options = { compression: 'gzip' as never };
  assert.throws(() => new FlotillaClient(options), { code: 'INVALID_ARGUMENT', message: /compression/ });
});
