import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { collectGarbage } from '../../src/platform/index.ts';
import { runSeed, SimulationFailure } from '../../src/sim/index.ts';
import type { Planted } from './planted-bug.ts';
import { PLANTED_BUGS } from './planted-bugs.ts';

const SEEDS_MAX = 2000;
const STEPS = 2000;
/** Runs known to pass without a bug. Many bugs are found by the same seed. */
const passed = new Set<string>();

/** Searches seeds and returns the first failure that the bug causes. */
async function firstFailure({ bug, foundWith, steps = STEPS }: Planted): Promise<SimulationFailure | undefined> {
  for (const seed of [foundWith, ...Array.from({ length: SEEDS_MAX }, (_, position) => position + 1)]) {
    try {
      await runSeed({ seed, steps, bug });
    } catch (error) {
      assert.ok(error instanceof SimulationFailure, String(error));
      return error;
    }
  }
  return undefined;
}

// A process that exits during a background compilation hangs if V8's compiler needs a garbage collection
// (nodejs/node#54918). Planted code is compiled until the very end, and the heap is full of finished simulations.
afterEach(() => collectGarbage());

for (const [name, planted] of Object.entries(PLANTED_BUGS)) {
  test(`detects a planted bug: ${name}`, async (context) => {
    const failure = await firstFailure(planted);
    assert.ok(failure !== undefined, `not found in ${SEEDS_MAX} seeds`);
    assert.doesNotMatch(
      failure.message,
      /Cannot (read|destructure|set)|is not (a function|defined|iterable)|on non-object/,
      'the planted bug itself is broken',
    );
    context.diagnostic(`${failure.property}: ${failure.message.split('\n')[0]}`);
    // The same seed must pass without the bug.
    const options = { seed: failure.seed, steps: planted.steps ?? STEPS };
    const key = JSON.stringify(options);
    if (!passed.has(key)) await runSeed(options);
    passed.add(key);
  });
}
