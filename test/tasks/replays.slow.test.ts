/** A replay stores nothing again, and gives no step the result of another. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { DAY, eventsOfRun, HOUR, taskCluster, untilState } from './support.ts';

const BILL = defineTask('bill');
const MAIL = defineTask('mail');

async function storedProgress(kit, task: string, id: string) {
  return (await eventsOfRun(kit, task, id, 'step')).flatMap((event) => event.json().progress ?? []);
}

test('progress between 30 sleeps only rises, and each value is stored once', async () => {
  await using kit = await taskCluster();
  const rounds = [...new Array(30).keys()];
  const task = kit.serve('agent', async (_, step) => {
    for (const round of rounds) {
      await step.progress(round);
      await step.sleep(`pause ${round}`, HOUR);
    }
  });
  const run = await task.start(null);
  await kit.cluster.advanceTime(2 * DAY);
  await run.result();
  assert.deepEqual([await storedProgress(kit, 'agent', run.id), (await run.info()).progress], [rounds, 29]);
});

test('a replay that an unread signal causes does not store progress again', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('agent', async (_, step) => {
    await step.progress('started');
    await step.run('plan', () => step.progress('planning'));
    await step.progress('asking');
    await step.waitFor('answer');
    await step.progress('answered');
  });
  const run = await task.start(null);
  await untilState(run, 'waiting');
  await run.send('unrelated', true);
  await kit.cluster.advanceTime(HOUR);
  assert.equal((await run.info()).progress, 'asking');
  await run.send('answer', true);
  await run.result();
  assert.deepEqual(await storedProgress(kit, 'agent', run.id), ['started', 'planning', 'asking', 'answered']);
});

test("a step's next attempt stores its own progress, but not the handler's earlier one", async () => {
  await using kit = await taskCluster();
  const task = kit.serve('agent', async (_, step) => {
    await step.progress('started');
    await step.run('plan', async ({ attempt }) => {
      await step.progress(`attempt ${attempt}`);
      if (attempt === 1) throw new Error('busy');
    });
  });
  const run = await task.start(null);
  await kit.cluster.advanceTime(HOUR);
  await run.result();
  assert.deepEqual(await storedProgress(kit, 'agent', run.id), ['started', 'attempt 1', 'attempt 2']);
});

const CHANGES = {
  'the task of a call': [(step) => step.call('work', MAIL, 1), (step) => step.call('work', BILL, 1), /1 of "bill"/],
  'the task of a map': [(step) => step.map('work', MAIL, [1]), (step) => step.map('work', BILL, [1]), /1 of "bill"/],
  'a map to more inputs': [
    (step) => step.map('work', MAIL, [1, 2, 3]),
    (step) => step.map('work', MAIL, [0, 1, 2, 3]),
    /3 children of task "mail", and now has 4/,
  ],
  'a map to no inputs': [(step) => step.map('work', MAIL, [1]), (step) => step.map('work', MAIL, []), /now has 0/],
  'an empty map': [(step) => step.map('work', MAIL, []), (step) => step.map('work', MAIL, [1]), /now has 1/],
};

for (const state of ['open', 'finished'])
  test(`a release that changes the task or the number of ${state} children fails the run`, async () => {
    await using kit = await taskCluster();
    const flow = defineTask('flow');
    const caught: unknown[] = [];
    const release = (at) => async (name, step) => {
      await CHANGES[name][at](step).catch((error) => caught.push(error));
      await step.waitFor('go');
    };
    if (state === 'finished') kit.work(MAIL, (n) => n);
    const stop = kit.work(flow, release(0));
    const runs = await Promise.all(Object.keys(CHANGES).map((id) => kit.client.task(flow).start(id, { id })));
    for (const run of runs)
      await until(`${run.id} waits`, async () => {
        const { waitingFor } = await run.info();
        return state === 'open' ? waitingFor.length > 0 : waitingFor.includes('go');
      });
    await stop();
    kit.work(flow, release(1));
    for (const run of runs) {
      await run.send('go', true);
      await assert.rejects(run.result(), { code: 'RUN_FAILED', message: CHANGES[run.id][2] });
    }
    assert.deepEqual(caught, []);
  });

test('a new attempt stores the progress that follows the last recorded step', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('answer', async (_, step) => {
    await step.progress('begin');
    await step.run('load', () => 1);
    for (const word of step.attempt === 1 ? ['yes', 'it is'] : ['no', 'it is', 'not']) await step.progress(word);
    if (step.attempt === 1) throw new Error('cut off');
  });
  const run = await task.start(null);
  await kit.cluster.advanceTime(60_000);
  const values = await Array.fromAsync(run.progress(), ({ value }) => value);
  assert.deepEqual(values, ['begin', 'yes', 'it is', 'no', 'it is', 'not']);
});

test('no retry repeats a step whose failure the handler has recovered from', async () => {
  await using kit = await taskCluster();
  const calls: string[] = [];
  let isBroken = true;
  const handler = async (isFault, step) => {
    const declined = () => Promise.reject(new Error(`declined ${calls.push('card')}`));
    await step.run('card', declined).catch(() => step.run('invoice', () => calls.push('invoice')));
    await step.run('report', () => (isBroken && isFault ? 'x'.repeat(1_000_000) : 'short'));
    if (isBroken) throw new TypeError('a bug');
  };
  const task = kit.serve('order', handler, { attempts: 1 });
  const runs = [await task.start(true), await task.start(false)];
  for (const run of runs) await assert.rejects(run.result(), { code: 'RUN_FAILED' });
  isBroken = false;
  await runs[0].retry();
  await runs[1].retry({ restart: false });
  for (const run of runs) await run.result();
  assert.deepEqual(calls.sort(), ['card', 'card', 'invoice', 'invoice']);
});
