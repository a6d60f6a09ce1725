/** Tests how a node measures its peers' clocks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, LIMITS, present } from '../../src/base/index.ts';
import { CLOCK_CHECKS, Deadlines, PeerClocks } from '../../src/raft-group/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

const PEER = actorId(2);

class Measured {
  readonly clock = new ManualClock();
  readonly questions: number[] = [];
  news = 0;
  readonly clocks = new PeerClocks({
    clock: this.clock,
    deadlines: new Deadlines(this.clock, 1000),
    checks: CLOCK_CHECKS,
    ask: (_, { requestId }) => void this.questions.push(requestId),
  });

  constructor() {
    this.clocks.listen(() => this.news++);
  }

  advance(ms: number): void {
    for (let passed = 0; passed < ms; passed += 10) {
      this.clock.stall(10);
      this.clock.runTimers();
    }
  }

  /** Responds to the latest request after `roundTripMs`, from a clock that is `aheadMs` ahead. */
  answer(aheadMs: number, roundTripMs = 0): void {
    const pendingRequests = present(this.questions.at(-1), 'a request was sent');
    const utcMs = this.clock.utcMs() + roundTripMs / 2 + aheadMs;
    this.clock.stall(roundTripMs);
    this.clocks.onResponse(PEER, pendingRequests, utcMs);
  }

  aheadMs(): number | undefined {
    return this.clocks.skewsMs().get(PEER);
  }
}

test("checks a peer's clock on connect, then every 2 s, and more often until the first response", () => {
  const measured = new Measured();
  measured.clocks.start();
  measured.clocks.onLink(PEER, 'open');
  assert.equal(measured.questions.length, 1);
  measured.advance(LIMITS.clockPollMs);
  assert.equal(measured.questions.length, 5);
  measured.answer(0);
  measured.advance(3 * LIMITS.clockPollMs);
  assert.ok(measured.questions.length <= 9, `${measured.questions.length}`);
});

test('a reading is accurate to half the round trip, and its uncertainty grows until it expires', () => {
  const measured = new Measured();
  measured.clocks.onLink(PEER, 'open');
  measured.answer(5000, 300);
  assert.ok(Math.abs((measured.aheadMs() ?? 0) - 5000) < 1);
  const width = (): number => {
    const { earliestMs, latestMs } = measured.clocks.readingOf(PEER) ?? assert.fail();
    return latestMs - earliestMs;
  };
  assert.ok(width() >= 300 && width() < 304);
  measured.clock.stall(LIMITS.clockReadingMs);
  assert.ok(width() >= 320);
  measured.clock.stall(1);
  assert.equal(measured.clocks.readingOf(PEER), undefined);
});

test('discards a response whose round trip took too long, and sends a new request', () => {
  const measured = new Measured();
  measured.clocks.onLink(PEER, 'open');
  measured.answer(0, 2 * CLOCK_CHECKS.toleranceMs + 10);
  assert.equal(measured.clocks.readingOf(PEER), undefined);
  measured.clocks.start();
  measured.answer(0);
  assert.ok(measured.clocks.readingOf(PEER) !== undefined, 'a new request is sent');
});

test("changing the local clock changes the measured skew but not the peer's reading", () => {
  const measured = new Measured();
  measured.clocks.onLink(PEER, 'open');
  measured.answer(0);
  const before = measured.clocks.readingOf(PEER);
  measured.clock.utcOffsetMs += 3_600_000;
  assert.deepEqual(measured.clocks.readingOf(PEER), before);
  assert.equal(measured.aheadMs(), -3_600_000);
});

test('ignores unsolicited and duplicate responses, and drops a reading when its link closes', () => {
  const measured = new Measured();
  measured.clocks.onResponse(PEER, 1, 5);
  measured.clocks.onLink(PEER, 'open');
  const [pendingRequests] = measured.questions;
  measured.clocks.onResponse(PEER, (pendingRequests ?? 0) + 1, 5);
  assert.equal(measured.aheadMs(), undefined);
  measured.answer(0);
  measured.clocks.onResponse(PEER, pendingRequests ?? 0, 5);
  assert.equal(measured.aheadMs(), 0);
  measured.clocks.onLink(PEER, 'closed');
  assert.equal(measured.aheadMs(), undefined);
});

test('forgets the oldest unanswered request once too many are pending', () => {
  const measured = new Measured();
  measured.clocks.start();
  measured.clocks.onLink(PEER, 'open');
  measured.advance(LIMITS.clockPollMs * 4);
  const [first] = measured.questions;
  assert.ok(measured.questions.length > LIMITS.pendingClockRequests);
  measured.clocks.onResponse(PEER, first ?? 0, measured.clock.utcMs());
  assert.equal(measured.aheadMs(), undefined);
});

test("notifies listeners of a peer's first response", () => {
  const measured = new Measured();
  measured.clocks.onLink(PEER, 'open');
  measured.answer(0);
  assert.equal(measured.news, 1);
});

test('steadyMs measures the time since the last clock step and ignores gradual corrections', () => {
  const measured = new Measured();
  measured.clocks.start();
  measured.advance(60_000);
  assert.equal(measured.clocks.steadyMs(), 60_000);
  for (let correction = 0; correction < 30; correction++) {
    measured.clock.utcOffsetMs += 500;
    measured.advance(LIMITS.clockPollMs);
  }
  assert.equal(measured.clocks.steadyMs(), 120_000);
  measured.clock.utcOffsetMs += 30_000;
  assert.equal(measured.clocks.steadyMs(), 0);
  measured.clock.stall(7000);
  assert.equal(measured.clocks.steadyMs(), 7000);
  assert.deepEqual(measured.clocks.lastStep, { byMs: 30_000, agoMs: 7000 });
});
