import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { VERSION_8, VERSION_9 } from '../../../src/base/index.ts';
import { backUp, restoreInto } from '../../../src/offline/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { CommandProcess } from '../../support/processes/command-process.ts';
import { LAST_RELEASE, releaseBuild } from '../compat/release-build.ts';
import { killAll, start, versionActive } from './releases.ts';

const EVENT = { namespace: '/a', data: 'x' };

test(
  'the last release opens the data directories and backups of this one until the new version is active',
  withCluster({ nodes: 2 }, async (cluster) => {
    const [one, two] = [cluster.node(1), cluster.node(2)];
    const client = cluster.client();
    await start(cluster, LAST_RELEASE);
    await versionActive(two, VERSION_8);
    await two.kill();
    await start(cluster, 'current', [two]);
    await client.transferLeadership(two.actor);
    const { id } = await client.produce(EVENT);
    const { id: later } = await client.produce({ ...EVENT, delayMs: 3_600_000 });
    await client.group('held').create();
    await client.group('held').pause();
    await client.projection('totals', { glob: '/a' }).seek(id);

    const directory = join(dirname(cluster.dataDir), 'backup');
    const command = [join(await releaseBuild(LAST_RELEASE), 'cli/flotilla.cjs'), 'restore', directory, '--verify-only'];
    await backUp({ client, stream: 'default', directory });
    assert.equal((await new CommandProcess(process.execPath, command).result()).code, 0);

    await killAll(cluster);
    await start(cluster, LAST_RELEASE);
    await client.transferLeadership(two.actor);
    assert.equal((await cluster.equalDumps()).length, 2);
    assert.deepEqual(
      (await Array.fromAsync(client.scheduled())).map((event) => event.id),
      [later],
    );
    assert.equal((await client.group('held').info()).paused, true);
    assert.equal((await client.projection('totals').info()).checkpoint, id);
    await restoreInto({ client, backupDirectory: directory, stream: 'copy' });
    for (const node of [one, two])
      assert.match((await node.http('/metrics'))?.text ?? '', /^flotilla_damage_found_total 0$/m);

    await killAll(cluster);
    await start(cluster, 'current');
    await versionActive(two, VERSION_9);
    assert.equal((await cluster.equalDumps()).length, 2);
    await backUp({ client, stream: 'default', directory });
    const refused = await new CommandProcess(process.execPath, command).result();
    assert.notEqual(refused.code, 0);
    assert.match(refused.stderr, /has format 7/);
  }),
);
