import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { present } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import { append, type ClusterNode, newEvent } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';
import { Unpacked } from '../../upgrade/fixtures.ts';
import { releaseBuild } from '../compat/release-build.ts';
import { becomesVoter, killAll, launch, start, withOldClient } from './releases.ts';

/** Forms a cluster from the first three nodes. The others join when they are started. */
async function found(cluster: Cluster): Promise<void> {
  const founders = cluster.nodes.slice(0, 3);
  for (const node of cluster.nodes) node.peers = founders.filter((each) => each !== node).map(({ address }) => address);
  await start(cluster, 'a8c31cb', founders);
  await importBatches(cluster, 2);
}

async function importBatches(cluster: Cluster, count: number, data = 'imported'): Promise<void> {
  await withOldClient(cluster, async (client) => {
    const producer = await client.openProducer('importer');
    for (let batch = 0; batch < count; batch++) await producer.append([{ namespace: '/a', data }]);
  });
}

/** Returns the events once every running node has applied the whole log and serves the same ones. */
async function appliedEvents(cluster: Cluster): Promise<unknown> {
  await until('every node confirms a read', async () => {
    const reads = await Promise.allSettled(cluster.running.map((node) => node.dump(proto.Consistency.CONFIRMED)));
    return reads.every(({ status }) => status === 'fulfilled');
  });
  return await cluster.equalDumps();
}

/**
 * Makes `node` the leader. A leader responds from its own state, so this checks the state that it derived from the log.
 */
async function assertLeads(cluster: Cluster, node: ClusterNode, lastSequence: number): Promise<void> {
  await becomesVoter(node);
  const client = cluster.client();
  await until(`node ${node.actor} leads`, async () => {
    await Promise.allSettled([client.transferLeadership(node.actor)]);
    return (await cluster.leader()) === node;
  });
  assert.equal((await client.openProducer('importer')).lastSequence, lastSequence);
}

/** Checks that every running node has the same members, follows Raft group 0, and still has its own data. */
async function assertMembers(cluster: Cluster, actors: readonly number[]): Promise<void> {
  await cluster.client().createStream('later');
  for (const node of cluster.running) {
    assert.equal((await cluster.client({ hosts: node.address, stream: 'later' }).stream()).events, 0);
    assert.deepEqual(
      (await node.clusterStatus()).nodes.map(({ actorId }) => actorId),
      actors,
    );
    assert.ok(!existsSync(join(cluster.dataDir, `node-${node.actor}`, 'damaged-1')));
  }
}

test(
  'a former leader with uncommitted entries and one other node complete the migration',
  withCluster({ args: ['--election-timeout', '2s'] }, async (cluster) => {
    await found(cluster);
    const [leader, followers] = [await cluster.leader(), await cluster.followers()];
    const lastIndex = async (): Promise<number> => present(await leader.status(), 'the leader runs').lastIndex;
    const committed = await lastIndex();
    for (const node of followers) node.pause();
    const connection = leader.connect();
    const lost = assert.rejects(append(connection, [newEvent({ namespace: '/lost' })]));
    await until('the leader has appended the event', async () => (await lastIndex()) > committed);
    await leader.kill('SIGTERM');
    await killAll(cluster);
    await lost.finally(() => connection.close());
    await start(cluster, 'a8c31cb', followers);
    await importBatches(cluster, 3);
    const events = await appliedEvents(cluster);
    await killAll(cluster);

    await launch('current', [leader, ...followers.slice(0, 1)]);
    await until(
      'the two nodes elect the one with the later log',
      async () => (await cluster.leader()) === followers[0],
    );
    await launch('current', followers.slice(1));
    await cluster.ready();
    await assertLeads(cluster, leader, 5);
    assert.deepEqual(await appliedEvents(cluster), events);
    await assertMembers(cluster, [1, 2, 3]);
  }),
);

test(
  'a member that missed a join and a removal has the right member list after the migration',
  withCluster({ nodes: 4 }, async (cluster) => {
    const [removed, absent, lagging, joined] = [cluster.node(1), cluster.node(2), cluster.node(3), cluster.node(4)];
    await found(cluster);
    await lagging.kill();
    await start(cluster, 'a8c31cb', [joined]);
    await becomesVoter(joined);
    await importBatches(cluster, 1);
    await withOldClient(cluster, (client) => client.removeMember(removed.actor));
    await removed.kill();
    await importBatches(cluster, 1);
    const events = await appliedEvents(cluster);
    await killAll(cluster);

    // The only possible leader is a node that the other voter does not know.
    await launch('current', [lagging, joined]);
    await until('the joined node leads', async () => (await cluster.leader()) === joined);
    await launch('current', [absent]);
    await cluster.ready([lagging, joined, absent]);
    await assertLeads(cluster, lagging, 4);
    await launch('current', [removed]);
    await until('it reports its removal', async () => /was removed/.test(String((await removed.readiness())?.reasons)));
    await removed.kill();
    assert.deepEqual(await appliedEvents(cluster), events);
    await assertMembers(cluster, [2, 3, 4]);
  }),
);

test(
  'a compacted log is replicated to a member that lagged before the migration, and to a new one',
  withCluster({ nodes: 4, args: ['--segment-bytes', '1MiB'] }, async (cluster) => {
    const [late, added] = [cluster.node(3), cluster.node(4)];
    await found(cluster);
    await late.kill();
    await importBatches(cluster, 16, 'x'.repeat(200_000));
    await withOldClient(cluster, (client) => client.setStream({ maxEvents: 2 }));
    for (const { actor } of cluster.running) {
      const first = join(cluster.dataDir, `node-${actor}/groups/1/segments/0000000001`);
      await until('retention has deleted a segment', () => !existsSync(first));
    }
    const events = await appliedEvents(cluster);
    await killAll(cluster);

    await start(cluster, 'current', cluster.nodes.slice(0, 3));
    await assertLeads(cluster, late, 18);
    await start(cluster, 'current', [added]);
    await assertLeads(cluster, added, 18);
    await killAll(cluster);
    await start(cluster, 'current');
    assert.deepEqual(await appliedEvents(cluster), events);
    await assertMembers(cluster, [1, 2, 3, 4]);
  }),
);

test(
  'a corrupt member resyncs, whether the resync starts before or after the migration',
  withCluster({}, async (cluster) => {
    const corrupt = ({ actor }: ClusterNode): void =>
      writeFileSync(join(cluster.dataDir, `node-${actor}/groups/1/hard-state`), 'corrupt');
    const [before, after] = [cluster.node(2), cluster.node(3)];
    await found(cluster);
    const events = await appliedEvents(cluster);
    await killAll(cluster);
    corrupt(before);
    await launch('a8c31cb', [before]);
    await until('the node listens', () => before.readiness());
    await before.kill();

    await start(cluster, 'current');
    await assertLeads(cluster, before, 2);
    await after.kill();
    corrupt(after);
    await start(cluster, 'current', [after]);
    await assertLeads(cluster, after, 2);
    assert.deepEqual(await appliedEvents(cluster), events);
  }),
);

test(
  'a node that a8c31cb restored and never started is migrated, secured with a cluster key, and joined',
  withCluster({ nodes: 2, isSecure: true }, async (cluster, context) => {
    const backup = join(new Unpacked(context, 'a8c31cb/backup').folder, 'backup');
    const program = join(await releaseBuild('a8c31cb'), 'cli/flotilla.cjs');
    const target = ['-d', cluster.dataDir, '-A', '1', '--advertise', cluster.node(1).address];
    execFileSync(process.execPath, [program, 'restore', backup, ...target], { stdio: 'pipe' });
    await start(cluster, 'current');
    await becomesVoter(cluster.node(2));
    assert.equal((await cluster.node(2).dump(proto.Consistency.CONFIRMED)).length, 120);
  }),
);
