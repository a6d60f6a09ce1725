import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, LIMITS, logIndex } from '../../src/base/index.ts';
import { trackPromise } from '../support/fakes/group-parts.ts';
import { batch, GROUP, SETTINGS, TestCluster } from '../support/fakes/test-cluster.ts';

/** Appends through the leader, and requires each append to commit without any time passing. */
async function append(cluster: TestCluster, count: number, gapMs: number): Promise<void> {
  for (let left = count; left > 0; left--) {
    await cluster.advance(gapMs);
    const receipt = trackPromise(cluster.stream(1).submit(batch()));
    await cluster.settle();
    assert.equal(receipt.state, 'resolved');
  }
}

/** Returns a cluster in which node 2 completes the majority, and node 3 has not been sent the last entry. */
async function steady(): Promise<TestCluster> {
  const cluster = new TestCluster({ quiescence: true });
  await cluster.elect(1);
  await append(cluster, 25, 50);
  assert.equal(cluster.stream(3).group.tail.index, cluster.stream(1).group.commitIndex - 1);
  cluster.said = [];
  return cluster;
}

function typesSentTo({ said }: TestCluster, actor: number): string[] {
  return said.flatMap((each) => (each.message && each.group === GROUP && each.to === actor ? [each.message.type] : []));
}

const commitIndexes = (cluster: TestCluster): Set<number> =>
  new Set([1, 2, 3].map((actor) => cluster.stream(actor).group.commitIndex));

test('steady appends need no commit notices, and one heartbeat per election timeout', async () => {
  const cluster = await steady();
  await append(cluster, 20, SETTINGS.electionTimeoutMs / 20);
  for (const follower of [2, 3])
    assert.deepEqual(
      typesSentTo(cluster, follower).filter((type) => type !== 'append'),
      ['heartbeat'],
    );
});

test('one heartbeat after the last append carries its commit and quiesces the Raft group', async () => {
  const cluster = await steady();
  await cluster.advance(SETTINGS.heartbeatIntervalMs);
  assert.equal(commitIndexes(cluster).size, 1);
  assert.deepEqual(typesSentTo(cluster, 2), ['heartbeat']);
  assert.ok(cluster.stream(1).group.isQuiesced);
});

test('an append after a pause is followed by commit notices', async () => {
  const cluster = await steady();
  await append(cluster, 1, SETTINGS.electionTimeoutMs + 10);
  await cluster.advance(LIMITS.commitNoticeMs);
  assert.equal(commitIndexes(cluster).size, 1);
});

test('the follower outside the majority gets batches, and can still be a successor', async () => {
  const cluster = await steady();
  await append(cluster, 10, LIMITS.followerBatchMs / 5);
  assert.equal(typesSentTo(cluster, 2).length, 10);
  assert.equal(typesSentTo(cluster, 3).length, 2);
  const { group } = cluster.stream(1);
  assert.equal(group.members.successorsAmong([actorId(3)]).length, 1);
  trackPromise(group.transferLeadership(1000, actorId(3)));
  await cluster.settle();
  assert.equal(cluster.stream(3).group.role, 'leader');
});

test('a stalled follower delays one commit, until the batch is sent early', async () => {
  const cluster = await steady();
  cluster.node(2).storage.held = true;
  const receipt = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  assert.equal(receipt.state, 'pending');
  await cluster.advance(LIMITS.commitFallbackMs);
  assert.equal(receipt.state, 'resolved');
  await append(cluster, 3, 1);
});

test('further appends do not postpone the early batch for a stalled follower', async () => {
  const cluster = await steady();
  cluster.node(2).storage.held = true;
  const receipt = trackPromise(cluster.stream(1).submit(batch()));
  for (let waitedMs = 0; waitedMs < LIMITS.commitFallbackMs; waitedMs++) {
    trackPromise(cluster.stream(1).submit(batch()));
    await cluster.settle();
    assert.equal(receipt.state, 'pending');
    await cluster.advance(1);
  }
  assert.equal(receipt.state, 'resolved');
});

test('a crashed follower delays no commit', async () => {
  const cluster = await steady();
  cluster.crash(2, 'refused');
  await append(cluster, 3, 0);
});

test('a confirmed read and a forwarded append on a passive follower do not wait', async () => {
  for (const request of ['read', 'append']) {
    const cluster = await steady();
    const stream = cluster.stream(3);
    const outcome = trackPromise<unknown>(
      request === 'read' ? stream.group.confirmReadIndex() : stream.submit(batch()),
    );
    await cluster.settle();
    assert.equal(outcome.state, 'resolved', request);
    assert.equal(stream.state.appliedIndex, cluster.stream(1).group.commitIndex);
  }
});

test('a tail on a follower gets a commit notice for every append', async () => {
  const cluster = await steady();
  const { group, commitWaiters } = cluster.stream(3);
  for (let round = 0; round < 30; round++) {
    const next = trackPromise(commitWaiters.reached(logIndex(group.commitIndex + 1), new AbortController().signal));
    if (round > 0) await append(cluster, 1, 50);
    await cluster.advance(LIMITS.commitNoticeMs);
    assert.equal(next.state, 'resolved');
    assert.equal(group.commitIndex, cluster.stream(1).group.commitIndex);
  }
});

test('appends that do not arrive replace no heartbeat', async () => {
  const cluster = await steady();
  cluster.holds = ({ to, message }) => to === 3 && message?.type === 'append';
  await append(cluster, 10, SETTINGS.heartbeatIntervalMs / 2);
  assert.ok(typesSentTo(cluster, 3).filter((type) => type === 'heartbeat').length >= 5);
});
