import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, FlotillaError } from '../../src/base/index.ts';
import { memberOf, trackPromise } from '../support/fakes/group-parts.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

const voter = (actor: number) => ({ actor: actorId(actor), to: 'voter' }) as const;
const learner = (actor: number) => ({ actor: actorId(actor), to: 'learner' }) as const;
const removed = (actor: number) => ({ actor: actorId(actor), to: 'removed' }) as const;
const code = (expected: string) => (error: unknown) => error instanceof FlotillaError && error.code === expected;

async function elected(spares: readonly number[] = [4]): Promise<TestCluster> {
  const cluster = new TestCluster({ spares });
  for (const spare of spares) cluster.start(spare);
  await cluster.advance(2000, 1);
  assert.equal(cluster.stream(1).group.role, 'leader');
  return cluster;
}

test('a new learner receives the membership and is promoted once it has caught up', async () => {
  const cluster = await elected();
  const change = trackPromise(cluster.stream(1).group.members.change([learner(4)], [memberOf(actorId(4))]));
  await cluster.settle();
  await cluster.advance(200);
  assert.equal(change.state, 'resolved');
  for (const actor of [1, 2, 3, 4]) {
    const { voters, outgoing, learners, members } = cluster.stream(actor).group.membership;
    assert.deepEqual([voters, outgoing, learners], [[1, 2, 3, 4], [], []], `node ${actor}`);
    assert.deepEqual(
      members.map(({ instance }) => instance),
      [1, 2, 3, 4].map((each) => memberOf(actorId(each)).instance),
    );
  }
});

test('every node counts the replicas of a commit using the voters at that index', async () => {
  const cluster = await elected([4, 5]);
  const { group } = cluster.stream(1);
  const indexes = [group.commitIndex];
  const change = async (...args: Parameters<typeof group.members.change>): Promise<void> => {
    const changed = trackPromise(group.members.change(...args));
    await cluster.advance(200);
    assert.equal(changed.state, 'resolved');
    indexes.push(group.commitIndex);
  };
  const countsAt = (actor: number) => indexes.map((at) => cluster.stream(actor).group.members.replicasAtCommit(at));
  await change([voter(4), voter(5)], [memberOf(actorId(4)), memberOf(actorId(5))]);
  for (const actor of [1, 2]) assert.deepEqual(countsAt(actor), [2, 3]);
  await change([2, 3, 4, 5].map(removed));
  assert.deepEqual(countsAt(1), [1, 1, 1]);
});

test('a changed membership survives a restart', async () => {
  const cluster = await elected();
  const change = trackPromise(cluster.stream(1).group.members.change([voter(4), removed(3)], [memberOf(actorId(4))]));
  await cluster.settle();
  await cluster.advance(200);
  assert.equal(change.state, 'resolved');
  cluster.crash(4);
  cluster.start(4);
  assert.deepEqual(cluster.stream(4).group.membership.voters, [1, 2, 4]);
  assert.deepEqual(
    cluster.stream(4).group.membership.members.map(({ actor }) => actor),
    [1, 2, 4],
  );
});

test('rejects a membership change that is invalid, sent to a follower or concurrent with another', async () => {
  const cluster = await elected();
  const before = cluster.stream(1).group.membership;
  await assert.rejects(cluster.stream(1).group.members.change([removed(9)]), code('INVALID_ARGUMENT'));
  await assert.rejects(cluster.stream(2).group.members.change([removed(3)]), code('NOT_LEADER'));
  assert.equal(cluster.stream(1).group.membership, before);
  const change = trackPromise(cluster.stream(1).group.members.change([removed(3)]));
  await assert.rejects(cluster.stream(1).group.members.change([removed(2)]), code('MEMBERSHIP_CHANGING'));
  await cluster.settle();
  assert.equal(change.state, 'resolved');
});

test('a membership change that the next leader truncates fails with NOT_LEADER', async () => {
  const cluster = await elected();
  cluster.cut(1);
  const change = trackPromise(cluster.stream(1).group.members.change([removed(3)]));
  await cluster.advance(3000);
  cluster.heal();
  await cluster.advance(3000);
  assert.equal(change.state, 'rejected');
  assert.equal(change.code, 'NOT_LEADER');
  assert.deepEqual(cluster.stream(1).group.membership.voters, [1, 2, 3]);
});

test('a membership change without a majority has an unknown outcome', async () => {
  const cluster = await elected();
  for (const actor of [2, 3]) cluster.cut(actor);
  const change = trackPromise(cluster.stream(1).group.members.change([removed(3)]));
  await cluster.advance(11_000);
  assert.equal(change.code, 'OUTCOME_UNKNOWN');
});

test("a node that reuses an earlier member's actor id neither campaigns nor votes in its place", async () => {
  const cluster = new TestCluster();
  // Two new instances reuse old actor ids and have not yet replicated the entries that added them. Together they would
  // be a majority of the old configuration.
  for (const actor of [1, 2]) {
    cluster.crash(actor);
    cluster.start(actor, { instance: 'f'.repeat(32) });
  }
  cluster.crash(3);
  await cluster.advance(10_000);
  for (const actor of [1, 2])
    assert.deepEqual([cluster.stream(actor).group.role, cluster.node(actor).observed.campaigns], ['follower', 0]);
  cluster.start(3);
  await cluster.advance(3000);
  assert.notEqual(cluster.stream(3).group.role, 'leader', 'their votes do not count for their predecessors');
});

test('a membership change on a stopped node fails with SHUTTING_DOWN instead of hanging', async () => {
  const cluster = await elected();
  const { group } = cluster.stream(1);
  group.stop();
  const change = trackPromise(group.members.change([learner(4)], [memberOf(actorId(4))]));
  await cluster.settle();
  assert.equal(change.code, 'SHUTTING_DOWN');
});
