import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../../../src/client/index.js';
import { withCluster, withReadyCluster } from '../../support/processes/cluster.js';
import { releaseBuild, releasedClient } from '../compat/release-build.js';
import { aborted, appendJobs, parkedReasons, reaches, startWorker } from './jobs.js';

async function retriesAndParks(client: FlotillaClient): Promise<void> {
  await appendJobs(client, 40);
  const group = client.group('g', { maxDeliveries: 2, backoffMs: 1 });
  const stop = startWorker(group, async (delivery) => {
    await delivery.extend();
    if (Number(delivery.event.text()) + delivery.attempt < 3) throw new Error('failed');
  });
  await reaches(group, { acknowledged: 39, parked: 1, redelivered: 2 });
  assert.deepEqual(Object.keys(await parkedReasons(group)), ['/jobs/0']);
  await stop();
}

test(
  'a worker of ad8c9e0 runs against a current node',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    await using client = new (await releasedClient('ad8c9e0'))({ hosts: cluster.node(1).address });
    await retriesAndParks(client);
  }),
);

test(
  'a current worker retries, parks and times out jobs on a node of ad8c9e0',
  withCluster({ nodes: 1 }, async (cluster) => {
    cluster.node(1).program = [join(await releaseBuild('ad8c9e0'), 'cli/flotilla.cjs')];
    await cluster.start();
    const client = cluster.client();
    await retriesAndParks(client);
    const group = client.group('slow', { glob: '/jobs/*', ackTimeoutMs: 1500 });
    for await (const { event, attempt, signal } of group.deliveries({ prefetch: 9 })) {
      assert.equal(attempt, 1);
      await (event.text() === '6' ? aborted(signal) : sleep(300));
      if (signal.aborted) break;
    }
    await reaches(group, { acknowledged: 6, inFlight: 0, backlogComplete: false });
  }),
);

test(
  'a worker of 0.6.0 stops a cancelled job, and continues',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    await using released = new (await releasedClient('5289e1b'))({ hosts: cluster.node(1).address });
    const client = cluster.client();
    const group = client.group('g');
    const { id } = await client.produce({ namespace: '/a', data: 'long' });
    const outcomes: string[] = [];
    const stop = startWorker(released.group('g'), async (delivery) => {
      if (delivery.event.id !== id) return;
      await aborted(delivery.signal);
      await delivery.respond([{ namespace: '/result' }]).catch(({ code }) => outcomes.push(code));
    });
    await reaches(group, { inFlight: 1 });
    await client.produce({ namespace: '/a' });
    assert.equal(await group.cancel(id), 'cancelled');
    await reaches(group, { acknowledged: 1, backlog: 0, redelivered: 0 });
    await stop();
    assert.deepEqual(outcomes, ['DELIVERY_EXPIRED']);
  }),
);

test(
  'on a node of 0.6.0, a worker with maxRunMs renews its leases with extend',
  withCluster({ nodes: 1 }, async (cluster) => {
    cluster.node(1).program = [join(await releaseBuild('5289e1b'), 'cli/flotilla.cjs')];
    await cluster.start();
    const client = cluster.client();
    await appendJobs(client, 1);
    const group = client.group('g', { ackTimeoutMs: 2000 });
    const stop = startWorker(group, () => sleep(5000), { maxRunMs: 60_000 });
    await reaches(group, { acknowledged: 1, redelivered: 0 });
    await stop();
  }),
);
