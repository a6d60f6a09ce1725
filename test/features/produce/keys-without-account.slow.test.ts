/** An embedded store's clients, anonymous callers and holders of the cluster key share their idempotency keys. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient, Receipt } from '../../../src/client/index.ts';
import { open } from '../../../src/node/index.ts';
import { textsOf } from '../../support/in-memory.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { versionIsActive } from '../erasure/fixture.ts';

const pay = (client: FlotillaClient, idempotencyKey: string, data = idempotencyKey): Promise<Receipt> =>
  client.append([{ namespace: '/payments', data }], { idempotencyKey });

async function assertUsed(client: FlotillaClient, key: string, { id }: Receipt): Promise<void> {
  const retry = await pay(client, key);
  assert.deepEqual([retry.isDuplicate, retry.id, (await client.findReceipt(key))?.id], [true, id, id]);
  await assert.rejects(pay(client, key, 'other'), { reason: 'IDEMPOTENCY_KEY_REUSED' });
}

test(
  'a key stays used when a store becomes a server, a secured server and a store again, but not for an API key',
  withCluster({ nodes: 1, isEmbedded: true }, async (cluster) => {
    const [node = assert.fail()] = cluster.nodes;
    const options = { dataDir: cluster.dataDir, actorId: node.actor };
    await using first = await open(options);
    const embedded = await pay(first.client, 'embedded');
    await first.close();

    await cluster.start();
    await assertUsed(cluster.client(), 'embedded', embedded);
    const anonymous = await pay(cluster.client(), 'anonymous');
    await node.close();

    await using second = await open(options);
    await assertUsed(second.client, 'anonymous', anonymous);
    await second.close();

    const key = cluster.newKey('cluster.key');
    node.keys = [key];
    await cluster.start();
    const holder = cluster.client({ ca: key.ca, identity: key.identity });
    await assertUsed(holder, 'embedded', embedded);
    await assertUsed(holder, 'anonymous', anonymous);
    const { secret } = await holder.access.createKey('shop', [{ actions: ['append'] }]);
    await pay(cluster.client({ ca: key.ca, apiKey: secret }), 'embedded', 'named');
    assert.deepEqual(await textsOf(holder.read()), ['embedded', 'anonymous', 'named']);
  }),
);

test(
  'of concurrent appends with one key, in process and over the network through every member, one is stored',
  withCluster({ nodes: 2 }, async (cluster) => {
    const { dataDir, nodes } = cluster;
    const stores = await Promise.all(
      nodes.map(({ actor, port, peers }) => open({ dataDir, actorId: actor, port, peers })),
    );
    try {
      const local = stores.map((store) => store.connect({ followLeader: false }));
      const remote = nodes.map(({ address }) => cluster.client({ hosts: address, followLeader: false }));
      for (const client of remote) await versionIsActive(client);
      for (const client of [...local, ...remote]) await pay(client, 'connected');
      const pairs = local.flatMap((one) => remote.map((other) => [one, other]));
      for (const [at, pair] of pairs.entries()) await Promise.all(pair.map((client) => pay(client, String(at))));
      assert.deepEqual(await textsOf(cluster.client().read()), ['connected', '0', '1', '2', '3']);
    } finally {
      await Promise.all(stores.map((store) => store.close()));
    }
  }),
);
