import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { Deadlines } from '../../src/raft-group/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

const LATE_MS = 50;

function passes(clock: ManualClock, ms: number): void {
  clock.stall(ms);
  clock.runTimers();
}

test('each deadline fires once, when it is due', () => {
  const clock = new ManualClock();
  const deadlines = new Deadlines(clock, LATE_MS);
  const due: string[] = [];
  const first = deadlines.add(() => due.push('first'));
  const second = deadlines.add(() => due.push('second'));
  second.set(20);
  first.set(10);
  passes(clock, 10);
  assert.deepEqual(due, ['first']);
  passes(clock, 10);
  assert.deepEqual(due, ['first', 'second']);
  passes(clock, 1000);
  assert.deepEqual(due, ['first', 'second']);
});

test('uses one timer for all deadlines, and none if no deadline is set', () => {
  const clock = new ManualClock();
  const deadlines = new Deadlines(clock, LATE_MS);
  const many = Array.from({ length: 100 }, () => deadlines.add(() => undefined));
  assert.equal(clock.timers, 0);
  for (const [position, deadline] of many.entries()) deadline.set(1000 - position);
  assert.equal(clock.timers, 1);
  for (const deadline of many) deadline.set(Number.POSITIVE_INFINITY);
  passes(clock, 1000);
  assert.equal(clock.timers, 0);
});

test('a postponed deadline does not fire at its old time', () => {
  const clock = new ManualClock();
  const deadlines = new Deadlines(clock, LATE_MS);
  let calls = 0;
  const deadline = deadlines.add(() => calls++);
  deadline.set(10);
  deadline.set(30);
  passes(clock, 10);
  assert.equal(calls, 0);
  passes(clock, 20);
  assert.equal(calls, 1);
});

test('a deadline can be set again from its own callback', () => {
  const clock = new ManualClock();
  const deadlines = new Deadlines(clock, LATE_MS);
  let calls = 0;
  const deadline = deadlines.add(() => {
    calls++;
    deadline.set(clock.nowMs() + 10);
  });
  deadline.set(10);
  for (let step = 0; step < 5; step++) passes(clock, 10);
  assert.equal(calls, 5);
});

test('a cancelled deadline never fires, even if it is set again', () => {
  const clock = new ManualClock();
  const deadlines = new Deadlines(clock, LATE_MS);
  const deadline = deadlines.add(() => assert.fail('it was cancelled'));
  deadline.set(10);
  deadline.cancel();
  assert.equal(clock.timers, 0);
  deadline.set(10);
  passes(clock, 100);
});

test('after a stall, pending input is processed before overdue deadlines fire', () => {
  const clock = new ManualClock();
  const deadlines = new Deadlines(clock, LATE_MS);
  let calls = 0;
  const deadline = deadlines.add(() => calls++);
  deadline.set(10);
  passes(clock, 10 + LATE_MS);
  clock.runSoon();
  assert.equal(calls, 0);
  // A queued heartbeat postpones the deadline.
  deadline.set(clock.nowMs() + 10);
  clock.runSoon();
  assert.equal(calls, 0);
  passes(clock, 10);
  assert.equal(calls, 1);
});

test('rounds deadlines to a common time only while many Raft groups are awake', () => {
  const deadlines = new Deadlines(new ManualClock(), 50);
  const all = Array.from({ length: LIMITS.awakeGroups + 2 }, () => deadlines.add(() => undefined, { isOfGroup: true }));
  deadlines.add(() => undefined).set(10);
  for (const dueMs of [10, 20]) for (const each of all) each.set(dueMs);
  all[0]?.set(Number.POSITIVE_INFINITY);
  assert.equal(deadlines.coalesced(11, 10), 20);
  all[1]?.cancel();
  assert.equal(deadlines.coalesced(11, 10), 11);
});
