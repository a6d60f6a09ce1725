import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counter } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL, follows, openRecord, sha256Hex } from '../../../src/codecs/index.ts';
import { ancestryRecord, counterAfterGap } from '../../../src/offline/ancestry-record.ts';
import {
  Ancestry,
  countUnusedErasures,
  type Lineage,
  listedCounters,
  StreamMachine,
} from '../../../src/state-machines/stream/index.ts';
import { fc } from '../../support/fast-check.ts';

test('the arithmetic across gaps agrees with a list of the counters', async () => {
  const runs = fc.array(fc.tuple(fc.nat(3), fc.nat(4)), { maxLength: 5 });
  await fc.assert(
    fc.property(runs, fc.nat(40), fc.nat(40), (lengths, one, other) => {
      const events: number[] = [];
      let next = 1;
      const counterGaps = lengths.map(([count, gap], index) => {
        for (let left = count; left > 0; left--) events.push(next++);
        next += gap;
        return { parents: [], index, gapStart: next - gap, nextCounter: next };
      });
      const ancestry = new Ancestry(counterGaps);
      const start = ancestry.firstOfLast(other + 1, next);
      assert.deepEqual(
        events.filter((each) => each >= start),
        events.slice(-other - 1),
      );
      while (next < 50) events.push(next++);
      assert.equal(ancestry.count(one + 1, other), events.filter((each) => each > one && each <= other).length);
      assert.equal(
        ancestry.firstFrom(one + 1),
        events.find((each) => each > one),
      );
      assert.equal(ancestry.lastThrough(one), events.findLast((each) => each <= one) ?? 0);
    }),
  );
});

test('an ancestry record skips counters, survives in a checkpoint and requires version 6', () => {
  const record = openRecord(ancestryRecord(EMPTY_LOG_TAIL, ['a'], 2 ** 50).bytes);
  assert.ok(follows(EMPTY_LOG_TAIL, record));
  assert.ok(!follows(EMPTY_LOG_TAIL, { ...record, kind: 'no-op' }));
  const machine = StreamMachine.initial();
  machine.apply(record, sha256Hex);
  const decoded = StreamMachine.decode(machine.encode());
  assert.deepEqual([decoded.lastCounter, decoded.nextCounter], [0, 2 ** 50]);
  assert.deepEqual(decoded.ancestry.ancestors, [
    { incarnation: 'a', lastCounter: 0, nextCounter: 2 ** 50, lastIndex: 0 },
  ]);
});

test('a gap ends at the time of the restore, or is wide and random if the clock is wrong', () => {
  const timeMs = Date.UTC(2027, 0, 1);
  const tail = { ...EMPTY_LOG_TAIL, timeMs, nextCounter: counter(1000 * timeMs) };
  assert.equal(counterAfterGap(tail, timeMs + 5), 1000 * (timeMs + 5));
  for (const wrongMs of [0, timeMs - 1, Date.UTC(9999, 0, 1)]) {
    const next = counterAfterGap(tail, wrongMs);
    assert.ok(next >= tail.nextCounter + 2 ** 40 && next < 2 ** 52 + 2 ** 42, String(next));
    assert.notEqual(counterAfterGap(tail, wrongMs), next);
  }
});

test('a list applies to ancestors, descendants and siblings, but only to the events that they share', () => {
  const child = (incarnation: string, lastCounter: number) => ({
    incarnation,
    ancestors: [{ incarnation: 'a', lastCounter }],
  });
  const [a, b, c, other] = [{ incarnation: 'a' }, child('b', 10), child('c', 7), { incarnation: 'x' }];
  const lineOf = (source: Lineage) => ({ ...source, ranges: [[5, 20] as const] });
  const lastOf = (stream: Lineage, source: Lineage) => listedCounters(stream, [lineOf(source)]).last;
  assert.deepEqual([lastOf(b, b), lastOf(a, b), lastOf(b, a), lastOf(b, c), lastOf(b, other)], [20, 10, 10, 7, 0]);
  assert.equal(countUnusedErasures([b], [a, c, other].map(lineOf)), 1);
  assert.throws(() => countUnusedErasures([b], [lineOf(other)]), { code: 'INVALID_ARGUMENT' });
});
