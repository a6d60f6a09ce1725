import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex, term } from '../../src/base/index.ts';
import { Cluster } from './cluster.ts';
import { clusterOf, led, quiescedCluster, quiescedNodes, terms } from './quiesced-cluster.ts';

// Quiescing

test('an idle leader asks its followers to quiesce, and quiesces once all have agreed', () => {
  const cluster = led();
  cluster.tick(100, 1);
  assert.ok(cluster.sentBy(1, 'heartbeat').every(({ quiesce }) => quiesce));
  cluster.deliver();
  assert.deepEqual(quiescedNodes(cluster), [2, 3]);
  cluster.deliver(2, 1);
  assert.deepEqual(quiescedNodes(cluster), [2, 3], 'one response is missing');
  cluster.deliver(3, 1);
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
});

test('a quiesced server has no deadline and sends no messages', () => {
  const cluster = quiescedCluster();
  for (const { core } of cluster.nodes.values()) assert.equal(core.nextDeadlineMs, Number.POSITIVE_INFINITY);
  cluster.tick(1_000_000);
  assert.deepEqual(cluster.inFlight, []);
  assert.deepEqual(terms(cluster), [1, 1, 1]);
});

test('a single server quiesces', () => {
  const cluster = clusterOf([1]);
  cluster.elect(1);
  cluster.tick(100, 1);
  assert.deepEqual(quiescedNodes(cluster), [1]);
  assert.equal(cluster.propose(1, 'a'), 3 - 1);
  cluster.settle();
  assert.equal(cluster.node(1).core.commitIndex, 2);
});

test('no server quiesces if quiescence is disabled', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  cluster.tick(100, 1);
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), []);
});

test('does not quiesce with unreplicated entries, an unreachable majority or a membership change', () => {
  const busy: readonly [string, (cluster: Cluster) => void][] = [
    ['an entry is in flight', (cluster) => void cluster.propose(1, 'a')],
    [
      'a member lacks committed entries',
      (cluster) => {
        cluster.cut(1, 3);
        cluster.propose(1, 'a');
        cluster.settle();
        assert.equal(cluster.node(1).core.commitIndex, 2);
        cluster.heal();
      },
    ],
    [
      'no majority can be reached',
      (cluster) => {
        cluster.link(1, 2, 'closed');
        cluster.presence(1, 3, 'silent');
      },
    ],
    ['a membership change is in progress', (cluster) => void cluster.change(1, ['learner', 4])],
  ];
  for (const [why, begin] of busy) {
    const cluster = led([1, 2, 3], { spares: [4] });
    begin(cluster);
    cluster.inFlight = [];
    cluster.tick(100, 1);
    assert.ok(
      cluster.sentBy(1, 'heartbeat').every(({ quiesce }) => !quiesce),
      why,
    );
  }
});

test('a follower does not quiesce if the commit index differs or it cannot monitor the leader', () => {
  const differing: readonly [string, (cluster: Cluster) => void][] = [
    ['a different commit index', () => undefined],
    ['a closed link', (cluster) => cluster.link(2, 1, 'closed')],
    ['a silent node', (cluster) => cluster.presence(2, 1, 'silent')],
  ];
  for (const [why, begin] of differing) {
    const cluster = led();
    begin(cluster);
    const commitIndex = logIndex(why === 'a different commit index' ? 0 : 1);
    cluster.inject(1, 2, { type: 'heartbeat', term: term(1), commitIndex, round: 9, quiesce: true });
    assert.deepEqual(
      cluster.sentBy(2, 'heartbeat-result').map((result) => result.quiesced),
      [false],
      why,
    );
    assert.deepEqual(quiescedNodes(cluster), [], why);
  }
});

test('a proposal during the quiesce round keeps the leader awake', () => {
  const cluster = led();
  cluster.tick(100, 1);
  cluster.deliver();
  cluster.propose(1, 'a');
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), []);
  cluster.tick(100, 1);
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3], 'the next round succeeds');
});

test('a quiesce response to an earlier round is ignored', () => {
  const cluster = led();
  cluster.tick(100, 1);
  cluster.deliver(1, 2);
  cluster.drop(1, 3);
  cluster.tick(100, 1);
  cluster.deliver(2, 1);
  cluster.deliver(1, 3);
  cluster.deliver(3, 1);
  assert.ok(!quiescedNodes(cluster).includes(1), 'node 2 responded to the previous round');
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
});

test('the leader stays awake and retries if a quiesce request or response is lost', () => {
  for (const [from, to] of [
    [1, 3],
    [3, 1],
  ] as const) {
    const cluster = led();
    cluster.cut(from, to);
    for (let round = 0; round < 3; round++) {
      cluster.tick(100, 1);
      cluster.settle();
      assert.ok(!quiescedNodes(cluster).includes(1));
    }
    cluster.heal();
    cluster.tick(100, 1);
    cluster.settle();
    assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
  }
});

// Waking

test('a proposal wakes the leader and its followers, and all quiesce again afterwards', () => {
  const cluster = quiescedCluster();
  cluster.tick(60_000);
  assert.equal(cluster.propose(1, 'a'), 2);
  assert.deepEqual(quiescedNodes(cluster), [2, 3]);
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), []);
  assert.equal(cluster.node(2).core.commitIndex, 2);
  cluster.tick(100, 1);
  assert.equal(cluster.node(1).core.role, 'leader', 'quiesced time does not count as silence');
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
});

test('a woken leader gives its followers time to respond before it checks the quorum', () => {
  const cluster = quiescedCluster();
  cluster.tick(60_000);
  cluster.propose(1, 'a');
  cluster.tick(100, 1);
  assert.equal(cluster.node(1).core.role, 'leader', 'quiesced time does not count as silence');
});

test('a read on a quiesced leader asks one follower and wakes nobody', () => {
  const cluster = quiescedCluster();
  cluster.tick(60_000);
  cluster.readIndex(1, 7);
  assert.deepEqual(cluster.node(1).reads, [], 'not before a majority has responded');
  assert.equal(cluster.sentBy(1, 'heartbeat').length, 1);
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
  assert.deepEqual(cluster.node(1).reads, [{ requestId: 7, index: 1 }]);
});

test('a read on a quiesced follower wakes it only until the leader responds', () => {
  const cluster = quiescedCluster();
  cluster.readIndex(2, 7);
  assert.deepEqual(quiescedNodes(cluster), [1, 3]);
  cluster.settle();
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
  assert.deepEqual(cluster.node(2).reads, [{ requestId: 7, index: 1 }]);
});

test('a quiesced leader that was deposed while isolated confirms no read', () => {
  const cluster = quiescedCluster();
  cluster.cut(1);
  for (const survivor of [2, 3]) cluster.presence(survivor, 1, 'silent');
  cluster.campaign(2);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [1, 2]);
  cluster.propose(2, 'newer');
  cluster.settle();
  cluster.heal();
  cluster.readIndex(1, 7);
  cluster.settle();
  assert.deepEqual(cluster.node(1).reads, [{ requestId: 7, index: 0 }], 'not confirmed');
  assert.deepEqual(cluster.leaders, [2]);
});

test('a membership change or a leadership transfer wakes the Raft group', () => {
  const cluster = quiescedCluster([1, 2, 3], {});
  assert.ok(cluster.change(1, ['removed', 3]) !== undefined);
  assert.ok(!quiescedNodes(cluster).includes(1));
  cluster.settle();
  assert.deepEqual(cluster.node(1).core.configuration.voters, [1, 2]);

  const other = quiescedCluster();
  assert.ok(other.transfer(1, 2));
  other.settle();
  assert.deepEqual(other.leaders, [2]);
});

test("a follower woken by a client keeps its election deadline if the leader's node is silent", () => {
  const cluster = quiescedCluster();
  cluster.cut(1);
  for (const survivor of [2, 3]) {
    cluster.node(survivor).core.expectLeader(cluster.nowMs);
    cluster.presence(survivor, 1, 'silent');
  }
  cluster.tick(999, 2);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [1, 2]);
});

test('a follower starts its election timer before it forwards a request', () => {
  const cluster = quiescedCluster();
  cluster.node(2).core.expectLeader(cluster.nowMs);
  assert.ok(cluster.node(2).core.nextDeadlineMs < Number.POSITIVE_INFINITY);
});

test('a follower does not campaign if the leader proposes nothing for a forwarded request', () => {
  const cluster = quiescedCluster();
  cluster.node(2).core.expectLeader(cluster.nowMs);
  const { campaigns } = cluster.node(2);
  for (let passedMs = 0; passedMs < 3000; passedMs += 100) {
    cluster.settle();
    cluster.tick(100);
  }
  assert.equal(cluster.node(2).campaigns, campaigns);
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
});

test('a leader does not quiesce if a follower has woken since it agreed', () => {
  const cluster = led();
  cluster.tick(100, 1);
  cluster.deliver();
  cluster.node(2).core.expectLeader(cluster.nowMs);
  cluster.tick(0, 2);
  cluster.deliver(2, 1);
  cluster.deliver(3, 1);
  assert.deepEqual(quiescedNodes(cluster), [3]);
});
