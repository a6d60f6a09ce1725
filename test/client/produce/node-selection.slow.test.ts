/** Tests which node a producer uses when the leader is partitioned from the other nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { LIMITS } from '../../../src/base/index.ts';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.ts';
import type { FakeNode, Verdict } from '../../support/fakes/fake-node.ts';

const NO_LEADER = { failure: { code: 'NO_LEADER' } } as const;

test('a producer does not retry a leader that is deposed while a response is pending', async () => {
  const { nodes } = await cluster(2);
  const first = only(nodes);
  first.leader = { actorId: 1, address: first.address, members: [] };
  first.onBatch = (_, position) =>
    position === 0 ? sleep(LIMITS.clientOverdueMs, { failure: { code: 'NOT_LEADER' } }) : 'append';
  const receipt = await clientOf(nodes, { followLeader: false }).produce({ namespace: '/a' });
  assert.equal(receipt.eventId.actor, 2);
});

/** Starts two nodes. The first is the leader, and sends `notices` busy notices for each batch before its verdict. */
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

test('a producer waits for a leader that reports that it is busy, and sends nothing twice', async () => {
  const nodes = await busyLeader(8, 'append');
  await clientOf(nodes).produce({ namespace: '/a' });
  assert.deepEqual(
    nodes.map(({ received }) => received.length),
    [1, 0],
  );
});

test('a producer switches away from a busy leader that stops responding', async () => {
  const receipt = await clientOf(await busyLeader(1, 'ignore')).produce({ namespace: '/a' });
  assert.equal(receipt.eventId.actor, 2);
});

test('a producer does not retry a busy leader that is deposed', async () => {
  const nodes = await busyLeader(3, { failure: { code: 'NOT_LEADER' } });
  await clientOf(nodes, { followLeader: false }).produce({ namespace: '/a' });
  assert.deepEqual(
    nodes.map(({ received }) => received.length),
    [1, 1],
  );
});

test('a producer skips nodes without a leader until one accepts the batch', async () => {
  const { nodes } = await cluster(3);
  for (const node of nodes.slice(0, 2)) node.onBatch = () => NO_LEADER;
  const receipt = await clientOf(nodes, { followLeader: false }).produce({ namespace: '/a' });
  assert.equal(receipt.eventId.actor, 3);
  assert.equal(nodes[1]?.received.length, 1);
});

test('if no node has a leader, a producer returns to its original node after the election', async () => {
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

test("a producer that times out on a follower also skips that follower's leader", async () => {
  const { nodes } = await cluster(3);
  const [follower, leader] = nodes;
  assert.ok(follower !== undefined && leader !== undefined);
  follower.leader = { actorId: 2, address: leader.address, members: [] };
  for (const node of [follower, leader]) node.onBatch = () => 'ignore';
  assert.equal((await clientOf(nodes).produce({ namespace: '/a' })).eventId.actor, 3);
  assert.equal(leader.received.length, 0);
});

for (const verdict of ['ignore', { failure: { code: 'OUTCOME_UNKNOWN' } }] as const)
  test(`retries on a newly elected node after ${verdict === 'ignore' ? 'a timeout' : 'OUTCOME_UNKNOWN'}`, async () => {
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
