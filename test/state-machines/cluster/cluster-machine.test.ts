import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counter, groupId, logIndex, term } from '../../../src/base/index.ts';
import { ClusterMachine, clusterCommand } from '../../../src/state-machines/cluster/index.ts';
import { addMember, applied, apply, LEADER, member, voucher } from './fixture.ts';

const CLUSTER = 'c'.repeat(32);
const STREAMS = [{ name: 'default', group: groupId(1), incarnation: 'a'.repeat(32) }];
const FOUNDING = clusterCommand('cluster', LEADER, {
  clusterId: CLUSTER,
  members: [member(2), member(1)],
  streams: STREAMS,
});

const actorsOf = (machine: ClusterMachine): number[] => machine.state.members.map(({ actor }) => actor);

test('a repeated founding record is ignored, and one with a new cluster id replaces the state', () => {
  const machine = applied(FOUNDING, addMember(member(3), 5));
  const { state } = machine;
  assert.deepEqual(actorsOf(machine), [1, 2, 3], 'ascending by actor');
  apply(machine, FOUNDING);
  assert.equal(machine.state, state, 'the second founding changes nothing');
  apply(machine, clusterCommand('cluster', LEADER, { clusterId: 'd'.repeat(32), members: [member(3)], streams: [] }));
  assert.deepEqual(machine.state, {
    clusterId: 'd'.repeat(32),
    activeVersion: 1,
    members: [member(3)],
    vouchers: [],
    streams: [],
    apiKeys: [],
    users: [],
    nextGroup: 2,
  });
});

test('an added node replaces the member with the same actor id, and its join voucher is stored', () => {
  const other = member(2, 'f'.repeat(32));
  const { state } = applied(FOUNDING, addMember(other, 7));
  assert.deepEqual(state.members, [member(1), other]);
  assert.deepEqual(state.vouchers, [voucher(other, 7)]);
});

test('removing a member takes two records, and records about non-members are ignored', () => {
  const machine = applied(FOUNDING, clusterCommand('member-left', LEADER, member(2)));
  assert.deepEqual(actorsOf(machine), [1, 2], 'the member was not leaving');
  apply(machine, clusterCommand('member-leaving', LEADER, member(2)));
  assert.deepEqual(machine.state.members[1], { ...member(2), isLeaving: true });
  apply(machine, clusterCommand('member-address', LEADER, { ...member(2), address: 'elsewhere:1' }));
  assert.deepEqual(machine.state.members[1], { ...member(2), address: 'elsewhere:1', isLeaving: true });
  apply(machine, clusterCommand('member-left', LEADER, member(2, 'e'.repeat(32))));
  assert.deepEqual(actorsOf(machine), [1, 2], 'that was another instance of the actor');
  apply(machine, clusterCommand('member-left', LEADER, member(2)));
  assert.deepEqual(actorsOf(machine), [1]);
  apply(machine, clusterCommand('member-address', LEADER, { ...member(2), address: 'elsewhere:2' }));
  assert.deepEqual(actorsOf(machine), [1], 'an address record adds no member');
});

test('the active version never decreases', () => {
  const machine = applied(FOUNDING, clusterCommand('active-version', LEADER, { version: 3 }));
  apply(machine, clusterCommand('active-version', LEADER, { version: 2 }));
  assert.equal(machine.state.activeVersion, 3);
});

test('a decoded state equals the original and applies further records identically', () => {
  const machine = applied(FOUNDING, addMember({ ...member(3), address: 'nœud3:3000' }, 5));
  const decoded = ClusterMachine.decode(machine.encode());
  assert.deepEqual(decoded.state, machine.state);
  for (const each of [machine, decoded]) apply(each, clusterCommand('member-leaving', LEADER, member(1)));
  assert.deepEqual(decoded.encode(), machine.encode());
  assert.equal(decoded.appliedIndex, 3);
});

test('a state or record in a newer format fails with UPGRADE_NEEDED', () => {
  const newer = Buffer.from(Buffer.from(applied(FOUNDING).encode()).toString().replace('"format":1', '"format":2'));
  assert.throws(() => ClusterMachine.decode(newer), { code: 'UPGRADE_NEEDED' });
  const payload = Buffer.from('{"format":2}');
  const machine = applied(FOUNDING);
  const record = { index: logIndex(2), term: term(1), firstCounter: counter(1), eventCount: 0, timeMs: 0, payload };
  assert.throws(() => machine.apply({ ...record, kind: 'member' }), { code: 'UPGRADE_NEEDED' });
  assert.throws(() => machine.apply({ ...record, kind: 'events' }), /unexpected .* record in the cluster's log/);
});
