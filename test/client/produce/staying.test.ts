/** Where a producer goes when a leader is cut off from the other nodes, and where it stays. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { LIMITS } from '../../../src/base/index.js';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.js';
import type { FakeNode, Verdict } from '../../support/fakes/fake-node.js';

const NO_LEADER = { failure: { code: 'NO_LEADER' } } as const;

test('a leader that loses its place while it owes an answer is not asked again', async () => {
  const { nodes } = await cluster(2);
  const first = only(nodes);
  first.leader = { actorId: 1, address: first.address, members: [] };
  first.onBatch = (_, position) =>
    position === 0 ? sleep(LIMITS.clientOverdueMs, { failure: { code: 'NOT_LEADER' } }) : 'append';
  const receipt = await clientOf(nodes, { followLeader: false }).produce({ namespace: '/a' });
  assert.equal(receipt.eventId.actor, 2);
});

/** The first of two nodes leads, and says so while a batch waits: so many times, and then comes the verdict. */
async function busyLeader(notices: number, verdict: Verdict): Promise<FakeNode[]> {
  const { nodes } = await cluster(2);
  const first = only(nodes);
  const leader = { actorId: 1, address: first.address, members: [] };
  first.leader = leader;
  first.onBatch = async () => {
    for (let notice = 0; notice < notices; notice++) {
      await sleep(LIMITS.busyNoticeMs / 2);
      first.announce(leader);
    }
    return verdict;
  };
  return nodes;
}

test('a producer waits for a leader that says that it is busy, and sends nothing twice', async () => {
  const nodes = await busyLeader(8, 'append');
  await clientOf(nodes).produce({ namespace: '/a' });
  assert.deepEqual(
    nodes.map(({ received }) => received.length),
    [1, 0],
  );
});

test('a producer leaves a busy leader that falls silent', async () => {
  const receipt = await clientOf(await busyLeader(1, 'ignore')).produce({ namespace: '/a' });
  assert.equal(receipt.eventId.actor, 2);
});

test('a busy leader that loses its place is not asked again either', async () => {
  const nodes = await busyLeader(3, { failure: { code: 'NOT_LEADER' } });
  await clientOf(nodes, { followLeader: false }).produce({ namespace: '/a' });
  assert.deepEqual(
    nodes.map(({ received }) => received.length),
    [1, 1],
  );
});

test('a node that knows no leader is left for one that takes batches, however many others refuse', async () => {
  const { nodes } = await cluster(3);
  for (const node of nodes.slice(0, 2)) node.onBatch = () => NO_LEADER;
  const receipt = await clientOf(nodes, { followLeader: false }).produce({ namespace: '/a' });
  assert.equal(receipt.eventId.actor, 3);
  assert.equal(nodes[1]?.received.length, 1);
});

test('where no node knows a leader, the producer is back with its own when one is elected', async () => {
  const { nodes } = await cluster(3);
  let isElected = false;
  for (const node of nodes)
    node.onBatch = () => {
      if (isElected) return 'append';
      isElected = node.actor === 3;
      return NO_LEADER;
    };
  const receipt = await clientOf(nodes, { followLeader: false }).produce({ namespace: '/a' });
  assert.equal(receipt.eventId.actor, 1);
});

test('a producer does not go over to the leader that its silent follower has waited for', async () => {
  const { nodes } = await cluster(3);
  const [follower, leader] = nodes;
  assert.ok(follower !== undefined && leader !== undefined);
  follower.leader = { actorId: 2, address: leader.address, members: [] };
  for (const node of [follower, leader]) node.onBatch = () => 'ignore';
  assert.equal((await clientOf(nodes).produce({ namespace: '/a' })).eventId.actor, 3);
  assert.equal(leader.received.length, 0);
});

for (const verdict of ['ignore', { failure: { code: 'OUTCOME_UNKNOWN' } }] as const)
  test(`a follower succeeds its leader and ${verdict === 'ignore' ? 'says no more' : 'lacks an outcome'}`, async () => {
    const { nodes } = await cluster(3);
    const [follower, former] = nodes;
    assert.ok(follower !== undefined && former !== undefined);
    follower.leader = { actorId: 2, address: former.address, members: [] };
    former.onBatch = () => 'ignore';
    follower.onBatch = (_, position) => {
      if (position > 0) return 'append';
      follower.announce({ actorId: 1, address: follower.address, members: [] });
      return verdict;
    };
    assert.equal((await clientOf(nodes).produce({ namespace: '/a' })).eventId.actor, 1);
  });
