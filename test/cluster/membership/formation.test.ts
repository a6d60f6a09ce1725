import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { type Cluster, withCluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { append, type ClusterNode, newEvent, readThrough } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

describe('forming a cluster', { concurrency: 2 }, () => {
  test(
    'a cluster forms if each node lists only one peer, even a different one',
    withCluster({}, async (cluster) => {
      const [first, second, third] = cluster.nodes.map(({ port }) => `localhost:${port}`);
      assert.ok(first !== undefined && second !== undefined && third !== undefined);
      cluster.node(1).peers = [second];
      cluster.node(2).peers = [third];
      cluster.node(3).peers = [first];
      await cluster.start();
      await isOneCluster(cluster, [1, 2, 3]);
    }),
  );

  test(
    'a late founder completes the cluster, and calls are rejected until then',
    withCluster({}, async (cluster) => {
      const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
      third.start();
      second.start();
      for (const node of [second, third]) await waitsFor(node, [first]);
      const client = second.connect();
      const forming = { code: 'NOT_READY', message: new RegExp(`the cluster is forming.*${first.port}`) };
      await assert.rejects(append(client, [newEvent({ namespace: '/early' })]), forming);
      await assert.rejects(readThrough(client), forming);
      client.close();
      await cluster.start();
      await isOneCluster(cluster, [1, 2, 3]);
    }),
  );

  test(
    'founders that are killed during formation still form a single cluster',
    withCluster({}, async (cluster) => {
      // Each round kills a different founder at a different stage: once it listens, once it has promised, and once it
      // has joined.
      const moments: ((node: ClusterNode) => boolean)[] = [
        (node) => log(node).includes('"msg":"listening"'),
        (node) => identity(cluster, node).includes('"promised"'),
        (node) => identity(cluster, node).includes('"clusterId"'),
      ];
      for (const node of cluster.nodes) node.start();
      for (const [position, moment] of moments.entries()) {
        const victim = cluster.node(position + 1);
        await until(`node ${victim.actor} has reached its stage`, () => moment(victim));
        await victim.kill('SIGKILL');
        victim.start();
      }
      await cluster.ready();
      await isOneCluster(cluster, [1, 2, 3]);
    }),
  );

  test(
    'a founder that dies right after promising to form the cluster is accepted when it restarts',
    withCluster({ nodes: 2 }, async (cluster) => {
      const [first, second] = [cluster.node(1), cluster.node(2)];
      first.start();
      second.start();
      await until('node 2 has promised', () => identity(cluster, second).includes('"promised"'));
      await second.kill('SIGKILL');
      await first.kill('SIGKILL');
      // A node that restarts alone must wait, because it cannot know what the other one has done.
      second.start();
      await until('node 2 is up', async () => (await second.readiness()) !== undefined);
      await cluster.start();
      await isOneCluster(cluster, [1, 2]);
    }),
  );

  test(
    'a majority restarts as the same cluster even if its peer lists are incomplete or spelled differently',
    withReadyCluster({}, async (cluster) => {
      await isOneCluster(cluster, [1, 2, 3]);
      const before = await cluster.equalDumps();
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
      const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
      first.peers = [`localhost:${second.port}`];
      second.peers = [`localhost:${first.port}`, `localhost:${third.port}`, `127.0.0.1:${third.port}`];
      first.start();
      second.start();
      await cluster.ready();
      assert.deepEqual((await cluster.equalDumps()).slice(0, before.length), before);
      third.peers = [`localhost:${third.port}`, first.address];
      await cluster.start();
      await isOneCluster(cluster, [1, 2, 3]);
    }),
  );
});

// Runs outside the concurrent suite, because the end of a test kills the commands of concurrent tests.
test(
  'cluster form --without excludes a missing founder, which can still join later',
  withCluster({}, async (cluster) => {
    const [one, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    const form = async (asked: ClusterNode, ...addresses: string[]) =>
      await cluster.command(asked, ['cluster', 'form', ...addresses.flatMap((address) => ['--without', address])]);
    one.start();
    await waitsFor(one, [two, three]);
    const alone = await form(one, two.address, three.address);
    assert.equal(alone.code, 1);
    assert.match(
      alone.stderr,
      /^error: actors 1 do not outnumber the 2 [^\n]*Nothing was changed \(QUORUM_AT_RISK\)\n$/,
    );
    two.start();
    await waitsFor(one, [three]);
    await until('the node suggests cluster form', async () =>
      (await one.readiness())?.reasons.some((reason) =>
        reason.endsWith(`flotilla cluster form --without ${three.address}`),
      ),
    );
    const other = await form(one, '127.0.0.1:1');
    assert.match(
      other.stderr,
      new RegExp(`not waiting for 127.0.0.1:1; nothing was changed. Waiting for ${three.address} \\(INVALID`),
    );
    const formed = await form(one, three.address);
    assert.deepEqual([formed.code, formed.stdout], [0, 'the cluster has formed; voters: 1, 2\n'], formed.stderr);
    await cluster.ready();
    const again = await form(two, three.address);
    assert.match(
      again.stderr,
      /^error: the cluster has already formed; nothing was changed[^\n]*\(INVALID_ARGUMENT\)\n$/,
    );
    three.start();
    await until('node 3 votes', async () =>
      (await one.clusterStatus()).nodes.some(({ actorId, role }) => actorId === 3 && role === proto.NodeRole.FOLLOWER),
    );
    await isOneCluster(cluster, [1, 2, 3]);
  }),
);

async function waitsFor(node: ClusterNode, missing: readonly ClusterNode[]): Promise<void> {
  await until(`node ${node.actor} reports the missing founders`, async () => {
    const health = await node.readiness();
    return (
      health?.status === 503 &&
      missing.every(({ port }) => health.reasons.some((reason) => reason.includes(String(port))))
    );
  });
}

/** Checks that all nodes agree on the members and the leader, and that an append through any node reaches all. */
async function isOneCluster(cluster: Cluster, actors: readonly number[]): Promise<void> {
  const leader = await cluster.leader();
  for (const node of cluster.nodes) {
    const client = node.connect();
    await append(client, [newEvent({ namespace: '/formed', data: Buffer.from(`through ${node.actor}`) })]);
    client.close();
    const status = await node.clusterStatus();
    assert.deepEqual(
      status.nodes.map(({ actorId }) => actorId),
      actors,
    );
    assert.ok(status.nodes.every(({ reachable }) => reachable));
    assert.equal(status.nodes.find(({ role }) => role === proto.NodeRole.LEADER)?.actorId, leader.actor);
  }
  assert.equal(
    new Set(await Promise.all(cluster.nodes.map(async (node) => (await node.clusterStatus()).clusterId))).size,
    1,
  );
  const dump = await cluster.equalDumps();
  assert.ok(dump.length >= actors.length);
}

function log(node: ClusterNode): string {
  return readFileSync(node.logPath, 'utf8');
}

function identity(cluster: Cluster, node: ClusterNode): string {
  const path = `${cluster.dataDir}/node-${node.actor}/identity`;
  return existsSync(path) ? readFileSync(path, 'utf8') : '';
}
