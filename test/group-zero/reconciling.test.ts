/** The reconcilers' decisions as pure functions of the state, without Raft groups, clocks or nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId, type Member } from '../../src/base/index.ts';
import { changesOf, type MemberReport, nextCommand } from '../../src/cluster/index.ts';
import type { Membership } from '../../src/codecs/index.ts';
import type { ClusterMember, ClusterState } from '../../src/state-machines/cluster/index.ts';

const member = (actor: number, instance = String(actor).repeat(32).slice(0, 32)): Member => ({
  actor: actorId(actor),
  instance,
  address: `node${actor}:3000`,
});
const speaking = (actor: number, highest: number, address = `node${actor}:3000`): MemberReport => ({
  ...member(actor),
  address,
  versions: { lowest: 1, highest },
});
const leaving = (actor: number): ClusterMember => ({ ...member(actor), isLeaving: true });
const stateOf = (...members: ClusterMember[]): ClusterState => ({
  clusterId: 'c'.repeat(32),
  activeVersion: 1,
  members,
  vouchers: [],
  streams: [],
  apiKeys: [],
  users: [],
  nextGroup: groupId(1),
});
const votersOf = (...members: Member[]): Membership => ({
  voters: members.map(({ actor }) => actor),
  outgoing: [],
  learners: [],
  members,
});
const ALL = [member(1), member(2), member(3)];

const changes = (membership: Membership, state: ClusterState): string[] =>
  changesOf(membership, state, groupId(0)).map(({ node, to }) => `${node.actor} of ${node.instance.slice(0, 4)} ${to}`);

test('a configuration that matches the member list needs no change', () => {
  assert.deepEqual(changes(votersOf(...ALL), stateOf(...ALL)), []);
});

test('removes replaced instances first, then leaving members, and adds new members last', () => {
  const state = stateOf(leaving(1), member(2), member(3, 'ffff'), member(4));
  assert.deepEqual(changes(votersOf(...ALL), state), ['3 of 3333 removed', '1 of 1111 removed', '4 of 4444 learner']);
});

test('adds a new instance of an actor only after the old one is removed', () => {
  const state = stateOf(member(1), member(2, 'ffff'));
  assert.deepEqual(changes(votersOf(member(1), member(2)), state), ['2 of 2222 removed']);
  assert.deepEqual(changes(votersOf(member(1)), state), ['2 of ffff learner']);
});

test('makes no changes before the cluster is founded or during joint consensus', () => {
  assert.deepEqual(changes(votersOf(...ALL), { ...stateOf(), clusterId: '' }), []);
  assert.deepEqual(changes({ ...votersOf(member(1)), outgoing: [actorId(2)] }, stateOf(...ALL)), []);
});

test('adds no learner once a Raft group has the maximum number of learners', () => {
  const learners = Array.from({ length: 16 }, (_, position) => actorId(position + 10));
  const crowded = { ...votersOf(member(1)), learners, members: [member(1), ...learners.map((actor) => member(actor))] };
  const members = crowded.members.map(({ actor }) => member(actor));
  assert.deepEqual(changes(crowded, stateOf(...members, member(5))), []);
});

const commandFor = (state: ClusterState, said: readonly MemberReport[], committed = votersOf(...ALL)) => {
  const command = nextCommand(actorId(1), state, [committed], said);
  return command === undefined ? undefined : [command.kind, command.content];
};

test('deletes a leaving member once no configuration lists it', () => {
  const state = stateOf(member(1), leaving(2));
  assert.equal(commandFor(state, []), undefined, 'the configuration still names it');
  const { actor, instance } = member(2);
  assert.deepEqual(commandFor(state, [], votersOf(member(1))), ['member-left', { actor, instance }]);
  assert.equal(commandFor(stateOf(...ALL), [], votersOf(member(1))), undefined, 'it is still joining');
});

test('accepts a new address only from the member itself', () => {
  const moved = { ...member(2), address: 'elsewhere:1' };
  assert.deepEqual(commandFor(stateOf(...ALL), [speaking(2, 1, 'elsewhere:1')]), ['member-address', moved]);
  const other = { ...speaking(2, 1, 'elsewhere:1'), instance: 'f'.repeat(32) };
  assert.equal(commandFor(stateOf(...ALL), [other, speaking(4, 1)]), undefined);
});

test('activates a version once every member, including learners, is connected and supports it', () => {
  const state = stateOf(...ALL);
  const said = (...highest: number[]): MemberReport[] => highest.map((each, position) => speaking(position + 1, each));
  assert.equal(commandFor(state, said(2, 2)), undefined, 'a disconnected member may return downgraded');
  assert.equal(commandFor(state, said(3, 2, 1)), undefined);
  assert.deepEqual(commandFor(state, said(3, 2, 4)), ['active-version', { version: 2 }]);
  assert.equal(commandFor({ ...state, activeVersion: 2 }, said(1, 1, 1)), undefined, 'the version never decreases');
  assert.equal(commandFor(stateOf(...ALL, member(4)), [...said(2, 2, 2), speaking(4, 1)]), undefined);
});
