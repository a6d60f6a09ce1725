import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { z } from 'zod';
import { defineTask, Permanent, RetryAfter } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { DAY, HOUR, taskCluster, untilState } from './support.ts';

test('a run returns the typed output, and keeps a record', async () => {
  await using kit = await taskCluster();
  const schemas = { input: z.object({ at: z.coerce.date(), pages: z.number().default(2) }), output: z.coerce.date() };
  const task = kit.serve('next-day', ({ at }) => new Date(at.getTime() + DAY), schemas);
  const run = await task.start({ at: new Date(0) }, { id: 'a/b *.c', tags: ['user:7'] });
  assert.deepEqual(await run.result(), new Date(DAY));
  assert.deepEqual(await task.get('a/b *.c').result(), new Date(DAY));
  const { state, input, attempts, tags, createdAt, startedAt, endedAt } = await run.info();
  assert.deepEqual([state, input, attempts, tags], ['succeeded', { at: new Date(0), pages: 2 }, 1, ['user:7']]);
  assert.ok(createdAt <= startedAt && startedAt <= endedAt);
});

test('a known id returns its run, and a draft with that id does nothing', async () => {
  await using kit = await taskCluster();
  const inputs: unknown[] = [];
  const task = kit.serve('once', (input) => inputs.push(input));
  const runs = await Promise.all([1, 2, 3].map((input) => task.start(input, { id: 'x' })));
  assert.deepEqual(runs.map(({ isDuplicate }) => isDuplicate).sort(), [false, true, true]);
  assert.deepEqual(await Promise.all(runs.map((run) => run.result())), [1, 1, 1]);
  const { id } = await kit.client.append([task.draft(4, { id: 'x' })]);
  await kit.client.group('task.once').waitFor(id);
  assert.equal(inputs.length, 1);
  assert.equal((await task.get('x').info()).input, inputs[0]);
});

test('errors are retried with a doubling, jittered delay until the attempts are used', async () => {
  await using kit = await taskCluster();
  const times: number[] = [];
  const fail = (_, { attempt }) => {
    times.push(kit.cluster.now());
    throw new RangeError(`attempt ${attempt}`);
  };
  const run = await kit.serve('flaky', fail, { attempts: 3, backoffMs: 60_000 }).start(null);
  const { wakeAt } = await untilState(run, 'waiting');
  assert.ok(wakeAt.getTime() >= times[0] + 29_000);
  await kit.cluster.advanceTime(HOUR);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /attempt 3/ });
  const [first, second] = [times[1] - times[0], times[2] - times[1]];
  assert.ok(first >= 29_000 && first <= 65_000 && second >= 59_000 && second <= 125_000, `${first}, ${second}`);
  const { attempts, errors, error } = await run.info();
  assert.deepEqual([attempts, errors.length, error?.name], [3, 3, 'RangeError']);
  assert.match(error?.stack ?? '', /jobs\.slow\.test/);
});

test('Permanent ends the retries, and RetryAfter chooses the delay', async () => {
  await using kit = await taskCluster();
  const run = await kit
    .serve('picky', (_, { attempt }) => {
      throw attempt === 1 ? new RetryAfter(DAY) : new Permanent('gone');
    })
    .start(null);
  await kit.cluster.advanceTime(DAY - HOUR);
  assert.equal((await run.info()).state, 'waiting');
  await kit.cluster.advanceTime(2 * HOUR);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /gone/ });
  assert.equal((await run.info()).attempts, 2);
});

test('an invalid input starts no run, and an invalid output fails it at once', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('strict', () => 'text', { input: z.number(), output: z.number() });
  await assert.rejects(task.start('7', { id: 'a' }), { code: 'INVALID_ARGUMENT', message: /^input: / });
  await assert.rejects(task.get('a').info(), { code: 'NOT_FOUND' });
  const run = await task.start(7);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /output: / });
  assert.equal((await run.info()).attempts, 1);
  const loose = kit.client.task(defineTask('loose'));
  for (const value of [new Date(), { n: 1n }, [new Map()], Number.NaN, { f: () => 1 }])
    await assert.rejects(loose.start(value), { code: 'INVALID_ARGUMENT', message: /does not survive JSON/ });
  await assert.rejects(loose.start('x'.repeat(2 ** 20)), {
    code: 'INVALID_ARGUMENT',
    message: /^input exceeds the limit of 976 KiB/,
  });
});

test('a start from another program is validated by the worker', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('double', (n) => 2 * n, { input: z.number() });
  const start = (id, data) => kit.client.produce({ namespace: `/_tasks/double${id}`, type: 'start', data });
  const [unnamed] = await Promise.all([start('', '21'), start('/text', '"x"'), start('/broken', '{')]);
  assert.equal(await task.get(unnamed.id).result(), 42);
  await assert.rejects(task.get('text').result(), { code: 'RUN_FAILED', message: /input: / });
  await assert.rejects(task.get('broken').result(), { code: 'RUN_FAILED', message: /not JSON/ });
});

test('a start, signal or cancellation that could reach no run is refused with its batch', async () => {
  await using kit = await taskCluster();
  const noRun = { code: 'INVALID_ARGUMENT', message: /events\[1\].namespace: .* names no run/ };
  const send = (event) => kit.client.append([{ namespace: '/orders/1' }, event]);
  for (const path of ['mail/bob@x.org', 'mail/a/b', 'mail/', 'mail/%zz', 'e.mail/a', ''])
    for (const type of ['start', 'cancel']) await assert.rejects(send({ namespace: `/_tasks/${path}`, type }), noRun);
  await assert.rejects(send({ namespace: '/_tasks/mail', type: 'cancel' }), noRun);
  for (const data of [undefined, 'null', '{', { signal: 'ok', value: true }, { name: 1 }]) {
    const event = { namespace: '/_tasks/mail/a', type: 'signal', data };
    await assert.rejects(send(event), { code: 'INVALID_ARGUMENT', message: /a signal must be JSON/ });
    await assert.rejects(kit.client.recurring('r').set({ everyMs: DAY, event }), /a signal must be JSON/);
  }
  assert.deepEqual(await Array.fromAsync(kit.client.read()), []);
});

test('a malformed event of a worker changes no run', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('ask', (_, step) => step.waitFor('answer'));
  const run = await task.start(null, { id: 'a' });
  await untilState(run, 'waiting');
  for (const type of ['end', 'wait', 'step', 'child', 'began'])
    for (const data of ['{', { outcome: { state: 'succeeded', output: 'forged' } }])
      await kit.client.produce({ namespace: '/_tasks/ask/a', type, data, tags: ['task-ended:ask/succeeded'] });
  assert.deepEqual([(await task.list()).length, await task.list({ state: 'succeeded' })], [1, []]);
  await run.send('answer', 'real');
  assert.equal(await run.result(), 'real');
});

test('a delayed run waits, and a higher priority starts first', async () => {
  await using kit = await taskCluster();
  const definition = defineTask('ordered');
  const task = kit.client.task(definition);
  const late = await task.start('late', { delayMs: DAY, priority: 3 });
  const runs = [];
  for (const priority of [0, 1, 3, 2]) runs.push(await task.start(priority, { priority }));
  const seen: unknown[] = [];
  kit.work(definition, (input) => void seen.push(input), { concurrency: 1 });
  await Promise.all(runs.map((run) => run.result()));
  assert.deepEqual([[...seen], (await late.info()).state], [[3, 2, 1, 0], 'waiting']);
  await kit.cluster.advanceTime(DAY);
  await late.result();
  assert.equal(seen.at(-1), 'late');
});

test('a tenant stays within its limit, and does not delay another', async () => {
  await using kit = await taskCluster();
  const gate = Promise.withResolvers<void>();
  const started: string[] = [];
  const options = { tenant: (name) => name, perTenant: { maxInFlight: 2 } };
  const handler = async (name) => {
    started.push(name);
    if (name === 'big') await gate.promise;
  };
  const task = kit.serve('fair', handler, options);
  await until('the worker has stored its limits', async () => (await kit.client.groups()).length > 0);
  const big = await Promise.all(Array.from({ length: 6 }, () => task.start('big')));
  await (await task.start('small')).result();
  assert.deepEqual(started.toSorted(), ['big', 'big', 'small']);
  gate.resolve();
  await Promise.all(big.map((run) => run.result()));
});

test('debounced starts run only the last, and never overlap', async () => {
  await using kit = await taskCluster();
  const seen: unknown[] = [];
  const task = kit.serve('index', async (edit, step) => {
    await step.run('begin', () => void seen.push(`begin ${edit}`));
    await step.sleep('work', DAY);
    await step.run('end', () => void seen.push(`end ${edit}`));
  });
  const edit = (n) => task.start(n, { debounce: { key: 'doc', ms: HOUR } });
  const [first] = [await edit(1), await edit(2)];
  await kit.cluster.advanceTime(2 * HOUR);
  await assert.rejects(first.result(), { code: 'RUN_CANCELLED' });
  await edit(3);
  await kit.cluster.advanceTime(3 * DAY);
  assert.deepEqual(seen, ['begin 2', 'end 2', 'begin 3', 'end 3']);
});

test('progress is visible while the handler runs, and a cancellation aborts it', async () => {
  await using kit = await taskCluster();
  const aborted = Promise.withResolvers<void>();
  const task = kit.serve('long', async (_, { progress, signal }) => {
    await progress({ page: 3 });
    await once(signal, 'abort');
    aborted.resolve();
  });
  const run = await task.start(null);
  await until('the progress is stored', async () => (await run.info()).progress !== undefined);
  const { state, progress } = await run.info();
  assert.deepEqual([state, progress], ['running', { page: 3 }]);
  assert.equal(await run.cancel(), 'cancelled');
  await aborted.promise;
  await assert.rejects(run.result(), { code: 'RUN_CANCELLED' });
});

test('a handler that hangs uses its attempts, and fails its run instead of being parked', async () => {
  await using kit = await taskCluster();
  const attempts: number[] = [];
  const hang = (_, { signal, attempt }) => {
    attempts.push(attempt);
    return once(signal, 'abort').then(() => signal.throwIfAborted());
  };
  const run = await kit.serve('hang', hang, {}, { maxRunMs: 1000 }).start(null);
  await kit.cluster.advanceTime(DAY, { handlerWaitMs: 20 });
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /the handler did not finish within 1000 ms/ });
  const { error } = await run.info();
  assert.deepEqual([attempts, error?.name, error?.code], [[1, 2, 3, 4, 5], 'TimeoutError', 'DEADLINE_EXCEEDED']);
  assert.deepEqual(await Array.fromAsync(kit.client.group('task.hang').parked()), []);
});

test('a stream that would delete open runs refuses tasks', async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: DAY, keepUnfinished: false });
  const task = kit.client.task(defineTask('lossy'));
  await assert.rejects(task.start(null), { code: 'INVALID_ARGUMENT', message: /keepUnfinished/ });
  await assert.rejects(
    task.work(() => undefined),
    { code: 'INVALID_ARGUMENT', message: /keepUnfinished/ },
  );
});
