import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fill, startConsumers } from '../../support/clients/billing-consumers.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

test(
  'a response is appended exactly once, however often its event is delivered',
  withReadyCluster({}, async (cluster) => {
    await fill(cluster, 300);
    let failures = 0;
    const group = startConsumers(cluster, 3, { glob: '/orders/*', backoffMs: 10 }, async (delivery) => {
      if (Math.random() < 0.2) {
        failures++;
        throw new Error('not now');
      }
      await delivery.respond([{ namespace: '/invoices', data: delivery.event.text() }]);
    });
    const client = cluster.client();
    await until('half of the events have a response', async () => (await countOf(cluster, '/invoices')) > 150);
    await (await cluster.leader()).kill('SIGKILL');
    await until('all events have a response', async () => (await countOf(cluster, '/invoices')) >= 300);
    await group.stop();
    assert.ok(failures > 0);
    const parents = new Set<string | undefined>();
    for await (const { parentId } of client.read({ glob: '/invoices' })) parents.add(parentId);
    assert.equal(parents.size, 300);
    assert.equal(await countOf(cluster, '/invoices'), 300, 'no response is duplicated');
  }),
);

async function countOf(cluster: Cluster, glob: string): Promise<number> {
  let count = 0;
  for await (const events of cluster.client().readBatches({ glob })) count += events.length;
  return count;
}
