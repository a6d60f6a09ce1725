/** Tests how a Raft group derives the current time from its voters' clocks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ActorId, actorId, LIMITS } from '../../src/base/index.ts';
import { type Configuration, majorityOf } from '../../src/raft/index.ts';
import { type ClockReading, type ClockVerdict, GroupTime } from '../../src/raft-group/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';
import { fc } from '../support/fast-check.ts';

const DAY_MS = 24 * 60 * 60 * 1000;
const SELF = actorId(1);

/** Returns node 1's view, given each voter's offset from the true time, or undefined for an unreachable voter. */
function timeOf(
  offsetsMs: readonly (number | undefined)[],
  options: { steadyMs?: number; errorMs?: number; configuration?: Configuration } = {},
): { time: GroupTime; nowMs: number } {
  const clock = new ManualClock();
  const nowMs = clock.utcMs();
  clock.utcOffsetMs = offsetsMs[0] ?? 0;
  const voters = offsetsMs.map((_, position) => actorId(position + 1));
  const { errorMs = 0, steadyMs = Number.POSITIVE_INFINITY } = options;
  const readingOf = (peer: ActorId): ClockReading | undefined => {
    const offsetMs = offsetsMs[peer - 1];
    return offsetMs === undefined
      ? undefined
      : { earliestMs: nowMs + offsetMs - errorMs, latestMs: nowMs + offsetMs + errorMs };
  };
  const configuration = options.configuration ?? { voters, outgoing: [], learners: [] };
  const clocks = { toleranceMs: LIMITS.clockToleranceMs, readingOf, steadyMs: () => steadyMs };
  return { time: new GroupTime({ self: SELF, clock, clocks, core: { configuration } }), nowMs };
}

test("a leader with a wrong clock uses the other voters' time for timestamps and expiry", () => {
  for (const offMs of [30 * DAY_MS, -30 * DAY_MS, 11_000]) {
    const { time, nowMs } = timeOf([offMs, 3, -2]);
    const { timestampMs, appendedMs } = time.stamp() ?? assert.fail();
    assert.ok(
      Math.abs(timestampMs - nowMs) <= 3 && Math.abs(appendedMs - nowMs) <= 3,
      `${offMs}: ${timestampMs - nowMs}`,
    );
    assert.ok(Math.abs((time.reachedMs(1) ?? 0) - nowMs) <= 3);
    assert.equal(time.verdict.kind, 'off');
  }
});

test("event timestamps use the leader's clock if its error is within the tolerance", () => {
  const { time, nowMs } = timeOf([900, 0, 5], { errorMs: 40 });
  assert.equal(time.stamp()?.timestampMs, nowMs + 900);
  assert.equal(time.stamp()?.appendedMs, nowMs + 45, 'log time is no later than a majority of the clocks');
  assert.equal(time.verdict.kind, 'agreed');
});

test('if two clocks disagree, expiry uses the earlier one and log time uses the later one', () => {
  for (const offsetsMs of [
    [30 * DAY_MS, 0],
    [0, 30 * DAY_MS],
    [0, 30 * DAY_MS, undefined],
  ]) {
    const { time, nowMs } = timeOf(offsetsMs);
    assert.equal(time.reachedMs(1), nowMs);
    assert.equal(time.stamp()?.appendedMs, nowMs + 30 * DAY_MS);
    assert.deepEqual(time.verdict, { kind: 'divided', apartMs: 30 * DAY_MS } satisfies ClockVerdict);
  }
});

test('provides no timestamp or expiry time without clock readings from a majority', () => {
  const { time } = timeOf([0, undefined, undefined]);
  assert.equal(time.stamp(), undefined);
  assert.equal(time.reachedMs(1), undefined);
  assert.equal(time.verdict.kind, 'unknown');
});

test('uses the clocks of both voter sets in a joint configuration', () => {
  const configuration = { voters: [1, 2, 3].map(actorId), outgoing: [1, 4, 5].map(actorId), learners: [] };
  const { time, nowMs } = timeOf([0, 0, 0, 30 * DAY_MS, 30 * DAY_MS], { configuration });
  assert.deepEqual(time.now(), { earliestMs: nowMs, latestMs: nowMs + 30 * DAY_MS });
});

test('a sole voter trusts its clock for expiry after maxAgeMs or an hour without a clock jump', () => {
  for (const [maxAgeMs, neededMs] of [
    [5000, 5000],
    [30 * DAY_MS, 3_600_000],
  ] as const) {
    assert.equal(timeOf([0], { steadyMs: neededMs - 1 }).time.reachedMs(maxAgeMs), undefined);
    const { time, nowMs } = timeOf([0], { steadyMs: neededMs });
    assert.equal(time.reachedMs(maxAgeMs), nowMs);
    assert.equal(time.stamp()?.timestampMs, nowMs);
  }
});

test('the true time lies within the bounds if every majority includes a correct clock', async () => {
  const clocks = fc.integer({ min: 1, max: 7 }).chain((voters) =>
    fc.array(fc.record({ offsetMs: fc.integer({ min: -60 * DAY_MS, max: 60 * DAY_MS }), isKnown: fc.boolean() }), {
      minLength: voters,
      maxLength: voters,
    }),
  );
  await fc.assert(
    fc.property(clocks, fc.nat(), (drawn, first) => {
      const wrongMost = majorityOf(drawn.length) - 1;
      const wrong = new Set(Array.from({ length: wrongMost }, (_, at) => (first + at) % drawn.length));
      const offsetsMs = drawn.map(({ offsetMs, isKnown }, position) => {
        if (position !== 0 && !isKnown) return undefined;
        return wrong.has(position) ? offsetMs : 0;
      });
      const { time, nowMs } = timeOf(offsetsMs);
      const now = time.now();
      assert.equal(now === undefined, offsetsMs.filter((each) => each !== undefined).length < majorityOf(drawn.length));
      if (now === undefined) return;
      assert.ok(now.earliestMs <= nowMs && nowMs <= now.latestMs, JSON.stringify(now));
      const { appendedMs } = time.stamp() ?? assert.fail();
      assert.ok(appendedMs >= nowMs - LIMITS.clockToleranceMs);
    }),
  );
});
