/** Tests what the CLI reports about erasures. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { GAP } from '../../support/ids.ts';
import { type Cluster, withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { startFlotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { versionIsActive } from './fixture.ts';

async function run(cluster: Cluster, line: string): Promise<{ stdout: string; stderr: string }> {
  const { code, stdout, stderr } = await cluster.command(cluster.node(1), line.split(' '));
  assert.equal(code, 0, stderr);
  return { stdout, stderr };
}

async function appendCustomers(cluster: Cluster, customers: readonly number[]): Promise<void> {
  const client = cluster.client();
  await versionIsActive(client);
  for (const id of customers) await client.produce({ namespace: `/customers/${id}`, tags: [`customer:${id}`] });
}

test(
  'erase --wait and erasures list report a stopped node as unreachable, and name the nodes that have purged',
  withEmbeddedCluster({}, async (cluster) => {
    await appendCustomers(cluster, [4, 5]);
    await (await cluster.client().erase({ tags: ['customer:4'] })).purged();
    await cluster.node(3).close();
    await cluster.client().produce({ namespace: '/later' });

    const erase = startFlotilla(`erase --tag customer:5 --yes --wait -p ${cluster.node(1).port}`.split(' '));
    const [one, two, three] = cluster.nodes.map(({ actor }) => actor);
    const problem = `node ${three}: it is unreachable and will purge when it returns\n`;
    await until('it warns', () => erase.stderr.endsWith('\n'));
    assert.equal(erase.stderr, `warning: waiting for ${problem}`);
    const { stderr } = await until('both rows name the nodes that have purged', async () => {
      const listed = await run(cluster, 'erasures list');
      const progress = new RegExp(` purged on nodes ${one} and ${two}; node ${three} unreachable`, 'g');
      return listed.stdout.match(progress)?.length === 2 && listed;
    });
    assert.equal(stderr, `warning: ${problem}`);

    await cluster.start();
    assert.match((await erase.result()).stdout, /hidden 1 event\nEvery replica has purged them\n$/);
  }),
);

test(
  'erase warns if nothing matches',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const backup = join(cluster.dataDir, '..', 'backup');
    await appendCustomers(cluster, [5]);
    await run(cluster, `backup ${backup}`);
    for (const [flags, expected] of [
      ['--dry-run', /^Would erase 0 events\n$/],
      ['--yes --wait', /^Erasure \d+ matched no events\n$/],
      ['--yes --json', /"events": ?0/],
      [`--yes --backup ${backup}`, /^Erased 0 events/],
    ] as const) {
      const { stdout, stderr } = await run(cluster, `erase --tag custmer:5 ${flags}`);
      assert.match(stdout, expected);
      assert.equal(stderr.match(/^warning: nothing matched/gm)?.length, 1, stderr);
    }
    assert.equal((await run(cluster, 'erase --tag customer:5 --yes')).stderr, '');
  }),
);

test(
  'restore and backup report the erased events that they remove',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const path = (name: string): string => join(cluster.dataDir, '..', name);
    const [backup, all, list] = [path('backup'), path('all'), path('list')];
    await appendCustomers(cluster, [5, 6, 5]);
    await run(cluster, `backup ${backup}`);
    await run(cluster, `backup --all ${all}`);
    // This event is erased too, but the backups do not hold it.
    await appendCustomers(cluster, [5]);
    await (await cluster.client().erase({ tags: ['customer:5'] })).purged();
    await run(cluster, `erasures export -o ${list}`);

    const restore = `restore ${backup} --erasures ${list}`;
    const restored = await run(cluster, `${restore} --into copy`);
    assert.match(restored.stdout, /; left out 2 erased events\.\n$/);
    assert.equal(restored.stderr, '');
    const partial = await run(cluster, `${restore} -d ${path('new')} -A 1 --through ${GAP + 2}`);
    assert.match(partial.stdout, /; left out 1 erased event\n/);
    writeFileSync(list, '');
    const unfiltered = await run(cluster, `${restore} --into unfiltered`);
    assert.match(unfiltered.stdout, /; left out 0 erased events/);
    assert.match(unfiltered.stderr, /^warning: the --erasures file lists no events/);

    assert.match((await run(cluster, `backup ${backup}`)).stdout, /\nPurged 2 erased events from the backup\n$/);
    assert.doesNotMatch((await run(cluster, `backup ${backup}`)).stdout, /Purged/);
    assert.match((await run(cluster, `backup --all ${all}`)).stdout, /^default: .*, purged: 2 erased events$/m);
  }),
);
