import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { Contender } from '../../src/client/aggregates/contention.ts';
import { Scope } from '../../src/client/aggregates/scope.ts';
import { SharedAggregateState } from '../../src/client/aggregates/shared-state.ts';

const COUNTER = [{ scope: { name: '/counter' } }];
const CONFLICT = new FlotillaError('CONDITION_FAILED', 'the aggregate has changed');
const ATTEMPT_MS = 50;

/** Runs `work` with a clock that advances in steps of `stepMs`. */
async function inSimulatedTime<T>(context: TestContext, stepMs: number, work: () => Promise<T>): Promise<T> {
  context.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  context.mock.method(performance, 'now', () => Date.now());
  const result = work();
  let isRunning = true;
  void Promise.allSettled([result]).then(() => {
    isRunning = false;
  });
  while (isRunning) {
    await new Promise(setImmediate);
    context.mock.timers.tick(stepMs);
  }
  return result;
}

/**
 * Queues one client's commands in simulated time, with the longest backoffs. The first command loses `losses` times
 * to another client. Returns the idle time between consecutive commands.
 */
async function gapsMs(context: TestContext, commands: number, losses: number): Promise<number[]> {
  context.mock.method(Math, 'random', () => 1);
  const client = { timeoutMs: 30_000, closing: new AbortController().signal, aggregates: new SharedAggregateState() };
  const command = async (_: unknown, at: number) => {
    const contender = new Contender(client, COUNTER, undefined);
    for (let left = at === 0 ? losses : 0; left >= 0; left--) {
      await contender.lost(CONFLICT, COUNTER);
      await new Promise((resolve) => setTimeout(resolve, ATTEMPT_MS));
    }
    contender.won(COUNTER);
    return Date.now();
  };
  const times = await inSimulatedTime(context, ATTEMPT_MS, () =>
    Promise.all(Array.from({ length: commands }, command)),
  );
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

test('a command that keeps losing slows down until its deadline, even if attempts take no time', async (context) => {
  const waitsMs: number[] = [];
  const losing = inSimulatedTime(context, 1, async () => {
    const contender = new Contender(
      { timeoutMs: 1500, closing: new AbortController().signal, aggregates: new SharedAggregateState() },
      COUNTER,
      undefined,
    );
    while (waitsMs.length < 100) {
      const lostMs = Date.now();
      await contender.lost(CONFLICT, COUNTER);
      waitsMs.push(Date.now() - lostMs);
    }
  });
  await assert.rejects(losing, { code: 'CONDITION_FAILED', message: /for 1500 ms/ });
  assert.deepEqual(waitsMs, [...new Array(50).keys(), 50, 50, 50, 50, 50]);
});

test('aggregates with one glob and different tags do not wait for each other', async (context) => {
  const client = { timeoutMs: 30_000, closing: new AbortController().signal, aggregates: new SharedAggregateState() };
  const [hot, other] = ['a', 'b'].map((tag) => [{ scope: new Scope({ glob: '/seats', tags: [tag] }) }]);
  const contender = new Contender(client, hot, undefined);
  context.after(() => contender.leave());
  await contender.lost(CONFLICT, hot);
  assert.equal(new Contender(client, other, undefined).begin(), undefined);
});
