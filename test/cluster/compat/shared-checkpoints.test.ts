/** Checkpoints that share the entries of appends must not break the backups of earlier releases. */
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { restoreInto } from '../../../src/offline/index.js';
import { SUPPORTED_VERSIONS } from '../../../src/wire/index.js';
import { withEmbeddedCluster } from '../../support/processes/cluster.js';
import { CommandProcess } from '../../support/processes/command-process.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';
import { versionActive } from '../upgrade/releases.js';
import { releaseBuild } from './release-build.js';

test(
  'earlier releases back up shared checkpoints, and 0.3.0 restores the last one of a stopped projection',
  withEmbeddedCluster({ pristine: 'releases before 0.4.0 cannot back up a gap', nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    const cwd = dirname(cluster.dataDir);
    const client = cluster.client();
    const run = async (release: string, ...args: string[]): Promise<void> => {
      const program = join(await releaseBuild(release), 'cli/flotilla.cjs');
      const { code, stdout, stderr } = await new CommandProcess(process.execPath, [program, ...args], { cwd }).result();
      assert.equal(code, 0, stdout + stderr);
    };
    await versionActive(node, SUPPORTED_VERSIONS.highest);
    // Earlier releases decode progress only in a stream with a consumer group.
    await client.group('g').create();
    const stop = new AbortController();
    const running = client.projection('p').run(() => undefined, { signal: stop.signal });
    await client.projection('p').waitFor();
    const { id } = await client.produce({ namespace: '/a' });
    await until('the checkpoint is in an events record', async () => {
      const records = (await toArray(client.readLog())).flatMap((part) =>
        part.kind === 'records' ? part.records : [],
      );
      return records.some(({ kind, payload }) => kind === 'events' && Buffer.from(payload).includes(id));
    });

    for (const release of ['9d5ed7a', '1e824f7']) {
      await run(release, 'backup', release, '-H', node.address);
      const stream = `copy-${release}`;
      await restoreInto({ client, backupDirectory: join(cwd, release), stream });
      assert.equal((await cluster.client({ stream }).projection('p').info()).checkpoint, id);
    }

    stop.abort();
    await running;
    await run('1e824f7', 'backup', '1e824f7', '-H', node.address);
    await run('1e824f7', 'restore', '1e824f7', '-d', 'restored', '-A', '1');
    const { open } = createRequire(join(await releaseBuild('1e824f7'), 'package.json'))('flotilla');
    await using store = await open({ dataDir: join(cwd, 'restored') });
    assert.equal((await store.client.projection('p').info()).checkpoint, id);
  }),
);
