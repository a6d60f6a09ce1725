import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startTestCluster } from '../../support/in-memory.ts';

test('20 clients that contend for one aggregate need at most four attempts per command', async () => {
  await using cluster = await startTestCluster();
  let attempts = 0;
  const contend = async (): Promise<void> => {
    const counter = cluster.connect().aggregate('/counter', 0, (count) => count + 1);
    for (let command = 0; command < 20; command++)
      await counter.change((count) => {
        attempts++;
        return [{ namespace: '/counter', data: count }];
      });
  };
  await Promise.all(Array.from({ length: 20 }, contend));
  const counts = (await Array.fromAsync(cluster.client.read())).map((event) => event.json());
  assert.deepEqual(counts, [...new Array(400).keys()]);
  assert.ok(attempts <= 4 * 400, `${attempts} attempts`);
});
