/** Tests long-absent and drained members in clusters of real nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { waitForBalancedReplicas } from '../../support/clients/balanced-replicas.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, readThrough } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const STREAMS = 8;
/** The number of streams that have producers. */
const WRITTEN = 3;

test(
  "an absent member's streams are re-replicated without loss, and rebalanced when it returns",
  withReadyCluster({ nodes: 4, args: ['--replace-after', '2s'] }, async (cluster) => {
    const client = cluster.client();
    const names = Array.from({ length: STREAMS }, (_, n) => `stream-${n}`);
    for (const name of names) await client.createStream(name);
    const written = names.slice(0, WRITTEN);
    const producers = written.map((name) => {
      const there = cluster.client({ stream: name });
      return new RecordedProducers((event) => there.produce(event), { workers: 1, isPaced: true, name });
    });
    const allProgress = async (): Promise<void> => {
      await Promise.all(producers.map((producer) => producer.progress(10)));
    };
    await allProgress();
    const gone = cluster.node(2);
    const isAway = async (): Promise<boolean | undefined> =>
      (await client.status()).find(({ actorId }) => actorId === gone.actor)?.away;
    assert.equal(await isAway(), false);
    await gone.kill('SIGKILL');
    await until('the member is marked as away', isAway);
    await waitForBalancedReplicas(cluster, client);
    for (const { name, actorIds } of await client.streams())
      if (name !== 'default') assert.deepEqual(actorIds, [1, 3, 4], name);
    await allProgress();

    gone.start();
    await until('the member is back', async () => (await isAway()) === false);
    await waitForBalancedReplicas(cluster, client);
    await allProgress();
    await Promise.all(producers.map((producer) => producer.stop()));
    const streams = await client.streams();
    for (const [position, name] of written.entries())
      for (const actor of streams.find((stream) => stream.name === name)?.actorIds ?? assert.fail(name)) {
        const connection = cluster.node(actor).connect();
        const dump = await readThrough(connection, { stream: name, consistency: proto.Consistency.CONFIRMED });
        connection.close();
        producers[position]?.verify(dump);
      }
    assert.equal(streams.filter(({ actorIds }) => actorIds.includes(gone.actor)).length, 1 + (3 * STREAMS) / 4);

    for (const { name, actorIds } of streams)
      if (name !== 'default' && actorIds.includes(gone.actor)) await client.deleteStream(name);
    const planned = await cluster.command(gone, ['cluster', 'balance', '--dry-run', '--json']);
    const moves = JSON.parse(planned.stdout);
    assert.deepEqual(
      moves.map(({ to }: { to: number[] }) => to),
      [[gone.actor]],
      planned.stderr,
    );
    assert.deepEqual(await client.balanceStreams(), moves);
    await waitForBalancedReplicas(cluster, client);
    const even = await cluster.command(gone, ['cluster', 'balance']);
    assert.equal(even.stdout, 'nothing to move: the cluster is balanced\n', even.stderr);
  }),
);

test(
  'a drained member stays drained across a restart, and the last possible leader cannot be drained',
  withReadyCluster({}, async (cluster) => {
    const client = cluster.client();
    for (const name of ['a', 'b', 'c', 'd', 'e']) await client.createStream(name);
    const [actor = 0, ...others] = (await client.createStream('alone', { replicas: 1 })).actorIds;
    assert.deepEqual(others, []);
    const drained = cluster.node(actor);
    await until(
      'the member leads',
      async () => (await client.transferLeadership(actor).catch(() => undefined)) === actor,
    );
    const producers = new RecordedProducers((event) => client.produce(event), { workers: 2, isPaced: true });
    await producers.progress(10);

    const { code, stdout, stderr } = await drain(cluster, drained);
    assert.deepEqual([code, stdout], [0, `actor ${drained.actor} is drained\n`], stderr);
    assert.match(stderr, /it still leads these streams, because no other member can: alone\n/);
    const row = await drained.status();
    assert.deepEqual([row?.ledStreams, row?.drained], [1, true]);
    assert.match((await cluster.command(drained, ['cluster', 'status'])).stdout, / yes +drained\n/);
    await producers.progress(10);

    const [second, third] = cluster.nodes.filter((node) => node !== drained);
    assert.ok(second !== undefined && third !== undefined);
    assert.equal((await drain(cluster, second)).code, 0);
    const refused = await drain(cluster, third);
    assert.equal(refused.code, 1);
    assert.match(
      refused.stderr,
      /error: without actor \d no member could lead: .*Nothing was changed \(QUORUM_AT_RISK\)\n$/,
    );
    assert.match((await cluster.command(third, ['cluster', 'transfer', String(second.actor)])).stderr, /is drained/);
    assert.equal((await drain(cluster, second, '--end')).stdout, `actor ${second.actor} may lead again\n`);

    await drained.kill('SIGTERM');
    drained.start();
    await cluster.ready();
    assert.equal((await drained.status())?.drained, true);
    assert.equal((await drain(cluster, drained, '--end')).code, 0);
    await until('the member leads its share', async () => ((await drained.status())?.ledStreams ?? 0) > 1);
    await producers.stop();
    producers.verify(await cluster.equalDumps());
    assert.equal(producers.refused.size, 0, 'a leadership transfer rejects no write');
  }),
);

async function drain(cluster: Cluster, { actor }: ClusterNode, ...options: string[]) {
  const asked = cluster.running.find((node) => node.actor !== actor) ?? assert.fail();
  return await cluster.command(asked, ['cluster', 'drain', String(actor), ...options]);
}
