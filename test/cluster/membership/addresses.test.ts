import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { freePorts } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';

test(
  'members restart on new ports one by one under load without loss, and clients discover the new addresses',
  withReadyCluster({}, async (cluster) => {
    // The client knows only the original addresses, all of which will be replaced.
    const client = cluster.client();
    const producers = new RecordedProducers((event) => client.produce(event), { workers: 4, isPaced: true });
    await producers.progress(20);
    for (const node of cluster.nodes) {
      await restartOnNewPort(node);
      await waitForAddresses(cluster);
      await producers.progress(20);
    }
    await producers.stop();
    producers.verify(await cluster.equalDumps());
    // The persisted addresses are enough to restart without any configured peers.
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    for (const node of cluster.nodes) node.peers = [];
    await cluster.start();
    producers.verify(await cluster.equalDumps());
  }),
);

test(
  'the leader restarts on another port and remains a member',
  withReadyCluster({}, async (cluster) => {
    const leader = await cluster.leader();
    await restartOnNewPort(leader);
    await waitForAddresses(cluster);
    const { code, stderr } = await cluster.command(leader, ['cluster', 'transfer', String(leader.actor)]);
    assert.equal(code, 0, stderr);
    assert.equal(await cluster.leader(), leader);
  }),
);

test(
  'members that all restart on new ports find each other, given one new peer address each',
  withReadyCluster({}, async (cluster) => {
    const [one, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    assert.equal((await cluster.command(one, ['produce', '-n', '/before', '-d', 'x'])).code, 0);
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
    await newPorts(cluster.nodes);
    // Nodes 2 and 3 can discover each other only through node 1.
    one.peers = [two.address];
    two.peers = [`localhost:${one.port}`];
    three.peers = [one.address];
    await cluster.start();
    await waitForAddresses(cluster);
    assert.equal((await cluster.command(three, ['produce', '-n', '/after', '-d', 'y'])).code, 0);
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ data }) => data),
      ['x', 'y'],
    );
  }),
);

test(
  'two members can swap their ports',
  withReadyCluster({}, async (cluster) => {
    const [, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    await Promise.all([two.kill('SIGTERM'), three.kill('SIGTERM')]);
    [two.port, three.port] = [three.port, two.port];
    await cluster.start();
    await waitForAddresses(cluster);
    assert.equal((await cluster.command(two, ['produce', '-n', '/after', '-d', 'y'])).code, 0);
    await cluster.equalDumps();
  }),
);

async function newPorts(nodes: readonly ClusterNode[]): Promise<void> {
  const ports = await freePorts(nodes.length);
  for (const [position, node] of nodes.entries()) node.port = ports[position] ?? 0;
}

/** Restarts a node on a new port, with the original peer addresses. */
async function restartOnNewPort(node: ClusterNode): Promise<void> {
  assert.deepEqual(await node.kill('SIGTERM'), { code: 0, signal: null });
  await newPorts([node]);
  node.start();
}

/** Waits until every node reports every member as reachable at its current address. */
async function waitForAddresses(cluster: Cluster): Promise<void> {
  await cluster.ready();
  for (const node of cluster.nodes) {
    await until(
      `node ${node.actor} knows all addresses`,
      async () => {
        const { nodes } = await node.clusterStatus();
        return nodes.every(({ actorId, address, reachable }) => reachable && address === cluster.node(actorId).address);
      },
      { state: () => cluster.logs() },
    );
  }
}
