import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { BackupFolder } from '../../../src/backup/directory/backup-folder.js';
import { VERSION_4, VERSION_5, VERSION_6, VERSION_7 } from '../../../src/base/index.js';
import { backUp, restoreInto } from '../../../src/offline/index.js';
import { guardedFor } from '../../../src/storage/disk/index.js';
import { SUPPORTED_VERSIONS } from '../../../src/wire/index.js';
import { withCluster } from '../../support/processes/cluster.js';
import { CommandProcess } from '../../support/processes/command-process.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';
import { Unpacked } from '../../upgrade/fixtures.js';
import { releaseBuild } from '../compat/release-build.js';
import { assertRefused, killAll, launch, start, versionActive, withOldClient } from './releases.js';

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
    await assertRefused(cluster, 'current', node, /still running on actor 1 .*All nodes must be stopped/);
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

test(
  'a rollback to ad8c9e0 works until version 4 is active, and restores of a8c31cb wait until then',
  withCluster({ nodes: 2 }, async (cluster, context) => {
    const two = cluster.node(2);
    const backupDirectory = join(new Unpacked(context, 'a8c31cb/backup').folder, 'backup');
    const restore = (): Promise<unknown> =>
      restoreInto({
        client: cluster.client({ hosts: two.address, followLeader: false }),
        backupDirectory,
        stream: 'old',
      });
    await start(cluster, 'ad8c9e0');
    await assert.rejects(restore(), /snapshot has format 3/);
    await two.kill();
    await start(cluster, 'current', [two]);
    await cluster.client().produce(EVENT);
    // The client may reach either node.
    await assert.rejects(restore(), /requires cluster version 4|snapshot has format 3/);
    await two.kill();
    await start(cluster, 'ad8c9e0', [two]);
    assert.equal((await cluster.equalDumps()).length, 1);

    await killAll(cluster);
    await start(cluster, 'current');
    await versionActive(two, SUPPORTED_VERSIONS.highest);
    await two.kill('SIGTERM');
    await assertRefused(cluster, 'ad8c9e0', two, TOO_NEW);
  }),
);

/** Each release's cluster version, and its errors for a backup of the next one. */
const ROLLBACKS = [
  ['9d5ed7a', VERSION_4, VERSION_5, /manifest has format 3/, /snapshot has format 4/],
  ['1e824f7', VERSION_5, VERSION_6, /manifest has format 4/, /snapshot has format 5/],
  ['d3fca2f', VERSION_6, VERSION_7, /manifest has format 5/, /snapshot has format 6/],
  ['68dee4a', VERSION_7, VERSION_7 + 1, /manifest has format 6/, /snapshot has format 7/],
  ['5289e1b', VERSION_7, VERSION_7 + 1, /manifest has format 6/, /snapshot has format 7/],
] as const;

for (const [release, version, next, manifest, checkpoint] of ROLLBACKS)
  test(
    `${release} can open data directories and backups unless they need cluster version ${next}`,
    withCluster({ nodes: 2 }, async (cluster) => {
      const [one, two] = [cluster.node(1), cluster.node(2)];
      const client = cluster.client();
      const hasNext = next <= SUPPORTED_VERSIONS.highest;
      await start(cluster, release);
      await versionActive(two, version);
      await two.kill();
      await start(cluster, 'current', [two]);
      await client.transferLeadership(two.actor);
      const { id } = await client.produce(EVENT);
      const { id: later } = await client.produce({ ...EVENT, delayMs: 3_600_000 });
      await client.group('held').create();
      await client.group('held').pause();
      await client.projection('totals', { glob: '/a' }).seek(id);

      const directory = join(dirname(cluster.dataDir), 'backup');
      const command = [join(await releaseBuild(release), 'cli/flotilla.cjs'), 'restore', directory, '--verify-only'];
      const verify = () => new CommandProcess(process.execPath, command).result();
      await backUp({ client, stream: 'default', directory });
      assert.equal((await verify()).code, 0);
      if (hasNext) {
        const folder = await BackupFolder.open(directory);
        await folder.writeManifest(guardedFor(folder.requireManifest(), next));
        assert.match((await verify()).stderr, manifest);
      }

      await killAll(cluster);
      await start(cluster, release);
      await client.transferLeadership(two.actor);
      assert.equal((await cluster.equalDumps()).length, 2);
      assert.deepEqual(
        (await toArray(client.scheduled())).map((event) => event.id),
        [later],
      );
      assert.equal((await client.group('held').info()).paused, true);
      assert.equal((await client.projection('totals').info()).checkpoint, id);
      const restoring = restoreInto({ client, backupDirectory: directory, stream: 'copy' });
      await (hasNext ? assert.rejects(restoring, checkpoint) : restoring);
      for (const node of [one, two])
        assert.match((await node.http('/metrics'))?.text ?? '', /^flotilla_damage_found_total 0$/m);

      await killAll(cluster);
      await start(cluster, 'current');
      await versionActive(two, SUPPORTED_VERSIONS.highest);
      await two.kill('SIGTERM');
      if (hasNext) await assertRefused(cluster, release, two, TOO_NEW);
      await start(cluster, hasNext ? 'current' : release, [two]);
      assert.equal((await cluster.equalDumps()).length, 2);
    }),
  );
