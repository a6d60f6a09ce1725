import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counter, present } from '../../../src/base/index.ts';
import { sha256Hex } from '../../../src/codecs/index.ts';
import {
  type ConsumerGroup,
  ConsumerGroups,
  type CounterRange,
  entriesOf,
  type GroupProgress,
  isIn,
  mergeRanges,
  type RangeTree,
  without,
  withoutRange,
  withRange,
} from '../../../src/state-machines/stream/index.ts';
import { GROUP_SETTINGS, groupAt } from '../../support/fakes/consumer-group.ts';
import { fc } from '../../support/fast-check.ts';

const NOTHING = {
  group: 'a',
  generation: 1,
  position: 0,
  settled: [],
  failed: [],
  acknowledged: 0,
  parked: 0,
  skipped: 0,
};

const anyCounter = fc.noBias(fc.integer({ min: 1, max: 60 }));
const anyRange = fc.tuple(anyCounter, fc.nat(4)).map(([first, more]): CounterRange => [first, first + more]);
const anyRanges = fc.array(anyRange, { maxLength: 3 });
const anyProgress = fc.record(
  {
    position: fc.nat(25),
    settled: anyRanges,
    failed: fc.array(fc.tuple(anyCounter, fc.nat(3), fc.nat(9), fc.nat(9)), { maxLength: 10 }),
    replayed: anyRanges,
    detached: anyRanges.map(mergeRanges),
    deferred: fc.array(fc.tuple(fc.constantFrom('/a', '/b', '/c'), fc.oneof(anyCounter, fc.constant(0)))),
    unparking: anyRanges.map((copies) => ({ copies, count: copies.length, lost: 0, isReplay: true })),
  },
  { requiredKeys: [] },
);
const anyStep = fc.record({
  progress: anyProgress,
  at: anyCounter,
  other: fc.constantFrom('', '', '', '', 'begin', 'rewind', 'restart', 'purge', 'pause', 'reset'),
});

/** The rule of 0.4.0, which rebuilds both lists for every record. */
function modelAfter(before: ConsumerGroup, progress: GroupProgress, { replays, deferred = [] }: ConsumerGroup) {
  const all = mergeRanges([[0, Math.max(before.position, progress.position)], ...before.settled, ...progress.settled]);
  const failed = [...new Map([...before.failed, ...progress.failed].map((event) => [event[0], event])).values()]
    .filter(([at]) => !isIn(progress.detached ?? [], at))
    .filter(([at]) => !isIn(all, at) || isIn(replays, at) || deferred.some(([, next]) => next === at))
    .sort(([left], [right]) => left - right);
  return { position: all[0]?.[1], settled: all.slice(1), failed };
}

test('progress gives the same state as rebuilding the lists, and leaves earlier states unchanged', async () => {
  await fc.assert(
    fc.property(fc.array(anyStep, { minLength: 30, maxLength: 50 }), (steps) => {
      // Nothing reads the lists of the second replica until the end.
      let replicas = [0, 1].map(() => new ConsumerGroups([groupAt(0)], 1));
      const state = (replica = 0): ConsumerGroup => present(replicas[replica]?.get('a'), 'the group exists');
      const held: [ConsumerGroup, string][] = [];
      for (const { progress: fields, other, at } of steps) {
        const before = state();
        const { generation } = before;
        const progress = { ...NOTHING, generation, ...fields };
        for (const groups of replicas) groups.progress(progress, sha256Hex);
        const expected = JSON.stringify({ ...state(), ...modelAfter(before, progress, state()) });
        assert.equal(JSON.stringify(replicas[0]?.encoded().all[0]), expected);
        held.push([state(1), expected]);
        for (const groups of replicas) {
          const ledger = { generation, rewindTo: at };
          if (other === 'begin') groups.beginAt(counter(at));
          if (other === 'purge') groups.purge(sha256Hex);
          if (other === 'rewind') groups.change({ action: 'set', name: 'a', ledger }, counter(1), sha256Hex);
          if (other === 'pause') groups.change({ action: 'set', name: 'a', isPaused: at > 30 }, counter(1));
          if (other === 'reset') groups.change({ action: 'reset', name: 'a', position: at % 9 }, counter(1));
        }
        if (other === 'restart') replicas = replicas.with(0, new ConsumerGroups([JSON.parse(expected)], generation));
      }
      for (const [group, expected] of held) assert.equal(JSON.stringify(group), expected);
    }),
  );
});

test('a checkpoint has the fields of a consumer group in their released order', () => {
  const groups = new ConsumerGroups([groupAt(0)], 1);
  groups.progress({ ...NOTHING, settled: [[2, 3]], failed: [[1, 1, 5, 6]] }, sha256Hex);
  assert.equal(
    JSON.stringify(groups.encoded().all),
    `[{"name":"a","settings":${JSON.stringify(GROUP_SETTINGS)},"generation":1,"position":0,"settled":[[2,3]],` +
      '"failed":[[1,1,5,6]],"replays":[],"replaying":0,"acknowledged":0,"parked":0,"redelivered":1,"skipped":0,' +
      '"unparked":[]}]',
  );
});

test('a progress record reads few of the failed events and settled ranges', () => {
  let reads = 0;
  const counted = <Entry extends object>(entry: Entry): Entry =>
    new Proxy(entry, {
      get(target, key) {
        reads++;
        return Reflect.get(target, key);
      },
    });
  const failed = Array.from({ length: 20_000 }, (_, at) => counted([2 * at + 1, 1, 0, 0] as const));
  const settled = failed.map(([at]) => counted([at + 1, at + 1] as const));
  const groups = new ConsumerGroups([{ ...groupAt(0), failed, settled }], 1);
  groups.progress(NOTHING, sha256Hex);
  const changes: Partial<GroupProgress>[] = [
    { settled: [[50_000, 50_000]] },
    { settled: [[20_001, 20_001]] },
    { failed: [[10_001, 2, 0, 0]] },
    { position: 1 },
    { deferred: [['/a', 30_001]] },
  ];
  for (const change of changes) {
    reads = 0;
    groups.beginAt(counter(1));
    groups.progress({ ...NOTHING, ...change }, sha256Hex);
    assert.equal(groups.get('a')?.generation, 1);
    assert.ok(reads < 500, `${reads} reads for ${JSON.stringify(change)}`);
  }
  assert.equal(groups.get('a')?.failed.length, 19_998);
});

test('a tree of ranges equals a list after additions and subtractions, and stays balanced', async () => {
  const heightOf = (tree: RangeTree): number => {
    if (tree === undefined) return 0;
    const [left, right] = [heightOf(tree.left), heightOf(tree.right)];
    assert.ok(Math.abs(left - right) <= 1);
    return Math.max(left, right) + 1;
  };
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), fc.nat(500), fc.nat(9)), { minLength: 100 }), (steps) => {
      let tree: RangeTree;
      let list: readonly CounterRange[] = [];
      for (const [adds, first, more] of steps) {
        const range = [first, first + more] as const;
        tree = adds ? withRange(tree, range) : withoutRange(tree, range);
        list = adds ? mergeRanges([...list, range]) : without(list, [range]);
        assert.equal(entriesOf(tree).join(' '), list.join(' '));
        assert.equal(tree?.height ?? 0, heightOf(tree));
      }
    }),
  );
});
