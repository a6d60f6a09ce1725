import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId, type Member } from '../../src/base/index.ts';
import { addMember, type MembersView, removeMember, requireCluster } from '../../src/service/context/members.ts';
import { memberOf, trackPromise } from '../support/fakes/group-parts.ts';
import { CLUSTER_ID, TestCluster } from '../support/fakes/test-cluster.ts';

/** Forms a cluster of three and returns the view of the leader of group 0. `other` is a follower. */
async function viewOf(
  linked: (other: number, third: number) => readonly number[],
): Promise<{ cluster: TestCluster; view: MembersView; other: Member; successor: Member }> {
  const cluster = new TestCluster({ reconciles: true, quiescence: true });
  const stateOf = (actor: number) => cluster.node(actor).cluster;
  await cluster.advanceUntil(
    'the cluster is founded',
    10_000,
    () => cluster.allHaveLeaders && [1, 2, 3].every((actor) => stateOf(actor).state.clusterId !== ''),
  );
  const leader = [1, 2, 3].find((actor) => stateOf(actor).group.role === 'leader') ?? assert.fail();
  const [other = 0, third = 0] = [1, 2, 3].filter((actor) => actor !== leader);
  const view: MembersView = {
    self: memberOf(actorId(leader)),
    clusterId: CLUSTER_ID,
    cluster: stateOf(leader),
    stream: cluster.stream(leader, groupId(1)),
    groups: [...cluster.node(leader).groups.all],
    isLinked: ({ actor }) => linked(other, third).includes(actor),
    addressOf: () => undefined,
    vouch: (claim) => ({ ...claim, by: 'key', signature: 'signature' }),
  };
  const member = memberOf(actorId(other));
  return { cluster, view, other: member, successor: { ...member, instance: '9'.repeat(32) } };
}

const OTHER_IS_GONE = (_other: number, third: number): number[] => [third];

test('the successor of a corrupt member replaces it in every Raft group', async () => {
  const { cluster, view, other, successor } = await viewOf(OTHER_IS_GONE);
  cluster.crash(other.actor, 'refused');
  const taken = trackPromise(addMember(view, successor, other.instance));
  await cluster.advance(1500);
  assert.equal(taken.state, 'resolved', taken.code);
  for (const { membership } of view.groups) {
    assert.equal(membership.members.find(({ actor }) => actor === other.actor)?.instance, successor.instance);
    assert.ok(!membership.outgoing.includes(other.actor));
  }
});

test('rejects a successor that does not name its predecessor', async () => {
  const { cluster, view, successor } = await viewOf(OTHER_IS_GONE);
  const before = view.cluster?.state;
  const refused = [undefined, '8'.repeat(32)].map((named) => trackPromise(addMember(view, successor, named)));
  await cluster.advance(500);
  assert.deepEqual(
    refused.map(({ code }) => code),
    ['FOREIGN_NODE', 'FOREIGN_NODE'],
  );
  assert.equal(view.cluster?.state, before);
});

test('a replacement node must wait while the old node is connected or the others lack a majority', async () => {
  const linked = await viewOf((other, third) => [other, third]);
  await assert.rejects(addMember(linked.view, linked.successor, linked.other.instance), { code: 'NOT_READY' });
  const alone = await viewOf(() => []);
  await assert.rejects(addMember(alone.view, alone.successor, alone.other.instance), { code: 'QUORUM_AT_RISK' });
});

test('rejects the removal of a member needed for quorum, or of an unknown member', async () => {
  const { cluster, view, other } = await viewOf((other) => [other]);
  const before = view.cluster?.state;
  await assert.rejects(removeMember(view, other.actor), { code: 'QUORUM_AT_RISK' });
  const unknown = trackPromise(removeMember(view, 9));
  await cluster.advance(500);
  assert.equal(unknown.code, 'INVALID_ARGUMENT');
  assert.equal(view.cluster?.state, before);
});

test('a rejected removal names the unreachable voter, even if it is the one to be removed', async () => {
  const { view, other } = await viewOf(() => []);
  const members = [view.self, other].sort((a, b) => a.actor - b.actor);
  const voters = members.map(({ actor }) => actor);
  const two = { ...view, groups: [{ id: groupId(0), membership: { voters, outgoing: [], learners: [], members } }] };
  const message = new RegExp(`\\(${voters.join(', ')}\\), actor ${other.actor} can't be reached.*bring it back$`);
  await assert.rejects(removeMember(two, other.actor), { code: 'QUORUM_AT_RISK', message });
});

test('rejects a removal while another membership change is in progress', async () => {
  const { view, other } = await viewOf((other, third) => [other, third]);
  const groups = view.groups.map(({ id, membership }) => ({
    id,
    membership: { ...membership, voters: membership.voters.slice(1), outgoing: membership.voters },
  }));
  await assert.rejects(removeMember({ ...view, groups }, other.actor), { code: 'MEMBERSHIP_CHANGING' });
});

test('a stale leader returns NO_LEADER instead of claiming that a member is unknown', async () => {
  const { cluster, view, other } = await viewOf((other, third) => [other, third]);
  for (const { actor } of view.cluster?.state.members ?? [])
    if (actor !== view.self.actor) cluster.crash(actor, 'refused');
  const fate = trackPromise(removeMember(view, 9));
  await cluster.advance(5000);
  assert.equal(fate.code, 'NO_LEADER');
  assert.notEqual(other.actor, 9);
});

test('only the leader of group 0 accepts a member removal', async () => {
  const { cluster, view, other } = await viewOf(OTHER_IS_GONE);
  const elsewhere = { ...view, cluster: cluster.node(other.actor).cluster, addressOf: () => 'leader:3000' };
  await assert.rejects(removeMember(elsewhere, other.actor), { code: 'NOT_LEADER', leader: 'leader:3000' });
});

test('a member with the only replica of a stream can be removed only while reachable', async () => {
  const { cluster, view, other } = await viewOf((other, third) => [other, third]);
  for (const name of ['a', 'b', 'c'])
    trackPromise(
      requireCluster(view).createStream({ name, incarnation: 'b'.repeat(32), replicas: 1, unreachable: [] }),
    );
  await cluster.advance(2000);
  const without: MembersView = { ...view, isLinked: ({ actor }) => actor !== other.actor };
  await assert.rejects(removeMember(without, other.actor), {
    code: 'QUORUM_AT_RISK',
    message: /^stream "[abc]" may still need/,
  });
  const groups = [...cluster.node(view.self.actor).groups.all];
  const removed = trackPromise(removeMember({ ...view, groups }, view.self.actor));
  await cluster.advanceUntil('the leader has left', 10_000, () => removed.state !== 'pending');
  assert.equal(removed.state, 'resolved', removed.code);
});

test('rejects a removal if a stream that moved off the member lacks a majority to confirm the move', async () => {
  const { cluster, view, other } = await viewOf((other) => [other]);
  const { self } = view;
  const third = [1, 2, 3].map(actorId).filter((actor) => actor !== self.actor && actor !== other.actor);
  const catalogue = requireCluster(view);
  for (const name of ['a', 'b'])
    trackPromise(
      catalogue.createStream({ name, incarnation: 'b'.repeat(32), replicas: 1, unreachable: [self.actor, ...third] }),
    );
  await cluster.advance(2000);
  trackPromise(catalogue.balance({ unreachable: [self.actor] }));
  await cluster.advance(2000);
  // With no Raft groups in the view, the ordinary quorum check cannot be what rejects the removal.
  const refused = trackPromise(removeMember({ ...view, groups: [] }, other.actor));
  await cluster.advance(100);
  assert.equal(refused.code, 'QUORUM_AT_RISK');
});
