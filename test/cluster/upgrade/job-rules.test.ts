/** What the limits of a stream of 0.7.0 do to unfinished jobs after an upgrade and a restore. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { VERSION_8, VERSION_10, VERSION_11 } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { restoreInto } from '../../../src/offline/index.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, commandOf, flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { LAST_RELEASE, releaseBuild, releasedClient } from '../compat/release-build.ts';
import { appendJobs, reaches } from '../workers/jobs.ts';
import { killAll, start, versionActive } from './releases.ts';

/** Release 0.7.0, the last one whose limits deleted unfinished jobs by default. */
const EARLIER = 'ef64fd6';
const LIMITS = { maxEvents: 5, maxBytes: 200_000 };
const STREAMS = { plain: LIMITS, off: { ...LIMITS, keepUnfinished: false }, kept: { ...LIMITS, keepUnfinished: true } };
const FULL = { code: 'LIMIT_REACHED', reason: 'STREAM_FULL' };

async function populate(client: FlotillaClient): Promise<void> {
  for (const [name, settings] of Object.entries({ ...STREAMS, free: {}, unused: LIMITS })) {
    await client.createStream(name, settings);
    if (name !== 'unused') await client.forStream(name).group('g').create();
  }
}

async function reported(client: FlotillaClient, suffix = ''): Promise<unknown[]> {
  const infos = [...Object.keys(STREAMS), 'free'].map((name) => client.forStream(name + suffix).stream());
  return (await Promise.all(infos)).map(({ settings }) => settings.keepUnfinished);
}

/** Appends twice max-bytes. */
async function flood(client: FlotillaClient): Promise<void> {
  for (let count = 0; count < 8; count++) await client.produce({ namespace: '/large', data: randomBytes(50_000) });
}

async function assertKeepsJobs(client: FlotillaClient): Promise<void> {
  const { skipped } = await client.group('g').create();
  await appendJobs(client, 8);
  await assert.rejects(flood(client), FULL);
  await until('retention is held', async () => (await client.stream()).retentionHold?.group === 'g');
  await reaches(client.group('g'), { skipped });
}

async function startPopulated(cluster: Cluster): Promise<void> {
  await start(cluster, EARLIER);
  await versionActive(cluster.node(1), VERSION_8);
  await using old = new (await releasedClient(EARLIER))({ hosts: cluster.nodes.map(({ address }) => address) });
  await populate(old);
}

for (const [route, releases] of [
  ['a direct upgrade', ['current']],
  ['an upgrade through the last release', [LAST_RELEASE, 'current']],
] as const)
  test(
    `the limits of 0.7.0 keep unfinished jobs after ${route}, until keepUnfinished is false`,
    withCluster({ nodes: 2 }, async (cluster) => {
      await startPopulated(cluster);
      for (const release of releases) {
        await killAll(cluster);
        await start(cluster, release);
        for (const node of cluster.nodes) await versionActive(node, release === 'current' ? VERSION_11 : VERSION_10);
      }
      const client = cluster.client();
      assert.deepEqual(await reported(client), [null, null, true, null]);
      await client.forStream('free').setStream(LIMITS);
      for (const name of ['plain', 'off', 'kept', 'free', 'unused']) await assertKeepsJobs(client.forStream(name));
      await client.forStream('off').setStream({ keepUnfinished: false });
      assert.deepEqual(await reported(client), [null, false, true, null]);
      await until('jobs are deleted', async () => (await client.forStream('off').group('g').info()).skipped > 0);
    }),
  );

test(
  'the limits in a backup of 0.7.0 keep unfinished jobs, in a new cluster and in a running one',
  withCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    const backup = join(dirname(cluster.dataDir), 'backup');
    await startPopulated(cluster);
    const args = [commandOf(await releaseBuild(EARLIER)), 'backup', '--all', backup, '-H', node.address];
    assert.equal((await new CommandProcess(process.execPath, args, {}).result()).code, 0);
    await killAll(cluster);
    rmSync(cluster.dataDir, { recursive: true });
    const { code, stderr } = await flotilla(['restore', backup, '-d', cluster.dataDir, '-A', '1']);
    assert.equal(code, 0, stderr);
    await start(cluster, 'current');
    await versionActive(node, VERSION_11);

    const client = cluster.client();
    for (const name of [...Object.keys(STREAMS), 'free']) {
      const folder = readdirSync(backup).find((each) => each.startsWith(`${name}@`)) ?? assert.fail(name);
      await restoreInto({ client, backupDirectory: join(backup, folder), stream: `${name}-copy` });
    }
    for (const suffix of ['', '-copy']) {
      assert.deepEqual(await reported(client, suffix), [null, null, true, null]);
      for (const name of Object.keys(STREAMS)) await assertKeepsJobs(client.forStream(name + suffix));
    }
  }),
);
