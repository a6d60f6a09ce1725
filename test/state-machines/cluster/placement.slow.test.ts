/** Streams must stay balanced across members with as few replica moves as possible. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId, seededRandom } from '../../../src/base/index.ts';
import {
  type ClusterCommand,
  type ClusterMachine,
  type ClusterState,
  clusterCommand,
  memberCommand,
  movesBetween,
  type StoredMebibytes,
  streamNamed,
  successorsOf,
} from '../../../src/state-machines/cluster/index.ts';
import { addMember, applied, apply, LEADER, member, voucher } from './fixture.ts';

const create = (name: string, replicas = 3, storedMebibytes: StoredMebibytes = {}): ClusterCommand =>
  clusterCommand('stream', LEADER, { name, incarnation: 'b'.repeat(32), replicas, unreachable: [], storedMebibytes });

const away = (actor: number, isAway = true): ClusterCommand => {
  const { instance } = member(actor);
  return clusterCommand('member-away', LEADER, { actor: actorId(actor), instance, isAway });
};

const drained = (actor: number, isDrained = true): ClusterCommand => {
  const { instance } = member(actor);
  return clusterCommand('member-drained', LEADER, { actor: actorId(actor), instance, isDrained });
};

const BALANCE = clusterCommand('balance', LEADER, {});

function clusterOf(members: number, streams: number, replicas = 3): ClusterMachine {
  const founding = clusterCommand('cluster', LEADER, {
    clusterId: 'c'.repeat(32),
    members: Array.from({ length: members }, (_, at) => member(at + 1)),
    streams: [{ name: 'default', group: groupId(1), incarnation: 'a'.repeat(32) }],
  });
  return applied(founding, ...Array.from({ length: streams }, (_, n) => create(`stream-${n}`, replicas)));
}

const placementsIn = ({ streams }: ClusterState) => streams.flatMap(({ placement }) => placement ?? []);

/** Returns each active member's number of replicas and of assigned leaderships. */
function loadsOf(state: ClusterState): { readonly replicas: number[]; readonly leaders: number[] } {
  const placements = placementsIn(state);
  const actors = state.members.filter(({ isLeaving, isAway }) => !isLeaving && !isAway).map(({ actor }) => actor);
  return {
    replicas: actors.map((actor) => placements.filter(({ replicas }) => replicas.includes(actor)).length),
    leaders: actors.map((actor) => placements.filter(({ leader }) => leader === actor).length),
  };
}

function requireEven(state: ClusterState, what: string): void {
  for (const [kind, loads] of Object.entries(loadsOf(state))) {
    const mean = loads.reduce((sum, load) => sum + load, 0) / loads.length;
    // Allow one extra stream, which is a large fraction if there are few.
    assert.ok(Math.max(...loads) <= Math.max(1.3 * mean, Math.ceil(mean) + 1), `${what}: ${kind} ${loads.join()}`);
  }
}

/** Returns the minimum number of new replicas needed to restore full replication and an even balance. */
function leastMoves(before: ClusterState, after: ClusterState): number {
  const there = after.members.filter(({ isLeaving, isAway }) => !isLeaving && !isAway).map(({ actor }) => actor);
  const placements = placementsIn(before);
  const kept = placements.flatMap(({ replicas }) => replicas.filter((actor) => there.includes(actor)));
  const lacking = placements.reduce((sum, { wanted }) => sum + Math.min(wanted, there.length), 0) - kept.length;
  const share = (kept.length + lacking) / there.length;
  const loads = there.map((actor) => kept.filter((each) => each === actor).length);
  const sumOf = (stats: number[]): number => stats.reduce((sum, figure) => sum + Math.max(0, figure), 0);
  const missing = sumOf(loads.map((load) => Math.floor(share) - load));
  return Math.max(lacking, missing, sumOf(loads.map((load) => load - Math.ceil(share))));
}

function requireFewMoves(machine: ClusterMachine, command: ClusterCommand, what: string): void {
  const before = machine.state;
  apply(machine, command);
  const { state } = machine;
  const moved = movesBetween(before, state).reduce((sum, { to }) => sum + to.length, 0);
  const least = leastMoves(before, state);
  assert.ok(moved <= 1.5 * least + 1, `${what}: ${moved} replicas moved, ${least} had to`);
  requireEven(state, what);
}

for (const [members, streams] of [
  [7, 100],
  [9, 300],
] as const)
  test(`${streams} streams stay balanced as a cluster grows from 1 to ${members} members and shrinks again`, () => {
    const machine = clusterOf(1, streams);
    for (let joining = 2; joining <= members; joining++)
      requireFewMoves(machine, addMember(member(joining), joining), `with ${joining} members`);
    for (let leaving = 1; leaving < members; leaving++)
      requireFewMoves(machine, clusterCommand('member-leaving', LEADER, member(leaving)), `without ${leaving} members`);
  });

test('among members with equal replica counts, a new stream prefers the one that stores least', () => {
  const machine = clusterOf(4, 0);
  for (const name of ['a', 'b', 'c', 'd', 'e']) apply(machine, create(name, 1, { 2: 900, 3: 0, 4: 20 }));
  assert.deepEqual(
    placementsIn(machine.state).flatMap(({ replicas }) => replicas),
    [3, 4, 2, 1, 3],
  );
  assert.ok(machine.state.streams.every((entry) => !('storedMebibytes' in entry)));
});

test("streams stay balanced and few replicas move, whatever the members' stored sizes", () => {
  for (let seed = 1; seed <= 60; seed++) {
    const random = seededRandom(seed);
    const machine = clusterOf(4 + (seed % 6), 0);
    let stored: StoredMebibytes = {};
    for (let made = 0; made < 100; made++) {
      if (made % seed === 0)
        stored = Object.fromEntries(machine.state.members.map(({ actor }) => [actor, Math.floor(random() * 1000)]));
      apply(machine, create(`stream-${made}`, 3, stored));
      requireEven(machine.state, `seed ${seed}, stream ${made}`);
    }
    requireFewMoves(machine, addMember(member(10), 10), `seed ${seed}, a join`);
    requireFewMoves(machine, clusterCommand('member-leaving', LEADER, member(1)), `seed ${seed}, a removal`);
  }
});

test('no rebalancing command places a replica on an unreachable member if another can take it', () => {
  const unreachable = [actorId(4)];
  const joiner = member(6);
  const commands = [
    memberCommand(LEADER, { member: joiner, voucher: voucher(joiner, 6), unreachable }),
    clusterCommand('member-leaving', LEADER, { ...member(3), unreachable }),
    clusterCommand('member-away', LEADER, { ...member(3), isAway: true, unreachable }),
    clusterCommand('balance', LEADER, { unreachable }),
  ];
  for (const command of commands) {
    const machine = clusterOf(5, 0);
    const stream = { incarnation: 'b'.repeat(32), replicas: 3, unreachable };
    for (let n = 0; n < 20; n++) apply(machine, clusterCommand('stream', LEADER, { ...stream, name: `stream-${n}` }));
    apply(machine, command);
    assert.ok(!placementsIn(machine.state).some(({ replicas }) => replicas.includes(actorId(4))), command.kind);
    apply(machine, BALANCE);
    requireEven(machine.state, `${command.kind}, when it is back`);
  }
});

test('a removal moves no replica off an unreachable member, which may have the only copy', () => {
  const machine = clusterOf(3, 0);
  const stream = { incarnation: 'b'.repeat(32), replicas: 1, unreachable: [1, 2].map(actorId) };
  for (let n = 0; n < 8; n++) apply(machine, clusterCommand('stream', LEADER, { ...stream, name: `stream-${n}` }));
  apply(machine, clusterCommand('member-leaving', LEADER, { ...member(2), unreachable: [actorId(3)] }));
  assert.deepEqual(loadsOf(machine.state).replicas, [0, 8]);
});

test('streams without a majority are not moved, even off overloaded members', () => {
  const machine = clusterOf(5, 0);
  const stream = { incarnation: 'b'.repeat(32), replicas: 3, unreachable: [4, 5].map(actorId) };
  for (const name of ['a', 'b']) apply(machine, clusterCommand('stream', LEADER, { ...stream, name }));
  apply(machine, clusterCommand('member-away', LEADER, { ...member(2), isAway: true, unreachable: [actorId(3)] }));
  for (const { replicas } of placementsIn(machine.state)) assert.deepEqual(replicas, [1, 2, 3]);
});

test('streams move back to their old members if two new members fail before copying them', () => {
  const machine = clusterOf(3, 20);
  for (const actor of [4, 5]) apply(machine, addMember(member(actor), actor));
  const unreachable = [4, 5].map(actorId);
  for (const actor of [4, 5])
    apply(machine, clusterCommand('member-away', LEADER, { ...member(actor), isAway: true, unreachable }));
  for (const { replicas } of placementsIn(machine.state)) assert.deepEqual(replicas, [1, 2, 3]);
});

test('adding a member also rebalances replicas from a new member that has not connected yet', () => {
  const machine = clusterOf(3, 100);
  apply(machine, addMember(member(4), 4));
  const next = member(5);
  apply(machine, memberCommand(LEADER, { member: next, voucher: voucher(next, 5), unreachable: [actorId(4)] }));
  assert.deepEqual(loadsOf(machine.state).replicas, [60, 60, 60, 60, 60]);
});

test('random member changes and deletions keep the placement balanced with few moves', () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = seededRandom(seed);
    const below = (bound: number): number => Math.floor(random() * bound);
    const machine = clusterOf(3 + below(4), 0);
    for (let made = 20 + below(60); made > 0; made--) apply(machine, create(`stream-${made}`, 1 + below(5)));
    for (let step = 0; step < 12; step++) {
      const { members, streams } = machine.state;
      const there = members.filter(({ isLeaving, isAway }) => !isLeaving && !isAway);
      const { actor } = there[below(there.length)] ?? assert.fail();
      const gone = members.find(({ isAway }) => isAway);
      const deleted = streams.filter(
        ({ placement }) => placement !== undefined && streams.length > 15 && below(5) === 0,
      );
      const commands = [
        addMember(member(10 + step), 10 + step),
        ...(there.length > 5 ? [clusterCommand('member-leaving', LEADER, member(actor)), away(actor)] : []),
        ...(gone === undefined ? [] : [away(gone.actor, false)]),
        BALANCE,
      ];
      const command = commands[below(commands.length)] ?? BALANCE;
      if (command === BALANCE)
        for (const { group } of deleted) apply(machine, clusterCommand('stream-deleted', LEADER, { group }));
      requireFewMoves(machine, command, `seed ${seed}, step ${step}, ${command.kind}`);
    }
    const { state } = machine;
    apply(machine, BALANCE);
    assert.equal(machine.state, state, 'a balanced placement does not change');
  }
});

test('replicas of an away member are recreated elsewhere if possible, and rebalanced on its return', () => {
  const machine = clusterOf(4, 8);
  apply(machine, away(4));
  assert.ok(placementsIn(machine.state).every(({ replicas }) => replicas.join() === '1,2,3'));
  apply(machine, away(3));
  assert.ok(
    placementsIn(machine.state).every(({ replicas }) => replicas.join() === '1,2,3'),
    'no other member is available',
  );
  assert.deepEqual(loadsOf(machine.state).leaders, [4, 4]);
  apply(machine, away(4, false));
  assert.ok(placementsIn(machine.state).every(({ replicas }) => replicas.join() === '1,2,4'));
  apply(machine, away(3, false));
  assert.deepEqual(loadsOf(machine.state), { replicas: [6, 6, 6, 6], leaders: [2, 2, 2, 2] });
  assert.ok(machine.state.members.every(({ isAway }) => isAway === undefined));
});

test('a stream is not moved if it has no majority to copy from', () => {
  const machine = clusterOf(4, 4, 1);
  const before = machine.state.streams;
  apply(machine, away(2));
  assert.deepEqual(machine.state.streams, before);
});

test('a drained member keeps its replicas but leads only streams that no other member can', () => {
  const machine = clusterOf(3, 9);
  apply(machine, create('alone', 1));
  const before = machine.state;
  apply(machine, drained(1));
  assert.ok(movesBetween(before, machine.state).every(({ from, to }) => from.length + to.length === 0));
  assert.deepEqual(loadsOf(machine.state).leaders, [1, 5, 4]);
  assert.deepEqual(successorsOf(machine.state, groupId(1), actorId(1)), [2, 3], 'default');
  assert.deepEqual(successorsOf(machine.state, groupId(11), actorId(1)), [], 'the single-replica stream');
  assert.deepEqual(successorsOf(machine.state, groupId(0), actorId(2)), [], 'the member is eligible to lead');
  apply(machine, create('new', 1));
  assert.equal(streamNamed(machine.state, 'new')?.placement?.leader, 2);
  apply(machine, drained(1, false));
  assert.deepEqual(loadsOf(machine.state).leaders, [3, 4, 4]);
  for (const actor of [1, 2, 3]) apply(machine, drained(actor));
  assert.equal(
    loadsOf(machine.state).leaders.reduce((sum, each) => sum + each),
    11,
    'every stream still needs a leader',
  );
});
