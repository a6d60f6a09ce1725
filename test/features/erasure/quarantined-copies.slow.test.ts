/** An erasure in a restored stream reaches the quarantined copies of the deleted stream that it replaces. */
import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { backUp, restoreInto, salvageStream } from '../../../src/offline/index.ts';
import { type Cluster, withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { assertGone, assertStored, Person, versionIsActive } from './fixture.ts';

/** The Raft groups of the streams, which are numbered in order of creation. */
const [ORDERS, OTHER] = ['2', '3'];
const HEADER = 'segments/0000000001/header';

const homesOf = ({ dataDir, nodes }: Cluster): string[] => nodes.map(({ actor }) => join(dataDir, `node-${actor}`));

/** Stores one person in `orders` and one in `other`, and stops the nodes. */
async function fillAndStop(cluster: Cluster): Promise<[Person, Person]> {
  const [ann, bob] = [new Person(), new Person()];
  const client = cluster.client();
  await versionIsActive(client);
  for (const [stream, person] of Object.entries({ orders: ann, other: bob })) {
    await client.createStream(stream);
    await cluster.client({ stream }).produce(person.event());
  }
  await Promise.all(cluster.nodes.map((node) => node.close()));
  return [ann, bob];
}

function copyReplicas(home: string, ...folders: string[]): void {
  for (const folder of folders) cpSync(join(home, 'groups'), join(home, folder), { recursive: true });
}

/** Salvages `orders`, starts the nodes, deletes some streams and restores it with one replica. */
async function bringBack(cluster: Cluster, stream: string, deleted: readonly string[]): Promise<FlotillaClient> {
  const { dataDir, nodes } = cluster;
  const backupDirectory = join(dataDir, '..', 'salvaged');
  await salvageStream({ dataDir, actor: nodes[0]?.actor ?? 0, stream: 'orders', backupDirectory });
  await cluster.start();
  const client = cluster.client();
  for (const name of deleted) await client.deleteStream(name);
  await restoreInto({ client, backupDirectory, stream, replicas: 1 });
  return cluster.client({ stream });
}

test(
  'a purge deletes the quarantined copies of a salvaged stream, also on a node without the restored replica',
  withEmbeddedCluster({ nodes: 2 }, async (cluster) => {
    const [ann] = await fillAndStop(cluster);
    for (const home of homesOf(cluster)) {
      const header = join(home, 'groups', ORDERS, HEADER);
      writeFileSync(header, readFileSync(header).fill(0, 0, 4));
    }
    const orders = await bringBack(cluster, 'orders', ['orders']);
    for (const home of homesOf(cluster)) await assertStored(join(home, 'damaged-1'), ann.markers);
    const erasure = await orders.erase(ann.selector);
    await erasure.purged();
    await assertGone(cluster.dataDir, ann.markers);
    assert.equal((await erasure.progress()).length, 1);
  }),
);

test(
  'a purge covers what a resync, a repair and an abandoned repair leave, but keeps the copies of other streams',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const [ann, bob] = await fillAndStop(cluster);
    const [home = ''] = homesOf(cluster);
    copyReplicas(home, 'damaged-1', 'replaced-1', 'recovery-staged/groups');
    rmSync(join(home, 'damaged-1', ORDERS, HEADER));
    const renamed = await bringBack(cluster, 'renamed', ['other']);
    await (await renamed.erase(ann.selector)).purged();
    await assertStored(join(home, 'damaged-1'), ann.markers);

    await cluster.client().deleteStream('orders');
    await (await renamed.erase(ann.selector)).purged();
    await assertGone(cluster.dataDir, ann.markers);
    for (const folder of ['damaged-1', 'replaced-1']) await assertStored(join(home, folder, OTHER), bob.markers);
  }),
);

test(
  'the progress names a copy of a deleted stream that cannot be identified, until an operator removes it',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const [ann] = await fillAndStop(cluster);
    const [home = ''] = homesOf(cluster);
    const copy = join(home, 'damaged-1', ORDERS);
    copyReplicas(home, 'damaged-1');
    writeFileSync(join(copy, HEADER), 'unreadable');
    const erasure = await (await bringBack(cluster, 'orders', ['orders'])).erase(ann.selector);
    const { state, problem } = await until('the purge has ended', async () =>
      (await erasure.progress()).find((each) => each.state === 'purged' || each.problem !== ''),
    );
    assert.deepEqual([state, problem.includes(copy), existsSync(copy)], ['hidden', true, true]);
    rmSync(copy, { recursive: true });
    await erasure.purged();
    await assertGone(cluster.dataDir, ann.markers);
  }),
);

test(
  'an erasure from before the restore deletes no copy, and names only those that had not purged it',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const [ann] = await fillAndStop(cluster);
    const [home = ''] = homesOf(cluster);
    copyReplicas(home, 'unpurged');
    await cluster.start();
    await (await cluster.client({ stream: 'orders' }).erase(ann.selector)).purged();
    await cluster.nodes[0]?.close();
    copyReplicas(home, 'damaged-1');
    const [erasure = assert.fail()] = await Array.fromAsync(
      (await bringBack(cluster, 'orders', ['orders'])).erasures(),
    );
    await erasure.purged();
    renameSync(join(home, 'unpurged'), join(home, 'damaged-2'));
    assert.match((await erasure.progress())[0]?.problem ?? '', /damaged-2/);
    for (const folder of ['damaged-1', 'damaged-2']) assert.ok(existsSync(join(home, folder, ORDERS)));
  }),
);

test(
  'checking the progress names a copy that the erasure did not reach, and only another erasure deletes it',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const [ann] = await fillAndStop(cluster);
    const [home = ''] = homesOf(cluster);
    copyReplicas(home, 'damaged-1');
    const renamed = await bringBack(cluster, 'renamed', []);
    const erasure = await renamed.erase(ann.selector);
    await erasure.purged();
    await cluster.client().deleteStream('orders');
    await renamed.erase(ann.selector, { dryRun: true });
    const { state, problem } = await until('the deleted replica is removed', async () =>
      (await erasure.progress()).find((each) => each.state !== 'unreachable'),
    );
    const copy = join(home, 'damaged-1', ORDERS);
    assert.deepEqual([state, problem.includes(copy), existsSync(copy)], ['hidden', true, true]);
    await (await renamed.erase(ann.selector)).purged();
    await assertGone(cluster.dataDir, ann.markers);
  }),
);

test(
  'a purge waits for a stopped member only if that held the deleted stream',
  withEmbeddedCluster({ nodes: 3, pristine: 'any member may have held an unknown ancestor' }, async (cluster) => {
    const client = cluster.client();
    await versionIsActive(client);
    await client.createStream('narrow', { replicas: 1 });
    const holder = (await cluster.client({ stream: 'narrow' }).stream()).replicas[0]?.actorId ?? assert.fail();
    await client.createStream('wide', { replicas: 3 });
    const directoryOf = (stream: string): string => join(cluster.dataDir, '..', stream);
    for (const stream of ['narrow', 'wide']) {
      await cluster.client({ stream }).produce({ namespace: '/ann' });
      await backUp({ client: cluster.client({ stream }), stream, directory: directoryOf(stream) });
      await client.deleteStream(stream);
    }
    const stopped = cluster.nodes.find(({ actor }) => actor !== holder) ?? assert.fail();
    await stopped.close();
    const unreachableFor = async (stream: string): Promise<number[]> => {
      await restoreInto({ client, backupDirectory: directoryOf(stream), stream, replicas: 1 });
      const progress = await (await cluster.client({ stream }).erase({ glob: '/ann' })).progress();
      return progress.filter(({ state }) => state === 'unreachable').map(({ actorId }) => actorId);
    };
    assert.deepEqual([await unreachableFor('narrow'), await unreachableFor('wide')], [[], [stopped.actor]]);
  }),
);
