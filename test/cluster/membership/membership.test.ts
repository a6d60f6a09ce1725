import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { type Cluster, withCluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { flotilla, startFlotilla } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';

test(
  'growing from one to five nodes, shrinking to three and replacing every node under load loses no event',
  withCluster({ nodes: 8 }, async (cluster, context) => {
    const [first, ...others] = cluster.nodes;
    assert.ok(first !== undefined);
    first.peers = [];
    // One member's address is enough to join.
    for (const node of others) node.peers = [first.address];
    first.start();
    await cluster.ready([first]);
    const client = cluster.client({ hosts: [first.address] });
    let lastMs = performance.now();
    let longestMs = 0;
    const producers = new RecordedProducers(
      async (event) => {
        const receipt = await client.produce(event);
        longestMs = Math.max(longestMs, performance.now() - lastMs);
        lastMs = performance.now();
        return receipt;
      },
      { workers: 8, isPaced: true },
    );
    await producers.progress(50);
    for (const node of others.slice(0, 4)) await joins(cluster, node);
    await producers.progress(50);
    for (const actor of [2, 3]) await leaves(cluster, actor);
    await producers.progress(50);
    // Nodes 6, 7 and 8 replace nodes 1, 4 and 5. Each joins through a member that is still running.
    for (const [leaving, joining] of [
      [1, 6],
      [4, 7],
      [5, 8],
    ] as const) {
      cluster.node(joining).peers = [cluster.node(5).running ? cluster.node(5).address : cluster.node(6).address];
      await joins(cluster, cluster.node(joining));
      await leaves(cluster, leaving);
      await producers.progress(50);
    }
    await producers.stop();
    context.diagnostic(`longest time between two acknowledgements ${Math.round(longestMs)} ms`);
    assert.deepEqual(
      cluster.running.map(({ actor }) => actor),
      [6, 7, 8],
    );
    producers.verify(await cluster.equalDumps());
    assert.equal(producers.refused.size, 0, 'a membership change rejects no write');
    // The same cluster must come back after a restart.
    await Promise.all(cluster.running.map((node) => node.kill('SIGKILL')));
    for (const actor of [6, 7, 8]) cluster.node(actor).start();
    await cluster.ready();
    producers.verify(await cluster.equalDumps());
  }),
);

test(
  'a node that is killed right after catching up accepts a leader that joined while it was down',
  withCluster({ nodes: 4 }, async (cluster) => {
    const [one, two, three, four] = [1, 2, 3, 4].map((actor) => cluster.node(actor));
    assert.ok(one !== undefined && two !== undefined && three !== undefined && four !== undefined);
    const founders = [one, two, three];
    for (const node of founders) node.peers = founders.map(({ address }) => address);
    four.peers = [one.address];
    for (const node of founders) node.start();
    await cluster.ready(founders);
    const client = cluster.client();
    // Each new record in the log of group 0 makes a node persist the commit index that it knew at that time.
    for (const name of ['one', 'two']) await client.createStream(name);
    await two.kill('SIGKILL');
    await joins(cluster, four);
    two.start();
    await until('node 2 knows node 4', async () =>
      (await two.clusterStatus().catch(() => undefined))?.nodes.some(({ actorId }) => actorId === 4),
    );
    // Node 2's log now includes node 4, but node 2 learned of the commit later and has not persisted it.
    await two.kill('SIGKILL');
    // Leadership of the cluster's Raft group moves with the stream's, so it ends up on node 4 wherever it started.
    for (const next of [1, 3, 4])
      await until(`node ${next} leads`, async () => {
        return (await client.transferLeadership(next).catch(() => undefined)) === next;
      });
    two.start();
    await cluster.ready([two]);
  }),
);

test(
  'a removal that would lose quorum is rejected, and a removed member cannot rejoin with its data',
  withReadyCluster({}, async (cluster) => {
    const [one, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    await three.kill('SIGKILL');
    await cluster.leader();
    const refused = await remove(cluster, one, 2);
    assert.equal(refused.code, 1, refused.stderr);
    assert.match(
      refused.stderr,
      /^error: [^\n]*removing actor 2 would leave no majority[^\n]*3 can't be reached[^\n]*\(QUORUM_AT_RISK\)\n$/,
    );
    assert.match((await remove(cluster, one, 9)).stderr, /^error: actor 9 is not a member \(INVALID_ARGUMENT\)\n$/);

    const removed = await remove(cluster, two, 3);
    assert.deepEqual([removed.code, removed.stdout], [0, 'actor 3 is removed; voters: 1, 2\n'], removed.stderr);
    three.start();
    const says = /this node was removed from the cluster/;
    await until('node 3 reports its removal', async () =>
      (await three.readiness())?.reasons.some((reason) => says.test(reason)),
    );
    assert.match(three.lastLogLines(), says);
    await assert.rejects(three.dump(), { code: 'NOT_READY', message: says }, 'its data may be stale');
    assert.deepEqual(await three.kill('SIGTERM'), { code: 0, signal: null });

    const produced = await cluster.command(one, ['produce', '-n', '/after', '-d', 'x']);
    assert.equal(produced.code, 0, produced.stderr);
    // The actor id can be reused with an empty data directory.
    const port = await freePort();
    const dataDir = `${cluster.dataDir}-new`;
    const replacement = startFlotilla([
      '-d',
      dataDir,
      '-p',
      String(port),
      '--actor-id',
      '3',
      '--peer-addr',
      two.address,
    ]);
    await until('actor 3 votes again', async () => (await rowOf(cluster, one, 3))?.role === 'follower');
    replacement.kill('SIGTERM');
    assert.deepEqual(await replacement.ended, { code: 0, signal: null }, replacement.stderr);
  }),
);

test(
  'a follower that was removed while down is no longer dialed, even after the others restart',
  withReadyCluster({}, async (cluster, context) => {
    const [gone = assert.fail(), other = assert.fail()] = await cluster.followers();
    const client = cluster.client({ hosts: other.address });
    await client.produce({ namespace: '/before' });
    await gone.kill('SIGKILL');
    let dialledMs = 0;
    const listener = createServer((socket) => {
      dialledMs = performance.now();
      socket.destroy();
    }).listen(gone.port, '127.0.0.1');
    context.after(() => listener.close());
    await until('the node is dialed while it is a member', () => dialledMs > 0);
    const isLeftAlone = async (): Promise<void> => {
      const sinceMs = performance.now();
      const isQuiet = async (): Promise<boolean> => {
        await client.produce({ namespace: '/after' });
        await client.status();
        return performance.now() - Math.max(sinceMs, dialledMs) > 6 * LIMITS.reconnectBackoffMsMax;
      };
      await until('no node and no client dials it', isQuiet, { timeoutMs: 15_000 });
    };
    await client.removeMember(gone.actor);
    await isLeftAlone();
    // Their --peer-addr flags still list the removed node.
    const staying = cluster.running;
    for (const node of staying) await node.kill('SIGKILL');
    for (const node of staying) node.start();
    await cluster.ready();
    await isLeftAlone();
  }),
);

test(
  'a member that was down while all others were replaced finds the cluster again',
  withCluster({ nodes: 5 }, async (cluster) => {
    const [one, two, three, four, five] = cluster.nodes;
    assert.ok(
      one !== undefined && two !== undefined && three !== undefined && four !== undefined && five !== undefined,
    );
    const founders = [one, two, three];
    for (const node of founders) node.peers = founders.filter((peer) => peer !== node).map(({ address }) => address);
    for (const node of founders) node.start();
    await cluster.ready();
    await three.kill('SIGKILL');
    for (const [joining, leaving, asked] of [
      [four, one, two],
      [five, two, four],
    ] as const) {
      joining.peers = [asked.address];
      await joins(cluster, joining);
      await leaves(cluster, leaving.actor);
    }
    three.start();
    await cluster.ready();
    assert.equal((await cluster.command(three, ['produce', '-n', '/again', '-d', 'here'])).code, 0);
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ data }) => data),
      ['here'],
    );
  }),
);

test(
  'a member that returns at a new address is found by a leader that joined in the meantime',
  withCluster({ nodes: 4 }, async (cluster) => {
    const [one, two, three, four] = [cluster.node(1), cluster.node(2), cluster.node(3), cluster.node(4)];
    const founders = [one, two, three];
    for (const node of founders) node.peers = founders.filter((peer) => peer !== node).map(({ address }) => address);
    for (const node of founders) node.start();
    await cluster.ready();
    await three.kill('SIGKILL');
    four.peers = [one.address];
    await joins(cluster, four);
    await leaves(cluster, one.actor);
    await until('the newcomer leads', async () => (await cluster.command(two, ['cluster', 'drain', '2'])).code === 0);
    three.port = await freePort();
    three.start();
    await cluster.ready();
    assert.equal((await cluster.command(three, ['produce', '-n', '/again', '-d', 'here'])).code, 0);
  }),
);

test(
  'a node whose actor id belongs to another data directory is rejected without affecting the cluster',
  withReadyCluster({}, async (cluster) => {
    await cluster.node(2).kill('SIGTERM');
    const port = await freePort();
    const peers = cluster.nodes.flatMap(({ address }) => ['--peer-addr', address]);
    const { code, stderr } = await flotilla([
      '-d',
      `${cluster.dataDir}-2`,
      '-p',
      String(port),
      '--actor-id',
      '2',
      ...peers,
    ]);
    assert.equal(code, 1);
    assert.match(stderr, /^error: [^\n]*actor id 2 is taken[^\n]*flotilla cluster remove 2[^\n]*\n$/);
    const produced = await cluster.command(cluster.node(1), ['produce', '-n', '/after', '-d', 'x']);
    assert.equal(produced.code, 0, produced.stderr);
  }),
);

test(
  'cluster transfer moves leadership to the specified member',
  withReadyCluster({}, async (cluster) => {
    const [target] = await cluster.followers();
    assert.ok(target !== undefined);
    const { code, stdout, stderr } = await cluster.command(target, ['cluster', 'transfer', String(target.actor)]);
    assert.deepEqual([code, stdout], [0, `actor ${target.actor} is the leader\n`], stderr);
    assert.equal(await cluster.leader(), target);
    const refused = await cluster.command(target, ['cluster', 'transfer', '9']);
    assert.match(refused.stderr, /^error: actor_id: actor 9 is not a voter of this cluster \(INVALID_ARGUMENT\)\n$/);
  }),
);

async function joins(cluster: Cluster, node: ClusterNode): Promise<void> {
  node.start();
  await cluster.ready([node]);
  await until(`node ${node.actor} votes`, async () => (await rowOf(cluster, node, node.actor))?.role === 'follower');
}

async function leaves(cluster: Cluster, actor: number): Promise<void> {
  const asked = cluster.running.find((node) => node.actor !== actor);
  assert.ok(asked !== undefined);
  const { code, stderr } = await remove(cluster, asked, actor);
  assert.equal(code, 0, stderr);
  await until(`node ${actor} reports its removal`, async () =>
    (await cluster.node(actor).readiness())?.reasons.some((reason) => reason.startsWith('this node was removed')),
  );
  assert.deepEqual(await cluster.node(actor).kill('SIGTERM'), { code: 0, signal: null });
}

async function remove(cluster: Cluster, asked: ClusterNode, actor: number) {
  return await cluster.command(asked, ['cluster', 'remove', String(actor)]);
}

async function rowOf(
  cluster: Cluster,
  asked: ClusterNode,
  actor: number,
): Promise<{ actorId: number; role: string } | undefined> {
  const { stdout, stderr } = await cluster.command(asked, ['cluster', 'status', '--json']);
  assert.notEqual(stdout, '', stderr);
  const rows: { actorId: number; role: string }[] = JSON.parse(stdout);
  return rows.find(({ actorId }) => actorId === actor);
}
