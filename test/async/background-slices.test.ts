import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { BackgroundSlices, runSliced, TimeSlicer } from '../../src/async/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

const STEP_MS = 0.25;

/** Runs 50 ms of work. Returns the work done in each event loop iteration, and the time that passed. */
async function run(isUrgent: (workedMs: number) => boolean): Promise<{ slicesMs: number[]; elapsedMs: number }> {
  const clock = new ManualClock();
  const urgent = new TimeSlicer(clock);
  const slicesMs = [0];
  let workedMs = 0;
  function* work(): Generator<void, void, void> {
    for (; workedMs < 50; yield) {
      clock.stall(STEP_MS);
      workedMs += STEP_MS;
      slicesMs.push(Number(slicesMs.pop()) + STEP_MS);
    }
  }
  void runSliced(new BackgroundSlices(clock, () => (isUrgent(workedMs) ? urgent : undefined)), work());
  while (workedMs < 50) {
    slicesMs.push(0);
    if (!clock.runSoon()) clock.runNext();
    await turn();
  }
  return { slicesMs, elapsedMs: clock.nowMs() };
}

test('background work runs in short slices, and leaves most of the time to others', async () => {
  const { slicesMs, elapsedMs } = await run(() => false);
  assert.equal(Math.max(...slicesMs), 0.5 + STEP_MS);
  assert.ok(elapsedMs > 8 * 50, `${elapsedMs} ms`);
});

test('background work stops resting when it becomes urgent', async () => {
  const { slicesMs, elapsedMs } = await run((workedMs) => workedMs > 1);
  assert.ok(Math.max(...slicesMs) >= 10);
  assert.equal(elapsedMs, 50 + 4);
});
