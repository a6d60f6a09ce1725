import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { readThrough } from '../../support/processes/cluster-node.ts';
import { getOverTls, type TestKey } from '../../support/processes/secure-cluster.ts';
import { until } from '../../support/until.ts';

test('the cluster key can be rotated while producers are writing', async (context) => {
  const cluster = await Cluster.plan({ isSecure: true });
  context.after(() => cluster.close());
  await cluster.start();
  const before = cluster.key;
  const after = cluster.newKey('new.key');
  const ca = before.ca + after.ca;
  const admin = cluster.client({ ca, identity: before.identity });
  const { secret: apiKey } = await admin.access.createKey('writer', [{ actions: ['append', 'read'] }]);
  const client = cluster.client({ ca, apiKey });
  const producers = new RecordedProducers((event) => client.produce(event), {
    workers: 4,
    isPaced: true,
    name: 'writer',
  });
  const restartWith = async (...keys: readonly TestKey[]): Promise<void> => {
    for (const node of cluster.nodes) {
      assert.deepEqual(await node.kill('SIGTERM'), { code: 0, signal: null });
      node.keys = keys;
      await cluster.start();
      await producers.progress(20);
    }
  };
  await restartWith(before, after);
  await restartWith(after, before);
  await restartWith(after);
  await producers.stop();
  assert.deepEqual([...producers.refused, ...producers.unknown], []);
  producers.verifyOwn(await readThrough(cluster.node(1).connect(), { glob: '/writer' }));
  await assert.rejects(cluster.client({ ca, identity: before.identity, timeoutMs: 2_000 }).status(), {
    code: 'UNAUTHENTICATED',
  });
});

const WRITER = [{ actions: ['append', 'read'] }] as const;

async function statusWith(cluster: Cluster, actor: number, credential: string): Promise<number> {
  const url = `https://127.0.0.1:${cluster.node(actor).port + 1000}/v1/streams/default/events?limit=1`;
  return (await getOverTls(url, [cluster.key.ca], { authorization: `Bearer ${credential}` })).status;
}

test(
  'an API key can be rotated under load, and the old secret expires along with its tokens and tails',
  withReadyCluster({ isSecure: true }, async (cluster) => {
    const { ca, identity, path } = cluster.key;
    const { access } = cluster.client({ ca, identity });
    const everywhere = async (status: number, credential: string): Promise<void> => {
      for (const { actor } of cluster.nodes)
        await until(
          `node ${actor} returns ${status}`,
          async () => (await statusWith(cluster, actor, credential)) === status,
        );
    };
    const { secret: first } = await access.createKey('shop', WRITER);
    await everywhere(200, first);
    let client = cluster.client({ ca, apiKey: first });
    const { token } = await client.access.createToken();
    const producers = new RecordedProducers((event) => client.produce(event), { workers: 4, isPaced: true });
    await producers.progress(20);
    // Simulates a rotation whose response was lost.
    await access.rotateKey('shop');
    const rotation = await cluster.command(cluster.node(2), ['key', 'rotate', 'shop', '--cluster-key', path]);
    const second = rotation.stdout.trim();
    for (const credential of [second, first, token]) await everywhere(200, credential);
    await producers.progress(20);
    client = cluster.client({ ca, apiKey: second });
    await producers.progress(20);
    await producers.stop();
    assert.deepEqual([...producers.refused, ...producers.unknown], []);
    producers.verify(await cluster.equalDumps());

    const tail = client.tail({ last: 1 });
    await tail.next();
    const third = await access.rotateKey('shop', { overlapMs: 1500 });
    await assert.rejects(tail.next(), { code: 'UNAUTHENTICATED' });
    for (const credential of [first, token, second]) await everywhere(401, credential);
    await everywhere(200, third);
    assert.deepEqual((await access.key('SHOP')).permissions, [{ ...WRITER[0], streams: [], namespaces: [] }]);
    await assert.rejects(access.rotateKey('none'), { code: 'NOT_FOUND' });
    await assert.rejects(access.user('shop'), { code: 'NOT_FOUND' });
  }),
);

test(
  'a node that missed the creation of an API key returns 503 instead of 401 until it catches up',
  withReadyCluster({ isSecure: true }, async (cluster) => {
    const { ca, identity } = cluster.key;
    const away = cluster.node(3);
    await away.kill('SIGTERM');
    const { secret } = await cluster.client({ ca, identity }).access.createKey('shop', WRITER);
    await Promise.all(cluster.running.map((node) => node.kill()));
    away.start();
    await until('the node responds', () => away.http('/livez'));
    assert.equal(await statusWith(cluster, 3, secret), 503);
    await cluster.start();
    await until('the node accepts the key', async () => (await statusWith(cluster, 3, secret)) === 200);
    await until('the node rejects an unknown key', async () => (await statusWith(cluster, 3, 'wrong')) === 401);
  }),
);
