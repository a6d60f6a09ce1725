import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { commandOf, ROOT } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { filesIn } from '../../upgrade/fixtures.ts';
import { releaseBuild, releasedClient } from '../compat/release-build.ts';

export type Release =
  | 'a8c31cb'
  | 'ad8c9e0'
  | '9d5ed7a'
  | '1e824f7'
  | 'd3fca2f'
  | '68dee4a'
  | '5289e1b'
  | 'ef64fd6'
  | '38104ce'
  | '9e7ec38'
  | 'current';

export async function launch(release: Release, nodes: readonly ClusterNode[]): Promise<void> {
  const program = commandOf(release === 'current' ? ROOT : await releaseBuild(release));
  for (const node of nodes) {
    node.program = [program];
    node.start();
  }
}

export async function start(cluster: Cluster, release: Release, nodes = cluster.nodes): Promise<void> {
  await launch(release, nodes);
  await cluster.ready(nodes);
}

export async function killAll(cluster: Cluster): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.kill()));
}

/** Runs the client of a8c31cb, once the cluster has activated that release's last version. */
export async function withOldClient(
  cluster: Cluster,
  use: (client: FlotillaClient) => Promise<unknown>,
): Promise<void> {
  await versionActive(await cluster.leader(), 3);
  const client = new (await releasedClient('a8c31cb'))({ hosts: cluster.running.map(({ address }) => address) });
  try {
    await use(client);
  } finally {
    await client.close();
  }
}

export async function versionActive(node: ClusterNode, version: number): Promise<void> {
  await until(`version ${version} is active`, async () => (await node.clusterStatus()).activeVersion === version);
}

export async function becomesVoter(node: ClusterNode): Promise<void> {
  const voting: unknown[] = [proto.NodeRole.FOLLOWER, proto.NodeRole.LEADER];
  await until(`node ${node.actor} votes`, async () => voting.includes((await node.status())?.role));
}

/** Asserts that the release exits with `message` and leaves the node's files unchanged. */
export async function assertRefused(
  cluster: Cluster,
  release: Release,
  node: ClusterNode,
  message: RegExp,
): Promise<void> {
  const path = join(cluster.dataDir, `node-${node.actor}`);
  const before = filesIn(path);
  await launch(release, [node]);
  await until(`${release} exits`, () => !node.running);
  assert.equal(node.exit?.code, 1);
  assert.match(node.lastLogLines().split('\n').slice(-2).join(), message);
  assert.deepEqual(filesIn(path), before);
}
