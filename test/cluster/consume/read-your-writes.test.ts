import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { append, newEvent, readThrough } from '../../support/processes/cluster-node.ts';
import { scaled } from '../../support/scale.ts';

const pristine = 'the test checks that the counters have no gap';
const ROUNDS = scaled(10, 100);

test(
  'a write through any node is immediately visible on all nodes, and to a local read on that node',
  withEmbeddedCluster({ pristine }, async (cluster, context) => {
    const clients = cluster.nodes.map((node) => node.connect());
    // Concurrent writes make the followers' commit indexes lag behind the leader's by varying amounts.
    const library = cluster.client();
    const others = new RecordedProducers((event) => library.produce(event), { workers: 4, name: 'others' });
    try {
      let reads = 0;
      let startAfter = '';
      for (let round = 0; round < ROUNDS; round++) {
        for (const [at, producer] of clients.entries()) {
          const { firstId } = await append(producer, [
            newEvent({ namespace: '/mine', data: Buffer.from(`${round} ${at}`) }),
          ]);
          const everywhere = clients.map((reader) => readThrough(reader, { glob: '/mine', startAfter }));
          const here = readThrough(producer, { glob: '/mine', startAfter, consistency: proto.Consistency.LOCAL });
          for (const [node, events] of (await Promise.all([...everywhere, here])).entries()) {
            const where = node === clients.length ? `by node ${at + 1} itself` : `at node ${node + 1}`;
            assert.equal(events.at(-1)?.id, firstId, `produced through node ${at + 1}, read ${where}`);
            reads++;
          }
          startAfter = firstId;
        }
      }
      context.diagnostic(`${reads} reads during ${others.acknowledged.size} concurrent writes`);
    } finally {
      await others.stop();
      for (const client of clients) client.close();
    }
    others.verify(await cluster.equalDumps());
  }),
);
