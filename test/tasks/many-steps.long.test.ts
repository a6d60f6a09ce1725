/** A worker's effort grows in proportion to the steps of a run. Timings are noisy, so this counts executed blocks. */
import assert from 'node:assert/strict';
import { Session } from 'node:inspector/promises';
import { after, test } from 'node:test';

const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
// V8 counts only the functions that it compiles from now on, so this file needs the separate process of a long test.
const { DAY, taskCluster } = await import('./support.ts');
after(() => session.disconnect());

/** The blocks of the tasks' code that have run since the last time. */
async function takeBlocks(): Promise<number> {
  const { result } = await session.post('Profiler.takePreciseCoverage');
  return result
    .filter(({ url }) => /\/src\/(client\/)?tasks\//.test(url))
    .flatMap(({ functions }) => functions.flatMap(({ ranges }) => ranges))
    .reduce((sum, { count }) => sum + count, 0);
}

const runAll = (numbers, step) => Promise.all(numbers.map((n) => step.run(`step ${n}`, () => n)));

const SHAPES = {
  'in parallel': runAll,
  'in parallel, and then in a replay': async (numbers, step) => {
    const results = await runAll(numbers, step);
    await step.sleep('pause', DAY);
    return results;
  },
  'that sleep in parallel': (numbers, step) =>
    Promise.all(numbers.map((n) => step.sleep(`step ${n}`, DAY).then(() => n))),
  'that start together and end one by one': (numbers, step) => {
    let previous: Promise<unknown> = Promise.resolve();
    return Promise.all(
      numbers.map((n) => {
        const turn = previous;
        previous = step.run(`step ${n}`, () => turn.then(() => n));
        return previous;
      }),
    );
  },
};

for (const [shape, handler] of Object.entries(SHAPES))
  test(`ten times as many steps ${shape} cost about ten times as much`, async () => {
    await using kit = await taskCluster();
    const task = kit.serve('wide', (count, step) => handler([...new Array(count).keys()], step));
    const blocksFor = async (steps: number) => {
      await takeBlocks();
      const run = await task.start(steps);
      await kit.cluster.advanceTime(2 * DAY, { handlerWaitMs: DAY });
      assert.deepEqual(await run.result(), [...new Array(steps).keys()]);
      return await takeBlocks();
    };
    // Steps that end one by one each need a write.
    const count = shape.endsWith('one by one') ? 100 : 500;
    const [few, many] = [await blocksFor(count), await blocksFor(10 * count)];
    assert.ok(few > count && many < 20 * few, `${few} blocks for ${count} steps, and ${many} for ${10 * count}`);
  });
