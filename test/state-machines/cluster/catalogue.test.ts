/** The catalogue of streams, their Raft groups and their placement, which every node computes deterministically. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId } from '../../../src/base/index.ts';
import {
  type ClusterCommand,
  ClusterMachine,
  type ClusterState,
  clusterCommand,
  isHeldBy,
  streamNamed,
  streamOf,
} from '../../../src/state-machines/cluster/index.ts';
import { addMember, applied, apply, LEADER, member } from './fixture.ts';

const DEFAULT = { name: 'default', group: groupId(1), incarnation: 'a'.repeat(32) };

const foundedBy = (...actors: number[]): ClusterCommand =>
  clusterCommand('cluster', LEADER, {
    clusterId: 'c'.repeat(32),
    members: actors.map((actor) => member(actor)),
    streams: [DEFAULT],
  });

const create = (name: string, replicas = 3, ...unreachable: number[]): ClusterCommand =>
  clusterCommand('stream', LEADER, {
    name,
    incarnation: 'b'.repeat(32),
    replicas,
    unreachable: unreachable.map(actorId),
  });

const remove = (group: number): ClusterCommand => clusterCommand('stream-deleted', LEADER, { group: groupId(group) });

/** Returns the replica placement of every stream except `default`. */
const placesIn = ({ streams }: ClusterState): (readonly number[])[] =>
  streams.flatMap(({ placement }) => (placement === undefined ? [] : [placement.replicas]));

test('Raft group ids are never reused, even after the latest stream is deleted', () => {
  const machine = applied(foundedBy(1, 2, 3), create('a'), create('b'), remove(3), create('b'), remove(4), remove(4));
  assert.deepEqual(
    machine.state.streams.map(({ name, group }) => [name, group]),
    [
      ['default', 1],
      ['a', 2],
    ],
  );
  const decoded = ClusterMachine.decode(machine.encode());
  apply(decoded, create('c'));
  assert.equal(streamNamed(decoded.state, 'C')?.group, 5);
  assert.equal(streamOf(decoded.state, groupId(5))?.name, 'c');
  assert.equal(streamOf(decoded.state, groupId(3)), undefined);
});

test('places replicas on the least loaded members, and on unreachable ones only if necessary', () => {
  const { state } = applied(foundedBy(1, 2, 3, 4, 5), create('a'), create('b'), create('c', 2, 1), create('d', 5, 5));
  assert.deepEqual(placesIn(state), [
    [1, 2, 3],
    [1, 4, 5],
    [2, 3],
    [1, 2, 3, 4, 5],
  ]);
  assert.deepEqual(streamNamed(state, 'c')?.placement?.founders, [
    { actor: 2, instance: member(2).instance },
    { actor: 3, instance: member(3).instance },
  ]);
  assert.ok(isHeldBy(DEFAULT, actorId(9)), 'every node has the default stream');
});

test('a hundred streams are spread evenly', () => {
  const commands = Array.from({ length: 100 }, (_, n) => create(`stream-${n}`));
  const places = placesIn(applied(foundedBy(1, 2, 3, 4, 5), ...commands).state).flat();
  for (const actor of [1, 2, 3, 4, 5]) assert.equal(places.filter((each) => each === actor).length, 60);
});

test('an under-replicated stream gains replicas as members join', () => {
  const machine = applied(foundedBy(1), create('a'), create('b', 1));
  assert.deepEqual(placesIn(machine.state), [[1], [1]]);
  apply(machine, addMember(member(2), 5));
  apply(machine, addMember(member(3), 6));
  assert.deepEqual(placesIn(machine.state), [[1, 2, 3], [1]]);
});

/** Returns each member's number of replicas and of assigned leaderships. */
const loadsIn = (state: ClusterState, ...actors: number[]): (readonly [replicas: number, leaders: number])[] => {
  const placements = state.streams.flatMap(({ placement }) => placement ?? []);
  return actors.map((actor) => [
    placements.filter(({ replicas }) => replicas.includes(actorId(actor))).length,
    placements.filter(({ leader }) => leader === actor).length,
  ]);
};

test('a joining member gets an even share of replicas with minimal movement', () => {
  const machine = applied(foundedBy(1, 2, 3), ...Array.from({ length: 100 }, (_, n) => create(`stream-${n}`)));
  assert.deepEqual(
    loadsIn(machine.state, 1, 2, 3).map(([, leaders]) => leaders),
    [34, 33, 33],
  );
  for (const [actor, share] of [
    [4, 75],
    [5, 60],
    [6, 50],
    [7, 300 / 7],
  ] as const) {
    const before = placesIn(machine.state);
    apply(machine, addMember(member(actor), 10 + actor));
    const after = placesIn(machine.state);
    const moved = after.flatMap((replicas, at) => replicas.filter((each) => !before[at]?.includes(each)));
    assert.ok(Math.abs(moved.length - share) <= 1, `${moved.length} replicas moved, the share is ${share}`);
    assert.ok(moved.every((each) => each === actor));
    const actors = Array.from({ length: actor }, (_, at) => at + 1);
    for (const [replicas, leaders] of loadsIn(machine.state, ...actors)) {
      assert.ok(Math.abs(replicas - share) <= 2, `${replicas} replicas`);
      assert.ok(leaders <= 1.3 * (100 / actor), `${leaders} of 100 leaders among ${actor}`);
    }
  }
  for (const leaving of [1, 4, 6, 2]) apply(machine, clusterCommand('member-leaving', LEADER, member(leaving)));
  assert.deepEqual(
    loadsIn(machine.state, 3, 5, 7).map(([replicas]) => replicas),
    [100, 100, 100],
  );
  for (const [, leaders] of loadsIn(machine.state, 3, 5, 7)) assert.ok(leaders <= 1.3 * (100 / 3), `${leaders}`);
});

test("a stream's founders stay fixed, and replicas added later are tracked separately", () => {
  const machine = applied(foundedBy(1, 2, 3, 4), create('a'), clusterCommand('member-leaving', LEADER, member(1)));
  assert.deepEqual(streamNamed(machine.state, 'a')?.placement?.later, [4]);
  apply(machine, addMember(member(1), 5, member(1).instance));
  apply(machine, clusterCommand('member-leaving', LEADER, member(2)));
  const { replicas, founders, later } = streamNamed(machine.state, 'a')?.placement ?? assert.fail();
  assert.deepEqual([replicas, founders.map(({ actor }) => actor), later], [[3, 4], [1, 2, 3], [4]]);
});

test("a leaving member's replicas move to others, or stay until another member is available", () => {
  const machine = applied(
    foundedBy(1, 2, 3, 4),
    create('a'),
    create('b', 1),
    clusterCommand('member-leaving', LEADER, member(1)),
  );
  assert.deepEqual(placesIn(machine.state), [[2, 3, 4], [4]]);
  for (const actor of [2, 3, 4]) apply(machine, clusterCommand('member-leaving', LEADER, member(actor)));
  assert.deepEqual(placesIn(machine.state), [[4], [4]], 'the last replica is kept');
  apply(machine, addMember(member(5), 9));
  assert.deepEqual(placesIn(machine.state), [[5], [5]]);
});

test("a resynced node keeps its predecessor's replicas", () => {
  const machine = applied(foundedBy(1, 2, 3, 4), create('a'));
  apply(machine, addMember(member(2, 'f'.repeat(32)), 7, member(2).instance));
  assert.deepEqual(placesIn(machine.state), [[1, 2, 3]]);
});

test('a restored stream is led by the restoring node, and is deleted if the restore is incomplete', () => {
  const restore = (name: string, actor: number): ClusterCommand =>
    clusterCommand('stream', LEADER, {
      name,
      incarnation: 'b'.repeat(32),
      replicas: 2,
      unreachable: [],
      restoredBy: actorId(actor),
    });
  const end = (group: number, isWhole: boolean): ClusterCommand =>
    clusterCommand('stream-restored', LEADER, { group: groupId(group), isWhole });
  const machine = applied(foundedBy(1, 2, 3), create('a', 2), restore('b', 2), restore('c', 2));
  const { placement, restoredBy } = streamNamed(machine.state, 'b') ?? {};
  assert.deepEqual([placement?.replicas, placement?.leader, placement?.founders, restoredBy], [[2, 3], 2, [], 2]);
  apply(machine, end(3, true));
  apply(machine, end(4, false));
  assert.deepEqual(
    machine.state.streams.map(({ name, restoredBy: by }) => [name, by]),
    [
      ['default', undefined],
      ['a', undefined],
      ['b', undefined],
    ],
  );
});
