import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { backUp, restoreInto } from '../../../src/offline/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, commandOf } from '../../support/processes/command-process.ts';
import { answerJob } from '../compat/calls/consumers.ts';
import { LAST_RELEASE, LAST_RELEASE_VERSION, releaseBuild } from '../compat/release-build.ts';
import { assertRefused, killAll, start, versionActive } from './releases.ts';

const EVENT = { namespace: '/a', data: 'x' };

test(
  'the last release opens the data directories and backups of a cluster that is partly upgraded',
  withCluster({ nodes: 2 }, async (cluster) => {
    const [one, two] = [cluster.node(1), cluster.node(2)];
    const client = cluster.client();
    await start(cluster, LAST_RELEASE);
    await versionActive(two, LAST_RELEASE_VERSION);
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
  }),
);

test(
  'the last release refuses the directories and backups of a cluster that has activated the new version',
  withCluster({ nodes: 1 }, async (cluster) => {
    await start(cluster, 'current');
    await versionActive(cluster.node(1), SUPPORTED_VERSIONS.highest);
    const client = cluster.client();
    const id = await answerJob(client, 'answered');
    const directory = join(dirname(cluster.dataDir), 'backup');
    await backUp({ client, stream: 'default', directory });
    await killAll(cluster);

    const command = [commandOf(await releaseBuild(LAST_RELEASE)), 'restore', directory, '--verify-only'];
    const refused = await new CommandProcess(process.execPath, command).result();
    assert.notEqual(refused.code, 0);
    assert.match(refused.stderr, /has format 9/);
    await assertRefused(cluster, LAST_RELEASE, cluster.node(1), /identity has format 9/);

    await start(cluster, 'current');
    assert.equal((await client.group('answered').waitFor(id))[0]?.text(), 'result');
  }),
);
