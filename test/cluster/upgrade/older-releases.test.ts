/** A cluster of a release before the last one is upgraded by stopping all its nodes. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { guardedFor } from '../../../src/storage/disk/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { releasedClient } from '../compat/release-build.ts';
import { assertRefused, killAll, launch, start, versionActive, withOldClient } from './releases.ts';

const EVENT = { namespace: '/a', data: 'x' };
const FORMAT = guardedFor({ format: 1 }, SUPPORTED_VERSIONS.highest).format;
const TOO_NEW = new RegExp(`identity has format ${FORMAT}`);
/** A migrated directory has format 2 until the activation. */
const MIGRATED = new RegExp(`identity has format [2${FORMAT}]`);

test(
  'a node is not migrated while a8c31cb runs on a peer, and cannot be rolled back afterwards',
  withCluster({ nodes: 2 }, async (cluster) => {
    const node = cluster.node(2);
    await start(cluster, 'a8c31cb');
    await withOldClient(cluster, (client) => client.produce(EVENT));
    await node.kill();
    await assertRefused(cluster, 'current', node, /runs on actor 1 .*stop all nodes/);
    await start(cluster, 'a8c31cb', [node]);
    const events = await cluster.equalDumps();

    await killAll(cluster);
    await start(cluster, 'current');
    await node.kill();
    await assertRefused(cluster, 'a8c31cb', node, MIGRATED);
    await assertRefused(cluster, 'ad8c9e0', node, MIGRATED);
    await start(cluster, 'current', [node]);
    assert.deepEqual(await cluster.equalDumps(), events);
  }),
);

for (const isRolledBack of [false, true]) {
  const title = isRolledBack
    ? 'the cluster that a8c31cb formed after a failed upgrade to ad8c9e0 is migrated'
    : 'data of a8c31cb that ad8c9e0 has quarantined is restored';
  test(
    title,
    withCluster({ nodes: 2 }, async (cluster) => {
      const write = async (): Promise<unknown> => {
        await start(cluster, 'a8c31cb');
        await withOldClient(cluster, (client) => client.produce(EVENT));
        const events = await cluster.equalDumps();
        await killAll(cluster);
        return events;
      };
      const isQuarantined = (): boolean => existsSync(join(cluster.dataDir, 'node-1/damaged-1'));
      const original = await write();
      await launch('ad8c9e0', cluster.nodes);
      for (const node of cluster.nodes) await until('the node listens', () => node.readiness());
      await killAll(cluster);
      assert.ok(isQuarantined());
      const expected = isRolledBack ? await write() : original;
      await start(cluster, 'current');
      assert.deepEqual(await cluster.equalDumps(), expected);
      assert.equal(isQuarantined(), isRolledBack);
    }),
  );
}

for (const [release, version] of [
  ['9d5ed7a', 4],
  ['1e824f7', 5],
  ['d3fca2f', 6],
  ['68dee4a', 7],
  ['5289e1b', 7],
  ['ef64fd6', 8],
] as const)
  test(
    `a killed cluster of ${release} keeps its state, and that release refuses the upgraded directory`,
    withCluster({ nodes: 2 }, async (cluster) => {
      const two = cluster.node(2);
      await start(cluster, release);
      await versionActive(two, version);
      const old = new (await releasedClient(release))({ hosts: cluster.nodes.map(({ address }) => address) });
      const { id } = await old.produce(EVENT);
      const { id: later } = await old.produce({ ...EVENT, delayMs: 3_600_000 });
      await old.group('held').create();
      await old.group('held').pause();
      await old.projection('totals', { glob: '/a' }).seek(id);
      await old.close();

      await killAll(cluster);
      await start(cluster, 'current');
      await versionActive(two, SUPPORTED_VERSIONS.highest);
      const client = cluster.client();
      assert.deepEqual(
        (await Array.fromAsync(client.scheduled())).map((event) => event.id),
        [later],
      );
      assert.equal((await client.group('held').info()).paused, true);
      assert.equal((await client.projection('totals').info()).checkpoint, id);

      await two.kill('SIGTERM');
      await assertRefused(cluster, release, two, TOO_NEW);
      await start(cluster, 'current', [two]);
      assert.equal((await cluster.equalDumps()).length, 2);
    }),
  );
