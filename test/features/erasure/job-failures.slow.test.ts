import assert from 'node:assert/strict';
import { cpSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { restoreFrom, restoreInto } from '../../../src/offline/index.ts';
import { reaches, startWorker } from '../../cluster/workers/jobs.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { newMarker } from '../../support/stored-markers.ts';
import { until } from '../../support/until.ts';
import { backupFixture, untilBackedUp } from '../backup/fixture.ts';
import { assertGone, assertStored, NODE_ARGS, Person, populate, versionIsActive } from './fixture.ts';

async function errorsOf(client: FlotillaClient, id: string): Promise<string[]> {
  return (await client.group('ocr').job(id)).failures.map(({ error }) => error.split('\n')[0]);
}

/** Two jobs each fail once with an error that no event holds, and then succeed. */
async function failTwoJobs(client: FlotillaClient): Promise<{ erased: string; id: string; quoted: string }> {
  const quoted = newMarker();
  await versionIsActive(client);
  const { id: erased } = await client.produce(new Person().event());
  const { id } = await client.produce({ namespace: '/people/bob' });
  const group = client.group('ocr', { subtree: '/people', backoffMs: 1 });
  const stop = startWorker(group, ({ attempt }) => assert.ok(attempt > 1, quoted));
  await reaches(group, { acknowledged: 2 });
  await stop();
  assert.deepEqual([await errorsOf(client, erased), await errorsOf(client, id)], [[quoted], [quoted]]);
  return { erased, id, quoted };
}

test(
  'an erasure removes the errors of all jobs from reads, files and backups, which otherwise keep them',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const run = async (line: string): Promise<void> => {
      const { code, stderr } = await cluster.command(cluster.node(1), line.split(' '));
      assert.equal(code, 0, stderr);
    };
    const client = cluster.client();
    const [backup, older] = ['backup', 'older'].map((name) => join(cluster.dataDir, '..', name));
    const { erased, id, quoted } = await failTwoJobs(client);
    await Promise.all([run(`backup ${backup}`), run(`backup ${older}`)]);
    await run(`restore ${backup} --into before`);
    assert.deepEqual(await errorsOf(cluster.client({ stream: 'before' }), id), [quoted]);
    await client.deleteStream('before');
    await assertStored(cluster.dataDir, [quoted]);
    await assertStored(backup, [quoted]);

    const erasure = await client.erase({ ids: [erased] });
    assert.deepEqual(await errorsOf(client, id), []);
    await assert.rejects(client.group('ocr').job(erased), { code: 'NOT_FOUND' });
    await erasure.purged();
    await Promise.all([run(`backup ${backup}`), run(`erase --id ${erased} --backup ${older} --yes`)]);
    await Promise.all([run(`restore ${backup} --into after`), run(`restore ${older} --into older`)]);
    for (const stream of ['default', 'after', 'older'])
      assert.deepEqual(await errorsOf(cluster.client({ stream }), id), []);
    await cluster.node(1).close();
    for (const directory of [cluster.dataDir, backup, older]) await assertGone(directory, [quoted]);
  }),
);

test('a continuous backup restores the errors, until an erasure hides and then deletes them', async (context) => {
  const fixture = backupFixture(context);
  const store = await fixture.open();
  const { erased, id, quoted } = await failTwoJobs(store.client);
  const restoredErrors = async (name: string): Promise<string[]> => {
    const dataDir = fixture.path(name);
    await restoreFrom({ backupDirectory: fixture.url, dataDir, actor: FIRST_ACTOR });
    const restored = await fixture.open({}, { dataDir, backupUrl: 'none', flags: {} });
    return await errorsOf(restored.client, id).finally(() => restored.close());
  };
  const backupReaches = (client: FlotillaClient, state: string) =>
    until(state, async () => (await (await client.erasures().next()).value?.backupProgress())?.state === state);
  await untilBackedUp(store.client);
  assert.deepEqual(await restoredErrors('before'), [quoted]);

  await (await store.client.erase({ ids: [erased] })).purged();
  await backupReaches(store.client, 'hidden');
  await store.close();
  assert.equal(await fixture.holds(quoted), true);
  assert.deepEqual(await restoredErrors('hidden'), []);
  await assertGone(fixture.path('hidden'), [quoted]);

  const purging = await fixture.open({ 'backup-purge-delay': '0' });
  await backupReaches(purging.client, 'purged');
  await purging.close();
  assert.deepEqual(await restoredErrors('purged'), []);
  assert.equal(await fixture.holds(quoted), false);
  for (const name of ['data', 'purged']) await assertGone(fixture.path(name), [quoted]);
});

test(
  'dump prints no errors, and salvage keeps them unless an erasure is waiting for its purge',
  withEmbeddedCluster({ nodes: 1, args: NODE_ARGS }, async (cluster) => {
    const client = cluster.client();
    const path = (name: string): string => join(cluster.dataDir, '..', name);
    const segments = join(cluster.dataDir, `node-${FIRST_ACTOR}`, 'groups', '1', 'segments');
    const { erased, id, quoted } = await failTwoJobs(client);
    await populate(client, []);
    const salvagedErrors = async (name: string): Promise<string[]> => {
      for (const args of [['dump'], ['salvage'], ['salvage', '--backup', path(name)]]) {
        const { code, stdout, stderr } = await flotilla([...args, '-d', cluster.dataDir, '-A', String(FIRST_ACTOR)]);
        assert.deepEqual([code, stdout.includes(id), stdout.includes(quoted)], [0, args.length === 1, false], stderr);
      }
      await cluster.start();
      await restoreInto({ client, backupDirectory: path(name), stream: name });
      return await errorsOf(cluster.client({ stream: name }), id).finally(() => client.deleteStream(name));
    };
    await cluster.node(1).close();
    const [first = ''] = readdirSync(segments).sort();
    cpSync(join(segments, first), path('unpurged'), { recursive: true });
    assert.deepEqual(await salvagedErrors('before'), [quoted]);

    await (await client.erase({ ids: [erased] })).purged();
    await cluster.node(1).close();
    rmSync(join(segments, first), { recursive: true });
    cpSync(path('unpurged'), join(segments, first), { recursive: true });
    await assertStored(segments, [quoted]);
    assert.deepEqual(await salvagedErrors('after'), []);
    await assertGone(path('after'), [quoted]);
  }),
);

test(
  'a job that keeps failing has only the errors since the last erasure',
  withTestCluster({}, async ({ client }) => {
    const other = await client.produce({ namespace: '/other' });
    const { id } = await client.produce({ namespace: '/jobs/1' });
    const group = client.group('ocr', { subtree: '/jobs', backoffMs: 1, backoffMaxMs: 1, maxDeliveries: 1000 });
    const stop = startWorker(group, () => Promise.reject(new Error('down')));
    const firstAttempt = async () => (await group.job(id).catch(() => undefined))?.failures[0]?.attempt;
    assert.equal(await until('the job has failed', firstAttempt), 1);
    await client.erase({ ids: [other.id] });
    assert.notEqual(await until('the job has failed again', firstAttempt), 1);
    await stop();
    assert.deepEqual(await errorsOf(client, id), ['down']);
  }),
);
