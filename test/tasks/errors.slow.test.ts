/** A step runs in its caller's async context, and its errors keep what identifies them. */
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { execFile } from 'node:child_process';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { defineTask, Permanent, StepFailed } from '../../src/client/index.ts';
import { DAY, HOUR, taskCluster } from './support.ts';

test("a step's function has the context of its call, not that of the worker or of another step", async () => {
  await using kit = await taskCluster();
  const tenant = new AsyncLocalStorage();
  const query = ({ attempt }) => {
    if (attempt === 1) throw new Error('busy');
    return tenant.getStore();
  };
  const handler = async (name, step) => {
    const as = (owner, fn) => tenant.run(owner, () => step.run(owner, fn));
    const first = await as(name, () => tenant.getStore());
    const parallel = await Promise.all([as('left', () => tenant.getStore()), as('retried', query)]);
    const later = await tenant.run('later', async () => {
      await step.sleep('pause', DAY);
      return [tenant.getStore(), await step.run('later', () => Promise.resolve().then(() => tenant.getStore()))];
    });
    return [first, ...parallel, ...later];
  };
  const task = tenant.run('startup', () => kit.serve('query', handler));
  const runs = [await task.start('acme'), await task.start('zeta')];
  await kit.cluster.advanceTime(2 * DAY);
  assert.deepEqual(
    await Promise.all(runs.map((run) => run.result())),
    ['acme', 'zeta'].map((name) => [name, 'left', 'retried', 'later', 'later']),
  );
});

class CardError extends Error {
  code = 'card_declined';
}

const refused = (address) => Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: 'ECONNREFUSED' });
const recordedRefusal = (address) => ({ name: 'Error', message: refused(address).message, code: 'ECONNREFUSED' });

/** What is thrown, and what the record keeps of it besides the stack. */
const ERRORS = {
  aggregate: [
    // biome-ignore lint/suspicious/useErrorMessage: a refused connection to several addresses has none
    new AggregateError([refused('[::1]:5432'), refused('127.0.0.1:5432')], ''),
    {
      name: 'AggregateError',
      message: 'connect ECONNREFUSED [::1]:5432; connect ECONNREFUSED 127.0.0.1:5432',
      errors: [recordedRefusal('[::1]:5432'), recordedRefusal('127.0.0.1:5432')],
    },
  ],
  causes: [
    new Error('no invoice', { cause: new TypeError('fetch failed', { cause: refused('[::1]:80') }) }),
    {
      name: 'Error',
      message: 'no invoice: fetch failed: connect ECONNREFUSED [::1]:80',
      cause: {
        name: 'TypeError',
        message: 'fetch failed: connect ECONNREFUSED [::1]:80',
        cause: recordedRefusal('[::1]:80'),
      },
    },
  ],
  subclass: [new CardError('declined'), { name: 'CardError', message: 'declined', code: 'card_declined' }],
  number: [
    Object.assign(new Error('duplicate'), { code: 11000 }),
    { name: 'Error', message: 'duplicate', code: 11000 },
  ],
  text: ['out of stock', { name: 'Error', message: 'out of stock' }],
  object: [{ code: 'E42' }, { name: 'Error', message: "{ code: 'E42' }", code: 'E42' }],
};

const throwNamed = (name) => Promise.reject(ERRORS[name][0]);
const withoutStack = (error) => JSON.parse(JSON.stringify({ ...error, stack: undefined }));

test("a step's error keeps its name, code and inner errors, in the first execution and in a replay", async () => {
  await using kit = await taskCluster();
  const caught = [];
  const task = kit.serve('pay', async (name, step) => {
    await step.run('x', () => throwNamed(name), { attempts: 1 }).catch((error) => caught.push(error));
    await step.sleep('pause', DAY);
  });
  for (const [name, [, expected]] of Object.entries(ERRORS)) {
    const run = await task.start(name);
    await kit.cluster.advanceTime(2 * DAY);
    await run.result();
    assert.deepEqual(
      caught.splice(0).map(({ message, step, cause }) => [message, step, withoutStack(cause)]),
      new Array(2).fill([`step "x" failed: ${expected.message}`, 'x', expected]),
    );
    assert.deepEqual(withoutStack((await run.info()).steps[0].error), expected);
  }
});

test("a handler's error reaches result() and a parent with its name, code and inner errors", async () => {
  await using kit = await taskCluster();
  const child = defineTask('child', { attempts: 1 });
  kit.work(child, throwNamed);
  const parent = kit.serve('parent', (name, step) => step.call('x', child, name).catch(({ cause }) => cause));
  for (const [name, [, expected]] of Object.entries(ERRORS)) {
    const run = await kit.client.task(child).start(name);
    const { code, cause } = await run.result().then(assert.fail, (error) => error);
    assert.deepEqual([code, withoutStack(cause)], ['RUN_FAILED', expected]);
    const inParent = withoutStack(await (await parent.start(name)).result());
    assert.deepEqual(
      { ...inParent, message: inParent.message.replace(/^run ".*" of task "child" failed: /, '') },
      expected,
    );
  }
});

test("the code of a child's step reaches the parent's catch, and the result of a parent without one", async () => {
  await using kit = await taskCluster();
  const child = defineTask('child', { attempts: 1 });
  kit.work(child, (_, step) => step.run('charge', () => throwNamed('subclass')));
  const task = kit.serve('parent', (catches, step) =>
    step.call('pay', child, null).catch((error) => (catches ? error.cause.code : Promise.reject(error))),
  );
  assert.equal(await (await task.start(true)).result(), 'card_declined');
  const { cause } = await (await task.start(false)).result().then(assert.fail, (error) => error);
  assert.deepEqual([cause.code, cause.step], ['card_declined', 'pay']);
});

test('an error that is its own cause, or is huge, is recorded in part', async () => {
  await using kit = await taskCluster();
  const cycle = new Permanent('loop');
  cycle.cause = cycle;
  const inner = Array.from({ length: 5000 }, () => new Error('x'.repeat(10_000)));
  const errors = { cycle, huge: new Permanent('many', { cause: new AggregateError(inner, 'all failed') }) };
  const task = kit.serve('pay', (name, step) =>
    step.run('x', () => Promise.reject(errors[name])).catch(({ cause }) => cause),
  );
  for (const [name, { message }] of Object.entries(errors)) {
    const recorded = await (await task.start(name)).result();
    assert.ok(recorded.message.startsWith(message) && JSON.stringify(recorded).length < 10_000, name);
  }
});

test('a step keeps its last five errors, like a handler', async () => {
  await using kit = await taskCluster();
  const fail = ({ attempt }) => Promise.reject(new Error(`attempt ${attempt}`));
  const run = await kit.serve('pay', (_, step) => step.run('x', fail, { attempts: 7 })).start(null);
  await kit.cluster.advanceTime(HOUR);
  const [{ failures, errors, error }] = (await run.info()).steps;
  assert.deepEqual(
    [failures, errors.map(({ message }) => message), error.message],
    [7, [3, 4, 5, 6, 7].map((attempt) => `attempt ${attempt}`), 'attempt 7'],
  );
  assert.ok(errors.slice(1).every(({ at }, before) => at > errors[before].at));
  assert.match(error.stack, /errors\.slow\.test/);
});

test('the errors and definitions of another copy of the library work with this one', async () => {
  await using kit = await taskCluster();
  const copy = createRequire(import.meta.url)('../../dist/client.cjs');
  assert.notEqual(copy.Permanent, Permanent);
  class Gone extends copy.Permanent {}
  const child = copy.defineTask('child');
  const times: number[] = [];
  kit.work(child, (_, { attempt }) => {
    times.push(kit.cluster.now());
    throw attempt === 1 ? new copy.RetryAfter(DAY) : new Gone('gone');
  });
  const task = kit.serve('parent', (_, step) =>
    step
      .call('child', child, null)
      .catch((error) => [copy.StepFailed, StepFailed, copy.Permanent, Gone].map((type) => error instanceof type)),
  );
  const run = await task.start(null);
  await kit.cluster.advanceTime(2 * DAY);
  assert.deepEqual([await run.result(), times.length], [[true, true, false, false], 2]);
  assert.ok(times[1] - times[0] > DAY - HOUR);
  assert.deepEqual([new Gone('') instanceof Permanent, new Permanent('') instanceof Gone], [true, false]);
});

test('a failed step that the handler awaits only later is no unhandled rejection, unlike a bug elsewhere', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [
    join(import.meta.dirname, 'late-failure-fixture.ts'),
  ]);
  assert.deepEqual(JSON.parse(stdout), {
    outputs: new Array(6).fill('sold out'),
    unhandled: ['a bug outside any handler'],
  });
});
