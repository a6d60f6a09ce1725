/**
 * A batch is reported as committed, definitely not appended, or unknown. One that may have been committed is never
 * reported as failed.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, term } from '../../src/base/index.ts';
import type { Proposed } from '../../src/state-machines/index.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';

async function elected(leader = 1): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(leader);
  return cluster;
}

/** Isolates the leader, elects another, and heals the network so that the old leader steps down. */
async function replaceLeader(cluster: TestCluster, old: number, next: number): Promise<void> {
  cluster.cut(old);
  await cluster.elect(next);
  cluster.heal();
  await cluster.advance(200);
}

/** Sends node 1 a higher term, so that it steps down without knowing a leader. */
function depose(cluster: TestCluster): void {
  const { term: current, tail } = cluster.stream(1).group;
  const vote = {
    type: 'vote-request',
    lastIndex: tail.index,
    lastTerm: current,
    preVote: false,
    leadershipTransfer: true,
  } as const;
  cluster.stream(1).group.onMessage(cluster.node(2).actor, { ...vote, term: term(current + 1) }, []);
}

test('a batch fails with NOT_LEADER if leadership is lost before it is proposed', async () => {
  const cluster = await elected();
  cluster.node(1).storage.held = true;
  // Leadership is lost in the same iteration in which the batch is accepted, before it enters the log.
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  depose(cluster);
  await cluster.settle();
  assert.equal(fate.code, 'NOT_LEADER');
});

/** Returns a cluster in which node 1 has started to transfer leadership to node 2. */
async function withTransferStarted(): Promise<TestCluster> {
  const cluster = await elected();
  void cluster.stream(1).group.transferLeadership(1000, cluster.node(2).actor);
  return cluster;
}

test('until the new leader is known, local batches wait and forwarded ones are rejected', async () => {
  const cluster = await withTransferStarted();
  const before = trackPromise(cluster.stream(1).submit(batch(1)));
  const forOther = trackPromise(cluster.stream(1).proposeFor(cluster.node(3).actor, batch()));
  depose(cluster);
  const between = trackPromise(cluster.stream(1).submit(batch(2)));
  const lateForOther = trackPromise(cluster.stream(1).proposeFor(cluster.node(3).actor, batch()));
  await cluster.elect(2);
  await cluster.settle();
  assert.deepEqual([before.value?.firstCounter, between.value?.firstCounter], [1, 2]);
  assert.deepEqual([forOther.code, lateForOther.code], ['NOT_LEADER', 'NOT_LEADER'], 'forwarded at most once');
  assert.deepEqual(await cluster.eventsOf(2), ['1.1', '2.1', '3.1']);
});

test('if no new leader appears in time, waiting batches are rejected and later ones fail immediately', async () => {
  const cluster = await withTransferStarted();
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  depose(cluster);
  cluster.cut(1);
  await cluster.advance(LIMITS.outcomeWaitMs - 100, 1);
  assert.equal(fate.state, 'pending');
  await cluster.advance(200, 1);
  assert.equal(fate.code, 'NOT_LEADER');
  const late = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  assert.equal(late.code, 'NO_LEADER');
});

test('a batch that follows one with a pending outcome is rejected, not forwarded, to preserve order', async () => {
  const cluster = await elected();
  cluster.cut(1);
  const first = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.turn();
  void cluster.stream(1).group.transferLeadership(1000, cluster.node(2).actor);
  const second = trackPromise(cluster.stream(1).submit(batch()));
  depose(cluster);
  await cluster.settle();
  assert.equal(second.code, 'NOT_LEADER');
  await cluster.elect(2);
  cluster.heal();
  const other = trackPromise(cluster.stream(2).submit(batch()));
  await cluster.advance(200);
  assert.equal(other.state, 'resolved');
  assert.equal(first.code, 'NOT_LEADER');
  assert.deepEqual(await cluster.eventsOf(1), ['1.2']);
});

test('a stopping leader does not propose waiting batches after a failed leadership transfer', async () => {
  const cluster = await elected();
  cluster.cut(2);
  cluster.stream(1).group.leave();
  void cluster.stream(1).group.transferLeadership(5000, cluster.node(2).actor);
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  const { tail } = cluster.stream(1).group;
  await cluster.advance(1100, 1, 3);
  assert.equal(fate.code, 'SHUTTING_DOWN');
  assert.equal(cluster.stream(1).group.tail.index, tail.index);
});

test('batches wait during a leadership transfer and are forwarded to the new leader in order', async () => {
  const cluster = await elected();
  const before = trackPromise(cluster.stream(1).submit(batch(1)));
  await cluster.turn();
  void cluster.stream(1).group.transferLeadership(1000, cluster.node(2).actor);
  const during = [2, 3].map((count) => trackPromise(cluster.stream(1).submit(batch(count))));
  await cluster.settle();
  assert.equal(cluster.stream(2).group.role, 'leader');
  assert.deepEqual(
    [before, ...during].map(({ value }) => [value?.firstCounter, value?.actor, value?.term]),
    [
      [1, 1, cluster.stream(2).group.term - 1],
      [2, 1, cluster.stream(2).group.term],
      [4, 1, cluster.stream(2).group.term],
    ],
  );
});

test('a leader that is removed from the Raft group leaves no batch pending', async () => {
  const cluster = await elected();
  const fates: PromiseState<Proposed>[] = [];
  const removed = trackPromise(
    cluster.stream(1).group.members.change([{ actor: cluster.node(1).actor, to: 'removed' }]),
  );
  for (let turns = 0; cluster.stream(1).group.role === 'leader' && turns < 200; turns++) {
    fates.push(trackPromise(cluster.stream(1).submit(batch())));
    await cluster.turn();
  }
  await cluster.settle();
  assert.equal(removed.state, 'resolved');
  assert.deepEqual(new Set(fates.map(({ state, code }) => code ?? state)), new Set(['resolved', 'NOT_LEADER']));
});

test('waiting batches are proposed if a leadership transfer fails', async () => {
  const cluster = await elected();
  cluster.cut(2);
  void cluster.stream(1).group.transferLeadership(5000, cluster.node(2).actor);
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  assert.equal(fate.state, 'pending');
  await cluster.advance(1100, 1, 3);
  assert.equal(cluster.stream(1).group.role, 'leader');
  assert.equal(fate.state, 'resolved');
});

test('fails with NO_LEADER if no leader is known, and never forwards a batch twice', async () => {
  const cluster = new TestCluster();
  const early = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.elect(1);
  const misled = trackPromise(cluster.stream(2).proposeFor(cluster.node(3).actor, batch()));
  await cluster.settle();
  assert.equal(early.code, 'NO_LEADER');
  assert.equal(misled.code, 'NOT_LEADER');
});

test('a proposed batch succeeds if the next leader commits it', async () => {
  const cluster = await elected();
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  // The batch reaches the followers, but their responses are lost.
  cluster.loses = ({ to }) => to === 1;
  await cluster.settle();
  cluster.loses = () => false;
  cluster.cut(1);
  await cluster.elect(2);
  assert.equal(fate.state, 'pending');
  cluster.heal();
  await cluster.advance(200);
  assert.equal(fate.state, 'resolved');
  assert.deepEqual(await cluster.eventsOf(3), ['1.1']);
});

test('a proposed batch fails with NOT_LEADER if another entry is committed at its index', async () => {
  const cluster = await elected();
  cluster.cut(1);
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  await cluster.elect(2);
  const other = trackPromise(cluster.stream(2).submit(batch()));
  await cluster.settle();
  assert.equal(other.state, 'resolved');
  assert.equal(fate.state, 'pending');
  cluster.heal();
  await cluster.advance(200);
  assert.equal(fate.code, 'NOT_LEADER');
  assert.deepEqual(await cluster.eventsOf(1), ['1.2']);
});

test('a proposed batch fails with OUTCOME_UNKNOWN if its outcome is not learned in time', async () => {
  const cluster = await elected();
  cluster.cut(1);
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.advance(1200, 1);
  assert.notEqual(cluster.stream(1).group.role, 'leader');
  assert.equal(fate.state, 'pending');
  await cluster.advance(LIMITS.outcomeWaitMs + 100, 1);
  assert.equal(fate.code, 'OUTCOME_UNKNOWN');
  assert.equal(cluster.node(1).observed.unknown, 1);
});

test('rejects writes with NO_LEADER one election timeout after losing the majority', async () => {
  const cluster = await elected();
  cluster.crash(2);
  cluster.crash(3);
  await cluster.advance(1200);
  const fate = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  assert.equal(fate.code, 'NO_LEADER');
});

test('a forwarded batch fails with OUTCOME_UNKNOWN if the node stops before learning of the commit', async () => {
  const cluster = await elected();
  const fate = trackPromise(cluster.stream(3).submit(batch()));
  cluster.loses = ({ to }) => to === 3;
  await cluster.settle();
  assert.equal(fate.state, 'pending');
  assert.deepEqual(await cluster.eventsOf(1), ['1.3']);
  cluster.stream(3).group.stop();
  await cluster.settle();
  assert.equal(fate.code, 'OUTCOME_UNKNOWN', 'a definite failure would cause a duplicate on retry');
});

test('the proposal queue limits the number of batches', async () => {
  const cluster = await elected();
  const body = batch();
  const fates = Array.from({ length: LIMITS.pendingProposals + 1 }, () => trackPromise(cluster.stream(1).submit(body)));
  await cluster.settle();
  assert.equal(fates.at(-1)?.code, 'TOO_MANY_REQUESTS');
  assert.equal(fates.at(-2)?.state, 'resolved');
  const next = trackPromise(cluster.stream(1).submit(body));
  await cluster.settle();
  assert.equal(next.state, 'resolved', 'settled batches free capacity');
});

test('the proposal queue limits bytes, including appended but uncommitted batches', async () => {
  const cluster = await elected();
  // Only the leader's disk completes writes.
  for (const actor of [2, 3]) cluster.node(actor).storage.held = true;
  const body = batch(1, 1024 * 1024);
  const fates = [];
  for (let sent = 0; sent < 70; sent++) {
    fates.push(trackPromise(cluster.stream(1).submit(body)));
    await cluster.settle();
  }
  assert.equal(
    fates.filter(({ code }) => code === 'TOO_MANY_REQUESTS').length,
    70 - Math.floor(LIMITS.pendingProposalBytes / body.body.byteLength),
  );
  assert.equal(fates[0]?.state, 'pending');
  for (const actor of [2, 3]) cluster.node(actor).storage.release();
  await cluster.advance(100);
  assert.equal(fates[0]?.state, 'resolved');
  const next = trackPromise(cluster.stream(1).submit(body));
  await cluster.settle();
  assert.equal(next.state, 'resolved');
});

test('losing leadership releases the capacity of the proposal queue', async () => {
  const cluster = await elected();
  cluster.cut(1);
  const body = batch(1, 1024 * 1024);
  const fates = Array.from({ length: 70 }, () => trackPromise(cluster.stream(1).submit(body)));
  await cluster.settle();
  assert.equal(fates.at(-1)?.code, 'TOO_MANY_REQUESTS');
  await cluster.elect(2);
  cluster.heal();
  await cluster.advance(200);
  assert.equal(fates[0]?.code, 'NOT_LEADER');
  await cluster.advance(LIMITS.outcomeWaitMs);
  assert.equal(fates[60]?.code, 'OUTCOME_UNKNOWN', 'nothing is committed at its index yet');
  await replaceLeader(cluster, 2, 1);
  const after = Array.from({ length: 60 }, () => trackPromise(cluster.stream(1).submit(body)));
  await cluster.advance(100);
  assert.deepEqual(new Set(after.map(({ code, state }) => code ?? state)), new Set(['resolved']));
});
