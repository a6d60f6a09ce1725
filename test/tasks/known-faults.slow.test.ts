/** Situations in which users of Temporal, DBOS and Inngest have reported faults. Each test names its report. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { defineTask, Permanent, RetryAfter } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { interruptible } from './interruptible.ts';
import { DAY, HOUR, taskCluster, untilState } from './support.ts';

const FLOW = defineTask('flow');
const CHILD = defineTask('child');

// dbos-inc/dbos-transact-ts#1205
test('two workers that both recover a wait agree on its signal', async () => {
  await using kit = await taskCluster();
  let zombie: { resume(): Promise<void> } | undefined;
  const client = interruptible(kit.cluster.connect(), (attempt, point) => {
    if (point !== 'before step' || zombie !== undefined) return;
    zombie = attempt;
    attempt.pause();
  });
  const seen: unknown[] = [];
  const handler = async (_, step) => {
    await step.run('first', () => 1);
    seen.push(await step.waitFor('message', { timeoutMs: 0 }));
    await step.sleep('rest', HOUR);
    return seen.at(-1);
  };
  const stop = kit.work(FLOW, handler, { client });
  const run = await kit.client.task(FLOW).start(null);
  await run.send('message', 'hello');
  await until('a worker is paused', () => zombie !== undefined);
  await kit.cluster.advanceTime(1000);
  await zombie?.resume();
  await kit.cluster.advanceTime(DAY);
  await stop();
  assert.deepEqual([await run.result(), new Set(seen)], ['hello', new Set(['hello'])]);
});

// dbos-inc/dbos-transact-ts#933
test("a replay catches the same error as the first execution, even if that changed the error's cause", async () => {
  await using kit = await taskCluster();
  const seen: string[] = [];
  const task = kit.serve('flow', async (_, step) => {
    await step
      .run('book', () => Promise.reject(new Permanent('sold out')))
      .catch((error) => {
        seen.push(error.cause.message);
        error.cause.message = 'changed';
      });
    await step.sleep('rest', HOUR);
  });
  await task.start(null);
  await kit.cluster.advanceTime(DAY);
  assert.deepEqual(seen, ['sold out', 'sold out']);
});

// dbos-inc/dbos-transact-py#260
test('a step that is between its attempts at a deployment gets exactly the remaining ones', async () => {
  await using kit = await taskCluster();
  const attempts: number[] = [];
  const handler = (_, step) =>
    step.run('flaky', ({ attempt }) => Promise.reject(new Error(`attempt ${attempts.push(attempt)}`)), { attempts: 4 });
  const stop = kit.work(FLOW, handler);
  const run = await kit.client.task(FLOW).start(null);
  await untilState(run, 'waiting');
  await stop();
  kit.work(FLOW, handler);
  await kit.cluster.advanceTime(HOUR);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /attempt 4$/ });
  assert.deepEqual(attempts, [1, 2, 3, 4]);
});

// dbos-inc/dbos-transact-py#688, temporalio/sdk-python#673
test('branches that share a variable see steps and signals in the same order in every replay', async () => {
  await using kit = await taskCluster();
  const gates = { a: Promise.withResolvers<void>(), b: Promise.withResolvers<void>() };
  const orders: string[] = [];
  const task = kit.serve('flow', async (_, step) => {
    let order = '';
    const branch = async (name, begin) => {
      await begin();
      order += name;
    };
    await Promise.all([
      branch('a', () => step.run('a', () => gates.a.promise)),
      branch('b', () => step.run('b', () => gates.b.promise)),
      branch('s', () => step.waitFor('s')),
    ]);
    orders.push(order);
    await step.sleep('rest', HOUR);
  });
  const run = await task.start(null);
  const ended = (name) =>
    until(`${name} has ended`, async () => (await run.info()).steps.some((each) => each.name === name && each.endedAt));
  gates.b.resolve();
  await ended('b');
  await run.send('s', true);
  await ended('s');
  gates.a.resolve();
  await kit.cluster.advanceTime(DAY);
  assert.deepEqual(orders, ['bsa', 'bsa']);
});

// dbos-inc/dbos-transact-py#704
test("an application's error that looks like one of the worker's own is only recorded", async () => {
  await using kit = await taskCluster();
  kit.work(defineTask('child', { attempts: 1 }), (code) => Promise.reject(new FlotillaError(code, 'from the handler')));
  kit.work(FLOW, (code, step) => step.call('child', CHILD, code).catch(({ cause }) => cause.code));
  for (const code of ['OUTCOME_UNKNOWN', 'CONDITION_FAILED', 'MESSAGE_TOO_LARGE', 'MIGRATION_NEEDED'])
    assert.equal(await (await kit.client.task(FLOW).start(code)).result(), code);
});

// dbos-inc/dbos-transact-ts#725
test('the same id in another task, or started again, leaves a waiting run alone', async () => {
  await using kit = await taskCluster();
  const flow = kit.serve('flow', (input, step) => step.sleep('rest', HOUR).then(() => input));
  const run = await flow.start('first', { id: 'same' });
  await untilState(run, 'waiting');
  assert.equal(await (await kit.serve('other', (input) => input).start('other', { id: 'same' })).result(), 'other');
  await kit.client.append([flow.draft('second', { id: 'same' })]);
  await kit.cluster.advanceTime(DAY);
  assert.equal(await run.result(), 'first');
});

// dbos-inc/dbos-transact-ts#903
test('a parent whose child is cancelled fails, and its error names the child', async () => {
  await using kit = await taskCluster();
  const children = kit.serve('child', (_, step) => step.waitFor('never'));
  const run = await kit.serve('flow', (_, step) => step.call('child', CHILD, null)).start(null);
  const [id] = (await untilState(run, 'waiting')).steps[0].children.ids;
  await children.get(id).cancel();
  await assert.rejects(run.result(), {
    code: 'RUN_FAILED',
    message: new RegExp(`"${id}" of task "child" was cancelled`),
  });
});

// inngest/inngest#4897
test('a step that has lost a race is called only once, although later steps follow the race', async () => {
  await using kit = await taskCluster();
  const calls: string[] = [];
  const gate = Promise.withResolvers<void>();
  const task = kit.serve('flow', async (_, step) => {
    const slow = step.run('slow', () => calls.push('slow') && gate.promise);
    await Promise.race([slow, step.run('fast', () => calls.push('fast'))]);
    await step.run('next', () => calls.push('next'));
    await step.sleep('pause', 1);
    await step.run('last', () => gate.resolve());
    await slow;
  });
  await (await task.start(null)).result();
  assert.deepEqual(calls, ['slow', 'fast', 'next']);
});

// inngest/inngest#1433
test('a signal that directly follows the start is not missed', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('flow', (_, step) => step.waitFor('go', { timeoutMs: HOUR }));
  const numbers = Array.from({ length: 20 }, (_, at) => at + 1);
  const results = numbers.map(async (number) => {
    const run = await task.start(null);
    await run.send('go', number);
    return await run.result();
  });
  assert.deepEqual(await Promise.all(results), numbers);
});

// inngest/inngest-js#240
test('a step can throw any value', async () => {
  await using kit = await taskCluster();
  const circular = new Error('again');
  circular.cause = circular;
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const unreadable = {
    get message() {
      throw new Error('no access');
    },
  };
  const values = [null, 7n, Symbol('odd'), Object.create(null), circular, revoked.proxy, unreadable];
  const task = kit.serve('flow', (_, step) => {
    const fail = (value) => () => {
      throw value;
    };
    const steps = values.map((value, at) => step.run(`${at}`, fail(value), { attempts: 1 }));
    return Promise.all(steps.map((each) => each.catch(({ cause }) => cause.message)));
  });
  const unread = 'the thrown value could not be read';
  const messages = ['null', '7n', 'Symbol(odd)', '[Object: null prototype] {}', 'again', unread, unread];
  assert.deepEqual(await (await task.start(null)).result(), messages);
});

// inngest/inngest-js#1518
test("a step's RetryAfter keeps its delay beside a step that is still running", async () => {
  await using kit = await taskCluster();
  const gate = Promise.withResolvers<void>();
  const attempts: number[] = [];
  const limited = ({ attempt }) => {
    if (attempts.push(attempt) === 1) throw new RetryAfter(HOUR);
  };
  const task = kit.serve('flow', (_, step) =>
    Promise.all([step.run('limited', limited), step.run('slow', () => gate.promise)]),
  );
  const run = await task.start(null);
  await until('the step has failed', async () => (await run.info()).steps[0]?.failures === 1);
  gate.resolve();
  await kit.cluster.advanceTime(0.9 * HOUR);
  assert.deepEqual(attempts, [1]);
  await kit.cluster.advanceTime(0.2 * HOUR);
  assert.deepEqual([attempts, (await run.info()).state], [[1, 2], 'succeeded']);
});

// apple/swift-temporal-sdk#59
test('a parent that is cancelled while it starts a child leaves no child open', async () => {
  for (const point of ['before step', 'after step']) {
    await using kit = await taskCluster();
    const run = kit.client.task(FLOW).get('parent');
    const client = interruptible(kit.cluster.connect(), (_, at) => at === point && run.cancel());
    const children = kit.serve('child', (_, step) => step.waitFor('never'));
    kit.work(FLOW, (_, step) => step.call('child', CHILD, null), { client });
    await kit.client.task(FLOW).start(null, { id: 'parent' });
    await kit.cluster.advanceTime(1000);
    const states = (await children.list()).map(({ state }) => state);
    assert.deepEqual([(await run.info()).state, states], ['cancelled', point === 'after step' ? ['cancelled'] : []]);
  }
});
