import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError } from '../../src/base/index.js';
import { Contender } from '../../src/client/aggregates/contention.js';

const COUNTER = [{ scope: { name: '/counter' } }];
const CONFLICT = new FlotillaError('CONDITION_FAILED', 'the aggregate has changed');
const ATTEMPT_MS = 50;

/**
 * Queues one client's commands in simulated time, with the longest backoffs. The first command loses `losses` times
 * to another client. Returns the idle time between consecutive commands.
 */
async function gapsMs(context: TestContext, commands: number, losses: number): Promise<number[]> {
  context.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  context.mock.method(performance, 'now', () => Date.now());
  context.mock.method(Math, 'random', () => 1);
  const client = { timeoutMs: 30_000, closing: new AbortController().signal };
  const attempt = () => new Promise((resolve) => setTimeout(resolve, ATTEMPT_MS));
  let isRunning = true;
  const wins = Promise.all(
    Array.from({ length: commands }, async (_, at) => {
      const contender = new Contender(client, COUNTER, undefined);
      for (let left = at === 0 ? losses : 0; left >= 0; left--) {
        await contender.lost(CONFLICT, COUNTER);
        await attempt();
      }
      contender.won(COUNTER);
      return Date.now();
    }),
  );
  void Promise.allSettled([wins]).then(() => {
    isRunning = false;
  });
  while (isRunning) {
    await new Promise(setImmediate);
    context.mock.timers.tick(ATTEMPT_MS);
  }
  const times = await wins;
  return times.slice(1).map((time, at) => time - (times[at] ?? 0) - ATTEMPT_MS);
}

test('commands that waited behind a losing command do not back off again', async (context) => {
  assert.deepEqual(await gapsMs(context, 20, 15), new Array(19).fill(0));
});

test('a long queue of commands leaves a gap for other clients after every 100', async (context) => {
  const gaps = [...(await gapsMs(context, 250, 0)).entries()].filter(([, gapMs]) => gapMs > 0);
  assert.deepEqual(gaps, [
    [99, 8 * ATTEMPT_MS],
    [199, 8 * ATTEMPT_MS],
  ]);
});
