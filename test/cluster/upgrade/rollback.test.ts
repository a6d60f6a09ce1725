import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { backUp, restoreInto } from '../../../src/offline/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { CommandProcess, commandOf, ROOT } from '../../support/processes/command-process.ts';
import { answerJob } from '../compat/calls/consumers.ts';
import { LAST_RELEASE, LAST_RELEASE_VERSION, releaseBuild } from '../compat/release-build.ts';
import { killAll, start, versionActive } from './releases.ts';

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

// This holds only while this release adds no cluster version. Otherwise the last release must refuse the same files.
test(
  'the last release opens the directories that this one has formed or restored, and restores its backups',
  withCluster({ nodes: 2 }, async (cluster) => {
    await start(cluster, 'current');
    const client = cluster.client();
    const id = await answerJob(client, 'answered');
    const { id: later } = await client.produce({ ...EVENT, delayMs: 3_600_000 });
    const events = await cluster.equalDumps();
    const directory = join(dirname(cluster.dataDir), 'backup');
    await backUp({ client, stream: 'default', directory });
    await killAll(cluster);

    const assertServed = async (nodes: readonly ClusterNode[]): Promise<void> => {
      await start(cluster, LAST_RELEASE, nodes);
      const reader = cluster.client({ hosts: nodes.map(({ address }) => address) });
      assert.equal((await reader.group('answered').waitFor(id))[0]?.text(), 'result');
      assert.equal(await reader.scheduledState(later), 'pending');
      assert.deepEqual(await cluster.equalDumps(), events);
      await killAll(cluster);
    };
    await assertServed(cluster.nodes);

    const one = cluster.node(1);
    one.peers = [];
    for (const root of [ROOT, await releaseBuild(LAST_RELEASE)]) {
      rmSync(cluster.dataDir, { recursive: true });
      const args = [commandOf(root), 'restore', directory, '-d', cluster.dataDir, '-A', '1'];
      const { code, stderr } = await new CommandProcess(process.execPath, args).result();
      assert.equal(code, 0, stderr);
      await assertServed([one]);
    }
  }),
);
