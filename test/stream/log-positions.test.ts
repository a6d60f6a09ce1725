import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex } from '../../src/base/index.ts';
import { LogPositions } from '../../src/stream/base/log-positions.ts';
import { fc } from '../support/fast-check.ts';

test('never overestimates the log index at a past time, even after discarding samples', async () => {
  const step = fc.record({ afterMs: fc.oneof(fc.nat(50), fc.nat(1000), fc.nat(100_000)), records: fc.nat(5) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 300 }), fc.nat(), (steps, asked) => {
      const positions = new LogPositions(0, logIndex(0));
      const history = [{ atMs: 0, index: 0 }];
      let [atMs, index] = [0, 0];
      for (const { afterMs, records } of steps) {
        [atMs, index] = [atMs + afterMs, index + records];
        history.push({ atMs, index });
        positions.record(atMs, logIndex(index));
      }
      for (const soughtMs of [asked % (atMs + 1), atMs / 2, atMs, atMs + 1, ...history.map((place) => place.atMs)]) {
        const real = history.findLast((place) => place.atMs <= soughtMs)?.index ?? 0;
        assert.ok(positions.at(soughtMs) <= real, `${positions.at(soughtMs)} at ${soughtMs}, and it was ${real}`);
      }
      assert.equal(positions.at(atMs), index);
      assert.equal(positions.at(-1), 0);
    }),
  );
});

test('the error for a busy log is at most 100 ms plus half the age of the queried time', () => {
  const positions = new LogPositions(0, logIndex(0));
  const nowMs = 3_600_000;
  for (let atMs = 1; atMs <= nowMs; atMs += 7) positions.record(atMs, logIndex(atMs));
  for (const agoMs of [200, 1000, 10_000, 60_000, 600_000]) {
    const behindMs = nowMs - agoMs - positions.at(nowMs - agoMs);
    assert.ok(behindMs >= 0 && behindMs <= LIMITS.logPositionMs + 0.5 * agoMs, `${behindMs} ms off ${agoMs} ms ago`);
  }
});
