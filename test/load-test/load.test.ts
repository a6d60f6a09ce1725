import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { runLoad } from '../../src/load-test/index.ts';

/** An operation that takes 10 ms on a fake clock. */
function slowOperation(context) {
  let nowMs = 0;
  context.mock.method(performance, 'now', () => nowMs);
  return async () => {
    nowMs += 10;
  };
}

test('a closed loop reports the service time and counts units', async (context) => {
  const result = await runLoad(slowOperation(context), { durationMs: 1000, inFlight: 1, units: 5 });
  assert.deepEqual([result.completed, result.perSecond, result.missed], [500, 500, 0]);
  assert.deepEqual([result.p50Ms, result.maxMs].map(Math.round), [10, 10]);
});

test('an open loop counts queueing time and the operations that never started', async (context) => {
  const result = await runLoad(slowOperation(context), { durationMs: 1000, inFlight: 1, rate: 200 });
  // Operation n is due at 5n ms and ends at 10(n + 1) ms.
  assert.deepEqual([result.p50Ms, result.maxMs].map(Math.round), [255, 505]);
  assert.deepEqual([result.completed, result.missed], [100, 100]);
});

test('an open loop starts no more than its schedule allows', async () => {
  const { completed, missed } = await runLoad(nextTurn, { durationMs: 100, inFlight: 50, rate: 100 });
  assert.equal(completed + missed, 10);
});

test('a signal ends a run whose operations hang', async () => {
  const stop = new AbortController();
  let started = 0;
  const running = runLoad(() => new Promise(() => started++), { durationMs: 1e9, inFlight: 3, signal: stop.signal });
  stop.abort();
  assert.deepEqual([(await running).completed, started], [0, 3]);
});

test('the first failure ends the run', async () => {
  let started = 0;
  const operation = async () => {
    if (++started === 5) throw new Error('refused');
    await nextTurn();
  };
  await assert.rejects(runLoad(operation, { durationMs: 1e9, inFlight: 2 }), /refused/);
  const before = started;
  await nextTurn();
  await nextTurn();
  assert.equal(started, before);
});
