import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.js';
import { reaches, startWorker } from '../../cluster/workers/jobs.js';
import { withTestCluster } from '../../support/in-memory.js';
import { withEmbeddedCluster } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';
import { assertGone, assertStored, Person, versionIsActive } from './fixture.js';

async function errorsOf(client: FlotillaClient, id: string): Promise<string[]> {
  return (await client.group('ocr').job(id)).failures.map(({ error }) => error.split('\n')[0]);
}

test(
  'an erasure removes the errors of all jobs from reads, files and backups, which otherwise keep them',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const run = async (line: string): Promise<void> => {
      const { code, stderr } = await cluster.command(cluster.node(1), line.split(' '));
      assert.equal(code, 0, stderr);
    };
    const [ann, client] = [new Person(), cluster.client()];
    // No event holds this marker, so only a stored error can.
    const [quoted] = new Person().markers;
    const [backup, older] = ['backup', 'older'].map((name) => join(cluster.dataDir, '..', name));
    await versionIsActive(client);
    const erased = await client.produce(ann.event());
    const { id } = await client.produce({ namespace: '/people/bob' });
    const group = client.group('ocr', { subtree: '/people', backoffMs: 1 });
    const stop = startWorker(group, ({ attempt }) => assert.ok(attempt > 1, quoted));
    await reaches(group, { acknowledged: 2 });
    await stop();
    assert.deepEqual([await errorsOf(client, erased.id), await errorsOf(client, id)], [[quoted], [quoted]]);
    await Promise.all([run(`backup ${backup}`), run(`backup ${older}`)]);
    await run(`restore ${backup} --into before`);
    assert.deepEqual(await errorsOf(cluster.client({ stream: 'before' }), id), [quoted]);
    await client.deleteStream('before');
    await assertStored(cluster.dataDir, [quoted]);
    await assertStored(backup, [quoted]);

    const erasure = await client.erase({ ids: [erased.id] });
    assert.deepEqual(await errorsOf(client, id), []);
    await assert.rejects(group.job(erased.id), { code: 'NOT_FOUND' });
    await erasure.purged();
    await Promise.all([run(`backup ${backup}`), run(`erase --id ${erased.id} --backup ${older} --yes`)]);
    await Promise.all([run(`restore ${backup} --into after`), run(`restore ${older} --into older`)]);
    for (const stream of ['default', 'after', 'older'])
      assert.deepEqual(await errorsOf(cluster.client({ stream }), id), []);
    await cluster.node(1).close();
    for (const directory of [cluster.dataDir, backup, older]) await assertGone(directory, [quoted]);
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
