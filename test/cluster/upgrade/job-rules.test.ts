/** What the limits of a stream of 0.7.0 do to unfinished jobs after an upgrade, a rollback and a restore. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { restoreInto } from '../../../src/offline/index.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { CommandProcess, commandOf, flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { LAST_RELEASE, releaseBuild, releasedClient } from '../compat/release-build.ts';
import { appendJobs, reaches } from '../workers/jobs.ts';
import { killAll, start, versionActive } from './releases.ts';

const LIMITS = { maxEvents: 5, maxBytes: 200_000 };
const STREAMS = { plain: LIMITS, off: { ...LIMITS, keepUnfinished: false }, kept: { ...LIMITS, keepUnfinished: true } };
const UPGRADE_NEEDED = { code: 'UPGRADE_NEEDED' };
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

async function listed(client: FlotillaClient): Promise<unknown[]> {
  const findings = await client.diagnose();
  return findings
    .flatMap(({ stream, evidence }) => (/predate cluster version 9/.test(evidence) ? [stream] : []))
    .sort();
}

/** Appends twice max-bytes. */
async function flood(client: FlotillaClient): Promise<void> {
  for (let count = 0; count < 8; count++) await client.produce({ namespace: '/large', data: randomBytes(50_000) });
}

async function assertLosesJobs(client: FlotillaClient, append: (client: FlotillaClient) => unknown): Promise<void> {
  const { skipped } = await client.group('g').info();
  await append(client);
  await until('jobs are deleted', async () => (await client.group('g').info()).skipped > skipped);
}

async function assertEarlierRules(client: FlotillaClient, suffix = ''): Promise<void> {
  for (const name of ['plain', 'off'])
    await assertLosesJobs(client.forStream(name + suffix), (each) => appendJobs(each, 8));
  await assertLosesJobs(client.forStream(`kept${suffix}`), flood);
}

async function assertKeepsJobs(client: FlotillaClient): Promise<void> {
  const { skipped } = await client.group('g').create();
  await appendJobs(client, 8);
  await assert.rejects(flood(client), FULL);
  await until('retention is held', async () => (await client.stream()).retentionHold?.group === 'g');
  await reaches(client.group('g'), { skipped });
}

/** A leader of 0.7.0 would append the job without a check. */
async function assertNoEnqueue(kept: FlotillaClient, node: ClusterNode): Promise<void> {
  const job = { namespace: '/refused' };
  await assert.rejects(kept.group('g').enqueue(job, { unique: true }), UPGRADE_NEEDED);
  await assert.rejects(kept.group('missing', { subtree: '/refused' }).enqueue(job), UPGRADE_NEEDED);
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(job) };
  const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/kept/groups/g/jobs`, post);
  assert.match(await response.text(), /UPGRADE_NEEDED/);
  await assert.rejects(kept.group('missing').info(), { code: 'NOT_FOUND' });
  for await (const { id } of kept.read({ subtree: '/refused', consistency: 'confirmed' })) assert.fail(id);
}

/** A node of 0.7.0 would ignore the settings. */
async function assertNoQueues(kept: FlotillaClient, node: ClusterNode): Promise<void> {
  for (const settings of [{ priorities: [{ subtree: '/urgent' }] }, { fairness: { by: '/{tenant}' } }]) {
    await assert.rejects(kept.group('g').set(settings), UPGRADE_NEEDED);
    await assert.rejects(kept.group('missing', settings).create(), UPGRADE_NEEDED);
    const webhook = { url: 'http://127.0.0.1:1/', order: 'none', start: 'end', ...settings } as const;
    await assert.rejects(kept.webhook('missing').create(webhook), UPGRADE_NEEDED);
  }
  const body = JSON.stringify({ fairness: { by: { namespace: '/{tenant}' } } });
  const patch = { method: 'PATCH', headers: { 'content-type': 'application/json' }, body };
  const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/kept/groups/g`, patch);
  assert.match(await response.text(), /UPGRADE_NEEDED/);
  assert.equal((await kept.group('g').set({ priorities: null, fairness: null })).fairness, undefined);
}

async function replace(cluster: Cluster, release: 'current' | typeof LAST_RELEASE, node: ClusterNode): Promise<void> {
  await node.kill('SIGTERM');
  await start(cluster, release, [node]);
}

test(
  'limits keep their meaning through a rolling upgrade and a rollback, until keepUnfinished is set again',
  withCluster({}, async (cluster) => {
    const [one, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    await start(cluster, LAST_RELEASE);
    await versionActive(one, 8);
    await using old = new (await releasedClient(LAST_RELEASE))({ hosts: cluster.nodes.map(({ address }) => address) });
    await populate(old);

    for (const node of [one, two]) await replace(cluster, 'current', node);
    const client = cluster.client({ hosts: one.address, followLeader: false });
    assert.deepEqual(await client.drainMember(three.actor), []);
    assert.deepEqual([await reported(client), await listed(client)], [[false, false, true, false], []]);
    await assertEarlierRules(client);
    const kept = client.forStream('kept');
    await assert.rejects(kept.setStream({ keepUnfinished: null }), UPGRADE_NEEDED);
    const { id } = await kept.produce({ namespace: '/later', delayMs: 3_600_000 });
    await assert.rejects(kept.group('g').cancel(id), UPGRADE_NEEDED);
    assert.equal((await kept.group('g').job(id)).state, 'scheduled');
    await assertNoEnqueue(kept, one);
    await assert.rejects(kept.group('g').waitFor(id), UPGRADE_NEEDED);
    await client.createStream('mixed', LIMITS);
    await client.forStream('mixed').group('g').create();
    await kept.setStream({ keepUnfinished: true });

    await client.endDrain(three.actor);
    await replace(cluster, LAST_RELEASE, two);
    assert.deepEqual(await client.drainMember(one.actor), []);
    const direct = cluster.client({ hosts: three.address, stream: 'kept' });
    await assert.rejects(direct.group('g').cancel(id), UPGRADE_NEEDED);
    const url = `http://127.0.0.1:${one.port + 1000}/v1/streams/kept/groups/g/jobs/${id}/cancel`;
    assert.match(await (await fetch(url, { method: 'POST' })).text(), /UPGRADE_NEEDED/);
    for (const each of [kept, direct]) await assertNoEnqueue(each, one);
    for (const each of [kept, direct]) await assertNoQueues(each, one);
    await kept.cancelScheduled(id);
    await client.endDrain(one.actor);
    await replace(cluster, LAST_RELEASE, one);
    assert.deepEqual(await reported(old), [false, false, true, false]);
    await assertEarlierRules(old);

    for (const node of [one, two, three]) await replace(cluster, 'current', node);
    for (const node of cluster.nodes) await versionActive(node, 9);
    assert.deepEqual(await reported(client), [false, false, true, null]);
    assert.deepEqual(await reported(old), [false, false, true, false]);
    await client.forStream('plain').setStream({ maxEvents: null, maxBytes: null });
    for (const name of Object.keys(STREAMS)) await client.forStream(name).setStream(LIMITS);
    assert.deepEqual(await listed(client), ['kept', 'mixed', 'off', 'plain']);
    await assertEarlierRules(client);

    await client.append(['/bulk', '/urgent'].map((name) => ({ namespace: `/queued${name}` })));
    await client.group('queued', { subtree: '/queued', priorities: [{ subtree: '/queued/urgent' }] }).create();
    for await (const { event } of old.group('queued', { maxDeliveries: 3, applySettings: true }).deliveries()) {
      assert.equal(event.namespace, '/queued/urgent');
      break;
    }

    await old.forStream('free').setStream(LIMITS);
    await old.createStream('new', LIMITS);
    assert.equal((await cluster.command(two, ['stream', 'set', 'plain', '--reset-keep-unfinished'])).code, 0);
    await kept.setStream({ keepUnfinished: true });
    await client.forStream('off').setStream({ keepUnfinished: false });
    assert.deepEqual([await reported(client), await listed(client)], [[null, false, true, null], ['mixed']]);
    for (const name of ['free', 'new', 'plain']) await assertKeepsJobs(client.forStream(name));
    await assert.rejects(flood(kept), FULL);
    await assertLosesJobs(client.forStream('off'), flood);
  }),
);

test(
  'the limits in a backup of 0.7.0 keep their meaning, in a new cluster and in a running one',
  withCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    const backup = join(dirname(cluster.dataDir), 'backup');
    await start(cluster, LAST_RELEASE);
    await versionActive(node, 8);
    await using old = new (await releasedClient(LAST_RELEASE))({ hosts: node.address });
    await populate(old);
    const args = [commandOf(await releaseBuild(LAST_RELEASE)), 'backup', '--all', backup, '-H', node.address];
    assert.equal((await new CommandProcess(process.execPath, args, {}).result()).code, 0);
    await killAll(cluster);
    rmSync(cluster.dataDir, { recursive: true });
    const { code, stderr } = await flotilla(['restore', backup, '-d', cluster.dataDir, '-A', '1']);
    assert.equal(code, 0, stderr);
    await start(cluster, 'current');
    await versionActive(node, 9);

    const client = cluster.client();
    for (const name of [...Object.keys(STREAMS), 'free']) {
      const folder = readdirSync(backup).find((each) => each.startsWith(`${name}@`)) ?? assert.fail(name);
      await restoreInto({ client, backupDirectory: join(backup, folder), stream: `${name}-copy` });
    }
    for (const suffix of ['', '-copy']) {
      assert.deepEqual(await reported(client, suffix), [false, false, true, null]);
      await assertEarlierRules(client, suffix);
      await client.forStream(`free${suffix}`).setStream(LIMITS);
      await assertKeepsJobs(client.forStream(`free${suffix}`));
    }
    assert.deepEqual(await listed(client), ['kept', 'kept-copy', 'off', 'off-copy', 'plain', 'plain-copy']);
  }),
);
