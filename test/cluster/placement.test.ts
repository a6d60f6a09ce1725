/** Where real nodes put streams. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withReadyCluster } from '../support/cluster.js';
import { until } from '../support/until.js';

test(
  'among members with equally many replicas a new stream goes to the one that stores least',
  withReadyCluster({}, async (cluster) => {
    const client = cluster.client();
    const event = { namespace: '/large', data: Buffer.alloc(2 ** 18, 'x') };
    for (const stream of ['a', 'b', 'c']) {
      const { actorIds } = await client.createStream(stream, { replicas: 1 });
      const producer = cluster.client({ stream });
      if (!actorIds.includes(3)) for (let count = 0; count < 8; count++) await producer.produce(event);
    }
    const goesToThree = async (): Promise<boolean> => {
      const { actorIds } = await client.createStream('next', { replicas: 1 });
      await client.deleteStream('next');
      return actorIds.includes(3);
    };
    await until('the leader has new figures, and chooses node 3', goesToThree, { everyMs: 500, timeoutMs: 20_000 });
    assert.deepEqual(await client.balanceStreams(), [], 'bytes move nothing');
  }),
);

test(
  'a member that does not tell what it stores holds up no new stream, and comes last among its equals',
  withReadyCluster({}, async (cluster, context) => {
    const client = cluster.client({ hosts: cluster.node(2).address });
    // Node 1 would be the first among equals. It must not lead the cluster when it stands still.
    await client.drainMember(1);
    await client.endDrain(1);
    cluster.node(1).pause();
    const beganMs = performance.now();
    const { actorIds } = await client.createStream('orders', { replicas: 1 });
    const tookMs = performance.now() - beganMs;
    context.diagnostic(`the stream was made in ${Math.round(tookMs)} ms`);
    assert.notDeepEqual(actorIds, [1]);
    assert.ok(tookMs < 1500, `${tookMs} ms`);
  }),
);
