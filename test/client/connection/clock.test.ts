import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { ClientClock } from '../../../src/client/connection/clock.ts';
import { ManualClock } from '../../support/fakes/manual-clock.ts';

const HOUR_MS = 3_600_000;
/** What a block of any length adds to the running time. */
const BLOCK_COST_MS = LIMITS.clientOverdueMs / 2;

function start() {
  const loop = new ManualClock();
  const clock = new ClientClock(loop);
  const fired: string[] = [];
  const record = (name: string) => () => void fired.push(`${name} ${loop.nowMs()}`);
  const pass = (ms: number): void => {
    for (let passedMs = 0; passedMs < ms; passedMs += 10) {
      loop.stall(10);
      loop.runTimers();
      loop.runSoon();
    }
  };
  return { loop, clock, fired, record, pass };
}

test('timers share one of the event loop, and each fires once at its last setting', () => {
  const { loop, clock, fired, record, pass } = start();
  const [later, earlier, cleared] = ['later', 'earlier', 'cleared'].map((name) => clock.timer('running', record(name)));
  for (const timer of [later, earlier, cleared]) timer?.set(100);
  later?.set(750);
  earlier?.set(20);
  cleared?.clear();
  assert.equal(loop.timers, 1);
  pass(2000);
  assert.deepEqual(fired, ['earlier 20', 'later 750']);
});

test('a block counts toward real timers, but not toward running ones', () => {
  const { loop, clock, fired, record, pass } = start();
  clock.timer('real', record('real')).set(1000);
  clock.timer('running', record('running')).set(1000);
  loop.stall(HOUR_MS);
  assert.deepEqual([clock.nowMs(), clock.runningMs(), clock.wasBlocked], [HOUR_MS, BLOCK_COST_MS, true]);
  loop.runSoon();
  pass(1000);
  assert.deepEqual(fired, [`real ${HOUR_MS + 10}`, `running ${HOUR_MS + 1000 - BLOCK_COST_MS}`]);
  assert.equal(clock.wasBlocked, false);
});

test('a long turn is a block even if it keeps reading the clock', () => {
  const { loop, clock } = start();
  for (let step = 0; step < 100; step++) {
    clock.runningMs();
    loop.stall(50);
  }
  assert.equal(clock.runningMs(), BLOCK_COST_MS);
});

test('a response that arrived before the timeout was handled still stops the timer', () => {
  const { loop, clock, fired, record, pass } = start();
  const [answered, restarted] = ['answered', 'restarted'].map((name) => clock.timer('running', record(name)));
  for (const timer of [answered, restarted]) timer?.set(100);
  loop.runNext();
  answered?.clear();
  restarted?.set(100);
  pass(200);
  assert.deepEqual(fired, ['restarted 200']);
});

test('an interval does not catch up after a block', () => {
  const { loop, clock, fired, record, pass } = start();
  const ticks = clock.every(150, record('tick'));
  pass(300);
  loop.stall(5000);
  pass(200);
  ticks.clear();
  pass(1000);
  assert.deepEqual(fired, ['tick 150', 'tick 300', 'tick 5310', 'tick 5460']);
});

test('timers continue after fake timers have swallowed a wake', (context) => {
  const { loop, clock, fired, record, pass } = start();
  context.mock.method(loop, 'after', () => ({ cancel: () => undefined }), { times: 1 });
  clock.every(500, record('tick'));
  pass(1000);
  clock.runningMs();
  pass(200);
  assert.equal(fired.length, 1);
});

test('the clock stops waking when it is unused or closed, and then counts all time', () => {
  const { loop, clock, pass } = start();
  clock.runningMs();
  pass(LIMITS.clientOverdueMsMax);
  assert.equal(loop.timers, 0);
  loop.stall(HOUR_MS);
  assert.deepEqual([clock.runningMs(), clock.wasBlocked, loop.timers], [loop.nowMs(), false, 1]);
  clock.close();
  clock.runningMs();
  assert.equal(loop.timers, 0);
});

test('only a timer that is set keeps the process alive', () => {
  const timers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const others = timers();
  const clock = new ClientClock();
  const ticks = clock.every(60_000, assert.fail);
  const timer = clock.timer('real', assert.fail);
  const [set, clear] = [() => timer.set(60_000), () => timer.clear()];
  const counts = [() => clock.runningMs(), set, set, clear, clear, set, clear].map((step) => {
    step();
    return timers() - others;
  });
  ticks.clear();
  clock.close();
  assert.deepEqual(counts, [0, 1, 1, 0, 0, 1, 0]);
});
