/** What a node does for its callers while it does not hear the leader, or is not heard by it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex } from '../../src/base/index.js';
import { fateOf } from '../support/fakes/group-parts.js';
import { batch, SETTINGS, TestCluster } from '../support/fakes/test-cluster.js';

const { electionTimeoutMs } = SETTINGS;
/** The next leader is there after so long: a time-out, a quarter more at random, and what a step of the test adds. */
const SUCCESSOR_MS = 1.25 * electionTimeoutMs + 20;
/** So long the leader is missed, and not given up. */
const OVERDUE_MS = 0.4 * electionTimeoutMs;

async function ledByNode1(): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  return cluster;
}

test('batches that come in while the leader is not heard go to the next one, in their order', async () => {
  const cluster = await ledByNode1();
  cluster.cut(1);
  await cluster.advance(OVERDUE_MS);
  const fates = [1, 2, 3].map((count) => fateOf(cluster.stream(3).submit(batch(count))));
  await cluster.advance(SUCCESSOR_MS - OVERDUE_MS);
  assert.deepEqual(
    fates.map(({ value }) => value?.firstCounter),
    [1, 2, 4],
  );
});

test('they go to the same leader once it is heard again', async () => {
  const cluster = await ledByNode1();
  cluster.loses = ({ from }) => from === 1;
  await cluster.advance(OVERDUE_MS);
  const fate = fateOf(cluster.stream(3).submit(batch()));
  cluster.loses = () => false;
  await cluster.advance(2 * SETTINGS.heartbeatIntervalMs);
  assert.equal(fate.value?.term, cluster.stream(1).group.term);
  assert.equal(cluster.stream(1).group.role, 'leader');
});

test('they are refused where no leader shows, and what comes then at once', async () => {
  const cluster = await ledByNode1();
  cluster.cut(3);
  await cluster.advance(OVERDUE_MS);
  const fate = fateOf(cluster.stream(3).submit(batch()));
  await cluster.advance(2 * electionTimeoutMs);
  assert.equal(fate.code, 'NO_LEADER');
  const late = fateOf(cluster.stream(3).submit(batch()));
  await cluster.settle();
  assert.equal(late.code, 'NO_LEADER');
  assert.deepEqual(await cluster.eventsOf(1), []);
});

test('a read that the last leader has not confirmed is put to the next one at once', async () => {
  const cluster = await ledByNode1();
  cluster.cut(1);
  const read = fateOf(cluster.stream(3).group.confirmReadIndex());
  const { group } = cluster.stream(2);
  await cluster.advanceUntil('node 2 leads', SUCCESSOR_MS, () => group.role === 'leader', 2, 3);
  await cluster.commitIsKnown();
  assert.equal(read.state, 'resolved');
});

test('tails leave a node that hears the next leader and is not heard by it', async () => {
  const cluster = await ledByNode1();
  const next = logIndex(cluster.stream(1).group.commitIndex + 1);
  const tail = fateOf(cluster.stream(1).arrivals.reached(next, new AbortController().signal));
  cluster.loses = ({ from }) => from === 1;
  await cluster.advance(1.5 * electionTimeoutMs);
  assert.notEqual(cluster.stream(1).group.leader, 1);
  assert.equal(tail.code, 'NO_LEADER');
});
