/** A run waits only for the steps that its handler awaits. These tests leave others open. */
import assert from 'node:assert/strict';
import { scrypt } from 'node:crypto';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { captureWarnings } from '../support/warnings.ts';
import { interruptible } from './interruptible.ts';
import { childrenOf, DAY, HOUR, hang, taskCluster, untilState } from './support.ts';

test('a run succeeds without awaiting a wait that it does not need, and leaves no timer', async () => {
  await using kit = await taskCluster();
  const paid: number[] = [];
  const task = kit.serve('expense', async ({ amount, timeoutMs }, step) => {
    const answer = step.waitFor('approval', { timeoutMs });
    if (amount === 0) return 'nothing to pay';
    if (amount > 100 && !(await answer)) return 'refused';
    await step.run('pay', () => void paid.push(amount));
    return 'paid';
  });
  for (const timeoutMs of [undefined, DAY]) {
    const runs = await Promise.all([0, 20, 500].map((amount) => task.start({ amount, timeoutMs })));
    await untilState(runs[2], 'waiting');
    await runs[2].send('approval', true);
    assert.deepEqual(await Promise.all(runs.map((run) => run.result())), ['nothing to pay', 'paid', 'paid']);
    assert.deepEqual([paid.splice(0).sort(), await runs[1].send('approval', true)], [[20, 500], false]);
  }
  assert.deepEqual(await Array.fromAsync(kit.client.scheduled()), []);
});

test('a forgotten await on a sleep or a child fails the run, also after other steps', async () => {
  await using kit = await taskCluster();
  const child = defineTask('child');
  const forgotten = { sleep: (step) => step.sleep('rest', DAY), call: (step) => step.call('rest', child, null) };
  const task = kit.serve('pay', async ({ kind, isLast }, step) => {
    if (!isLast) forgotten[kind](step);
    await step.run('pay', () => 1);
    if (isLast) forgotten[kind](step);
  });
  for (const kind of Object.keys(forgotten))
    for (const isLast of [false, true])
      await assert.rejects((await task.start({ kind, isLast })).result(), {
        code: 'RUN_FAILED',
        message: /without awaiting step "rest"/,
      });
});

const LATER = {
  wait: (step) => step.waitFor('approval', { timeoutMs: 2 * DAY }),
  sleep: (step) => step.sleep('approval', 2 * DAY),
  call: (step) => step.call('approval', defineTask('approve'), null),
};

for (const [kind, begin] of Object.entries(LATER))
  test(`a ${kind} that is not awaited yet does not hold up a step that follows other work`, async () => {
    await using kit = await taskCluster();
    const task = kit.serve('ask', async (_, step) => {
      const answer = begin(step);
      await promisify(scrypt)('password', 'salt', 32);
      await until('the step is stored', async () => (await task.get(step.id).info()).steps.length > 0);
      await step.run('ask', () => 'asked');
      return await answer;
    });
    const { steps, waitingFor } = await untilState(await task.start(null), 'waiting');
    assert.deepEqual(
      [steps.map(({ name, state }) => `${name} ${state}`), waitingFor],
      [['approval open', 'ask succeeded'], ['approval']],
    );
  });

const VERDICTS = {
  'a return': [{}, () => 'timed out', ['succeeded', undefined]],
  Permanent: [{}, () => Promise.reject(new Permanent('timed out')), ['failed', 'timed out']],
  'the error of the last attempt': [{ attempts: 1 }, () => Promise.reject(new Error('late')), ['failed', 'late']],
};

for (const [name, [options, verdict, expected]] of Object.entries(VERDICTS))
  test(`${name} aborts the step and cancels the child that have lost a race`, async () => {
    await using kit = await taskCluster();
    const signals: AbortSignal[] = [];
    const slow = ({ signal }) => signals.push(signal) && hang({ signal });
    const handler = async (_, step) => {
      await Promise.race([
        step.run('call', slow),
        step.call('child', defineTask('child'), 1),
        step.sleep('limit', HOUR),
      ]);
      return await verdict();
    };
    const run = await kit.serve('race', handler, options, { maxRunMs: 2 * HOUR }).start(null);
    await until('the child has started', async () => (await kit.client.task(defineTask('child')).list()).length > 0);
    await kit.cluster.advanceTime(HOUR, { handlerWaitMs: 0 });
    const { state, error } = await untilState(run, expected[0]);
    const [child] = await childrenOf(kit, run);
    assert.deepEqual([state, error?.message, (await child.info()).state], [...expected, 'cancelled']);
    await kit.cluster.advanceTime(DAY);
    assert.deepEqual(
      signals.map(({ aborted }) => aborted),
      [true],
    );
  });

for (const thrower of ['the handler', 'a step'])
  test(`after an error of ${thrower}, a running step is recorded first, and is not repeated`, async () => {
    await using kit = await taskCluster();
    const thrown = Promise.withResolvers<void>();
    const aborted: boolean[] = [];
    let isFixed = false;
    const book = async ({ signal }) => {
      await thrown.promise;
      // A worker that did not wait would have left the run by the end of these reads.
      for (let reads = 0; reads < 5; reads++) await task.get('trip').info();
      aborted.push(signal.aborted);
      return 'booked';
    };
    const task = kit.serve('trip', async (_, step) => {
      const hotel = step.run('hotel', book);
      try {
        await step.run('flight', () => (isFixed || thrower !== 'a step' ? 1 : Promise.reject(new Permanent('full'))));
        if (step.attempt === 1 && thrower === 'the handler') throw new Error('busy');
      } finally {
        thrown.resolve();
      }
      return await hotel;
    });
    const run = await task.start(null, { id: 'trip' });
    await kit.cluster.advanceTime(HOUR);
    isFixed = true;
    if (thrower === 'a step') await run.retry();
    assert.deepEqual([await run.result(), aborted], ['booked', [false]]);
  });

test('a backoff that ends during a write causes no warning, and its step runs beside the slower one', async (t) => {
  await using kit = await taskCluster();
  const warnings = captureWarnings(t);
  const retried = Promise.withResolvers<string>();
  let hasThrown = false;
  const client = interruptible(kit.cluster.connect(), async (_, point) => {
    if (point !== 'before step' || !hasThrown) return;
    hasThrown = false;
    await kit.cluster.advanceTime(120_000, { handlerWaitMs: 0 });
  });
  const flaky = ({ attempt }) => {
    hasThrown = attempt === 1;
    if (hasThrown) throw new Error('busy');
    retried.resolve('slow');
    return attempt;
  };
  const handler = (_, step) => Promise.all([step.run('slow', () => retried.promise), step.run('flaky', flaky)]);
  const run = await kit.serve('both', handler, { backoffMs: 60_000 }, { client }).start(null);
  assert.deepEqual([await run.result(), warnings], [['slow', 2], []]);
});
