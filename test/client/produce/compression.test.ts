import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.ts';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.ts';
import type { FakeNode } from '../../support/fakes/fake-node.ts';

const EVENT = { namespace: '/a', data: 'text '.repeat(2000) };

async function compresses(client: FlotillaClient, node: FakeNode): Promise<boolean> {
  await client.produce(EVENT);
  return (node.received.at(-1)?.bytes ?? 0) < EVENT.data.length;
}

test('the client compresses only on request', async () => {
  const { nodes } = await cluster(1);
  const [node, client] = [only(nodes), clientOf(nodes, { compression: true })];
  assert.equal(await compresses(client, node), true);
  assert.equal(await compresses(clientOf(nodes), node), false);
});

test('the name of a codec is not a valid value for compression', () => {
  const options = { compression: 'gzip' as never };
  assert.throws(() => new FlotillaClient(options), { code: 'INVALID_ARGUMENT', message: /compression/ });
});
