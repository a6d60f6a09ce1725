import assert from 'node:assert/strict';
import { mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { consecutive } from '../../../src/base/index.ts';
import { repairNode, type Survivor } from '../../../src/offline/index.ts';
import { filesIn, flipNear, linesOf, textOf } from '../../offline/rescue-fixture.ts';
import { assertAfterGap } from '../../support/clients/after-gap.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const folderOf = (cluster: Cluster, actor: number): string => join(cluster.dataDir, `node-${actor}`);

/** Returns the stream's events once every running replica has them. */
async function fill(cluster: Cluster, stream: string, first = 1): Promise<string[]> {
  const client = cluster.client({ stream });
  for (const n of consecutive(first, 3)) await client.produce({ namespace: '/a', data: textOf(`${stream} ${n}`) });
  for (const { address } of cluster.running) await linesOf(cluster.client({ stream, hosts: address }));
  return await linesOf(client);
}

async function recover(cluster: Cluster, ...args: string[]): Promise<Survivor> {
  const { code, stdout, stderr } = await flotilla([
    'cluster',
    'recover',
    '-d',
    cluster.dataDir,
    '-A',
    '1',
    '--json',
    ...args,
  ]);
  assert.equal(code, 0, stderr);
  return JSON.parse(stdout);
}

test(
  'recovery takes the most advanced replica of each stream from two survivors of five',
  withReadyCluster({ nodes: 5 }, async (cluster) => {
    const expected = new Map<string, string[]>();
    const create = async (name: string, replicas: number): Promise<void> => {
      const { actorIds } = await cluster.client().createStream(name, { replicas });
      if (actorIds.includes(1) || actorIds.includes(4)) expected.set(name, await fill(cluster, name));
    };
    for (const n of consecutive(0, 10)) await create(`s${n}`, 3);
    await cluster.node(1).kill();
    expected.set('default', await fill(cluster, 'default'));
    await create('late', 4);
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    for (const actor of [2, 3, 5]) rmSync(folderOf(cluster, actor), { recursive: true });

    const before = filesIn(cluster.dataDir);
    assert.equal((await recover(cluster)).streams?.length, expected.size);
    assert.deepEqual(filesIn(cluster.dataDir), before);
    const otherDisk = `${cluster.dataDir}-4`;
    mkdirSync(otherDisk);
    renameSync(folderOf(cluster, 4), join(otherDisk, 'node-4'));
    assert.notDeepEqual((await recover(cluster)).lostStreams, []);
    await assert.rejects(repairNode({ dataDir: cluster.dataDir, actor: 1 }), /cluster with other members/);
    const donor = filesIn(otherDisk);
    await recover(cluster, '--from', otherDisk, '--yes-lose-events');
    assert.deepEqual(filesIn(otherDisk), donor);

    cluster.node(1).start();
    cluster.node(2).peers = [cluster.node(1).address];
    cluster.node(2).start();
    await cluster.ready();
    for (const [stream, lines] of expected) {
      const client = cluster.client({ stream, hosts: cluster.node(2).address });
      await until(
        `${stream} has two voters`,
        async () => (await client.stream()).replicas.filter(({ voter }) => voter).length === 2,
      );
      assert.deepEqual(await linesOf(client), lines);
      await assertAfterGap(client, await client.produce({ namespace: '/after' }), lines.length);
    }
  }),
);

test(
  'without a majority, a backup is marked as stale, and recovery combines quarantined replicas',
  withReadyCluster({}, async (cluster) => {
    await cluster.client().createStream('orders');
    await cluster.client().access.createKey('app', [{ actions: ['read'] }]);
    const lines = await fill(cluster, 'orders');
    for (const actor of [2, 3]) await cluster.node(actor).kill();
    const backup = `${cluster.dataDir}-backup`;
    const { code, stdout, stderr } = await cluster.command(cluster.node(1), ['backup', '--all', backup]);
    assert.equal(code, 0, stderr);
    assert.match(stdout, /^default: no events.*\norders: events 1 to 3.*\nUsers: 0, API keys: 1/);
    assert.match(stderr, /no majority is reachable.*may be stale/);
    assert.match((await flotilla(['restore', backup, '--verify-only'])).stderr, /without a majority and may be stale/);

    await cluster.node(1).kill();
    rmSync(folderOf(cluster, 3), { recursive: true });
    // Node 1 quarantines all its data, and node 2 one replica.
    rmSync(join(folderOf(cluster, 1), 'identity'));
    for (const actor of [1, 2]) {
      flipNear(folderOf(cluster, actor), textOf(`orders ${actor}`).slice(50, 70));
      cluster.node(actor).start();
      await until('the node listens', () => cluster.node(actor).readiness());
      await cluster.node(actor).kill();
    }
    const { streams } = await recover(cluster, '--yes-lose-events');
    assert.match(streams?.[1]?.source ?? '', /damaged-1/);
    cluster.node(1).start();
    await cluster.ready();
    assert.deepEqual((await fill(cluster, 'orders', 4)).slice(0, 3), lines);
    assert.equal((await cluster.client().access.keys())[0]?.name, 'app');
  }),
);
