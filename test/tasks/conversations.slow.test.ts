import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { interruptible } from './interruptible.ts';
import { DAY, HOUR, taskCluster, untilState } from './support.ts';

const CHAT = defineTask('chat', { input: z.object({ turns: z.int() }), signals: { message: z.string() } });
const START = { input: { turns: 0 } };

/** Restarts after every third message, and ends after a quiet hour. */
const chatting =
  (replies: string[]) =>
  async ({ turns }, step) => {
    for (let turn = 0; turn < 3; turn++) {
      const text = await step.waitFor('message', { timeoutMs: HOUR });
      if (text === undefined) return turns + turn;
      await step.run(`reply-${turn}`, () => replies.push(text));
    }
    return step.restart({ turns: turns + 3 });
  };

const rawSignal = (id: string, data: object) => ({ namespace: `/_tasks/${id}`, type: 'signal', data });

test('a chat handles each message once and in order, through restarts, ends and repeated requests', async () => {
  await using kit = await taskCluster();
  const replies: string[] = [];
  kit.work(CHAT, chatting(replies));
  const run = kit.client.task(CHAT).get('ann');
  const texts = Array.from({ length: 11 }, (_, at) => `text ${at}`);
  for (const [at, text] of texts.entries()) {
    for (const again of texts.slice(0, at + 1).slice(-5))
      assert.equal(await run.send('message', again, { id: again, start: START }), true, text);
    if (at === 6) await kit.cluster.advanceTime(2 * HOUR);
  }
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual([replies, await run.result(), (await run.info()).restarts], [texts, 4, 4]);
});

test('concurrent first messages start one run', async () => {
  await using kit = await taskCluster();
  const replies: string[] = [];
  const run = kit.client.task(CHAT).get('ann');
  await Promise.all(['a', 'b', 'a', 'b'].map((text) => run.send('message', text, { id: text, start: START })));
  kit.work(CHAT, chatting(replies));
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual([replies.sort(), await run.result()], [['a', 'b'], 2]);
});

test('a signal that arrives while the handler returns starts the run again only if it has start', async () => {
  for (const start of [START, undefined]) {
    await using kit = await taskCluster();
    const run = kit.client.task(CHAT).get('ann');
    const replies: string[] = [];
    let isSent = false;
    const client = interruptible(kit.cluster.connect(), async (_, point) => {
      if (point === 'before end') isSent ||= await run.send('message', 'late', { id: 'late', start });
    });
    kit.work(CHAT, chatting(replies), { client });
    await kit.client.task(CHAT).start(START.input, { id: 'ann' });
    await kit.cluster.advanceTime(3 * HOUR);
    const { state, signals } = await run.info();
    const expected = start ? [['late'], true] : [[], false];
    assert.deepEqual([isSent, state, replies, signals[0].isRead], [true, 'succeeded', ...expected]);
  }
});

test('a signal that the handler never takes starts the run again once, and is then shown as unread', async () => {
  await using kit = await taskCluster();
  let calls = 0;
  kit.work(CHAT, () => ++calls);
  const run = kit.client.task(CHAT).get('ann');
  await run.send('message', 'hello', { id: '1', start: START });
  assert.equal(await run.result(), 2);
  assert.deepEqual(
    (await run.info()).signals.map(({ id, value, isRead }) => [id, value, isRead]),
    [['1', 'hello', false]],
  );
});

test('a signal that misses a timeout while no worker runs is left for the next wait', async () => {
  await using kit = await taskCluster();
  const handler = async (_, step) => [
    await step.waitFor('message', { timeoutMs: HOUR }),
    await step.waitFor('message', { timeoutMs: 0 }),
    await step.waitFor('message', { timeoutMs: 0 }),
  ];
  const stop = kit.work(CHAT, handler);
  const run = await kit.client.task(CHAT).start(START.input);
  await untilState(run, 'waiting');
  await stop();
  await kit.cluster.advanceTime(2 * HOUR);
  assert.equal(await run.send('message', 'late', { id: '1' }), true);
  kit.work(CHAT, handler);
  assert.deepEqual(await run.result(), [undefined, 'late', undefined]);
  assert.deepEqual(
    (await run.info()).steps.map(({ name, signal }) => `${signal} in ${name}`),
    ['message in message', 'message in message#2', 'message in message#3'],
  );
});

test('send() refuses a wrong name, a wrong value and a missing id, and returns false for a failed run', async () => {
  await using kit = await taskCluster();
  kit.work(CHAT, async (_, step) => {
    while ((await step.waitFor('message')) !== 'stop');
    throw new Permanent('stopped');
  });
  const run = await kit.client.task(CHAT).start(START.input);
  const refused = (message) => ({ code: 'INVALID_ARGUMENT', message });
  await assert.rejects(run.send('mesage', 'a'), refused(/no signal "mesage"; it has message/));
  await assert.rejects(run.send('message', 7), refused(/^value: /));
  await assert.rejects(run.send('message', 'a', { start: START }), refused(/^start: needs an id/));
  await assert.rejects(run.send('message', 'a', { id: '' }), refused(/^id: /));
  assert.equal(await run.send('message', 'a'), true);
  await until('the run waits again', async () => (await run.info()).waitingFor[0] === 'message#2');
  await assert.rejects(run.send('message', 'b'), refused(/^id: is missing/));
  await run.send('message', 'stop', { id: 'stop' });
  await untilState(run, 'failed');
  assert.equal(await run.send('message', 'c', { id: 'c', start: START }), false);
  assert.equal(await run.send('message', 'stop', { id: 'stop' }), true);
});

test('an invalid signal from another program never reaches the handler, and does not use up its name', async () => {
  await using kit = await taskCluster();
  const expense = defineTask('expense', { signals: { approval: z.boolean() } });
  kit.work(expense, (_, step) => step.waitFor('approval'));
  for (const [id, sender] of Object.entries({ typed: expense, untyped: defineTask('expense') })) {
    const run = await kit.client.task(expense).start(null, { id });
    await kit.client.produce(rawSignal(`expense/${id}`, { name: 'approval', value: { approved: false } }));
    await until('the signal is refused', async () => /expected boolean/.test((await run.info()).signals[0].error));
    assert.equal(await kit.client.task(sender).get(id).send('approval', false), true);
    assert.equal(await run.result(), false);
  }
});

test('a wrong use of waitFor() or restart() fails the run, and no catch runs', async () => {
  await using kit = await taskCluster();
  const mistakes = {
    'is still open': (step) => Promise.all([step.waitFor('message'), step.waitFor('message')]),
    'has no signal "other"': (step) => step.waitFor('other'),
    'must return its result': (step) => void step.restart(START.input),
    'restart: input: turns': (step) => step.restart({ turns: 'many' }),
  };
  const handlers = Object.values(mistakes);
  kit.work(CHAT, ({ turns }, step) => Promise.try(handlers[turns], step).catch(() => 'caught'));
  for (const [turns, message] of Object.keys(mistakes).entries()) {
    const run = await kit.client.task(CHAT).start({ turns });
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: new RegExp(message) });
  }
});

test('a restart gives its steps new keys, cancels open children, and keeps result() waiting', async () => {
  await using kit = await taskCluster();
  const child = defineTask('child');
  kit.work(child, (_, step) => step.waitFor('never'));
  const keys: string[] = [];
  const task = kit.serve('subscription', async (month, step) => {
    await step.run('bill', ({ idempotencyKey }) => keys.push(idempotencyKey));
    await Promise.race([step.sleep('month', 30 * DAY), step.call('child', child, null)]);
    return month < 3 ? step.restart(month + 1) : 'done';
  });
  const result = (await task.start(1)).result();
  await kit.cluster.advanceTime(100 * DAY);
  const children = (await kit.client.task(child).list()).map(({ state }) => state);
  assert.deepEqual([await result, new Set(keys).size, keys.length], ['done', 3, 3]);
  assert.deepEqual(children, ['cancelled', 'cancelled', 'cancelled']);
});

test('a draft sends a signal together with other events', async () => {
  await using kit = await taskCluster();
  const replies: string[] = [];
  kit.work(CHAT, chatting(replies));
  const task = kit.client.task(CHAT);
  const message = (id) => task.get('ann').draft('message', id, { id });
  await kit.client.append([task.draft(START.input, { id: 'ann' }), message('a'), message('a'), message('b')]);
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual(replies, ['a', 'b']);
});

test('progress() yields every value once, through a wait and a restart, and resumes from each cursor', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('flow', async (round, step) => {
    await step.progress(`round ${round}`);
    await step.run('stream', () => {
      for (const token of ['a', undefined, 'c']) void step.progress(token);
    });
    await step.sleep('pause', 5);
    void step.progress('last');
    return round === 1 ? step.restart(2) : 'done';
  });
  const run = await task.start(1);
  const updates = await Array.fromAsync(run.progress());
  const values = [1, 2].flatMap((round) => [`round ${round}`, 'a', undefined, 'c', 'last']);
  assert.deepEqual(
    updates.map(({ value }) => value),
    values,
  );
  for (const [at, { cursor }] of updates.entries())
    assert.deepEqual(await Array.fromAsync(run.progress({ after: cursor })), updates.slice(at + 1));
  await assert.rejects(Array.fromAsync(run.progress({ after: '7' })), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(Array.fromAsync(task.get('other').progress()), { code: 'NOT_FOUND' });
});

test('after a retry with restart, a signal can be sent again under its id', async () => {
  await using kit = await taskCluster();
  let attempts = 0;
  kit.work(CHAT, async (_, step) => {
    const text = await step.waitFor('message');
    return ++attempts === 1 ? Promise.reject(new Permanent('broken')) : text;
  });
  const run = kit.client.task(CHAT).get('ann');
  await run.send('message', 'first', { id: '1', start: START });
  await untilState(run, 'failed');
  await run.retry({ restart: true });
  await run.send('message', 'second', { id: '1' });
  assert.equal(await run.result(), 'second');
});

test("an answer without an id that has missed its wait does not answer the next cycle's", async () => {
  await using kit = await taskCluster();
  const answers: unknown[] = [];
  const task = kit.serve('ask', async (round, step) => {
    const answer = await step.waitFor('approval', { timeoutMs: HOUR });
    await step.run('note', () => answers.push(answer));
    await step.sleep('rest', 2 * HOUR);
    return round === 1 ? step.restart(2) : undefined;
  });
  const run = await task.start(1);
  await kit.cluster.advanceTime(2 * HOUR);
  await kit.client.append([run.draft('approval', true)]);
  await kit.cluster.advanceTime(DAY);
  assert.deepEqual(answers, [undefined, undefined]);
});

test('an attempt that has timed out reports no further progress', async () => {
  await using kit = await taskCluster();
  const second = Promise.withResolvers<void>();
  const stale = Promise.withResolvers<void>();
  const stream =
    (step) =>
    async ({ attempt }) => {
      await step.progress(`begin ${attempt}`);
      if (attempt === 2) second.resolve();
      await (attempt === 1 ? second : stale).promise;
      await step.progress(`end ${attempt}`);
      stale.resolve();
    };
  const task = kit.serve('flow', (_, step) => step.run('stream', stream(step)), {}, { maxRunMs: HOUR });
  const run = await task.start(null);
  await until('the step has begun', async () => (await run.info()).progress === 'begin 1');
  await kit.cluster.advanceTime(HOUR + 100, { handlerWaitMs: 0 });
  assert.deepEqual(await Array.fromAsync(run.progress(), ({ value }) => value), ['begin 1', 'begin 2', 'end 2']);
});

test('a signal that is drafted after the end does not reach the next conversation', async () => {
  await using kit = await taskCluster();
  kit.work(CHAT, (_, step) => step.waitFor('message'));
  const run = kit.client.task(CHAT).get('ann');
  await run.send('message', 'first', { id: '1', start: START });
  await run.result();
  await kit.client.append([run.draft('message', 'stale', { id: '2' })]);
  assert.equal(await run.send('message', 'stale', { id: '2' }), false);
  await run.send('message', 'fresh', { id: '3', start: START });
  assert.equal(await run.result(), 'fresh');
});

test('a second draft without an id is shown as unread', async () => {
  await using kit = await taskCluster();
  kit.work(CHAT, chatting([]));
  const run = await kit.client.task(CHAT).start(START.input);
  for (const text of ['first', 'second']) {
    await kit.client.append([run.draft('message', text)]);
    await kit.cluster.advanceTime(1000);
  }
  const signals = (await run.info()).signals.map(({ value, isRead }) => `${value} ${isRead}`);
  assert.deepEqual(signals, ['first true', 'second false']);
});

test('a signal before each call of the worker does not keep a run from its messages', async () => {
  await using kit = await taskCluster();
  const task = kit.client.task(CHAT);
  let sent = 0;
  let sentAtFirstReply = 0;
  const client = interruptible(kit.cluster.connect(), async (_, point) => {
    if (point === 'before began' && sent < 20) await task.get('ann').send('message', 'more', { id: `${++sent}` });
  });
  const handler = async (_, step) => {
    await step.waitFor('message');
    sentAtFirstReply ||= sent;
  };
  kit.work(CHAT, handler, { client });
  await (await task.start(START.input, { id: 'ann' })).result();
  assert.equal(sentAtFirstReply, 2);
});

test('a signal of a newer release waits an hour for such a worker, and never reaches an older one', async () => {
  const older = defineTask('expense', { signals: { approval: z.boolean() } });
  const newer = defineTask('expense', { signals: { approval: z.object({ isApproved: z.boolean() }) } });
  for (const isDeployed of [true, false]) {
    await using kit = await taskCluster();
    const handler = (_, step) => step.waitFor('approval', { timeoutMs: DAY });
    const stop = kit.work(older, handler);
    const run = await kit.client.task(newer).start(null);
    await run.send('approval', { isApproved: false });
    await kit.cluster.advanceTime(HOUR / 2);
    if (isDeployed) kit.work(newer, handler);
    if (isDeployed) await stop();
    await kit.cluster.advanceTime(DAY);
    const { output, signals } = await run.info();
    assert.deepEqual(
      [output, signals[0].error === undefined],
      [isDeployed ? { isApproved: false } : undefined, isDeployed],
    );
  }
});

test('a run that starts again for a late signal gets the tags and the priority of that start', async () => {
  await using kit = await taskCluster();
  const run = kit.client.task(CHAT).get('ann');
  const start = { ...START, tags: ['session:2'], priority: 3 };
  await kit.client.task(CHAT).start(START.input, { id: 'ann', tags: ['session:1'] });
  await run.send('message', 'late', { id: '1', start });
  kit.work(CHAT, () => 'done');
  await run.result();
  const { restarts, tags, priority } = await run.info();
  assert.deepEqual([restarts, tags.toSorted(), priority], [1, ['session:1', 'session:2'], 3]);
});
