import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const EVENT = { namespace: '/a' };

/** Appends to each stream while `during` runs, then checks that each has exactly its own events, in order. */
async function keepAppending(
  root: FlotillaClient,
  streams: readonly string[],
  during: (progress: () => Promise<unknown>) => Promise<unknown>,
): Promise<void> {
  const logs = streams.map((stream) => ({ stream, sent: [] as string[] }));
  let isOver = false;
  const writers = logs.map(async ({ stream, sent }) => {
    await using client = root.forStream(stream);
    while (!isOver) {
      const namespaces = [0, 1, 2].map((n) => `/${stream}/${sent.length + n}`);
      await Promise.all(namespaces.map((namespace) => client.produce({ namespace })));
      sent.push(...namespaces);
    }
    const stored: string[] = [];
    for await (const { namespace } of client.read()) stored.push(namespace);
    assert.deepEqual(stored, sent);
  });
  const progress = (): Promise<unknown> => {
    const before = logs.map(({ sent }) => sent.length);
    return until('every stream has grown', () => logs.every(({ sent }, at) => sent.length > (before[at] ?? 0) + 3));
  };
  const faults = progress()
    .then(() => during(progress))
    .finally(() => {
      isOver = true;
    });
  await Promise.all([faults, ...writers]);
}

test(
  'a forbidden, missing or deleted stream does not affect others on the same connections',
  withReadyCluster({ nodes: 1, isSecure: true }, async (cluster) => {
    const { ca, identity } = cluster.key;
    const admin = cluster.client({ ca, identity });
    await Promise.all(['busy', 'deleted', 'forbidden'].map((name) => admin.createStream(name)));
    const permission = {
      actions: ['append', 'read'],
      streams: ['busy', 'deleted', 'missing', 'default'],
    } as const;
    const root = cluster.client({ ca, apiKey: (await admin.access.createKey('app', [permission])).secret });
    await using forbidden = root.forStream('forbidden');
    await using missing = root.forStream('missing');
    await using deleted = root.forStream('deleted');
    await keepAppending(root, ['busy'], async (progress) => {
      await assert.rejects(forbidden.produce(EVENT), { code: 'PERMISSION_DENIED' });
      await assert.rejects(forbidden.read().next(), { code: 'PERMISSION_DENIED' });
      await assert.rejects(missing.produce(EVENT), { code: 'NOT_FOUND' });
      const data = randomBytes(900 * 1024);
      const receipts = await Promise.all([1, 2, 3, 4].map(() => deleted.produce({ namespace: '/large', data })));
      for (const { id } of receipts) assert.ok(data.equals((await deleted.get(id)).data));
      await assert.rejects(deleted.append([EVENT], { expectNone: '/large' }), { code: 'CONDITION_FAILED' });
      await admin.deleteStream('deleted');
      await assert.rejects(deleted.produce(EVENT), { code: 'NOT_FOUND' });
      await progress();
    });
    await root.produce(EVENT);
    await admin.access.revokeKey('app');
    await assert.rejects(root.produce(EVENT), { code: 'UNAUTHENTICATED' });
  }),
);

test(
  'streams that share connections survive a paused, a stopped and a killed node',
  withReadyCluster({ nodes: 3 }, async (cluster) => {
    const root = cluster.client();
    const streams = ['a', 'b', 'c', 'd'];
    for (const name of streams) await root.createStream(name);
    const [host = 0] = (await root.createStream('lone', { replicas: 1 })).actorIds;
    await using lone = root.forStream('lone');
    await lone.produce(EVENT);
    await keepAppending(root, streams, async (progress) => {
      cluster.node(host).pause();
      const waiting = lone.produce(EVENT);
      await progress();
      cluster.node(host).resume();
      assert.equal((await lone.get((await waiting).id)).counter, 2);
      await cluster.node(1).kill('SIGTERM');
      await progress();
      cluster.node(1).start();
      await cluster.ready();
      await cluster.node(2).kill();
      await progress();
    });
  }),
);
