import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counter, groupId, LIMITS, logIndex } from '../../../src/base/index.ts';
import {
  ClusterAdmission,
  type ClusterCommand,
  type ClusterMachine,
  clusterCommand,
} from '../../../src/state-machines/cluster/index.ts';
import { addMember, applied, LEADER, member } from './fixture.ts';

const founded = (...more: readonly ClusterCommand[]): ClusterMachine =>
  applied(
    clusterCommand('cluster', LEADER, { clusterId: 'c'.repeat(32), members: [member(1), member(2)], streams: [] }),
    ...more,
  );

/** Returns the error code if the command is rejected, or else the kind of decision. */
function decided(command: ClusterCommand, machine = founded()): string {
  const decision = new ClusterAdmission().decide(command, machine);
  return decision.kind === 'refuse' ? decision.error.code : decision.kind;
}

test('adds a node only if its actor id is unused, or held by the same instance or its predecessor', () => {
  const successor = member(2, 'f'.repeat(32));
  assert.equal(decided(addMember(member(3), 1)), 'append');
  assert.equal(decided(addMember(member(2), 1)), 'append');
  assert.equal(decided(addMember(successor, 1)), 'FOREIGN_NODE');
  assert.equal(decided(addMember(successor, 1, 'e'.repeat(32))), 'FOREIGN_NODE');
  assert.equal(decided(addMember(successor, 1, member(2).instance)), 'append');
});

test('rejects a join voucher whose index is not above that of the latest voucher', () => {
  const machine = founded(addMember(member(3), 9));
  assert.equal(decided(addMember(member(4), 9), machine), 'MEMBERSHIP_CHANGING');
  assert.equal(decided(addMember(member(4), 10), machine), 'append');
});

test('only a member can leave, and the last one cannot', () => {
  assert.equal(decided(clusterCommand('member-leaving', LEADER, member(3))), 'INVALID_ARGUMENT');
  assert.equal(decided(clusterCommand('member-leaving', LEADER, member(2, 'f'.repeat(32)))), 'INVALID_ARGUMENT');
  assert.equal(decided(clusterCommand('member-leaving', LEADER, member(2))), 'append');
  const twoLeaves = founded(clusterCommand('member-leaving', LEADER, member(2)));
  assert.equal(decided(clusterCommand('member-leaving', LEADER, member(1)), twoLeaves), 'MEMBERSHIP_CHANGING');
});

test('a command waits until the previous one is applied', () => {
  const admission = new ClusterAdmission();
  const machine = founded();
  const first = addMember(member(3), 4);
  assert.equal(admission.decide(first, machine).kind, 'append');
  admission.appended(first, { index: logIndex(2), firstCounter: counter(1) });
  assert.deepEqual(admission.decide(clusterCommand('member-leaving', LEADER, member(3)), machine), {
    kind: 'wait',
    index: 2,
  });
  admission.applied(logIndex(1));
  assert.equal(admission.decide(clusterCommand('member-leaving', LEADER, member(3)), machine).kind, 'wait');
  admission.applied(logIndex(2));
  assert.equal(admission.decide(clusterCommand('member-leaving', LEADER, member(2)), machine).kind, 'append');
});

test('a password change must match the current hash if it specifies one', () => {
  const ann = { name: 'ann', passwordHash: 'new', permissions: [], createdMs: 0 };
  const machine = founded(clusterCommand('user', LEADER, ann));
  const change = (name: string, replaces?: string): string =>
    decided(clusterCommand('user-password', LEADER, { name, passwordHash: 'newer', replaces }), machine);
  assert.deepEqual(
    [change('ann'), change('Ann', 'new'), change('ann', 'old')],
    ['append', 'append', 'UNAUTHENTICATED'],
  );
  assert.deepEqual([change('bob'), change('bob', 'old')], ['NOT_FOUND', 'UNAUTHENTICATED']);
});

test('stream names are unique ignoring case, and the number of streams is limited', () => {
  const stream = (name: string): ClusterCommand =>
    clusterCommand('stream', LEADER, { name, incarnation: 'b'.repeat(32), replicas: 3, unreachable: [] });
  const machine = founded(stream('Orders'));
  assert.equal(decided(stream('other'), machine), 'append');
  assert.equal(decided(stream('oRDERS'), machine), 'ALREADY_EXISTS');
  const streams = Array.from({ length: LIMITS.streams }, (_, n) => ({
    name: `stream-${n}`,
    group: groupId(n + 1),
    incarnation: 'a'.repeat(32),
  }));
  const full = applied(clusterCommand('cluster', LEADER, { clusterId: 'c'.repeat(32), members: [member(1)], streams }));
  assert.equal(decided(stream('one-more'), full), 'LIMIT_REACHED');
});

test('a restore can be completed or aborted only for a stream that is being restored', () => {
  const end = (group: number, isWhole: boolean): ClusterCommand =>
    clusterCommand('stream-restored', LEADER, { group: groupId(group), isWhole });
  const stream = { incarnation: 'b'.repeat(32), replicas: 3, unreachable: [] };
  const machine = founded(
    clusterCommand('stream', LEADER, { ...stream, name: 'a' }),
    clusterCommand('stream', LEADER, { ...stream, name: 'b', restoredBy: LEADER }),
  );
  const [a, b] = machine.state.streams.slice(-2).map(({ group }) => group);
  assert.ok(a !== undefined && b !== undefined);
  for (const isWhole of [true, false]) {
    assert.equal(decided(end(a, isWhole), machine), 'NOT_FOUND');
    assert.equal(decided(end(b, isWhole), machine), 'append');
  }
});

test('any existing stream can be deleted except the default stream', () => {
  const deletion = (group: number): ClusterCommand =>
    clusterCommand('stream-deleted', LEADER, { group: groupId(group) });
  const streams = [{ name: 'default', group: groupId(1), incarnation: 'a'.repeat(32) }];
  const machine = applied(
    clusterCommand('cluster', LEADER, { clusterId: 'c'.repeat(32), members: [member(1)], streams }),
    clusterCommand('stream', LEADER, { name: 'a', incarnation: 'b'.repeat(32), replicas: 3, unreachable: [] }),
  );
  assert.equal(decided(deletion(2), machine), 'append');
  assert.equal(decided(deletion(1), machine), 'INVALID_ARGUMENT');
  assert.equal(decided(deletion(3), machine), 'NOT_FOUND');
});

test('a leaving node can abort a restore but not complete it', () => {
  const machine = founded(
    clusterCommand('stream', LEADER, {
      name: 'a',
      incarnation: 'b'.repeat(32),
      replicas: 3,
      unreachable: [],
      restoredBy: LEADER,
    }),
    clusterCommand('member-leaving', LEADER, member(LEADER)),
  );
  const { group } = machine.state.streams.at(-1) ?? assert.fail();
  const end = (isWhole: boolean): ClusterCommand => clusterCommand('stream-restored', LEADER, { group, isWhole });
  assert.deepEqual([decided(end(true), machine), decided(end(false), machine)], ['NOT_READY', 'append']);
});
