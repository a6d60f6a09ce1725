import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, logIndex, term } from '../../src/base/index.ts';
import type { VoteRequest } from '../../src/raft/index.ts';
import { type Cluster, SETTINGS } from './cluster.ts';
import { quiescedCluster, quiescedNodes, terms } from './quiesced-cluster.ts';

// Node failures

test("followers elect a new leader within an election timeout once the leader's node is silent", () => {
  const cluster = quiescedCluster();
  cluster.tick(60_000);
  cluster.crash(1);
  for (const survivor of [2, 3]) cluster.presence(survivor, 1, 'silent');
  for (const { core } of cluster.nodes.values()) {
    const afterMs = core.nextDeadlineMs - cluster.nowMs;
    assert.ok(afterMs >= 0 && afterMs <= SETTINGS.electionTimeoutMs, `${afterMs} ms`);
  }
  cluster.campaign(2);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [2]);
});

test('a refused connection to the leader triggers an early election in a quiesced Raft group', () => {
  const cluster = quiescedCluster();
  cluster.crash(1);
  for (const survivor of [2, 3]) cluster.link(survivor, 1, 'refused');
  for (const { core } of cluster.nodes.values()) assert.ok(core.nextDeadlineMs - cluster.nowMs <= 100);
  cluster.campaign(2);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [2]);
});

test('a quiesced leader steps down and rejects proposals once a majority of nodes is silent', () => {
  const cluster = quiescedCluster();
  cluster.tick(60_000);
  cluster.cut(1);
  cluster.presence(1, 2, 'silent');
  cluster.presence(1, 3, 'silent');
  cluster.tick(100, 1);
  assert.equal(cluster.node(1).core.role, 'follower');
  assert.equal(cluster.propose(1, 'late'), undefined);
});

/** Returns a quiesced cluster without node 3. `lose` reports the failure to the leader, node 1. */
function quiescedWithoutOne(lose: (cluster: Cluster) => void): Cluster {
  const cluster = quiescedCluster();
  cluster.cut(3);
  lose(cluster);
  assert.ok(quiescedNodes(cluster).includes(1), 'a quorum remains');
  return cluster;
}

function restBesides3(cluster: Cluster): void {
  for (let rounds = 0; rounds < 3; rounds++) {
    cluster.tick(100, 1);
    cluster.settle();
  }
  assert.deepEqual(
    quiescedNodes(cluster).filter((node) => node !== 3),
    [1, 2],
  );
}

const silent = (cluster: Cluster): void => cluster.presence(1, 3, 'silent');
const closed = (cluster: Cluster): void => cluster.link(1, 3, 'closed');

test('losing one of two followers does not wake the leader, which quiesces again after a write', () => {
  for (const lose of [silent, closed]) {
    const cluster = quiescedWithoutOne(lose);
    cluster.tick(60_000);
    cluster.propose(1, 'meanwhile');
    cluster.settle();
    restBesides3(cluster);
    assert.equal(cluster.node(1).core.role, 'leader');
    assert.equal(cluster.node(2).core.commitIndex, 2);
  }
});

test('a returning follower wakes the leader and catches up', () => {
  for (const [lose, back] of [
    [silent, (cluster: Cluster) => cluster.presence(1, 3, 'present')],
    [closed, (cluster: Cluster) => cluster.link(1, 3, 'open')],
  ] as const) {
    const cluster = quiescedWithoutOne(lose);
    cluster.propose(1, 'meanwhile');
    cluster.settle();
    restBesides3(cluster);
    cluster.heal();
    back(cluster);
    assert.ok(!quiescedNodes(cluster).includes(1));
    for (let rounds = 0; rounds < 4; rounds++) {
      cluster.tick(100, 1);
      cluster.settle();
    }
    assert.equal(cluster.node(3).core.commitIndex, 2);
    assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
  }
});

test('a quiesced leader steps down if it loses its followers one after the other', () => {
  for (const lose of [silent, closed]) {
    const cluster = quiescedWithoutOne(lose);
    cluster.tick(60_000);
    cluster.cut(1);
    cluster.link(1, 2, 'closed');
    cluster.tick(SETTINGS.electionTimeoutMs - 100, 1);
    assert.equal(cluster.node(1).core.role, 'leader', 'the link may open again');
    cluster.tick(200, 1);
    assert.equal(cluster.node(1).core.role, 'follower');

    const unheard = quiescedWithoutOne(lose);
    unheard.tick(60_000);
    unheard.cut(1);
    unheard.presence(1, 2, 'silent');
    unheard.tick(100, 1);
    assert.equal(unheard.node(1).core.role, 'follower');
  }
});

test('a restarted follower wakes the Raft group and quiesces again without a leader change', () => {
  const cluster = quiescedCluster();
  cluster.crashed(2);
  cluster.link(1, 2, 'closed');
  cluster.restart(2);
  cluster.settle();
  assert.equal(cluster.node(2).core.leader, 1);
  cluster.tick(100, 1);
  cluster.settle();
  cluster.tick(100, 1);
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster).sort(), [1, 2, 3]);
  assert.deepEqual(terms(cluster), [1, 1, 1]);
});

// Campaigns in a quiesced Raft group

/** The pre-vote request of a restarted server that knows no leader. */
const preVote: VoteRequest = {
  type: 'vote-request',
  term: term(2),
  lastIndex: logIndex(1),
  lastTerm: term(1),
  preVote: true,
  leadershipTransfer: false,
};

test('a pre-vote request wakes the leader, which sends heartbeats immediately', () => {
  const cluster = quiescedCluster();
  cluster.inject(3, 1, preVote);
  assert.equal(cluster.sentBy(1, 'heartbeat').length, 2);
  assert.deepEqual(
    cluster.sentBy(1, 'vote-response').map(({ granted }) => granted),
    [false],
  );
});

test('a quiesced follower rejects a pre-vote and prompts the leader for a heartbeat', () => {
  const cluster = quiescedCluster();
  cluster.cut(3, 1);
  cluster.inject(3, 2, preVote);
  assert.deepEqual(
    cluster.sentBy(2, 'vote-response').map(({ granted }) => granted),
    [false],
  );
  cluster.settle();
  assert.deepEqual(cluster.leaders, [1]);
  assert.deepEqual(terms(cluster), [1, 1, 1]);
  assert.ok(cluster.node(2).core.nextDeadlineMs < Number.POSITIVE_INFINITY);
});

test('a woken follower grants pre-votes after an election timeout without a heartbeat', () => {
  const cluster = quiescedCluster();
  cluster.cut(1);
  const ask = (): void => cluster.inject(3, 2, preVote);
  ask();
  cluster.tick(SETTINGS.electionTimeoutMs, 3);
  cluster.inFlight = [];
  ask();
  assert.deepEqual(
    cluster.sentBy(2, 'vote-response').map(({ granted }) => granted),
    [true],
  );
});

test('a follower drops its leader if that leader requests a pre-vote', () => {
  const cluster = quiescedCluster();
  cluster.inject(1, 2, preVote);
  assert.equal(cluster.node(2).core.leader, undefined);
  assert.deepEqual(
    cluster.sentBy(2, 'vote-response').map(({ granted }) => granted),
    [true],
  );
});

test('a server that is unaware of its removal wakes no member and gets no vote', () => {
  const cluster = quiescedCluster([1, 2], { spares: [4] });
  cluster.tick(60_000);
  for (const to of [1, 2]) cluster.inject(4, to, preVote);
  cluster.inject(4, 2, { ...preVote, preVote: false });
  assert.deepEqual(quiescedNodes(cluster), [1, 2]);
  for (const from of [1, 2]) assert.ok(cluster.sentBy(from, 'vote-response').every(({ granted }) => !granted));
  assert.equal(cluster.node(2).core.term, 1);
});

test('a delayed heartbeat wakes a follower, which then wakes the leader', () => {
  for (const round of [0, 1]) {
    const cluster = quiescedCluster();
    cluster.inject(1, 2, { type: 'heartbeat', term: term(1), commitIndex: logIndex(0), round, quiesce: false });
    assert.ok(!quiescedNodes(cluster).includes(2));
    cluster.settle();
    assert.ok(!quiescedNodes(cluster).includes(1), 'it heartbeats again');
    cluster.tick(100, 1);
    cluster.settle();
    assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
  }
});

test('a message with a higher term wakes a quiesced leader and makes it step down', () => {
  const cluster = quiescedCluster();
  cluster.inject(3, 1, { type: 'heartbeat-result', term: term(5), round: 0, quiesced: false });
  assert.equal(cluster.node(1).core.role, 'follower');
  assert.equal(cluster.node(1).core.term, 5);
  cluster.persist(1);
  assert.ok(cluster.node(1).core.nextDeadlineMs < Number.POSITIVE_INFINITY);
});

test("a quiesced leader watches its followers' nodes and each follower watches the leader's", () => {
  const cluster = quiescedCluster();
  assert.deepEqual(cluster.node(1).core.watchedPeers, [2, 3].map(actorId));
  assert.deepEqual(cluster.node(2).core.watchedPeers, [actorId(1)]);
  cluster.propose(1, 'a');
  cluster.settle();
  for (const { core } of cluster.nodes.values()) assert.deepEqual(core.watchedPeers, []);
});
