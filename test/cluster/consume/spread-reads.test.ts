import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient, ReadOptions } from '../../../src/client/index.ts';
import { textsOf } from '../../support/in-memory.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const IN_FLIGHT = 48;

/** The number of events that each node has sent to readers. */
async function eventsSent(cluster: Cluster): Promise<number[]> {
  const texts = await Promise.all(cluster.nodes.map(async (node) => (await node.http('/metrics'))?.text ?? ''));
  return texts.map((text) => Number(/^flotilla_events_out_total\S* (\d+)/m.exec(text)?.[1] ?? 0));
}

/** Appends to many aggregates at once, and checks that a read right after each append includes it. */
async function writeAndRead(
  client: FlotillaClient,
  round: number,
  consistency: ReadOptions['consistency'],
): Promise<void> {
  const check = async (at: number): Promise<void> => {
    const subtree = `/accounts/${consistency}-${round}-${at}`;
    await client.append([{ namespace: `${subtree}/opened`, data: 'own' }]);
    const options: ReadOptions = {
      subtree,
      consistency,
      onStarted: ({ confirmed }) => assert.equal(confirmed, consistency !== 'local'),
    };
    assert.deepEqual(await textsOf(client.read(options)), ['own']);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, (_, at) => check(at)));
}

test(
  "many concurrent reads use all replicas, include the client's own writes, and survive the loss of a replica",
  withReadyCluster({ nodes: 3 }, async (cluster) => {
    const client = cluster.client();
    let round = 0;
    for (const consistency of ['local', 'confirmed', undefined] as const) {
      const before = await eventsSent(cluster);
      await until(`every node serves reads with consistency ${consistency}`, async () => {
        await writeAndRead(client, round++, consistency);
        return (await eventsSent(cluster)).every((sent, at) => sent > (before[at] ?? 0));
      });
    }
    const [follower] = await cluster.followers();
    assert.ok(follower !== undefined);
    await follower.kill();
    for (const consistency of ['local', undefined] as const) await writeAndRead(client, round++, consistency);
  }),
);
