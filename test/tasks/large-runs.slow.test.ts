import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { DAY, HOUR, taskCluster, untilState } from './support.ts';

const AGENT = defineTask('agent');
const textOf = (turn: number, length: number) =>
  `${turn} \u{1F600}\uFEFF"`.repeat(length).slice(0, length).toWellFormed();
const eventsOf = (kit) => Array.fromAsync(kit.client.read({ glob: ['/_tasks/**/*', '/$due/_tasks/**/*'] }));

/** Returns whether every replay has seen each text unchanged. */
const agent =
  (calls: number[], afterwards = (_step) => undefined) =>
  async ({ turns, length }, step) => {
    let isIntact = true;
    for (let turn = 0; turn < turns; turn++) {
      const text = await step.run(`turn-${turn}`, () => calls.push(turn) && textOf(turn, length));
      isIntact &&= text === textOf(turn, length);
      await step.sleep(`pause-${turn}`, HOUR);
    }
    await afterwards(step);
    return isIntact;
  };

test('a run with many waits stores each value at most two and a half times', async () => {
  await using kit = await taskCluster();
  const calls: number[] = [];
  kit.work(AGENT, agent(calls));
  const run = await kit.client.task(AGENT).start({ turns: 60, length: 10_000 });
  await kit.cluster.advanceTime(3 * DAY);
  assert.deepEqual([await run.result(), calls.length], [true, 60]);
  const bytes = (await eventsOf(kit)).reduce((sum, { data }) => sum + data.length, 0);
  const values = Buffer.byteLength(JSON.stringify((await run.info()).steps.map(({ result }) => result)));
  assert.ok(bytes < 2.5 * values, `${bytes} bytes for values of ${values}`);
});

test('a run that is larger than an event fails, and continues after retry()', async () => {
  await using kit = await taskCluster();
  const calls: number[] = [];
  let isBroken = true;
  const publish = (step) => step.run('publish', () => (isBroken ? Promise.reject(new Permanent('broken')) : 1));
  kit.work(AGENT, agent(calls, publish));
  const run = await kit.client.task(AGENT).start({ turns: 4, length: 400_000 });
  await kit.cluster.advanceTime(DAY);
  await assert.rejects(run.result(), /broken/);
  isBroken = false;
  await run.retry();
  assert.deepEqual([await run.result(), calls], [true, [0, 1, 2, 3]]);
});

test('parallel results, a large input and a large output need not fit into one event together', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('wide', async (input, step) => {
    const copies = await Promise.all([1, 2, 3, 4, 5, 6, 7].map((at) => step.run(`${at}`, () => input)));
    return copies.every((copy) => copy === input) && input;
  });
  const input = 'x'.repeat(900_000);
  assert.equal(await (await task.start(input)).result(), input);
});

test('a value past its limit fails the run, and no catch runs', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('flow', (_, step) => step.run('large', () => 'x'.repeat(1_000_000)).catch(() => 'caught'));
  await assert.rejects((await task.start(null)).result(), { code: 'RUN_FAILED', message: /976 KiB .* restart\(\)/ });
});

for (const type of ['base', 'step'])
  test(`a large run whose ${type} events were erased fails, and repeats no step`, async () => {
    await using kit = await taskCluster();
    const calls: number[] = [];
    kit.work(AGENT, agent(calls));
    const run = await kit.client.task(AGENT).start({ turns: 4, length: 20_000 });
    await kit.cluster.advanceTime(2.5 * HOUR);
    await untilState(run, 'waiting');
    await kit.client.erase({ subtree: '/_tasks', types: [type] });
    await kit.cluster.advanceTime(DAY);
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /was erased/ });
    await assert.rejects(run.retry(), { code: 'CONDITION_FAILED', message: /was erased/ });
    assert.deepEqual(calls, [0, 1, 2]);
  });

for (const limit of [{ maxAgeMs: DAY }, { maxEvents: 50 }, { maxBytes: 100_000 }])
  test(`a large run outlasts ${Object.keys(limit)} without a worker, and expires after its end`, async () => {
    await using kit = await taskCluster();
    await kit.client.setStream(limit);
    const pass = async (ms: number) => {
      for (let round = 0; round < 4; round++) {
        const others = Array.from({ length: 60 }, () => ({ namespace: '/other', data: 'x'.repeat(2000) }));
        // Without a worker, a due timer is an unfinished job, behind which the stream fills up.
        await kit.client.append(others).catch((error) => assert.equal(error.reason, 'STREAM_FULL'));
        await kit.cluster.advanceTime(ms / 4);
      }
    };
    const calls: number[] = [];
    const handler = agent(calls, (step) => step.waitFor('go'));
    const stop = kit.work(AGENT, handler);
    const run = await kit.client.task(AGENT).start({ turns: 3, length: 20_000 });
    await pass(DAY);
    await stop();
    await pass(4 * DAY);
    kit.work(AGENT, handler);
    await kit.cluster.advanceTime(HOUR);
    await run.send('go', true);
    assert.deepEqual([await run.result(), calls], [true, [0, 1, 2]]);
    await pass(4 * DAY);
    assert.deepEqual(await eventsOf(kit), []);
  });

test('a large run whose signal was erased fails, instead of seeing a timeout', async () => {
  await using kit = await taskCluster();
  const answers: unknown[] = [];
  const ask = async (step) => {
    answers.push(await step.waitFor('answer'));
    await step.sleep('rest', DAY);
  };
  kit.work(AGENT, agent([], ask));
  const run = await kit.client.task(AGENT).start({ turns: 1, length: 20_000 });
  await kit.cluster.advanceTime(2 * HOUR);
  await kit.client.append([run.draft('answer', 'yes', { tags: ['message:1'] })]);
  await kit.cluster.advanceTime(HOUR);
  await kit.client.erase({ tags: ['message:1'] });
  await kit.cluster.advanceTime(2 * DAY);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /was erased/ });
  assert.deepEqual(answers, ['yes']);
});

test('repeated starts of a large run that has ended do not hold retention', async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: DAY });
  const calls: number[] = [];
  kit.work(AGENT, agent(calls));
  const task = kit.client.task(AGENT);
  const { id } = await kit.client.produce({ namespace: '/other' });
  for (let round = 0; round < 8; round++) {
    await kit.client.append([task.draft({ turns: 1, length: 20_000 }, { id: 'daily' }), { namespace: '/other' }]);
    await kit.cluster.advanceTime(DAY / 2);
  }
  const others = await Array.fromAsync(kit.client.read({ glob: '/other' }));
  assert.deepEqual([calls, (await task.get('daily').info()).steps.length], [[0], 2]);
  assert.ok(others.length <= 3 && others[0].id > id, `${others.length} events are retained`);
});

test("a large run has expired once its base has, even if another run's base keeps its end", async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: 20 * HOUR });
  const task = kit.serve('agent', async (hours, step) => {
    await step.run('large', () => 'x'.repeat(20_000));
    await step.sleep('rest', hours * HOUR);
    return hours;
  });
  const first = await task.start(2, { id: 'first' });
  await kit.cluster.advanceTime(HOUR);
  const second = await task.start(4, { id: 'second' });
  await kit.cluster.advanceTime(22 * HOUR);
  assert.equal((await Array.fromAsync(kit.client.read({ glob: '/_tasks/agent/first', types: ['end'] }))).length, 1);
  await assert.rejects(first.info(), { code: 'NOT_FOUND' });
  assert.deepEqual([(await second.info()).steps.length, (await task.list()).map(({ id }) => id)], [2, ['second']]);
  assert.equal(await first.send('any', true, { id: '1', start: { input: 0 } }), true);
  assert.equal(await task.get('first').result(), 0);
});

test('a signal with the tags of a base does not hold retention', async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: DAY });
  kit.work(AGENT, agent([]));
  const forged = {
    namespace: '/_tasks/agent/none',
    type: 'signal',
    data: { name: 'a' },
    tags: ['task-base:', 'task-base:k'],
  };
  for (let round = 0; round < 8; round++) {
    await kit.client.append([forged, ...(round === 0 ? [{ namespace: '/other' }] : [])]);
    await kit.cluster.advanceTime(DAY / 2);
  }
  assert.deepEqual(await Array.fromAsync(kit.client.read({ glob: '/other' })), []);
});
