import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { waitForBalancedReplicas } from '../../support/clients/balanced-replicas.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { readThrough } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

test(
  'streams move to joining nodes and off a leaving one without loss, under load and node kills',
  withCluster({ nodes: 5 }, async (cluster, context) => {
    const [one, two, three, ...joining] = cluster.nodes;
    assert.ok(one !== undefined && two !== undefined && three !== undefined);
    const founders = [one, two, three];
    for (const node of founders) node.peers = founders.map(({ address }) => address);
    for (const node of joining) node.peers = [one.address];
    for (const node of founders) node.start();
    await cluster.ready();
    const client = cluster.client();
    const names = Array.from({ length: 8 }, (_, n) => `stream-${n}`);
    for (const name of names) await client.createStream(name);
    const producers = names.map((name) => {
      const there = cluster.client({ stream: name });
      return new RecordedProducers((event) => there.produce(event), { workers: 1, isPaced: true, name });
    });
    const allProgress = async (): Promise<void> => {
      await Promise.all(producers.map((producer) => producer.progress(20)));
    };
    await allProgress();
    for (const node of joining) {
      node.start();
      for (const killed of [two, three]) {
        await allProgress();
        await killed.kill('SIGKILL');
        killed.start();
      }
      await cluster.ready();
    }
    await waitForBalancedReplicas(cluster, client);
    await client
      .removeMember(2)
      .catch((error: unknown) =>
        assert.match(String(error), /OUTCOME_UNKNOWN|removal of actor \d+ is still in progress/),
      );
    await allProgress();
    await three.kill('SIGKILL');
    three.start();
    await until('the member has left', async () => {
      const status = await client.status().catch(() => []);
      return status.length > 0 && !status.some(({ actorId }) => actorId === 2);
    });
    await two.kill('SIGKILL');
    await cluster.ready();
    await allProgress();
    await waitForBalancedReplicas(cluster, client);
    await Promise.all(producers.map((producer) => producer.stop()));
    for (const [position, name] of names.entries()) {
      const { actorIds } = (await client.streams()).find((stream) => stream.name === name) ?? assert.fail(name);
      for (const actor of actorIds) {
        const connection = cluster.node(actor).connect();
        const dump = await readThrough(connection, { stream: name, consistency: proto.Consistency.CONFIRMED });
        connection.close();
        producers[position]?.verify(dump);
      }
    }
    const refused = producers.reduce((sum, producer) => sum + producer.refused.size + producer.unknown.size, 0);
    context.diagnostic(`${refused} events were rejected or have an unknown outcome`);
    assert.equal(refused, 0);
  }),
);
