import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex, type TimedPosition } from '../../../src/base/index.ts';
import { corrected, type LogTimeCorrection, timeBound } from '../../../src/state-machines/stream/index.ts';
import { fc } from '../../support/fast-check.ts';

/** Builds a log whose time only decreases at resets, and the corrections that the state machine stores for it. */
function logOf(times: readonly { timeMs: number; setBack: boolean }[]): {
  places: TimedPosition[];
  corrections: LogTimeCorrection[];
} {
  const places: TimedPosition[] = [];
  let corrections: LogTimeCorrection[] = [];
  for (const { timeMs, setBack } of times) {
    const place = {
      index: logIndex(places.length + 1),
      timeMs: setBack ? timeMs : Math.max(timeMs, places.at(-1)?.timeMs ?? 0),
    };
    places.push(place);
    if (setBack) corrections = corrected(corrections, place);
  }
  return { places, corrections };
}

/** The latest possible append time of a record: the minimum time of it and all later records. */
function appendedBy(places: readonly TimedPosition[], position: number): number {
  return Math.min(...places.slice(position).map(({ timeMs }) => timeMs));
}

const log = fc.array(fc.record({ timeMs: fc.nat({ max: 30 }), setBack: fc.boolean() }), { maxLength: 24 });

test('a time search matches a record only if it and all later records are at or after that time', async () => {
  await fc.assert(
    fc.property(log, fc.nat({ max: 32 }), (drawn, soughtMs) => {
      const { places, corrections } = logOf(drawn);
      const isLate = timeBound(corrections, soughtMs, logIndex(0));
      for (const [position, place] of places.entries())
        assert.equal(isLate(place), appendedBy(places, position) >= soughtMs, `record ${place.index} and ${soughtMs}`);
    }),
  );
});

test('deleted records never match a time search', () => {
  const { places } = logOf([5, 90, 91].map((timeMs) => ({ timeMs, setBack: false })));
  const isLate = timeBound([], 50, logIndex(2));
  assert.deepEqual(places.map(isLate), [false, false, true]);
});

test('the number of log time corrections is limited, and the oldest is dropped first', () => {
  let corrections: readonly LogTimeCorrection[] = [];
  for (let at = 1; at <= LIMITS.logTimeCorrections + 1; at++)
    corrections = corrected(corrections, { index: logIndex(at), timeMs: at });
  assert.equal(corrections.length, LIMITS.logTimeCorrections);
  assert.deepEqual(corrections[0], { index: 2, timeMs: 2 });
  assert.deepEqual(corrected(corrections, { index: logIndex(99), timeMs: 1 }), [{ index: 99, timeMs: 1 }]);
});
