import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const VERSIONED_NODE = fileURLToPath(new URL('../../support/processes/versioned-node.mjs', import.meta.url));

const CURRENT = SUPPORTED_VERSIONS.highest;
/** A hypothetical future cluster version. */
const NEWER = CURRENT + 1;

/** Returns the program for a node that supports every version up to `highest`. */
const supporting = (highest: number): readonly string[] => [VERSIONED_NODE, String(highest)];

test(
  'a rolling upgrade under load loses nothing, activates the new version last, and then prevents downgrades',
  withCluster({}, async (cluster) => {
    for (const node of cluster.nodes) node.program = supporting(CURRENT);
    await cluster.start();
    const client = cluster.client();
    const producers = new RecordedProducers((event) => client.produce(event), { workers: 4 });
    await producers.progress(20);
    for (const node of cluster.nodes) {
      for (const other of cluster.nodes)
        assert.equal(await activeVersion(other), CURRENT, `before node ${node.actor} is upgraded`);
      await restartedAs(node, supporting(NEWER));
      await cluster.ready();
      await producers.progress(20);
      // Any node can be rolled back until the last one is upgraded.
      if (node.actor !== 2) continue;
      await restartedAs(node, supporting(CURRENT));
      await cluster.ready();
      await producers.progress(20);
      await restartedAs(node, supporting(NEWER));
      await cluster.ready();
    }
    for (const node of cluster.nodes)
      await until(
        `version ${NEWER} is active for node ${node.actor}`,
        async () => (await activeVersion(node)) === NEWER,
      );
    await producers.progress(20);
    await producers.stop();
    producers.verify(await cluster.equalDumps());

    const [one, two] = [cluster.node(1), cluster.node(2)];
    await restartedAs(one, supporting(CURRENT));
    assert.equal((await one.end()).code, 1, 'an older version exits');
    assert.match(
      one.lastLogLines(),
      new RegExp(
        `version ${NEWER} is active in this cluster, but this node supports only up to ${CURRENT}: start this node ` +
          'with a newer version',
      ),
    );
    const produced = await cluster.command(two, ['produce', '-n', '/after', '-d', 'x']);
    assert.equal(produced.code, 0, produced.stderr);
    one.program = supporting(NEWER);
    await cluster.start();
    producers.verify(await cluster.equalDumps());
  }),
);

test(
  'a node cannot join a cluster with a higher active version until it is upgraded',
  withCluster({}, async (cluster) => {
    const [one, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    for (const node of [one, two]) node.program = supporting(NEWER);
    one.peers = [two.address];
    two.peers = [one.address];
    one.start();
    two.start();
    await cluster.ready();
    for (const node of [one, two])
      await until(`version ${NEWER} is active`, async () => (await activeVersion(node)) === NEWER);
    three.program = supporting(CURRENT);
    three.start();
    assert.equal((await three.end()).code, 1);
    assert.match(
      three.lastLogLines(),
      new RegExp(`speaks protocol ${NEWER}, and this node 1-${CURRENT}: upgrade this node`),
    );
    three.program = one.program;
    three.start();
    await cluster.ready();
  }),
);

async function restartedAs(node: ClusterNode, program: readonly string[]): Promise<void> {
  assert.deepEqual(await node.kill('SIGTERM'), { code: 0, signal: null });
  node.program = program;
  node.start();
}

async function activeVersion(node: ClusterNode): Promise<number> {
  return (await node.clusterStatus()).activeVersion;
}
