/** Tests stream moves in interleavings that a random search is unlikely to hit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, FlotillaError, type GroupId, groupId, LIMITS, logIndex, present } from '../../src/base/index.ts';
import { CLUSTER_GROUP, type Cluster } from '../../src/cluster/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import type { NodeMessage } from '../../src/sim/runtime/process.ts';
import { clusterCommand, type NewStream } from '../../src/state-machines/cluster/index.ts';
import { memberOf, trackPromise } from '../support/fakes/group-parts.ts';
import { batch, GROUP, TestCluster } from '../support/fakes/test-cluster.ts';

const STREAM = groupId(2);
const WITHIN_MS = 20_000;

const isOfStream = (letter: NodeMessage): boolean => 'group' in letter && letter.group === STREAM;

/** Starts five nodes. Node 5 leads group 0, and the stream starts on the nodes with the lowest actor ids. */
async function withStream(created: Partial<NewStream> = {}): Promise<TestCluster> {
  const cluster = new TestCluster({
    founders: [1, 2, 3, 4, 5],
    reconciles: true,
    replaceAfterMs: 1000,
    segmentRecords: 100,
  });
  const leader = cluster.node(5).cluster;
  await cluster.advanceUntil('the cluster is founded', WITHIN_MS, () => leader.state.clusterId !== '', 5);
  trackPromise(
    leader.createStream({ name: 'orders', incarnation: 'b'.repeat(32), replicas: 3, unreachable: [], ...created }),
  );
  await cluster.advanceUntil('the stream is created', WITHIN_MS, () => has(cluster, 1));
  return cluster;
}

function has(cluster: TestCluster, actor: number): boolean {
  return cluster.node(actor).storage.groups().includes(STREAM);
}

async function untilVoters(cluster: TestCluster, voters: string): Promise<void> {
  await cluster.advanceUntil(`the voters are ${voters}`, WITHIN_MS, () => {
    const { members, leader } = cluster.stream(2, STREAM).group;
    return leader !== undefined && `${members.committed.voters}${members.committed.outgoing}` === voters;
  });
}

/** Marks a running member as away, so that the catalogue moves its replica. */
function moveAwayFrom(cluster: TestCluster, actor: number): void {
  const { group } = cluster.node(5).cluster;
  trackPromise(group.execute(clusterCommand('member-away', group.self, { ...memberOf(actorId(actor)), isAway: true })));
}

test('a recreated empty replica does not elect a node with an outdated configuration', async () => {
  const cluster = await withStream();
  await untilVoters(cluster, '1,2,3');
  cluster.crash(3, 'refused');
  await untilVoters(cluster, '1,2,4');
  moveAwayFrom(cluster, 1);
  await cluster.advanceUntil('node 1 has deleted its replica', WITHIN_MS, () => !has(cluster, 1));

  // Nodes 1 and 3 exchange stream messages only with each other, and node 3 gets no catalogue updates.
  const isOld = (actor: number): boolean => actor === 1 || actor === 3;
  cluster.loses = (letter) => (isOfStream(letter) ? isOld(letter.from) !== isOld(letter.to) : letter.to === 3);
  moveAwayFrom(cluster, 4);
  await cluster.advanceUntil('node 1 has a replica again', WITHIN_MS, () => has(cluster, 1));
  cluster.start(3);
  await cluster.advance(3000);
  const appended = trackPromise(cluster.stream(3, STREAM).submit(batch()));
  await cluster.advance(1000);
  assert.notEqual(appended.state, 'resolved', 'a second majority has acknowledged an event');
  assert.equal(cluster.stream(1, STREAM).group.leader, undefined);
});

test('a learner that is removed before it has copied anything deletes its replica', async () => {
  const cluster = await withStream();
  await untilVoters(cluster, '1,2,3');
  cluster.loses = (letter) => isOfStream(letter) && letter.to === 4 && letter.message?.type === 'append';
  moveAwayFrom(cluster, 3);
  const knowsLeader = (): boolean => cluster.node(4).groups.group(STREAM)?.leader !== undefined;
  await cluster.advanceUntil('node 4 is a learner', WITHIN_MS, knowsLeader);
  assert.equal(cluster.stream(4, STREAM).group.members.votes, false);
  moveAwayFrom(cluster, 4);
  await cluster.advanceUntil('node 4 has deleted its replica', WITHIN_MS, () => !has(cluster, 4));
});

test('a stream gets its initial settings even if all its nodes crash before it has a leader', async () => {
  const cluster = await withStream({ initialSettings: { maxEvents: 5 } });
  for (const actor of [1, 2, 3]) {
    const disk = present(cluster.node(actor).storage.disks.get(CLUSTER_GROUP), 'every node has group 0');
    assert.equal(cluster.stream(actor, STREAM).state.settings, undefined);
    cluster.crash(actor, 'refused');
    // Lower the stored commit index, which is only persisted with the next write.
    disk.commitIndex = logIndex(disk.records.findIndex(({ kind }) => kind === 'stream'));
  }
  for (const actor of [1, 2, 3]) cluster.start(actor);
  const maxEvents = (): number | undefined => cluster.node(1).streams.get(STREAM)?.state.settings?.maxEvents;
  await cluster.advanceUntil('the settings are applied', WITHIN_MS, () => maxEvents() === 5);
});

const clusterLeader = ({ nodes }: TestCluster): Cluster | undefined =>
  [...nodes.values()].map(({ cluster }) => cluster).find(({ group }) => group.role === 'leader');

/** Creates a stream that avoids the `unreachable` members, commits one event, and returns its Raft group id. */
async function create(cluster: TestCluster, name: string, replicas: number, unreachable: number[]): Promise<GroupId> {
  await cluster.advanceUntil('the cluster is founded', WITHIN_MS, () =>
    Boolean(clusterLeader(cluster)?.state.clusterId),
  );
  const leader = present(clusterLeader(cluster), 'group 0 has a leader');
  trackPromise(
    leader.createStream({ name, incarnation: 'b'.repeat(32), replicas, unreachable: unreachable.map(actorId) }),
  );
  await cluster.advance(2000);
  const { group, placement } = present(leader.streamNamed(name), 'the stream exists');
  const appended = trackPromise(cluster.stream(placement?.leader ?? 0, group).submit(batch()));
  await cluster.advanceUntil('it has an event', WITHIN_MS, () => appended.state === 'resolved');
  return group;
}

test('a leaving member stays in group 0 while needed by a stream that is not on the group 0 leader', async () => {
  const cluster = new TestCluster({ reconciles: true, segmentRecords: 100 });
  await create(cluster, 'on-2', 1, [1, 3]);
  const stream = await create(cluster, 'on-1', 1, [2, 3]);
  cluster.loses = (letter) => 'group' in letter && letter.group === stream;
  const leaving = cluster.node(1).cluster;
  const removed = trackPromise(leaving.remove(memberOf(actorId(1))));
  await cluster.advance(5000);
  assert.equal(clusterLeader(cluster)?.group.self, 2);
  assert.deepEqual(leaving.streamNamed('on-1')?.placement?.replicas, [3]);
  assert.deepEqual([removed.state, leaving.group.members.hasLeft], ['pending', false]);

  cluster.loses = () => false;
  await cluster.advanceUntil('the member is removed', 4000, () => removed.state === 'resolved');
  assert.deepEqual(cluster.stream(3, stream).group.members.committed.voters, [3]);
});

test('a leaving member stays in group 0 until the leader has created the replacement replica', async () => {
  const cluster = new TestCluster({ founders: [1, 2], reconciles: true, segmentRecords: 100 });
  await create(cluster, 'on-2', 1, [1]);
  cluster.node(1).storage.createGroup = () => Promise.reject(new FlotillaError('DISK_NEARLY_FULL', 'not now'));
  trackPromise(cluster.node(1).cluster.remove(memberOf(actorId(2))));
  await cluster.advance(5000);
  assert.deepEqual(cluster.node(1).cluster.group.membership.voters, [1, 2]);
});

test("a member can be removed while the least loaded member, which has a stream's only replica, is down", async () => {
  const cluster = new TestCluster({ founders: [1, 2, 3, 4, 5], reconciles: true, segmentRecords: 100 });
  await create(cluster, 'on-4', 1, [1, 2, 3, 5]);
  for (const name of ['a', 'b', 'c', 'd']) await create(cluster, name, 3, [4]);
  cluster.crash(4, 'refused');
  await cluster.advance(3000);
  const leader = present(clusterLeader(cluster), 'group 0 has a leader');
  const removed = trackPromise(
    leader.remove(memberOf(actorId(leader.group.self === 3 ? 2 : 3)), { unreachable: [actorId(4)] }),
  );
  await cluster.advanceUntil('the member is removed', WITHIN_MS, () => removed.state !== 'pending');
  assert.equal(removed.state, 'resolved', removed.code);
});

test('a stream that lost its majority does not block a resynced node in other Raft groups', async () => {
  const cluster = new TestCluster({ reconciles: true, segmentRecords: 100 });
  await create(cluster, 'lost', 2, [2]);
  const healthy = await create(cluster, 'healthy', 3, []);
  const successor = { ...memberOf(actorId(3)), instance: 'f'.repeat(32) };
  cluster.crash(3, 'refused');
  cluster.emptyDisk(3);
  cluster.start(3, successor);
  const voucher = { ...successor, index: 100, by: 'key', signature: 'it' };
  trackPromise(cluster.node(1).cluster.addMember(successor, voucher, { predecessor: memberOf(actorId(3)).instance }));
  await cluster.advanceUntil('it votes', WITHIN_MS, () =>
    [CLUSTER_GROUP, GROUP, healthy].every((id) => {
      const { voters = [], members = [] } = cluster.node(1).groups.group(id)?.membership ?? {};
      return voters.length === 3 && members.some(({ instance }) => instance === successor.instance);
    }),
  );
});

/** Each function prevents node 2 from copying replicas, and returns a function that undoes this. */
const OBSTRUCTIONS: Record<string, (cluster: TestCluster) => () => void> = {
  'a full disk': (cluster) => {
    cluster.node(2).groups.diskPressureChanged('full');
    return () => cluster.node(2).groups.diskPressureChanged('ok');
  },
  'failing replica creation': (cluster) => {
    const { storage } = cluster.node(2);
    const createGroup = storage.createGroup.bind(storage);
    storage.createGroup = () => Promise.reject(new FlotillaError('DISK_NEARLY_FULL', 'not now'));
    return () => Object.assign(storage, { createGroup });
  },
};

for (const [what, obstruct] of Object.entries(OBSTRUCTIONS))
  test(`copies blocked by ${what} are limited and do not delay other copies`, async () => {
    const cluster = new TestCluster({ founders: [1], spares: [2, 3], reconciles: true, segmentRecords: 100 });
    const streams: GroupId[] = [];
    for (let made = 0; made < 9; made++) streams.push(await create(cluster, `s${made}`, 1, []));
    const votesOf = (actor: number): number =>
      streams.filter((id) => cluster.node(actor).groups.group(id)?.membership.voters.includes(actorId(actor))).length;
    const learnersOn2 = (): number =>
      streams.filter((id) => cluster.node(1).groups.group(id)?.membership.learners.includes(actorId(2))).length;
    cluster.start(2);
    cluster.start(3);
    const clear = obstruct(cluster);
    for (const actor of [2, 3]) {
      const member = memberOf(actorId(actor));
      trackPromise(
        cluster.node(1).cluster.addMember(member, { ...member, index: 100 + actor, by: 'key', signature: 'it' }),
      );
      await cluster.advance(2000);
    }
    await cluster.advanceUntil('node 3 has its share', WITHIN_MS, () => votesOf(3) === 3);
    assert.ok(learnersOn2() <= LIMITS.streamsCopied);
    clear();
    await cluster.advanceUntil('node 2 has its share', WITHIN_MS, () => votesOf(2) === 3);
  });

test('a replica whose deletion fails is not restarted, and its deletion is retried', async () => {
  const cluster = await withStream();
  await untilVoters(cluster, '1,2,3');
  const { storage, streams } = cluster.node(1);
  let attempts = 0;
  const retire = storage.retireGroup.bind(storage);
  storage.retireGroup = (group) =>
    ++attempts < 4 ? Promise.reject(new FlotillaError('DISK_NEARLY_FULL', 'no space for a tombstone')) : retire(group);
  moveAwayFrom(cluster, 1);
  await cluster.advanceUntil('node 1 has deleted its replica', WITHIN_MS, () => {
    assert.ok(attempts === 0 || streams.get(STREAM) === undefined, 'the replica was restarted');
    return !has(cluster, 1);
  });
});

test('a re-added replica is marked as replaying while its log lists it as a former voter', async () => {
  const cluster = await withStream();
  await untilVoters(cluster, '1,2,3');
  const { group } = cluster.stream(2, STREAM);
  cluster.crash(3, 'refused');
  cluster.loses = (letter) => isOfStream(letter) && letter.to === 4;
  await cluster.advanceUntil('node 4 is a learner', WITHIN_MS, () => group.membership.learners.length === 1);
  // Append more than fits in one message, so that the copy can be stopped halfway.
  for (let made = 0; made < 3; made++) {
    trackPromise(cluster.stream(2, STREAM).submit(packBody([{ namespace: '/a', data: Buffer.alloc(700_000) }])));
    await cluster.advance(50);
  }
  cluster.loses = () => false;
  await untilVoters(cluster, '1,2,4');
  cluster.start(3);
  await cluster.advanceUntil('node 3 has deleted its replica', WITHIN_MS, () => !has(cluster, 3));
  await cluster.advanceUntil('the member is back', WITHIN_MS, () =>
    cluster.node(5).cluster.state.members.every(({ isAway }) => isAway !== true),
  );
  const replica = () => cluster.node(3).streams.get(STREAM)?.group;
  cluster.loses = (letter) => isOfStream(letter) && letter.to === 3 && replica()?.members.votes === true;
  moveAwayFrom(cluster, 4);
  await cluster.advanceUntil('its log names it as a voter', WITHIN_MS, () => replica()?.members.votes === true);
  assert.deepEqual([group.membership.learners, replica()?.members.isReplaying], [[3], true]);
  cluster.loses = () => false;
  await untilVoters(cluster, '1,2,3');
  assert.equal(replica()?.members.isReplaying, false);
});

test('after a resync, a leader reconfigures only a few streams at a time, and finishes all', async () => {
  const cluster = new TestCluster({ reconciles: true, segmentRecords: 100 });
  const streams: GroupId[] = [];
  for (let at = 0; at < 12; at++) streams.push(await create(cluster, `s${at}`, 3, []));
  cluster.crash(3, 'refused');
  await cluster.advance(3000);
  const groupsOn = (actor: number) => streams.map((id) => cluster.stream(actor, id).group);
  let most = 0;
  cluster.loses = () => {
    for (const actor of [1, 2]) {
      const joint = groupsOn(actor).filter(
        ({ role, members: { latest, committed } }) =>
          role === 'leader' && [...latest.outgoing, ...committed.outgoing].includes(3),
      );
      most = Math.max(most, joint.length);
    }
    return false;
  };
  const successor = { ...memberOf(actorId(3)), instance: 'f'.repeat(32) };
  cluster.emptyDisk(3);
  cluster.start(3, successor);
  const voucher = { ...successor, index: 100, by: 'key', signature: 'it' };
  trackPromise(clusterLeader(cluster).addMember(successor, voucher, { predecessor: memberOf(actorId(3)).instance }));
  await cluster.advanceUntil('it votes in all streams', WITHIN_MS, () =>
    groupsOn(1).every(
      ({ membership: { voters, members } }) =>
        voters.length === 3 && members.some(({ instance }) => instance === successor.instance),
    ),
  );
  assert.equal(most, LIMITS.streamsReconfigured);
});
