/**
 * Replaces one of five voters under the same actor id while another voter is down and has never seen the replacement.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

/** Removes actor 4, wipes its directory, restarts it as a new node and waits until it is a voter. */
async function replaceFour(cluster: Cluster): Promise<void> {
  const four = cluster.node(4);
  await four.kill('SIGKILL');
  await until(
    'actor 4 is removed',
    async () => (await flotilla(['cluster', 'remove', '4', '-p', String(cluster.node(1).port)])).code === 0,
  );
  rmSync(join(cluster.dataDir, 'node-4'), { recursive: true });
  four.start();
  await cluster.ready([four]);
  await until('actor 4 votes again', async () =>
    (await cluster.node(1).clusterStatus()).nodes.some(
      ({ actorId, role }) => actorId === 4 && [proto.NodeRole.FOLLOWER, proto.NodeRole.LEADER].includes(role),
    ),
  );
}

async function leads(client: FlotillaClient, node: ClusterNode): Promise<void> {
  await until(`node ${node.actor} leads`, async () => {
    if ((await node.status())?.role === proto.NodeRole.LEADER) return true;
    await client.transferLeadership(node.actor).catch(() => undefined);
    return false;
  });
}

test(
  'a returning member accepts a voter that was replaced meanwhile as leader, and can elect it',
  withReadyCluster({ nodes: 5 }, async (cluster) => {
    const [one, two, three, four, five] = [1, 2, 3, 4, 5].map((actor) => cluster.node(actor));
    assert.ok(
      one !== undefined && two !== undefined && three !== undefined && four !== undefined && five !== undefined,
    );
    const client = cluster.client();
    const produced: string[] = [];
    const produce = async (data: string): Promise<void> => {
      produced.push((await client.produce({ namespace: '/replaced', data })).id);
    };
    await produce('all five');

    await five.kill('SIGKILL');
    await replaceFour(cluster);
    await leads(client, four);
    await produce('under a leader that node 5 does not know');
    five.start();
    await cluster.ready([five]);
    await until('node 5 has caught up', async () => (await five.dump()).length === produced.length);

    await five.kill('SIGKILL');
    await replaceFour(cluster);
    await three.kill('SIGKILL');
    await produce('stored only on nodes 1, 2 and 4');
    await Promise.all([one, two].map((node) => node.kill('SIGKILL')));
    // If it still led, it could send its log to one of the others before it steps down, and that one could win.
    await until('node 4 does not lead', async () => (await four.status())?.role !== proto.NodeRole.LEADER);
    three.start();
    five.start();
    await cluster.ready([three, four, five]);
    assert.equal((await cluster.leader()).actor, 4, 'only node 4 has the whole log');
    await produce('committed by nodes 3, 4 and 5 after 3 and 5 returned');
    await Promise.all([one, two].map((node) => node.start()));
    await cluster.ready();
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ id }) => id),
      produced,
    );
  }),
);
