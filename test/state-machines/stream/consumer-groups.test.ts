import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counter } from '../../../src/base/index.ts';
import { sha256Hex } from '../../../src/codecs/index.ts';
import {
  ConsumerGroups,
  type CounterRange,
  type GroupProgress,
  hashedName,
  isIn,
  mergeRanges,
  without,
} from '../../../src/state-machines/stream/index.ts';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';
import { fc } from '../../support/fast-check.ts';

const nothing = {
  group: 'a',
  generation: 1,
  position: 0,
  settled: [],
  failed: [],
  acknowledged: 0,
  parked: 0,
  skipped: 0,
};

function created(): ConsumerGroups {
  const groups = new ConsumerGroups();
  groups.change({ action: 'create', name: 'a', settings: GROUP_SETTINGS, position: 0 }, counter(1));
  return groups;
}

test('tracks exactly the settled and failed events in any order, using minimal ranges', async () => {
  const anyProgress = fc.record({
    position: fc.nat({ max: 40 }),
    settled: fc.array(fc.tuple(fc.integer({ min: 1, max: 60 }), fc.nat({ max: 5 })), { maxLength: 6 }),
    failed: fc.array(fc.integer({ min: 1, max: 60 }), { maxLength: 3 }),
  });
  await fc.assert(
    fc.property(fc.array(anyProgress, { maxLength: 20 }), (all) => {
      let groups = created();
      const settled = new Set<number>();
      const failed = new Set<number>();
      for (const { position, settled: ranges, failed: counters } of all) {
        const progress: GroupProgress = {
          ...nothing,
          position,
          settled: ranges.map(([first, more]) => [first, first + more] as const),
          failed: counters.map((counter) => [counter, 1, 0, 0] as const),
        };
        groups.progress(progress, sha256Hex);
        for (let counter = 1; counter <= position; counter++) settled.add(counter);
        for (const [first, last] of progress.settled) for (let at = first; at <= last; at++) settled.add(at);
        for (const counter of counters) failed.add(counter);
        for (const counter of settled) failed.delete(counter);
        // Round-trip through the checkpoint encoding.
        const { all: kept, generation } = JSON.parse(JSON.stringify(groups.encoded()));
        groups = new ConsumerGroups(kept, generation);
        const state = groups.get('a');
        assert.ok(state !== undefined);
        for (let counter = 1; counter <= 70; counter++)
          assert.equal(
            counter <= state.position || isIn(state.settled, counter),
            settled.has(counter),
            String(counter),
          );
        for (const [at, [first]] of state.settled.entries())
          assert.ok(
            first > (state.settled[at - 1]?.[1] ?? state.position) + (at === 0 ? 0 : 1),
            'ranges are not adjacent',
          );
        assert.deepEqual(
          state.failed.map(([counter]) => counter),
          [...failed].sort((left, right) => left - right),
        );
      }
    }),
  );
});

test('ignores progress from an older generation or a deleted consumer group', () => {
  const groups = created();
  groups.progress({ ...nothing, position: 9 }, sha256Hex);
  groups.change({ action: 'reset', name: 'a', position: 3 }, counter(1));
  groups.progress({ ...nothing, position: 12 }, sha256Hex);
  assert.deepEqual([groups.get('a')?.generation, groups.get('a')?.position], [2, 3]);
  groups.change({ action: 'delete', name: 'a' }, counter(1));
  groups.progress({ ...nothing, generation: 2, position: 12 }, sha256Hex);
  groups.change({ action: 'create', name: 'a', settings: GROUP_SETTINGS, position: 5 }, counter(1));
  groups.progress({ ...nothing, generation: 2, position: 12 }, sha256Hex);
  assert.deepEqual([groups.get('a')?.generation, groups.get('a')?.position], [3, 5]);
});

test('`without` returns the set difference as sorted, disjoint ranges', async () => {
  const anyRanges = fc
    .array(fc.tuple(fc.integer({ min: 1, max: 40 }), fc.nat({ max: 6 })), { maxLength: 8 })
    .map((all) => mergeRanges(all.map(([first, more]): CounterRange => [first, first + more])));
  await fc.assert(
    fc.property(anyRanges, anyRanges, (ranges, others) => {
      const left = without(ranges, others);
      for (let counter = 0; counter <= 50; counter++)
        assert.equal(isIn(left, counter), isIn(ranges, counter) && !isIn(others, counter), String(counter));
      assert.deepEqual(mergeRanges(left), left, 'ranges are sorted and disjoint');
    }),
  );
});

test('parked events are replayed or dropped once, and a replay ends when it is settled', () => {
  const groups = created();
  groups.progress({ ...nothing, position: 5, parked: 3 }, sha256Hex);
  groups.progress({ ...nothing, unparking: { copies: [[6, 7]], count: 2, lost: 0, isReplay: true } }, sha256Hex);
  groups.progress({ ...nothing, unparking: { copies: [[8, 8]], count: 1, lost: 0, isReplay: false } }, sha256Hex);
  assert.deepEqual(
    [groups.get('a')?.parked, groups.get('a')?.unparked, groups.get('a')?.replays],
    [0, [[6, 8]], [[6, 7]]],
  );
  groups.progress({ ...nothing, position: 12, failed: [[7, 1, 0, 0]] }, sha256Hex);
  assert.deepEqual(groups.get('a')?.failed, [[7, 1, 0, 0]], 'its attempts count, although it lies below the position');
  groups.progress({ ...nothing, replayed: [[6, 6]] }, sha256Hex);
  groups.progress({ ...nothing, replayed: [[7, 7]] }, sha256Hex);
  assert.deepEqual([groups.get('a')?.replays, groups.get('a')?.failed], [[], []]);
});

test('replayed ranges can be settled together in any order', () => {
  const groups = created();
  groups.progress(
    { ...nothing, parked: 2, unparking: { copies: [[1, 21]], count: 2, lost: 0, isReplay: true } },
    sha256Hex,
  );
  const replayed: CounterRange[] = [
    [11, 21],
    [1, 10],
  ];
  groups.progress({ ...nothing, replayed }, sha256Hex);
  assert.deepEqual([groups.get('a')?.replays, groups.get('a')?.replaying], [[], 0]);
});

test('advancing the start of the stream discards the ranges of removed copies', () => {
  const groups = created();
  groups.progress(
    { ...nothing, parked: 3, unparking: { copies: [[6, 9]], count: 2, lost: 0, isReplay: true } },
    sha256Hex,
  );
  groups.beginAt(counter(8));
  assert.deepEqual([groups.get('a')?.unparked, groups.get('a')?.replays], [[[8, 9]], [[8, 9]]]);
});

test('names are case-insensitive, and a recreated consumer group ignores earlier parked events', () => {
  const groups = created();
  groups.change({ action: 'create', name: 'A', settings: GROUP_SETTINGS, position: 7 }, counter(9));
  assert.deepEqual([groups.size, groups.get('A')?.name, groups.get('A')?.position], [1, 'a', 0]);
  groups.change({ action: 'delete', name: 'A' }, counter(9));
  assert.equal(groups.size, 0);
  groups.change({ action: 'create', name: 'a', settings: GROUP_SETTINGS, position: 0 }, counter(9));
  assert.deepEqual(groups.get('a')?.unparked, [[1, 8]]);
});

test('the hash of a namespace has the documented format, and is not hashed again', () => {
  const hashed = '/$hashed/76d3c0e0e4a3ae95e3cbad6cb5e29e53';
  assert.equal(hashedName('/customers/7', sha256Hex), hashed);
  assert.equal(hashedName(hashed, sha256Hex), hashed);
});
