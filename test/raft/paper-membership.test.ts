import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, logIndex } from '../../src/base/index.ts';
import { Cluster } from './cluster.ts';

const beat = (cluster: Cluster, ...actors: number[]): void => {
  cluster.tick(100, ...actors);
  cluster.settle();
};

test('§4.2.1 a new member starts as a learner and is promoted once it has caught up', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4] });
  cluster.elect(1);
  for (const data of ['a', 'b', 'c', 'd']) cluster.propose(1, data);
  cluster.settle();
  cluster.change(1, ['learner', 4]);
  cluster.settle();
  assert.equal(cluster.logOf(4), '1:no-op 1:a 1:b 1:c 1:d 1:1,2,3 learning 4 1:1,2,3,4 from 1,2,3 1:1,2,3,4');
  for (const actor of [1, 2, 3, 4]) assert.deepEqual(cluster.node(actor).core.configuration.voters, [1, 2, 3, 4]);
});

test('§4.2.1 a learner is not promoted until a catch-up round takes less than an election timeout', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4] });
  cluster.elect(1);
  cluster.change(1, ['learner', 4]);
  // The learner responds, but its write takes longer than an election timeout.
  for (let turn = 0; turn < 12; turn++) {
    cluster.tick(100, 1);
    cluster.deliver();
    for (const actor of [1, 2, 3]) if (cluster.node(actor).writeUnderWay !== undefined) cluster.persist(actor);
    cluster.deliver();
  }
  cluster.propose(1, 'a');
  for (let turn = 0; turn < 3; turn++) {
    cluster.deliver();
    for (const actor of [1, 2, 3]) if (cluster.node(actor).writeUnderWay !== undefined) cluster.persist(actor);
  }
  cluster.persist(4);
  cluster.deliver(4, 1);
  assert.deepEqual(cluster.node(1).core.configuration.learners, [4], 'the catch-up round took more than a second');
  cluster.settle();
  assert.deepEqual(cluster.node(1).core.configuration, { voters: [1, 2, 3, 4], outgoing: [], learners: [] });
});

test('an unreachable learner is not promoted', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4] });
  cluster.cut(4);
  cluster.elect(1);
  cluster.change(1, ['learner', 4]);
  for (let turn = 0; turn < 30; turn++) beat(cluster, 1);
  assert.deepEqual(cluster.node(1).core.configuration, { voters: [1, 2, 3], outgoing: [], learners: [4] });
});

test('§4.1 allows one change at a time, and none before the leader has committed in its term', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4, 5] });
  cluster.win(1);
  const change = (): unknown => cluster.node(1).core.changeMembers([{ actor: actorId(4), to: 'voter' }], cluster.nowMs);
  assert.equal(change(), 'no entry committed in this term yet');
  cluster.settle();
  assert.notEqual(cluster.change(1, ['voter', 4]), undefined);
  assert.equal(
    cluster.node(1).core.changeMembers([{ actor: actorId(5), to: 'voter' }], cluster.nowMs),
    'another change is in progress',
  );
  cluster.settle();
  assert.deepEqual(cluster.node(1).core.configuration, { voters: [1, 2, 3, 4], outgoing: [], learners: [] });
  assert.equal(
    cluster.node(2).core.changeMembers([{ actor: actorId(5), to: 'voter' }], cluster.nowMs),
    'not the leader',
  );
  cluster.transfer(1, 2);
  assert.equal(
    cluster.node(1).core.changeMembers([{ actor: actorId(5), to: 'voter' }], cluster.nowMs),
    'leadership transfer in progress',
  );
});

test('§4.1 a new configuration takes effect as soon as it is appended', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4, 5] });
  cluster.elect(1);
  for (const actor of [2, 3]) cluster.cut(actor);
  cluster.change(1, ['voter', 4], ['voter', 5]);
  cluster.settle();
  assert.equal(cluster.node(1).core.commitIndex, 1, 'only one of the three old voters has it');
  assert.equal(cluster.node(4).core.configuration.outgoing.length, 3);
});

test('§4.3 a single change can replace all voters', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4, 5, 6] });
  cluster.elect(1);
  cluster.change(1, ['removed', 1], ['removed', 2], ['removed', 3], ['voter', 4], ['voter', 5], ['voter', 6]);
  cluster.settle();
  beat(cluster);
  const [leader] = cluster.leaders;
  assert.ok(leader !== undefined && leader >= 4, `the leader is ${leader}`);
  assert.deepEqual(cluster.node(4).core.configuration, { voters: [4, 5, 6], outgoing: [], learners: [] });
  for (const actor of [2, 3])
    assert.deepEqual(cluster.node(actor).core.configuration.voters, [4, 5, 6], 'removed nodes learn of it');
  cluster.propose(leader, 'a');
  cluster.settle();
  assert.match(cluster.logOf(5), /4,5,6 from 1,2,3 1:4,5,6 2:no-op 2:a$/);
});

test('§4.2.2 a removed leader steps down once its removal is committed', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  cluster.change(1, ['removed', 1]);
  assert.equal(cluster.node(1).core.role, 'leader');
  cluster.settle();
  assert.equal(cluster.node(1).core.role, 'follower');
  assert.equal(cluster.leaders.length, 1, 'it has transferred leadership without a timeout');
  const { term } = cluster.node(2).core;
  for (let turn = 0; turn < 30; turn++) beat(cluster);
  assert.equal(cluster.node(2).core.term, term, 'the removed node does not campaign');
});

test('§4.2.3 a server that is unaware of its removal does not disrupt the leader', () => {
  const cluster = new Cluster([1, 2, 3, 4]);
  cluster.elect(1);
  cluster.cut(4);
  cluster.change(1, ['removed', 4]);
  cluster.settle();
  cluster.heal();
  for (let turn = 0; turn < 40; turn++) beat(cluster, 1, 4);
  assert.ok(cluster.node(4).campaigns > 3, 'it keeps campaigning');
  assert.deepEqual(cluster.leaders, [1]);
  assert.equal(cluster.node(1).core.term, 1);
});

test('§4.3 a new leader completes a membership change that a crash interrupted', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4, 5] });
  cluster.elect(1);
  cluster.change(1, ['removed', 3], ['voter', 4], ['voter', 5]);
  // The joint configuration reaches a majority of both voter sets, but no server learns that it is committed.
  cluster.persist(1);
  cluster.deliver(1);
  for (const actor of [2, 3, 4, 5]) if (cluster.node(actor).writeUnderWay !== undefined) cluster.persist(actor);
  cluster.crash(1);
  cluster.campaign(2);
  cluster.settle();
  beat(cluster, 2);
  assert.deepEqual(cluster.leaders, [2]);
  assert.deepEqual(cluster.node(2).core.configuration, { voters: [1, 2, 4, 5], outgoing: [], learners: [] });
});

test('an uncommitted membership change is reverted when its entry is truncated', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4] });
  cluster.elect(1);
  cluster.cut(1);
  cluster.change(1, ['removed', 2], ['voter', 4]);
  assert.deepEqual(cluster.node(1).core.configuration.voters, [1, 3, 4]);
  cluster.campaign(2);
  cluster.settle();
  cluster.heal();
  cluster.link(2, 1, 'open');
  cluster.settle();
  beat(cluster, 2);
  assert.deepEqual(cluster.node(1).core.configuration, { voters: [1, 2, 3], outgoing: [], learners: [] });
});

test('§4.2.2 a server whose removal is uncommitted still campaigns if no other can win', () => {
  const cluster = new Cluster([1, 2]);
  cluster.elect(1);
  cluster.change(1, ['removed', 1]);
  // Server 2 acknowledges the joint configuration but does not receive the final one.
  cluster.persist(1);
  cluster.deliver(1);
  cluster.persist(2);
  cluster.deliver(2);
  cluster.persist(1);
  assert.equal(cluster.logOf(1), '1:no-op 1:2 from 1,2 1:2');
  assert.equal(cluster.logOf(2), '1:no-op 1:2 from 1,2');
  cluster.crashed(1);
  cluster.inFlight = [];
  cluster.restart(1);
  cluster.campaign(2);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [], 'server 1 has a longer log and rejects it');
  cluster.campaign(1);
  cluster.settle();
  beat(cluster, 1, 2);
  assert.deepEqual(cluster.leaders, [2]);
  assert.equal(cluster.node(2).core.configuration.voters.length, 1);
});

test('a learner campaigns if the only candidate counts it as a voter and has an older log', () => {
  const cluster = new Cluster([1, 2, 3], { learners: [4] });
  cluster.cut(4);
  cluster.elect(2);
  cluster.heal();
  cluster.cut(2);
  cluster.change(2, ['voter', 4]);
  cluster.persist(2);
  // The next leader reaches only the learner and then fails permanently.
  cluster.win(1);
  cluster.cut(1, 3);
  cluster.settle();
  cluster.crash(1);
  cluster.heal();
  const logs = ['1:no-op 1:1,2,3,4 from 1,2,3', '1:no-op', '1:no-op 2:no-op'];
  assert.deepEqual(
    [2, 3, 4].map((actor) => cluster.logOf(actor)),
    logs,
  );
  for (let beats = 0; beats < 60; beats++) beat(cluster);
  const [leader = 0, ...others] = cluster.leaders;
  assert.deepEqual([[2, 3].includes(leader), others], [true, []]);
  assert.deepEqual(cluster.node(leader).core.configuration.voters, [1, 2, 3, 4]);
});

test('a server whose addition and removal are both uncommitted locally campaigns if the others need it', () => {
  const cluster = new Cluster([1, 2, 3], { spares: [4] });
  cluster.elect(1);
  cluster.change(1, ['learner', 4]);
  cluster.settle();
  cluster.change(1, ['removed', 4]);
  while (cluster.node(1).core.configuration.outgoing.length > 0) {
    cluster.deliver(1);
    for (const actor of [1, 2, 3, 4]) if (cluster.node(actor).writeUnderWay) cluster.persist(actor);
    for (const actor of [2, 3, 4]) cluster.deliver(actor);
  }
  // The final configuration reaches only the server that it removes, and the leader fails permanently.
  cluster.cut(1, 2);
  cluster.cut(1, 3);
  cluster.settle();
  cluster.crash(1);
  const { disk } = cluster.node(4);
  cluster.crashed(4);
  disk.commitIndex = logIndex(1);
  cluster.restart(4);
  cluster.heal();
  assert.equal(cluster.logOf(4), `${cluster.logOf(2)} 1:1,2,3`);
  for (let beats = 0; beats < 60; beats++) beat(cluster);
  const [leader = 0, ...others] = cluster.leaders;
  assert.deepEqual([[2, 3].includes(leader), others], [true, []]);
});
