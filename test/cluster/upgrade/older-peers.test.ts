import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';
import { LAST_RELEASE, LAST_RELEASE_VERSION, releasedClient } from '../compat/release-build.ts';
import { assertRefused, killAll, launch, type Release, start, versionActive } from './releases.ts';

/** Release 0.8.0, the newest one that is refused. */
const OLDER = '38104ce';
const WAY_FORWARD = /upgrade every node to 0\.9\.0 first, or stop all nodes and then start each with the new release/;

for (const [release, commit, isSecure] of [
  ['0.8.0', OLDER, false],
  ['0.8.0', OLDER, true],
  ['0.7.0', 'ef64fd6', false],
] as const)
  test(
    `beside a running node of ${release}, a new node exits and changes nothing${isSecure ? ', with TLS' : ''}`,
    withCluster({ nodes: 2, isSecure }, async (cluster) => {
      await start(cluster, commit);
      await cluster.node(1).kill('SIGTERM');
      await assertRefused(cluster, 'current', cluster.node(1), WAY_FORWARD);
      await start(cluster, commit, [cluster.node(1)]);
    }),
  );

test(
  'a cluster of 0.8.0 is upgraded node by node once every node runs the last release',
  withCluster({}, async (cluster) => {
    const [one, two, three] = cluster.nodes;
    const replace = async (node: ClusterNode, release: Release): Promise<void> => {
      await node.kill('SIGTERM');
      await start(cluster, release, [node]);
    };
    await start(cluster, OLDER);
    {
      await using oldClient = new (await releasedClient(OLDER))({ hosts: one.address });
      await oldClient.produce({ namespace: '/before' });
    }
    for (const node of [one, two]) await replace(node, LAST_RELEASE);
    await one.kill('SIGTERM');
    await assertRefused(cluster, 'current', one, WAY_FORWARD);

    await start(cluster, LAST_RELEASE, [one]);
    // This node would relay a request to the old one, which ignores some of its fields.
    await assert.rejects(cluster.client({ hosts: one.address }).produce({ namespace: '/refused' }), {
      code: 'UPGRADE_NEEDED',
      message: /release before 0\.9\.0.*upgrade every node first/,
    });
    await replace(three, LAST_RELEASE);
    for (const node of cluster.nodes) await versionActive(node, LAST_RELEASE_VERSION);
    const client = cluster.client();
    for (const node of cluster.nodes) {
      await replace(node, 'current');
      await client.produce({ namespace: `/after/${node.actor}` });
    }
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ namespace }) => namespace),
      ['/before', '/after/1', '/after/2', '/after/3'],
    );
  }),
);

test(
  'a node of 0.8.0 is refused, and the others do no work for streams until it is upgraded',
  withCluster({}, async (cluster) => {
    const [one, two, old] = cluster.nodes;
    await start(cluster, OLDER);
    const oldClient = new (await releasedClient(OLDER))({ hosts: one.address });
    const dueMs = Date.now() + 3000;
    await oldClient.produce({ namespace: '/job', deliverAt: new Date(dueMs) });
    await oldClient.close();
    await killAll(cluster);

    await launch('current', [one, two]);
    const namesOld = async () => /Missing: actor 3 /.test(String((await one.readiness())?.reasons));
    await until('the others wait for the old node', namesOld);
    await launch(OLDER, [old]);
    await until('the old node logs its refusal', () => WAY_FORWARD.test(readFileSync(old.logPath, 'utf8')));
    await until('the event is overdue', () => Date.now() > dueMs + 1000);
    const refused = await one.http('/v1/streams/default/events');
    assert.equal(refused?.status, 503);
    assert.match(refused.text, /NOT_READY/);
    assert.match(refused.text, /Missing: actor 3 /);

    await old.kill();
    const upgradedMs = Date.now();
    await start(cluster, 'current', [old]);
    await cluster.ready();
    const client = cluster.client();
    const copy = await until(
      'the event is released',
      async () => (await Array.fromAsync(client.read({ glob: '/$due/**' })))[0],
    );
    assert.ok(copy.timestamp.getTime() >= upgradedMs, 'the schedule ran before the activation');
    assert.equal((await client.get(copy.parentId)).namespace, '/job');
  }),
);
