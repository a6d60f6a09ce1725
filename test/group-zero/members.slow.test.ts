/** Tests members, addresses and versions in group 0, and how all Raft configurations are reconciled with them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId, type Member, present } from '../../src/base/index.ts';
import { CLUSTER_GROUP, type Cluster, type MemberReport } from '../../src/cluster/index.ts';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import type { HostedGroup } from '../../src/raft-group/index.ts';
import type { ClusterState } from '../../src/state-machines/cluster/index.ts';
import { memberOf, trackPromise } from '../support/fakes/group-parts.ts';
import { CLUSTER_ID, TestCluster } from '../support/fakes/test-cluster.ts';

const STREAM = groupId(1);
const elsewhere = (actor: number): Member => ({ ...memberOf(actorId(actor)), address: `elsewhere${actor}:3000` });
const speaking = (actor: number, highest = 1, member = memberOf(actorId(actor))): MemberReport => ({
  ...member,
  versions: { lowest: 1, highest },
});
let signed = 100;
const voucherOf = ({ actor, instance }: Member) => ({ actor, instance, index: signed++, by: 'key', signature: 'it' });

function clusterOn(cluster: TestCluster, actor: number): Cluster {
  return cluster.node(actor).cluster;
}

const stateOn = (cluster: TestCluster, actor: number): ClusterState => clusterOn(cluster, actor).state;

function groupOn(cluster: TestCluster, actor: number, group: typeof STREAM): HostedGroup {
  return present(cluster.node(actor).groups.group(group), 'the node does not host the Raft group');
}

/** Waits until the cluster is founded and all Raft groups have a leader. Returns the leader of group 0. */
async function led(cluster: TestCluster): Promise<number> {
  const leaders = (): number[] =>
    [...cluster.nodes.keys()].filter(
      (actor) => clusterOn(cluster, actor).group.role === 'leader' && stateOn(cluster, actor).clusterId !== '',
    );
  await cluster.advanceUntil('group 0 has a leader', 10_000, () => leaders().length === 1 && cluster.allHaveLeaders);
  return leaders()[0] ?? assert.fail();
}

async function founded(spares: readonly number[] = []): Promise<TestCluster> {
  const cluster = new TestCluster({ reconciles: true, quiescence: true, spares });
  await led(cluster);
  await cluster.advance(500);
  return cluster;
}

/** Returns the configurations of group 0 and of the stream on each given node. */
function configurations(cluster: TestCluster, ...actors: number[]): unknown[] {
  return actors.flatMap((actor) =>
    [CLUSTER_GROUP, STREAM].map((group) => {
      const { voters, outgoing, learners, members } = groupOn(cluster, actor, group).membership;
      return { voters, outgoing, learners, instances: members.map(({ instance }) => instance) };
    }),
  );
}

const votersOnly = (...members: Member[]) => ({
  voters: members.map(({ actor }) => actor),
  outgoing: [],
  learners: [],
  instances: members.map(({ instance }) => instance),
});

test('the first leader founds the cluster, and all nodes have the same state', async () => {
  const cluster = await founded();
  for (const actor of [1, 2, 3]) {
    const { clusterId, members, activeVersion } = stateOn(cluster, actor);
    assert.deepEqual([clusterId, activeVersion], [CLUSTER_ID, SUPPORTED_VERSIONS.highest]);
    assert.deepEqual(
      members,
      [1, 2, 3].map((each) => memberOf(actorId(each))),
    );
  }
});

test('an added node becomes a voter in every Raft group once it has caught up', async () => {
  const cluster = await founded([4]);
  const leader = await led(cluster);
  cluster.start(4);
  const member = memberOf(actorId(4));
  const taken = trackPromise(clusterOn(cluster, leader).addMember(member, voucherOf(member)));
  await cluster.advance(2000);
  assert.equal(taken.state, 'resolved');
  const all = [1, 2, 3, 4].map((actor) => memberOf(actorId(actor)));
  for (const found of configurations(cluster, 1, 2, 3, 4)) assert.deepEqual(found, votersOnly(...all));
  assert.deepEqual(stateOn(cluster, 4).members, all);
});

test('a removal resolves only once no Raft configuration lists the member', async () => {
  const cluster = await founded();
  const leader = await led(cluster);
  const [leaving = 0] = [1, 2, 3].filter((actor) => actor !== leader);
  const removed = trackPromise(clusterOn(cluster, leader).remove(memberOf(actorId(leaving))));
  await cluster.advanceUntil('the member is removed', 5000, () => removed.state !== 'pending');
  assert.equal(removed.state, 'resolved', removed.code);
  const others = [1, 2, 3].filter((actor) => actor !== leaving);
  await cluster.advance(500);
  for (const found of configurations(cluster, ...others))
    assert.deepEqual(found, votersOnly(...others.map((actor) => memberOf(actorId(actor)))));
  for (const actor of others) assert.equal(stateOn(cluster, actor).members.length, 2);
});

test('a removed node fails a confirmed read with NO_LEADER instead of hanging', async () => {
  const cluster = await founded();
  const leader = await led(cluster);
  const other = (leader % 3) + 1;
  const removed = trackPromise(clusterOn(cluster, leader).remove(memberOf(actorId(other))));
  await cluster.advanceUntil('the member is removed', 5000, () => removed.state !== 'pending');
  const read = trackPromise(clusterOn(cluster, other).group.confirmReadIndex());
  await cluster.advance(3000);
  assert.deepEqual([read.state, read.code], ['rejected', 'NO_LEADER']);
});

test('the leader of group 0 can remove itself, and the next leader deletes its member record', async () => {
  const cluster = await founded();
  const leader = await led(cluster);
  const removed = trackPromise(clusterOn(cluster, leader).remove(memberOf(actorId(leader))));
  await cluster.advanceUntil('the member is removed', 5000, () => removed.state !== 'pending');
  assert.equal(removed.state, 'resolved', removed.code);
  cluster.crash(leader, 'refused');
  const others = [1, 2, 3].filter((actor) => actor !== leader);
  await cluster.advanceUntil('its member record is deleted', 10_000, () =>
    others.every((actor) => stateOn(cluster, actor).members.length === 2),
  );
  for (const found of configurations(cluster, ...others))
    assert.deepEqual(found, votersOnly(...others.map((actor) => memberOf(actorId(actor)))));
});

test('a resynced node replaces its predecessor in every Raft group', async () => {
  const cluster = await founded();
  const leader = await led(cluster);
  const [lost = 0, ...rest] = [1, 2, 3].filter((actor) => actor !== leader);
  const successor: Member = { ...memberOf(actorId(lost)), instance: 'f'.repeat(32) };
  cluster.crash(lost, 'refused');
  const before = memberOf(actorId(lost)).instance;
  const taken = trackPromise(
    clusterOn(cluster, leader).addMember(successor, voucherOf(successor), { predecessor: before }),
  );
  await cluster.advance(1000);
  assert.equal(taken.state, 'resolved');
  for (const found of configurations(cluster, leader, ...rest)) {
    const { instances } = found as ReturnType<typeof votersOnly>;
    assert.ok(!instances.includes(before) && instances.includes(successor.instance));
  }
});

test('a leaving leader of group 0 does not transfer to a node that is still replacing another', async () => {
  const cluster = await founded([4]);
  const leader = await led(cluster);
  const fourth = memberOf(actorId(4));
  cluster.start(4);
  void clusterOn(cluster, leader).addMember(fourth, voucherOf(fourth));
  await cluster.advance(2000);
  const lost = present(
    [1, 2, 3].find((actor) => actor !== leader),
    'another founder exists',
  );
  const successor: Member = { ...memberOf(actorId(lost)), instance: 'f'.repeat(32) };
  cluster.crash(lost, 'refused');
  cluster.emptyDisk(lost);
  cluster.start(lost, successor);
  // Block the stream. Group 0 is reconfigured last, so it keeps the old instance in the meantime.
  cluster.loses = (letter) => letter.message !== undefined && letter.group === STREAM;
  void clusterOn(cluster, leader).addMember(successor, voucherOf(successor), {
    predecessor: memberOf(actorId(lost)).instance,
  });
  await cluster.advance(100);
  trackPromise(clusterOn(cluster, leader).remove(memberOf(actorId(leader))));
  await cluster.advanceUntil('another node leads', 5000, () => clusterOn(cluster, leader).group.role !== 'leader');
  cluster.loses = () => false;
  await cluster.advanceUntil('its member record is deleted', 20_000, () => stateOn(cluster, 4).members.length === 3);
});

test('a stream leader that lags in group 0 does not remove a member that it does not know yet', async () => {
  const cluster = await founded([4]);
  const leader = await led(cluster);
  const ofStream = present(cluster.leaders()[0], 'the stream has a leader');
  const lagging = present(
    [1, 2, 3].find((actor) => actor !== leader && actor !== ofStream),
    'a third node exists',
  );
  cluster.loses = (letter) => letter.message !== undefined && letter.group === CLUSTER_GROUP && letter.to === lagging;
  cluster.start(4);
  const member = memberOf(actorId(4));
  void clusterOn(cluster, leader).addMember(member, voucherOf(member));
  await cluster.advance(2000);
  void cluster.stream(ofStream, STREAM).group.transferLeadership(1000, actorId(lagging));
  await cluster.advance(2000);
  const { group } = cluster.stream(lagging, STREAM);
  assert.equal(group.role, 'leader');
  assert.equal(stateOn(cluster, lagging).members.length, 3, 'it lags behind');
  assert.deepEqual(group.membership.voters, [1, 2, 3, 4]);
  cluster.loses = () => false;
  await cluster.advance(2000);
  assert.deepEqual([stateOn(cluster, lagging).members.length, group.membership.voters], [4, [1, 2, 3, 4]]);
});

test('a leader of group 0 that is not yet in a stream does not remove members that the stream needs', async () => {
  const cluster = await founded([4]);
  const leader = await led(cluster);
  cluster.loses = (letter) => letter.message !== undefined && letter.group === STREAM && letter.to === 4;
  cluster.start(4);
  const member = memberOf(actorId(4));
  void clusterOn(cluster, leader).addMember(member, voucherOf(member));
  await cluster.advanceUntil('it votes in group 0', 5000, () =>
    groupOn(cluster, leader, CLUSTER_GROUP).membership.voters.includes(member.actor),
  );
  void clusterOn(cluster, leader).group.transferLeadership(1000, member.actor);
  await cluster.advanceUntil('it leads group 0', 5000, () => clusterOn(cluster, 4).group.role === 'leader');
  // Block all of the stream's messages for a while.
  cluster.loses = (letter) => letter.message !== undefined && letter.group === STREAM;
  const removed = trackPromise(clusterOn(cluster, 4).remove(memberOf(actorId(leader))));
  await cluster.advance(4000);
  const { voters } = groupOn(cluster, 4, CLUSTER_GROUP).membership;
  assert.ok(voters.includes(actorId(leader)), 'group 0 is reconfigured last');
  cluster.loses = () => false;
  await cluster.advanceUntil('the member is removed', 6000, () => removed.state !== 'pending');
  assert.equal(removed.state, 'resolved', removed.code);
});

test('a node stays in group 0 while an uncommitted configuration of a stream lists it', async () => {
  const cluster = await founded([4]);
  const leader = await led(cluster);
  void cluster
    .stream(present(cluster.leaders()[0], 'the stream has a leader'), STREAM)
    .group.transferLeadership(1000, actorId(leader));
  await cluster.advanceUntil('one node leads both', 5000, () => cluster.leaders()[0] === leader);
  // The stream keeps its leader but cannot commit anything.
  cluster.loses = (letter) =>
    letter.message !== undefined &&
    letter.group === STREAM &&
    letter.message.type === 'append' &&
    letter.message.entries.length > 0;
  cluster.start(4);
  const member = memberOf(actorId(4));
  void clusterOn(cluster, leader).addMember(member, voucherOf(member));
  const named = (group: typeof STREAM): boolean =>
    groupOn(cluster, leader, group).membership.members.some(({ actor }) => actor === 4);
  await cluster.advanceUntil('both Raft groups list it', 5000, () => named(STREAM) && named(CLUSTER_GROUP));
  const removed = trackPromise(clusterOn(cluster, leader).remove(member));
  await cluster.advance(1000);
  assert.deepEqual([named(STREAM), named(CLUSTER_GROUP)], [true, true]);
  cluster.loses = () => false;
  await cluster.advanceUntil('the member is removed', 9000, () => removed.state !== 'pending');
  assert.deepEqual([removed.state, named(STREAM), named(CLUSTER_GROUP)], ['resolved', false, false]);
});

test("a node that a stream adds after its removal from group 0 does not remain the stream's leader", async () => {
  const cluster = await founded([4]);
  const leader = await led(cluster);
  const lagging = (leader % 3) + 1;
  void cluster
    .stream(present(cluster.leaders()[0], 'the stream has a leader'), STREAM)
    .group.transferLeadership(1000, actorId(lagging));
  await cluster.advanceUntil('another node leads the stream', 5000, () => cluster.leaders()[0] === lagging);
  const votes = (): boolean => groupOn(cluster, leader, CLUSTER_GROUP).membership.voters.includes(actorId(4));
  cluster.loses = (letter) => letter.message !== undefined && letter.group === CLUSTER_GROUP && letter.to === lagging;
  cluster.start(4);
  const member = memberOf(actorId(4));
  void clusterOn(cluster, leader).addMember(member, voucherOf(member));
  await cluster.advanceUntil('it votes in group 0', 5000, votes);
  await cluster.advance(200);
  cluster.holds = (letter) => letter.message !== undefined && letter.group === CLUSTER_GROUP && !votes();
  const removed = trackPromise(clusterOn(cluster, leader).remove(member));
  await cluster.advanceUntil('it is removed from group 0', 5000, () => !votes());
  // Simulate a stream leader that queried group 0 before the removal and gets the response only now.
  const { group } = cluster.stream(lagging, STREAM);
  await Promise.all([group.members.change([{ actor: member.actor, to: 'learner' }], [member]), cluster.settle()]);
  cluster.deliver();
  await cluster.advanceUntil('it votes in the stream', 5000, () => group.members.committed.voters.length === 4);
  await cluster.advance(200);
  const { term } = group;
  void group.transferLeadership(1000, member.actor);
  await cluster.advanceUntil('it has been elected', 5000, () => cluster.stream(4, STREAM).group.term > term);
  cluster.loses = () => false;
  await cluster.advanceUntil('the member is removed', 9000, () => removed.state !== 'pending');
  assert.deepEqual([removed.state, group.membership.voters], ['resolved', [1, 2, 3]]);
});

test('a stream leader retries its read of group 0 if it gets no response', async (context) => {
  const cluster = await founded();
  const leader = await led(cluster);
  const asking = (leader % 3) + 1;
  void cluster
    .stream(present(cluster.leaders()[0], 'the stream has a leader'), STREAM)
    .group.transferLeadership(1000, actorId(asking));
  await cluster.advanceUntil('another node leads the stream', 5000, () => cluster.leaders()[0] === asking);
  const never = (): Promise<never> => new Promise(() => undefined);
  const { mock } = context.mock.method(clusterOn(cluster, asking).group, 'confirmReadIndex', never, { times: 1 });
  const removed = trackPromise(clusterOn(cluster, leader).remove(memberOf(actorId((asking % 3) + 1))));
  await cluster.advanceUntil('the member is removed', 9000, () => removed.state !== 'pending');
  assert.deepEqual([mock.callCount(), removed.state], [1, 'resolved']);
});

test('the last voter is not removed until the added node has caught up', async () => {
  const cluster = new TestCluster({ founders: [1], spares: [4], reconciles: true, quiescence: true });
  await led(cluster);
  cluster.start(4);
  const member = memberOf(actorId(4));
  const taken = trackPromise(clusterOn(cluster, 1).addMember(member, voucherOf(member)));
  await cluster.advanceUntil('it is a member', 1000, () => taken.state === 'resolved');
  const removed = trackPromise(clusterOn(cluster, 1).remove(memberOf(actorId(1))));
  await cluster.advanceUntil('the other one is removed', 9000, () => removed.state !== 'pending');
  assert.equal(removed.state, 'resolved', removed.code);
  for (const found of configurations(cluster, 4)) assert.deepEqual(found, votersOnly(member));
});

test('one of three voters is not removed until its replacement has become a voter', async () => {
  const cluster = await founded([4]);
  const leader = await led(cluster);
  const [leaving = 0] = [1, 2, 3].filter((actor) => actor !== leader);
  cluster.loses = (letter) => letter.message !== undefined && letter.group === STREAM && letter.to === 4;
  cluster.start(4);
  const member = memberOf(actorId(4));
  void clusterOn(cluster, leader).addMember(member, voucherOf(member));
  await cluster.advance(1000);
  const removed = trackPromise(clusterOn(cluster, leader).remove(memberOf(actorId(leaving))));
  await cluster.advance(2000);
  assert.deepEqual(groupOn(cluster, leader, STREAM).membership.voters, [1, 2, 3]);
  cluster.loses = () => false;
  await cluster.advanceUntil('the member is removed', 6000, () => removed.state !== 'pending');
  assert.equal(removed.state, 'resolved', removed.code);
});

test("the leader records a member's new address and ignores those of non-members", async () => {
  const cluster = await founded();
  const leader = await led(cluster);
  const [second = 0, third = 0] = [1, 2, 3].filter((actor) => actor !== leader);
  const hears = async (...said: MemberReport[]): Promise<ClusterState[]> => {
    for (const identity of said) cluster.node(leader).running.linkChanged(identity, 'open');
    await cluster.advance(500);
    return [1, 2, 3].map((actor) => stateOn(cluster, actor));
  };
  for (const { members } of await hears(speaking(second, 1, elsewhere(second))))
    assert.equal(members.find(({ actor }) => actor === second)?.address, `elsewhere${second}:3000`);
  const stranger = { ...speaking(third, 1, elsewhere(third)), instance: 'f'.repeat(32) };
  for (const { members } of await hears(stranger, speaking(4)))
    assert.deepEqual([members.length, members.find(({ actor }) => actor === third)?.address], [3, `node${third}:3000`]);
});
