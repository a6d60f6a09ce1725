import assert from 'node:assert/strict';
import { test } from 'node:test';
import { present } from '../../../src/base/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

test(
  "a client's consumers can together respond with more than the request budget of a connection",
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    await client.produce({ namespace: '/job' });
    const data = Buffer.alloc(1024 * 1024);
    const events = Array.from({ length: 12 }, () => ({ namespace: '/result', data }));
    const loops = ['a', 'b', 'c'].map((name) =>
      client.group(name, { glob: '/job' }).deliveries()[Symbol.asyncIterator](),
    );
    try {
      const steps = await Promise.all(loops.map((loop) => loop.next()));
      const receipts = await Promise.all(
        steps.map(({ value }) => present(value || undefined, 'a job').respond(events)),
      );
      assert.deepEqual(
        receipts.map(({ count }) => count),
        [12, 12, 12],
      );
    } finally {
      await Promise.all(loops.map((loop) => loop.return?.()));
    }
  }),
);
