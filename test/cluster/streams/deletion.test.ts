import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withReadyCluster } from '../../support/processes/cluster.ts';

test(
  'with two replicas down, deleting a stream succeeds with five replicas but is in doubt with four',
  withReadyCluster({ nodes: 5 }, async (cluster) => {
    const { actorIds } = await cluster.client().createStream('four', { replicas: 4 });
    await cluster.client().createStream('five', { replicas: 5 });
    for (const actor of actorIds.slice(0, 2)) await cluster.node(actor).kill('SIGKILL');
    const hosts = cluster.running.map(({ address }) => address);
    const client = cluster.client({ hosts });
    await client.streams();
    await cluster.client({ hosts, stream: 'five' }).produce({ namespace: '/a' });

    await client.deleteStream('five');
    // With four replicas, one may have been quarantined. The two unreachable ones would then be a majority of three
    // voters.
    await assert.rejects(client.deleteStream('four'), { code: 'OUTCOME_UNKNOWN', message: /is deleted, but actor/ });
    assert.deepEqual(
      (await client.streams()).map(({ name }) => name),
      ['default'],
    );
  }),
);
