import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StallDetector, type ThreadActivity } from '../../src/node/stall-detector.ts';

const TICK_MS = 1000;

/** Returns the stall duration after each tick, for a thread that sends no heartbeat after its first. */
function stoodThrough(activities: readonly (ThreadActivity | undefined)[]): number[] {
  const detector = new StallDetector(TICK_MS);
  detector.tick(1, () => undefined);
  return activities.map((activity) => detector.tick(1, () => activity));
}

describe('stall detection', () => {
  it('each heartbeat resets the stall duration', () => {
    const detector = new StallDetector(TICK_MS);
    assert.equal(
      detector.tick(1, () => undefined),
      0,
    );
    assert.equal(
      detector.tick(1, () => undefined),
      1000,
    );
    assert.equal(
      detector.tick(2, () => undefined),
      0,
    );
    assert.equal(
      detector.tick(2, () => undefined),
      1000,
    );
  });

  it('counts elapsed ticks for a sleeping thread', () => {
    const waits = { state: 'S', cpuMs: 70 };
    assert.deepEqual(stoodThrough([waits, waits, waits]), [1000, 2000, 3000]);
  });

  it('counts CPU time for a running thread', () => {
    const runs = (cpuMs: number): ThreadActivity => ({ state: 'R', cpuMs });
    assert.deepEqual(
      stoodThrough([runs(500), runs(1500), runs(1600), runs(1600), runs(2600)]),
      [0, 1000, 1100, 1100, 2100],
    );
  });

  it('does not count time while the thread waits for disk I/O or is stopped', () => {
    for (const state of ['D', 'T', 't'])
      assert.deepEqual(
        stoodThrough([
          { state, cpuMs: 5 },
          { state, cpuMs: 5 },
        ]),
        [0, 0],
      );
  });

  it('counts elapsed ticks if the OS reports no thread state', () => {
    assert.deepEqual(stoodThrough([undefined, undefined]), [1000, 2000]);
  });
});
