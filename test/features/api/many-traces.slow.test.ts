import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { RawCaller } from '../../support/clients/raw-call.ts';
import { Cluster } from '../../support/processes/cluster.ts';

test('a client that does not retry gets a response to each of 1,000 concurrent traces', async (context) => {
  // A trace waits for a majority, so many are open at the same time.
  const cluster = await Cluster.plan({ isEmbedded: true, nodes: 3 });
  context.after(() => cluster.close());
  await cluster.start();
  const client = cluster.client();
  const { id } = await client.produce({ namespace: '/order' });
  await client.produce({ namespace: '/invoice', parentId: id });

  const caller = new RawCaller(cluster.node(1));
  context.after(() => caller.close());
  const request = proto.TraceRequest.encode({
    stream: '',
    id,
    depth: 0,
    limit: 0,
    up: false,
    incarnation: '',
  }).finish();
  const outcomes = await Promise.all(Array.from({ length: 1000 }, () => caller.call('TraceService/Trace', request)));
  const distinct = new Set(outcomes.map(({ status, responses }) => `${status} with ${responses} responses`));
  assert.deepEqual([...distinct], ['OK with 2 responses']);
});
