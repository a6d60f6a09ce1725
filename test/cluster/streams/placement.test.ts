/** Tests stream placement on real nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { waitForBalancedReplicas } from '../../support/clients/balanced-replicas.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

test(
  'if replica counts are equal, a new stream goes to the member that stores the fewest bytes',
  withTestCluster({ nodes: 3 }, async ({ client, connect }) => {
    const event = { namespace: '/large', data: Buffer.alloc(2 ** 18, 'x') };
    for (const stream of ['a', 'b', 'c']) {
      const { actorIds } = await client.createStream(stream, { replicas: 1 });
      const producer = connect({ stream });
      if (!actorIds.includes(FIRST_ACTOR + 2)) for (let count = 0; count < 8; count++) await producer.produce(event);
    }
    const goesToThree = async (): Promise<boolean> => {
      const { actorIds } = await client.createStream('next', { replicas: 1 });
      await client.deleteStream('next');
      return actorIds.includes(FIRST_ACTOR + 2);
    };
    await until('the leader has the new sizes and chooses node 3', goesToThree, { everyMs: 500, timeoutMs: 20_000 });
    assert.deepEqual(await client.balanceStreams(), [], 'size differences cause no moves');
  }),
);

test(
  'a member that does not report its size is not preferred, and does not block stream creation',
  withReadyCluster({}, async (cluster) => {
    const client = cluster.client({ hosts: cluster.node(2).address });
    // Node 1 would normally win the tie. It must not be the cluster leader when it is paused.
    await client.drainMember(1);
    await client.endDrain(1);
    cluster.node(1).pause();
    const { actorIds } = await client.createStream('orders', { replicas: 1 });
    assert.notDeepEqual(actorIds, [1]);
  }),
);

/** Creates three single-replica streams on nodes 1 and 2. Node 3 leads none, so `balance` would move one to it. */
async function createStreamsExceptOnThree(cluster: Cluster): Promise<FlotillaClient> {
  const client = cluster.client({ hosts: cluster.node(1).address });
  await client.drainMember(3);
  for (const stream of ['a', 'b', 'c']) await client.createStream(stream, { replicas: 1 });
  await client.endDrain(3);
  return client;
}

async function killThree(cluster: Cluster, client: FlotillaClient): Promise<void> {
  await cluster.node(3).kill('SIGKILL');
  await until('node 3 is unreachable', async () => (await client.status()).some(({ reachable }) => !reachable));
}

test(
  'a member that died before a stream moved to it can be removed',
  withReadyCluster({}, async (cluster) => {
    const client = await createStreamsExceptOnThree(cluster);
    cluster.node(3).pause();
    const [{ stream } = assert.fail('nothing moves')] = await client.balanceStreams();
    await killThree(cluster, client);
    assert.deepEqual(await client.removeMember(3), [1, 2]);
    await cluster.client({ stream }).produce({ namespace: '/after' });
  }),
);

test(
  "a member that died after a stream's only replica moved to it cannot be removed",
  withReadyCluster({}, async (cluster) => {
    const client = await createStreamsExceptOnThree(cluster);
    await client.balanceStreams();
    await waitForBalancedReplicas(cluster, client);
    await killThree(cluster, client);
    await assert.rejects(client.removeMember(3), { code: 'QUORUM_AT_RISK', message: /may still need actor 3/ });
  }),
);
