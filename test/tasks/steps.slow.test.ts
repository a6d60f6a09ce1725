import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { defineTask, Permanent, StepFailed } from '../../src/client/index.ts';
import { DAY, HOUR, taskCluster, untilState } from './support.ts';

function onboarding(calls: string[]) {
  return async (name, step) => {
    const customer = await step.run('customer', () => {
      calls.push(`create ${name}`);
      return { id: name };
    });
    try {
      if (!(await step.waitFor('approval', { timeoutMs: 2 * DAY }))) throw new Permanent('not approved');
    } catch (error) {
      await step.run('undo', () => void calls.push(`delete ${customer.id}`));
      throw error;
    }
    await step.sleep('trial', 14 * DAY);
    return customer;
  };
}

test('a workflow of 14 days runs each step once, through a failover', async () => {
  await using kit = await taskCluster({ nodes: 3 });
  const calls: string[] = [];
  const task = kit.serve('onboard', onboarding(calls));
  const [ann, bob] = [await task.start('ann'), await task.start('bob')];
  assert.deepEqual((await untilState(ann, 'waiting')).waitingFor, ['approval']);
  assert.deepEqual([await ann.send('approval', true), await ann.send('approval', false)], [true, false]);
  await kit.cluster.kill(kit.cluster.leader());
  await kit.cluster.advanceTime(13 * DAY);
  await assert.rejects(bob.result(), { code: 'RUN_FAILED', message: /not approved/ });
  assert.deepEqual((await ann.info()).waitingFor, ['trial']);
  await kit.cluster.advanceTime(DAY + HOUR);
  assert.deepEqual(await ann.result(), { id: 'ann' });
  assert.deepEqual(calls.toSorted(), ['create ann', 'create bob', 'delete bob']);
  const steps = (await ann.info()).steps.map(({ name, state }) => `${name} ${state}`);
  assert.deepEqual(steps, ['customer succeeded', 'approval succeeded', 'trial succeeded']);
  assert.equal(await bob.send('approval', true), false);
});

test('a signal that precedes its wait counts', async () => {
  await using kit = await taskCluster();
  const definition = defineTask('early');
  const run = await kit.client.task(definition).start(null);
  await run.send('answer', { n: 42 });
  kit.work(definition, (_, step) => step.waitFor('answer'));
  assert.deepEqual(await run.result(), { n: 42 });
  assert.deepEqual((await run.info()).steps[0].result, { n: 42 });
});

test('a step is retried under one idempotency key, and its failure can be caught', async () => {
  await using kit = await taskCluster();
  const keys: string[] = [];
  const decline = ({ idempotencyKey, attempt }) => {
    keys.push(idempotencyKey);
    throw new Error(`declined ${attempt}`);
  };
  const task = kit.serve('pay', (_, step) =>
    step.run('charge', decline, { attempts: 3 }).catch((error) => error instanceof StepFailed && error.cause.message),
  );
  const runs = [await task.start(1), await task.start(2)];
  await kit.cluster.advanceTime(HOUR);
  assert.deepEqual(await Promise.all(runs.map((run) => run.result())), ['declined 3', 'declined 3']);
  assert.deepEqual([keys.length, new Set(keys).size], [6, 2]);
});

test('a race keeps its winner in a replay, and a wait does not interrupt a parallel step', async () => {
  await using kit = await taskCluster();
  const winners: string[] = [];
  let slowCalls = 0;
  const task = kit.serve('race', async (_, step) => {
    const slow = step.run('slow', () => {
      slowCalls++;
      return sleep(100, 'slow');
    });
    winners.push(await Promise.race([slow, step.run('fast', () => 'fast')]));
    await Promise.all([slow, step.sleep('pause', DAY)]);
  });
  const run = await task.start(null);
  await kit.cluster.advanceTime(2 * DAY);
  await run.result();
  assert.deepEqual([winners, slowCalls], [['fast', 'fast'], 1]);
});

test('a deployment can add and remove steps of a waiting run', async () => {
  await using kit = await taskCluster();
  const definition = defineTask('evolving');
  const calls: string[] = [];
  const release = (names) => async (_, step) => {
    for (const name of names) await step.run(name, () => void calls.push(name));
    await step.waitFor('go');
  };
  const stop = kit.work(definition, release(['old', 'kept']));
  const run = await kit.client.task(definition).start(null);
  await untilState(run, 'waiting');
  await stop();
  kit.work(definition, release(['kept', 'new']));
  await run.send('go', true);
  await run.result();
  assert.deepEqual(calls, ['old', 'kept', 'new']);
});

test('a repeated name, a result that contains itself and one that is too large fail the run', async () => {
  await using kit = await taskCluster();
  const cycle: unknown[] = [];
  cycle.push(cycle);
  const handlers = {
    'already has a step': async (step) => [await step.run('a', () => 1), await step.run('a', () => 2)],
    'contains itself': (step) => step.run('a', () => cycle),
    'for one value': (step) => step.run('a', () => 'x'.repeat(1_000_000)),
  };
  const task = kit.serve('wrong', (name, step) => handlers[name](step));
  for (const name of Object.keys(handlers))
    await assert.rejects((await task.start(name)).result(), { code: 'RUN_FAILED', message: new RegExp(name) });
});

test('a run fails if a step is nested or not awaited, but may leave the losers of a race', async () => {
  await using kit = await taskCluster();
  const handlers = {
    dropped: (step) => void step.run('a', () => 1),
    looped: (step) => [1, 2].map(async (n) => await step.sleep(`pause ${n}`, DAY)).length,
    passed: (step) => [step.sleep('a', DAY), step.run('b', () => 1)][1],
    nested: (step) => step.run('outer', () => step.sleep('a', DAY)),
    raced: (step) => Promise.race([step.sleep('a', DAY), step.run('b', () => 1)]),
    reminded: async (step) => {
      const answer = step.run('a', () => 1);
      await step.sleep('b', 1);
      return await Promise.race([answer, step.sleep('remind', DAY)]);
    },
  };
  const task = kit.serve('wrong', (name, step) => handlers[name](step));
  const resultOf = async (name) => (await task.start(name)).result();
  for (const name of ['dropped', 'looped', 'passed'])
    await assert.rejects(resultOf(name), { code: 'RUN_FAILED', message: /without awaiting step "(a|pause 1)"/ });
  await assert.rejects(resultOf('nested'), { code: 'RUN_FAILED', message: /"a": a step cannot be called inside/ });
  assert.deepEqual([await resultOf('raced'), await resultOf('reminded')], [1, 1]);
});

test('a signal is refused without a value, or after its timeout even if no worker has run since', async () => {
  await using kit = await taskCluster();
  const definition = defineTask('late');
  const stop = kit.work(definition, (_, step) => step.waitFor('a', { timeoutMs: DAY }));
  const run = await kit.client.task(definition).start(null);
  await untilState(run, 'waiting');
  await assert.rejects(run.send('a', undefined), { code: 'INVALID_ARGUMENT', message: /^value: is undefined/ });
  await stop();
  await kit.cluster.advanceTime(2 * DAY);
  assert.equal(await run.send('a', true), false);
});

test('a signal is refused after its timeout, although the timer of a parallel sleep became due first', async () => {
  await using kit = await taskCluster();
  const flow = defineTask('flow');
  const handler = async (_, step) => {
    const answer = step.waitFor('answer', { timeoutMs: 14 * DAY });
    await Promise.race([answer, step.sleep('reminder', 7 * DAY)]);
    return (await answer) ?? 'timed out';
  };
  const stop = kit.work(flow, handler);
  const [timely, late] = [await kit.client.task(flow).start(null), await kit.client.task(flow).start(null)];
  for (const run of [timely, late]) await untilState(run, 'waiting');
  await stop();
  await kit.cluster.advanceTime(10 * DAY);
  assert.equal(await timely.send('answer', 'yes'), true);
  await kit.cluster.advanceTime(25 * DAY);
  assert.deepEqual([await late.send('answer', 'yes'), await late.send('answer', 'yes')], [false, false]);
  kit.work(flow, handler);
  assert.deepEqual([await timely.result(), await late.result()], ['yes', 'timed out']);
});

test('the step that ended first wins a race, even if no worker ran until all had ended', async () => {
  const [flow, child] = [defineTask('flow'), defineTask('child')];
  const rivals = {
    sleep: (step, days) => step.sleep('rival', days * DAY),
    timeout: (step, days) => step.waitFor('rival', { timeoutMs: days * DAY }),
    signal: (step) => step.waitFor('rival'),
    child: (step) => step.call('rival', child, null),
  };
  const handler = ({ kind, days, isReversed }, step) => {
    const calls = [
      () => rivals[kind](step, days).then(() => 'rival'),
      () => step.sleep('deadline', 7 * DAY).then(() => 'deadline'),
    ];
    return Promise.race((isReversed ? calls.toReversed() : calls).map((call) => call()));
  };
  for (const [days, winner] of [
    [5, 'rival'],
    [9, 'deadline'],
  ]) {
    await using kit = await taskCluster();
    const stop = kit.work(flow, handler);
    const inputs = Object.keys(rivals).flatMap((kind) =>
      [false, true].map((isReversed) => ({ kind, days, isReversed })),
    );
    const runs = await Promise.all(inputs.map((input) => kit.client.task(flow).start(input)));
    for (const run of runs) await untilState(run, 'waiting');
    await stop();
    await kit.cluster.advanceTime(days * DAY);
    for (const [at, run] of runs.entries()) if (inputs[at].kind === 'signal') await run.send('rival', true);
    kit.work(child, () => 'done');
    await kit.cluster.advanceTime(1000);
    await kit.cluster.advanceTime(30 * DAY);
    kit.work(flow, handler);
    for (const [at, run] of runs.entries()) assert.equal(await run.result(), winner, JSON.stringify(inputs[at]));
  }
});

test('a run outlasts the retention of its stream, also while no worker runs', async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: DAY });
  const definition = defineTask('patient');
  const calls: string[] = [];
  const stop = kit.work(definition, onboarding(calls));
  const run = await kit.client.task(definition).start('ann', { id: 'ann' });
  await run.send('approval', true);
  await kit.cluster.advanceTime(5 * DAY);
  await stop();
  await kit.cluster.advanceTime(5 * DAY);
  assert.equal((await kit.client.task(definition).start('again', { id: 'ann' })).isDuplicate, true);
  kit.work(definition, onboarding(calls));
  await kit.cluster.advanceTime(4.5 * DAY);
  assert.deepEqual([await run.result(), calls], [{ id: 'ann' }, ['create ann']]);
  await kit.cluster.advanceTime(3 * DAY);
  await assert.rejects(run.info(), { code: 'NOT_FOUND' });
});

const square = defineTask('square', { input: z.number(), output: z.number() });

test('map returns the outputs in order after a few replays, with one worker slot', async () => {
  await using kit = await taskCluster();
  let replays = 0;
  kit.work(square, (n) => n * n, { concurrency: 1 });
  const inputs = Array.from({ length: 200 }, (_, n) => n);
  const handler = async (_, step) => {
    replays++;
    return [await step.map('all', square, inputs), await step.call('one', square, 9)];
  };
  const run = await kit.serve('squares', handler, {}, { concurrency: 1 }).start(null, { tags: ['user:7'] });
  assert.deepEqual(await run.result(), [inputs.map((n) => n * n), 81]);
  assert.ok(replays < 30, `${replays} replays`);
  const [id] = (await run.info()).steps[1].children.ids;
  const { parent, tags } = await kit.client.task(square).get(id).info();
  assert.deepEqual([parent, tags], [{ task: 'squares', id: run.id }, ['user:7']]);
});

test('a failed child rejects map once its siblings have ended, and retry() repeats only that child', async () => {
  await using kit = await taskCluster();
  let isFixed = false;
  const calls: number[] = [];
  kit.work(square, async (n, step) => {
    if (n === 2) await step.sleep('pause', DAY);
    if (n === 3 && !isFixed) await step.sleep('pause', HOUR).then(() => Promise.reject(new Permanent('odd')));
    await step.run('note', () => calls.push(n));
    return n * n;
  });
  const run = await kit.serve('squares', (_, step) => step.map('all', square, [1, 2, 3])).start(null);
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual((await run.info()).waitingFor, ['all']);
  await kit.cluster.advanceTime(DAY);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /odd/ });
  const children = (await run.info()).steps[0].children.ids.map((id) => kit.client.task(square).get(id).info());
  assert.deepEqual(
    (await Promise.all(children)).map(({ state }) => state),
    ['succeeded', 'succeeded', 'failed'],
  );
  isFixed = true;
  await run.retry();
  assert.deepEqual(
    [await run.result(), calls.toSorted()],
    [
      [1, 4, 9],
      [1, 2, 3],
    ],
  );
});

test('map starts no child if one input is invalid, and returns nothing for no inputs', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('squares', (inputs, step) => step.map('all', square, inputs));
  await assert.rejects((await task.start([1, 'x'])).result(), { code: 'RUN_FAILED', message: /inputs\[1\]/ });
  assert.deepEqual(await (await task.start([])).result(), []);
  assert.deepEqual(await kit.client.task(square).list(), []);
});

test('a parent fails if only its child is erased', async () => {
  await using kit = await taskCluster();
  const run = await kit.serve('squares', (_, step) => step.call('one', square, 2)).start(null);
  const [id] = (await untilState(run, 'waiting')).steps[0].children.ids;
  await kit.client.erase({ glob: `/_tasks/square/${id}` });
  await kit.cluster.advanceTime(HOUR);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /erased/ });
});
