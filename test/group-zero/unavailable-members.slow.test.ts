/** Tests what happens to the replicas and leaderships of drained members and of members that stay unreachable. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId } from '../../src/base/index.ts';
import type { Cluster } from '../../src/cluster/index.ts';
import { type CatalogueEntry, clusterCommand } from '../../src/state-machines/cluster/index.ts';
import { memberOf, trackPromise } from '../support/fakes/group-parts.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';

const REPLACE_AFTER_MS = 20_000;
const STREAMS = 4;

/** Starts four members with four streams, each with three replicas and one event. Node 5 is a spare. */
async function begun(replaceAfterMs?: number): Promise<TestCluster> {
  const cluster = new TestCluster({
    founders: [1, 2, 3, 4],
    spares: [5],
    reconciles: true,
    ...(replaceAfterMs === undefined ? {} : { replaceAfterMs }),
  });
  await cluster.advanceUntil('group 0 has a leader', 20_000, () => leaderOf(cluster)?.state.clusterId !== undefined);
  for (let made = 0; made < STREAMS; made++)
    await done(
      cluster,
      leaderOf(cluster)?.createStream({ name: `s${made}`, incarnation: 'b'.repeat(32), replicas: 3, unreachable: [] }),
    );
  await isInPlace(cluster);
  for (const { group, placement } of placedIn(cluster))
    await done(cluster, cluster.stream(placement?.leader ?? 0, group).submit(batch()));
  return cluster;
}

/** Advances the simulated time until `work` settles, and asserts that it resolved. */
async function done(cluster: TestCluster, work: Promise<unknown> | undefined): Promise<void> {
  const fate = trackPromise(work ?? assert.fail());
  await cluster.advanceUntil('the operation has finished', 5000, () => fate.state !== 'pending');
  assert.equal(fate.state, 'resolved', fate.code);
}

function leaderOf({ nodes }: TestCluster): Cluster | undefined {
  const clusters = [...nodes.values()].map(({ cluster }) => cluster);
  return clusters
    .filter(({ group, state }) => group.role === 'leader' && state.clusterId !== '')
    .sort((a, b) => b.group.term - a.group.term)[0];
}

const placedIn = (cluster: TestCluster): readonly CatalogueEntry[] =>
  leaderOf(cluster)?.state.streams.filter(({ placement }) => placement !== undefined) ?? [];

const heldBy = (cluster: TestCluster, actor: number): number =>
  placedIn(cluster).filter(({ placement }) => placement?.replicas.includes(actorId(actor))).length;

/** Waits until the running nodes' replicas, voters and leaders match the catalogue. */
async function isInPlace(cluster: TestCluster): Promise<void> {
  await cluster.advanceUntil('all streams match their placement', 60_000, () =>
    placedIn(cluster).every(({ group, placement }) =>
      [...cluster.nodes.values()].every(({ actor, groups, storage }) => {
        const isHere = placement?.replicas.includes(actor) === true;
        const hosted = groups.group(group);
        if (!isHere) return !storage.groups().includes(group);
        return hosted?.leader === placement?.leader && hosted?.membership.voters.join() === placement?.replicas.join();
      }),
    ),
  );
}

test('replaces the replicas of a long-unreachable member, and rebalances when it returns', async () => {
  const cluster = await begun(REPLACE_AFTER_MS);
  const gone = [1, 2, 3, 4].find((actor) => actor !== leaderOf(cluster)?.group.self) ?? assert.fail();
  cluster.crash(gone, 'refused');
  await cluster.advance(REPLACE_AFTER_MS - 2000);
  assert.equal(heldBy(cluster, gone), 3, 'the member may still return in time');
  await cluster.advance(4000);
  assert.equal(heldBy(cluster, gone), 0);
  await isInPlace(cluster);
  for (const { group } of placedIn(cluster))
    for (const actor of cluster.nodes.keys())
      assert.equal(cluster.stream(actor, group).state.nextCounter, 2, 'the copy has the event');
  assert.equal(leaderOf(cluster)?.state.members.length, 4, 'the node is still a member');

  cluster.start(gone);
  await cluster.advanceUntil('the returned member has its replicas again', 5000, () => heldBy(cluster, gone) === 3);
  await isInPlace(cluster);
  for (const { fatal } of cluster.nodes.values()) assert.deepEqual(fatal, []);
});

test('a stream without a majority is not moved until it regains one', async () => {
  const cluster = new TestCluster({ founders: [1, 2, 3, 4, 5], reconciles: true, replaceAfterMs: REPLACE_AFTER_MS });
  await cluster.advanceUntil('group 0 has a leader', 20_000, () => leaderOf(cluster) !== undefined);
  const leader = leaderOf(cluster) ?? assert.fail();
  const [gone = 0, late = 0, , spare = 0] = [1, 2, 3, 4, 5].filter((actor) => actor !== leader.group.self);
  const unreachable = [leader.group.self, actorId(spare)];
  await done(cluster, leader.createStream({ name: 'orders', incarnation: 'b'.repeat(32), replicas: 3, unreachable }));
  await isInPlace(cluster);
  cluster.crash(gone, 'refused');
  await cluster.advance(REPLACE_AFTER_MS / 2);
  cluster.crash(late, 'refused');
  await cluster.advanceUntil('a member is marked as away', REPLACE_AFTER_MS, () =>
    leader.state.members.some(({ isAway }) => isAway),
  );
  await cluster.advance(2000);
  assert.equal(heldBy(cluster, gone), 1);

  cluster.start(late);
  await cluster.advanceUntil('the absent member is replaced', 5000, () => heldBy(cluster, gone) === 0);
  await isInPlace(cluster);
});

test('a member that joins while streams lack a majority gets its replicas once they recover', async () => {
  const cluster = await begun();
  const leader = leaderOf(cluster) ?? assert.fail();
  const unreachable = leader.unreachableBy(() => false);
  const member = memberOf(actorId(5));
  cluster.start(5);
  const voucher = { actor: member.actor, instance: member.instance, index: 1, by: 'key', signature: 'it' };
  await done(cluster, leader.addMember(member, voucher, { unreachable }));
  await cluster.advanceUntil('the member has its share of replicas', 5000, () => heldBy(cluster, 5) === 2);
  await isInPlace(cluster);
});

test('a rebalance that an unreachable member blocked is repeated once when it returns', async () => {
  const cluster = await begun();
  const leader = leaderOf(cluster) ?? assert.fail();
  const unreachable = leader.unreachableBy(() => false).slice(0, 1);
  const [down = 0] = unreachable;
  cluster.crash(down, 'refused');
  for (const name of ['t0', 't1', 't2', 't3'])
    await done(cluster, leader.createStream({ name, incarnation: 'b'.repeat(32), replicas: 3, unreachable }));
  await done(cluster, leader.balance({ unreachable }));
  const { appliedIndex } = leader.group.state.machine;
  await cluster.advance(5000);
  assert.equal(heldBy(cluster, down), 3);

  cluster.start(down);
  await cluster.advanceUntil('the member has its share of replicas', 5000, () => heldBy(cluster, down) === 6);
  await isInPlace(cluster);
  assert.equal(leader.group.state.machine.appliedIndex, appliedIndex + 1);
});

test('a new leader restarts the replacement timer for an unreachable member', async () => {
  const cluster = await begun(REPLACE_AFTER_MS);
  const leader = leaderOf(cluster) ?? assert.fail();
  const [gone = 0, next = 0] = [1, 2, 3, 4].filter((actor) => actor !== leader.group.self);
  cluster.crash(gone, 'refused');
  await cluster.advance(REPLACE_AFTER_MS - 5000);
  void leader.group.transferLeadership(1000, actorId(next));
  await cluster.advance(REPLACE_AFTER_MS - 5000);
  assert.equal(leaderOf(cluster)?.group.self, next);
  assert.equal(heldBy(cluster, gone), 3);
  await cluster.advance(8000);
  assert.equal(heldBy(cluster, gone), 0);
});

test('a leader of group 0 that is marked as away clears the mark and gets replicas again', async () => {
  const cluster = await begun();
  const { group } = leaderOf(cluster) ?? assert.fail();
  const { instance } = memberOf(group.self);
  await done(
    cluster,
    group.execute(clusterCommand('member-away', group.self, { actor: group.self, instance, isAway: true })),
  );
  await cluster.advanceUntil('the member has its share of replicas', 5000, () => heldBy(cluster, group.self) === 3);
  assert.ok(leaderOf(cluster)?.state.members.every(({ isAway }) => isAway !== true));
});

test('an unreachable member is not replaced if replacement is disabled', async () => {
  const cluster = await begun();
  const gone = [1, 2, 3, 4].find((actor) => actor !== leaderOf(cluster)?.group.self) ?? assert.fail();
  cluster.crash(gone, 'refused');
  await cluster.advance(2 * REPLACE_AFTER_MS);
  assert.equal(heldBy(cluster, gone), 3);
});

test('a drained member transfers all leaderships, including new ones, until it is undrained', async () => {
  const cluster = await begun();
  const ledBy = (actor: number): number[] =>
    [...cluster.node(actor).groups.all].filter(({ role }) => role === 'leader').map(({ id }) => id);
  const leader = leaderOf(cluster) ?? assert.fail();
  const drained = leader.group.self;
  const { instance } = memberOf(drained);
  await done(cluster, leader.drain({ actor: drained, instance, isDrained: true }));
  await cluster.advanceUntil('the member leads no streams', 3000, () => ledBy(drained).length === 0);
  await isInPlace(cluster);

  // The drained member can still win an election after the leader crashes, so that the stream stays available.
  const before = cluster.stream(drained).group.leader ?? assert.fail();
  cluster.crash(before, 'refused');
  await cluster.elect(drained);
  await cluster.advanceUntil('the member has transferred leadership', 3000, () => ledBy(drained).length === 0);
  cluster.start(before);
  await isInPlace(cluster);

  await done(cluster, leaderOf(cluster)?.drain({ actor: drained, instance, isDrained: false }));
  await isInPlace(cluster);
  assert.equal(ledBy(drained).filter((group) => group > groupId(1)).length, 1, 'the member leads its share of streams');
});

test('a drained leader of group 0 tries another member if the first transfer fails', async () => {
  const cluster = await begun();
  const leader = leaderOf(cluster) ?? assert.fail();
  const drained = leader.group.self;
  const deaf = leader.group.membership.voters.find((actor) => actor !== drained);
  cluster.loses = ({ message, to }) => message?.type === 'timeout-now' && to === deaf;
  await done(cluster, leader.drain({ actor: drained, instance: memberOf(drained).instance, isDrained: true }));
  await cluster.advanceUntil('another member leads', 8000, () => leader.group.role !== 'leader');
});

for (const why of ['drained', 'leaving'])
  test(`a ${why} member does not transfer leadership to members that are low on space`, async () => {
    const cluster = await begun();
    const leader = leaderOf(cluster) ?? assert.fail();
    const drained = leader.group.self;
    const others = [...cluster.nodes.values()].filter(({ actor }) => actor !== drained);
    const terms = (): number[] => [...cluster.node(drained).groups.all].map(({ term }) => term);
    const leads = (): boolean => [...cluster.node(drained).groups.all].some(({ role }) => role === 'leader');
    const { term } = leader.group;
    for (const { groups } of others) groups.diskPressureChanged('low');
    trackPromise(
      why === 'drained' ? leader.drain({ ...memberOf(drained), isDrained: true }) : leader.remove(memberOf(drained)),
    );
    await cluster.advance(8000);
    // The leader may transfer leadership once before it learns of the disk pressure.
    assert.ok(leader.group.term <= term + 2, `${leader.group.term - term} elections`);
    const before = terms();
    await cluster.advance(8000);
    assert.deepEqual(terms(), before);

    for (const { groups } of others) groups.diskPressureChanged('ok');
    await cluster.advanceUntil('the member leads no streams', 5000, () => !leads());
  });

test('a member can be drained while all disks are low, so that its disk can be replaced', async () => {
  const cluster = await begun();
  for (const { groups } of cluster.nodes.values()) groups.diskPressureChanged('low');
  await cluster.advance(3000);
  const drained = leaderOf(cluster)?.group.self ?? assert.fail();
  await done(cluster, leaderOf(cluster)?.drain({ ...memberOf(drained), isDrained: true }));
  await cluster.advanceUntil('the member leads no streams', 3000, () =>
    [...cluster.node(drained).groups.all].every(({ role }) => role !== 'leader'),
  );
});
