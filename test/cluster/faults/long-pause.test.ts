import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { append, newEvent } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

/** Long enough for the peers to close all connections with a paused node, both inbound and outbound. */
const PAUSE_MS = 15_000;
const WRITE_PERIOD_MS = 100;

test(
  'a leader and a follower serve again after a long process pause, and shut down cleanly',
  withReadyCluster({ nodes: 5 }, async (cluster) => {
    const leader = await cluster.leader();
    const [follower] = await cluster.followers();
    assert.ok(follower !== undefined);
    const paused = [leader, follower];
    const others = cluster.nodes.filter((node) => !paused.includes(node));
    // Appends are in flight to both nodes when they are paused, and continue after they resume.
    const client = cluster.client({ hosts: others.map(({ address }) => address) });
    const producers = new RecordedProducers(
      async (event) => {
        const receipt = await client.produce(event);
        await sleep(WRITE_PERIOD_MS);
        return receipt;
      },
      { workers: 8, name: 'throughout' },
    );
    await producers.progress(50);

    for (const node of paused) node.pause();
    // Use a fixed sleep: the pause duration is under test, and there is no condition to poll.
    await sleep(PAUSE_MS);
    for (const node of paused) node.resume();

    await Promise.all(
      paused.map(async (node) => {
        const serves = async (): Promise<boolean> =>
          (await node.readiness())?.status === 200 && (await node.status()) !== undefined;
        await until(`node ${node.actor} serves again`, serves, { state: () => node.lastLogLines() });
      }),
    );
    await producers.progress(50);
    for (const node of paused) {
      const connection = node.connect();
      try {
        assert.ok((await append(connection, [newEvent({ namespace: '/after/the/pause' })])).count === 1);
      } finally {
        connection.close();
      }
    }
    await producers.stop();
    producers.verify(await cluster.equalDumps());
    for (const node of paused) assert.deepEqual(await node.kill('SIGTERM'), { code: 0, signal: null });
  }),
);
