/** A timeout uses an attempt, and `RetryAfter` uses none. `maxRunMs` limits each step, and the time between steps. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Permanent, RetryAfter } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { DAY, HOUR, hang, taskCluster, untilState } from './support.ts';

const MINUTE = 60_000;
const TIMEOUT = { name: 'TimeoutError', code: 'DEADLINE_EXCEEDED' };
const PLACES = { handler: (step, work) => work(step), step: (step, work) => step.run('work', work) };

const kindOf = ({ name, code }) => ({ name, code });
/** Lets the time of running handlers pass, instead of waiting for them. */
const pass = (kit, ms: number) => kit.cluster.advanceTime(ms, { handlerWaitMs: 0 });

for (const [place, perform] of Object.entries(PLACES)) {
  const errorsOf = (info) => (place === 'step' ? info.steps[0] : info).errors;

  test(`with one attempt, a ${place} that exceeds maxRunMs runs once, even if it ignores its signal`, async () => {
    await using kit = await taskCluster();
    const late = Promise.withResolvers<string>();
    const signals: AbortSignal[] = [];
    const work = ({ signal }) => signals.push(signal) && late.promise;
    const run = await kit.serve('slow', (_, step) => perform(step, work), { attempts: 1 }).start(null);
    await until('it runs', () => signals.length > 0);
    await pass(kit, 13 * MINUTE);
    assert.deepEqual([(await run.info()).state, signals[0].aborted], ['running', false]);
    await pass(kit, 3 * MINUTE);
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /did not finish within 900000 ms \(maxRunMs\)/ });
    late.resolve('too late');
    await kit.cluster.advanceTime(DAY);
    const info = await run.info();
    assert.deepEqual([info.state, info.attempts, errorsOf(info).map(kindOf)], ['failed', 1, [TIMEOUT]]);
    assert.deepEqual(
      signals.map(({ reason }) => kindOf(reason)),
      [TIMEOUT],
    );
  });

  test(`info() shows the timeout of a ${place} during its backoff, and the next attempt has a new signal`, async () => {
    await using kit = await taskCluster();
    let calls = 0;
    const work = ({ attempt, signal }) => (++calls === 1 ? hang({ signal }) : [attempt, signal.aborted]);
    const run = await kit.serve('slow', (_, step) => perform(step, work), { backoffMs: DAY }).start(null);
    await until('it runs', () => calls > 0);
    await pass(kit, 16 * MINUTE);
    const info = await untilState(run, 'waiting');
    assert.deepEqual([info.attempts, errorsOf(info).map(kindOf)], [1, [TIMEOUT]]);
    await kit.cluster.advanceTime(DAY);
    assert.deepEqual(await run.result(), [2, false]);
  });

  test(`RetryAfter in a ${place} uses no attempt, and other errors still do`, async () => {
    await using kit = await taskCluster();
    const calls = { limited: 0, broken: 0 };
    const workOf =
      (kind) =>
      ({ attempt }) => {
        calls[kind]++;
        if (kind === 'broken' && attempt % 4 === 0) throw new Error(`broken ${attempt}`);
        if (kind === 'broken' || attempt <= 10) throw new RetryAfter(MINUTE, 'status 429');
        return attempt;
      };
    const task = kit.serve('fetch', (kind, step) => perform(step, workOf(kind)), { attempts: 2 });
    const [limited, broken] = [await task.start('limited'), await task.start('broken')];
    await kit.cluster.advanceTime(HOUR);
    await assert.rejects(broken.result(), { code: 'RUN_FAILED', message: /broken 8/ });
    assert.deepEqual([await limited.result(), calls], [11, { limited: 11, broken: 8 }]);
  });

  test(`RetryAfter(0) in a ${place} raises the attempt, and waits for 100 ms`, async () => {
    await using kit = await taskCluster();
    const work = ({ attempt }) => Promise.reject(attempt <= 3 ? new RetryAfter(0) : new Permanent(`at ${attempt}`));
    const run = await kit.serve('eager', (_, step) => perform(step, work), { attempts: 1 }).start(null);
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /at 4$/ });
    const times = errorsOf(await run.info()).map(({ at }) => at.getTime());
    const pauses = times.slice(1).map((atMs, before) => atMs - times[before]);
    assert.ok(pauses.length === 3 && pauses.every((ms) => ms >= 100), String(pauses));
  });
}

test('25 steps that together take five times maxRunMs are each called once, without a pause', async () => {
  await using kit = await taskCluster();
  const calls: number[] = [];
  let handlerCalls = 0;
  const task = kit.serve(
    'agent',
    async (_, step) => {
      handlerCalls++;
      for (let n = 0; n < 25; n++) await step.run(`turn ${n}`, () => calls.push(n) && pass(kit, 3 * MINUTE));
      return step.signal.aborted;
    },
    { attempts: 1 },
  );
  assert.equal(await (await task.start(null)).result(), false);
  assert.deepEqual([calls, handlerCalls], [[...new Array(25).keys()], 1]);
});

test('the time between steps counts from the last step', async () => {
  await using kit = await taskCluster();
  const handler = async (minutes, step) => {
    for (const name of ['first', 'second']) {
      await step.run(name, () => pass(kit, 10 * MINUTE));
      await pass(kit, minutes * MINUTE);
    }
    return 'done';
  };
  const task = kit.serve('agent', handler, { attempts: 1 });
  assert.equal(await (await task.start(10)).result(), 'done');
  const run = await task.start(20);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /the handler did not finish/ });
  assert.deepEqual(
    (await run.info()).steps.map(({ name }) => name),
    ['first'],
  );
});

test('a hung step times out beside healthy ones, which are not aborted, and its timeout can be caught', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('agent', (_, step) => {
    const turn = async ({ signal }) => {
      await pass(kit, 6 * MINUTE);
      return signal.aborted;
    };
    const healthy = async () => [await step.run('a', turn), await step.run('b', turn), await step.run('c', turn)];
    return Promise.all([step.run('hung', hang, { attempts: 1 }).catch(({ cause }) => kindOf(cause)), healthy()]);
  });
  assert.deepEqual(await (await task.start(null)).result(), [TIMEOUT, [false, false, false]]);
});

test('the late result of an attempt that has timed out does not replace that of the next one', async () => {
  await using kit = await taskCluster();
  const [first, second] = [Promise.withResolvers(), Promise.withResolvers()];
  let calls = 0;
  const handler = async (_, step) => {
    const result = step.run('work', () => (++calls === 1 ? first.promise : second.promise));
    // This step keeps the run in its worker during the backoff.
    await step.sleep('later', 10 * MINUTE).then(() => step.run('other', () => second.promise));
    return await result;
  };
  const run = await kit.serve('agent', handler).start(null);
  await until('the first attempt runs', () => calls === 1);
  await pass(kit, 11 * MINUTE);
  await until('the other step runs', async () => (await run.info()).steps[1]?.state === 'succeeded');
  await pass(kit, 6 * MINUTE);
  await until('the second attempt runs', () => calls === 2);
  first.resolve('first');
  await run.info();
  second.resolve('second');
  assert.equal(await run.result(), 'second');
});
