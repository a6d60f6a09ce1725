/** A worker leaves a run between steps. A stop, a crash and a failover use no attempt. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { currentAttempt, interruptible } from './interruptible.ts';
import { DAY, hang, taskCluster, untilState } from './support.ts';

const AGENT = defineTask('agent', { attempts: 1 });

const numbers = (count: number) => [...new Array(count).keys()];

for (const stopTimeoutMs of [undefined, 60_000])
  test(`with a stop timeout of ${stopTimeoutMs}, a worker finishes its step, and the next one continues`, async () => {
    await using kit = await taskCluster();
    const calls: string[] = [];
    const stopped = Promise.withResolvers<void>();
    const handlerOf = (worker) => async (_, step) => {
      for (const n of numbers(40))
        await step.run(`turn ${n}`, async ({ signal }) => {
          if (n === 2) stopped.resolve(stop());
          await run.info();
          calls.push(`${worker} ${n} ${signal.aborted}`);
        });
    };
    const run = await kit.client.task(AGENT).start(null);
    const stop = kit.work(AGENT, handlerOf('old'), { stopTimeoutMs });
    await stopped.promise;
    assert.equal(calls.length, 3);
    kit.work(AGENT, handlerOf('new'));
    await run.result();
    assert.deepEqual(
      calls,
      numbers(40).map((n) => `${n < 3 ? 'old' : 'new'} ${n} false`),
    );
    const { attempts, errors } = await run.info();
    assert.deepEqual([attempts, errors], [1, []]);
  });

test('a stopping worker finishes all parallel steps, and starts none that follows the fastest', async () => {
  await using kit = await taskCluster();
  const calls: string[] = [];
  const gates = { fast: Promise.withResolvers(), slow: Promise.withResolvers() };
  const handlerOf = (worker) => (_, step) =>
    Promise.all(
      Object.entries(gates).map(async ([name, gate]) => {
        await step.run(name, () => calls.push(`${worker} ${name}`) && gate.promise);
        await step.run(`after ${name}`, () => calls.push(`${worker} after ${name}`));
      }),
    );
  const stop = kit.work(AGENT, handlerOf('old'), { stopTimeoutMs: undefined });
  const run = await kit.client.task(AGENT).start(null);
  await until('both steps run', () => calls.length === 2);
  const stopped = stop();
  gates.fast.resolve();
  await until('the fast step is recorded', async () => (await run.info()).steps[0]?.state === 'succeeded');
  gates.slow.resolve();
  await stopped;
  kit.work(AGENT, handlerOf('new'));
  await run.result();
  assert.deepEqual(calls, ['old fast', 'old slow', 'new after fast', 'new after slow']);
});

test('a stopping worker ends a run whose last step is running, or lets it begin its sleep', async () => {
  await using kit = await taskCluster();
  const gate = Promise.withResolvers<void>();
  let running = 0;
  const handler = async (sleeps, step) => {
    await step.run('last', () => ++running && gate.promise);
    if (sleeps) await step.sleep('pause', DAY);
  };
  const stop = kit.work(AGENT, handler, { stopTimeoutMs: undefined });
  const runs = [await kit.client.task(AGENT).start(false), await kit.client.task(AGENT).start(true)];
  await until('both steps run', () => running === 2);
  const stopped = stop();
  gate.resolve();
  await stopped;
  assert.deepEqual([(await runs[0].info()).state, (await runs[1].info()).state], ['succeeded', 'waiting']);
});

const PLACES = { handler: (step, work) => work(step), step: (step, work) => step.run('work', work) };

for (const [place, perform] of Object.entries(PLACES)) {
  test(`twelve stops that abort a ${place} use no attempt, and do not fail its run`, async () => {
    await using kit = await taskCluster();
    const attempts: number[] = [];
    const run = await kit.client.task(AGENT).start(null);
    for (const round of numbers(12)) {
      const stop = kit.work(AGENT, (_, step) => perform(step, (each) => attempts.push(each.attempt) && hang(each)));
      await until(`worker ${round} has the run`, () => attempts.length > round);
      await stop();
    }
    kit.work(AGENT, (_, step) => perform(step, ({ attempt }) => attempt));
    assert.deepEqual([await run.result(), attempts, (await run.info()).errors], [1, new Array(12).fill(1), []]);
  });

  test(`nine crashes in a ${place} use no attempt, ten fail its run, and retry() counts from zero`, async () => {
    await using kit = await taskCluster();
    const attempts: number[] = [];
    let crashesLeft = 9;
    const work = ({ attempt }) => attempts.push(attempt) && (crashesLeft-- > 0 ? crash() : 'done');
    kit.work(AGENT, (_, step) => perform(step, work), { client: crashable(kit) });
    assert.equal(await (await kit.client.task(AGENT).start(null)).result(), 'done');
    assert.deepEqual(attempts.splice(0), new Array(10).fill(1));
    crashesLeft = 19;
    const run = await kit.client.task(AGENT).start(null);
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /interrupted 10 times/ });
    assert.equal(attempts.splice(0).length, 10);
    await run.retry();
    assert.deepEqual([await run.result(), attempts.length], ['done', 10]);
  });
}

const crashable = (kit) => interruptible(kit.cluster.connect(), () => undefined);

/** The job is delivered again, and this call of the handler never continues. */
function crash() {
  currentAttempt.getStore().pause();
  return new Promise(() => undefined);
}

test('any number of crashes is survived while the run records steps in between', async () => {
  await using kit = await taskCluster();
  const calls = [0, 0, 0];
  const handler = async (_, step) => {
    for (const n of calls.keys()) await step.run(`turn ${n}`, () => (++calls[n] <= 8 ? crash() : n));
  };
  kit.work(AGENT, handler, { client: crashable(kit) });
  await (await kit.client.task(AGENT).start(null)).result();
  assert.deepEqual(calls, [9, 9, 9]);
});

test('stops between steps do not count as crashes', async () => {
  await using kit = await taskCluster();
  const run = await kit.client.task(AGENT).start(null);
  for (const _ of numbers(12)) {
    const stopped = Promise.withResolvers<void>();
    const handler = (_, step) => {
      stopped.resolve(stop());
      return step.run('work', () => 'old');
    };
    const stop = kit.work(AGENT, handler, { stopTimeoutMs: undefined });
    await stopped.promise;
  }
  kit.work(AGENT, (_, step) => step.run('work', () => 'new'));
  assert.equal(await run.result(), 'new');
});

test('a failover during a step uses no attempt', async () => {
  await using kit = await taskCluster({ nodes: 3 });
  const failedOver = Promise.withResolvers<void>();
  let isRunning = false;
  const work = async ({ attempt, signal }) => {
    isRunning = true;
    await failedOver.promise;
    signal.throwIfAborted();
    return attempt;
  };
  kit.work(AGENT, (_, step) => step.run('work', work));
  const run = await kit.client.task(AGENT).start(null);
  await until('the step runs', () => isRunning);
  await kit.cluster.kill(kit.cluster.leader());
  failedOver.resolve();
  assert.deepEqual([await run.result(), (await run.info()).steps[0].failures], [1, 0]);
});

for (const isNew of [true, false])
  test(`a worker of ${isNew ? 'a new' : 'a known'} task that starts without a leader waits for one`, async () => {
    await using kit = await taskCluster({ nodes: 3 });
    const task = kit.client.task(AGENT);
    if (!isNew) await task.start(null);
    const client = kit.cluster.connect({ timeoutMs: 300 });
    for (const node of [1, 2]) await kit.cluster.kill(node);
    const stopping = new AbortController();
    const working = client.task(AGENT).work(() => 'done', { signal: stopping.signal, onFailure: () => undefined });
    const outage = async () => {
      for (const _ of numbers(5)) await assert.rejects(client.produce({ namespace: '/probe' }));
      for (const node of [1, 2]) await kit.cluster.restart(node);
      return await untilState(await task.start(null), 'succeeded');
    };
    const ended = await Promise.race([working, outage()]).finally(() => stopping.abort());
    await working;
    assert.equal(ended.output, 'done');
  });
