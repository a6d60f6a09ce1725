import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

const STREAMS = Number(process.env['STREAMS'] ?? scaled(15, 40));

async function metricsOf(node: ClusterNode) {
  const lines = (await node.http('/metrics'))?.text.split('\n') ?? [];
  const read = (name: string): number => Number(lines.find((line) => line.startsWith(`${name} `))?.split(' ')[1]);
  return {
    quiesced: read('flotilla_raft_quiesced_groups'),
    led: read('flotilla_streams{role="leader"}'),
    leaderless: read('flotilla_streams_without_leader'),
  };
}

/** Waits until every running node has `streams` streams plus Raft group 0, all quiesced and with a leader. */
async function allQuiesced(cluster: Cluster, streams: number): Promise<number[]> {
  let stats: Awaited<ReturnType<typeof metricsOf>>[] = [];
  await until(
    'every group has a leader and has quiesced',
    async () => {
      stats = await Promise.all(cluster.running.map(metricsOf));
      const areLed = stats.reduce((sum, { led }) => sum + led, 0) === streams;
      return areLed && stats.every(({ quiesced, leaderless }) => quiesced === streams + 1 && leaderless === 0);
    },
    { timeoutMs: 60_000, state: () => JSON.stringify(stats) },
  );
  return stats.map(({ led }) => led);
}

async function textsOf(client: FlotillaClient, consistency: 'local' | 'confirmed'): Promise<string[]> {
  const texts: string[] = [];
  for await (const event of client.read({ consistency })) texts.push(event.text());
  return texts;
}

test(
  `${STREAMS} streams on three nodes elect leaders, accept writes, quiesce, and replace lost leaders`,
  withReadyCluster({}, async (cluster) => {
    const admin = cluster.client();
    const names = Array.from({ length: STREAMS }, (_, at) => `s${at}`);
    const produce = async (stream: string, node: ClusterNode, data: string): Promise<void> => {
      const client = cluster.client({ hosts: node.address, followLeader: false, stream });
      await client.produce({ namespace: '/a', data });
      await client.close();
    };
    for (const name of names) {
      await admin.createStream(name);
      await Promise.all(cluster.nodes.map((node) => produce(name, node, name)));
    }
    const led = await allQuiesced(cluster, STREAMS + 1);
    const lost = cluster.node(led.indexOf(Math.max(...led)) + 1);
    await lost.kill('SIGKILL');
    // No writes happen here, so the followers must detect the lost leader without any traffic.
    await allQuiesced(cluster, STREAMS + 1);
    const [survivor] = cluster.running;
    assert.ok(survivor !== undefined);
    for (const name of names) await produce(name, survivor, 'after the loss');
    lost.start();
    await cluster.ready();
    await allQuiesced(cluster, STREAMS + 1);
    for (const stream of names) {
      const texts = await textsOf(cluster.client({ hosts: lost.address, stream }), 'local');
      assert.deepEqual(texts, [stream, stream, stream, 'after the loss']);
    }
  }),
);

test(
  'a quiesced leader that hangs for an election timeout is replaced and serves no stale read',
  withReadyCluster({}, async (cluster) => {
    await cluster.client().produce({ namespace: '/a', data: 'before' });
    await allQuiesced(cluster, 1);
    const paused = await cluster.leader();
    const others = cluster.nodes.filter((node) => node !== paused);
    paused.pause();
    await until('another node leads', async () =>
      (await Promise.all(others.map(metricsOf))).some(({ led }) => led > 0),
    );
    await cluster
      .client({ hosts: others.map(({ address }) => address) })
      .produce({ namespace: '/a', data: 'meanwhile' });
    paused.resume();
    assert.deepEqual(await textsOf(cluster.client({ hosts: paused.address }), 'confirmed'), ['before', 'meanwhile']);
    await allQuiesced(cluster, 1);
  }),
);
