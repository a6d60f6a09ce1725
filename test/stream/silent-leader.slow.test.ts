/** Tests how a node handles requests while it cannot receive from the leader or send to it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex } from '../../src/base/index.ts';
import { trackPromise } from '../support/fakes/group-parts.ts';
import { batch, SETTINGS, TestCluster } from '../support/fakes/test-cluster.ts';

const { electionTimeoutMs } = SETTINGS;
/** The time to elect a new leader: one election timeout, up to 25% jitter, and the test's step size. */
const SUCCESSOR_MS = 1.25 * electionTimeoutMs + 20;
/** After this long, the leader's heartbeats are overdue but no election has started. */
const OVERDUE_MS = 0.4 * electionTimeoutMs;

async function ledByNode1(): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  return cluster;
}

test('batches that arrive while the leader is silent are forwarded to the next leader in order', async () => {
  const cluster = await ledByNode1();
  cluster.cut(1);
  await cluster.advance(OVERDUE_MS);
  const fates = [1, 2, 3].map((count) => trackPromise(cluster.stream(3).submit(batch(count))));
  await cluster.advance(SUCCESSOR_MS - OVERDUE_MS);
  assert.deepEqual(
    fates.map(({ value }) => value?.firstCounter),
    [1, 2, 4],
  );
});

test('batches held for a silent leader are forwarded to it once it responds again', async () => {
  const cluster = await ledByNode1();
  cluster.loses = ({ from }) => from === 1;
  await cluster.advance(OVERDUE_MS);
  const fate = trackPromise(cluster.stream(3).submit(batch()));
  cluster.loses = () => false;
  await cluster.advance(2 * SETTINGS.heartbeatIntervalMs);
  assert.equal(fate.value?.term, cluster.stream(1).group.term);
  assert.equal(cluster.stream(1).group.role, 'leader');
});

test('held batches fail with NO_LEADER if no leader appears, and later ones fail immediately', async () => {
  const cluster = await ledByNode1();
  cluster.cut(3);
  await cluster.advance(OVERDUE_MS);
  const fate = trackPromise(cluster.stream(3).submit(batch()));
  await cluster.advance(2 * electionTimeoutMs);
  assert.equal(fate.code, 'NO_LEADER');
  const late = trackPromise(cluster.stream(3).submit(batch()));
  await cluster.settle();
  assert.equal(late.code, 'NO_LEADER');
  assert.deepEqual(await cluster.eventsOf(1), []);
});

test('a read that the old leader did not confirm is retried as soon as there is a new leader', async () => {
  const cluster = await ledByNode1();
  cluster.cut(1);
  const read = trackPromise(cluster.stream(3).group.confirmReadIndex());
  const { group } = cluster.stream(2);
  await cluster.advanceUntil('node 2 leads', SUCCESSOR_MS, () => group.role === 'leader', 2, 3);
  await cluster.propagateCommit();
  assert.equal(read.state, 'resolved');
});

test('tails fail with NO_LEADER on a node that can receive from the new leader but not send to it', async () => {
  const cluster = await ledByNode1();
  const next = logIndex(cluster.stream(1).group.commitIndex + 1);
  const tail = trackPromise(cluster.stream(1).commitWaiters.reached(next, new AbortController().signal));
  cluster.loses = ({ from }) => from === 1;
  await cluster.advance(1.5 * electionTimeoutMs);
  assert.notEqual(cluster.stream(1).group.leader, 1);
  assert.equal(tail.code, 'NO_LEADER');
});
