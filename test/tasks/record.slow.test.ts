import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { DAY, HOUR, taskCluster, untilState } from './support.ts';

const idsOf = (runs) => runs.map(({ id }) => id);

test('list() finds the runs of each state and tenant, page by page', async () => {
  await using kit = await taskCluster();
  const gate = Promise.withResolvers<void>();
  const handlers = {
    succeeded: () => 1,
    failed: () => Promise.reject(new Permanent('no')),
    waiting: (step, n) => step.sleep('pause', (3 - n) * DAY),
    cancelled: (step) => step.waitFor('never'),
    running: () => gate.promise,
    queued: () => 1,
  };
  const options = { tenant: ({ n }) => `tenant-${n % 2}` };
  const task = kit.serve('mixed', ({ state, n }, step) => handlers[state](step, n), options, { concurrency: 3 });
  for (const state of Object.keys(handlers))
    for (const n of [0, 1, 2]) {
      const run = await task.start({ state, n }, { id: `${state}-${n}` });
      if (state === 'cancelled') await untilState(run, 'waiting').then(() => run.cancel());
      if (state === 'cancelled')
        await until('the run has its end', async () => (await kit.client.group('task.mixed').info()).backlog === 0);
      await untilState(run, state);
    }
  for (const state of Object.keys(handlers)) {
    const page = await task.list({ state, limit: 2 });
    const rest = await task.list({ state, after: page[1].cursor });
    assert.deepEqual([idsOf(page), idsOf(rest)], [[`${state}-2`, `${state}-1`], [`${state}-0`]]);
    assert.deepEqual(idsOf(await task.list({ state, tenant: 'tenant-1' })), [`${state}-1`]);
  }
  const all = idsOf(await task.list());
  assert.deepEqual([all.length, new Set(all).size, all[0]], [18, 18, 'queued-2']);
  gate.resolve();
});

test('a delayed run without an id is listed once, before and after it is due', async () => {
  await using kit = await taskCluster();
  const definition = defineTask('later');
  const task = kit.client.task(definition);
  const stop = kit.work(definition, () => 1);
  await until('the task has its consumer group', async () => (await kit.client.groups()).length === 1);
  await stop();
  const { id } = await kit.client.append([task.draft(1, { delayMs: HOUR })]);
  const listed = (...states) => Promise.all(states.map(async (state) => idsOf(await task.list({ state }))));
  assert.deepEqual(await listed(undefined, 'waiting', 'queued'), [[id], [id], []]);
  await kit.cluster.advanceTime(2 * HOUR);
  await untilState(task.get(id), 'queued');
  assert.deepEqual(await listed(undefined, 'waiting', 'queued'), [[id], [], [id]]);
});

test('a cancellation ends a waiting run and its children, and runs no compensation', async () => {
  await using kit = await taskCluster();
  const child = defineTask('child');
  const calls: string[] = [];
  kit.work(child, (_, step) => step.sleep('pause', DAY).then(() => void calls.push('child')));
  const task = kit.serve('parent', (_, step) => step.call('c', child, 1).finally(() => calls.push('finally')));
  const run = await task.start(null);
  const [id] = (await untilState(run, 'waiting')).steps[0].children.ids;
  assert.deepEqual([await run.cancel(), await run.cancel()], ['cancelled', 'cancelled']);
  await kit.cluster.advanceTime(2 * DAY);
  assert.deepEqual([(await kit.client.task(child).get(id).info()).state, calls], ['cancelled', []]);
  assert.deepEqual(await Array.fromAsync(kit.client.scheduled()), []);
});

test('retry() repeats only the failed step, and needs restart after a compensation', async () => {
  await using kit = await taskCluster();
  const calls: string[] = [];
  const keys = new Set<string>();
  let isFixed = false;
  const task = kit.serve('book', async (compensates, step) => {
    await step.run('reserve', ({ idempotencyKey }) => keys.add(idempotencyKey).size + calls.push('reserve'));
    try {
      await step.run('charge', () => (isFixed ? void calls.push('charge') : Promise.reject(new Permanent('declined'))));
    } catch (error) {
      if (compensates) await step.run('release', () => void calls.push('release'));
      throw error;
    }
  });
  const [plain, compensated] = [await task.start(false), await task.start(true)];
  for (const run of [plain, compensated]) await assert.rejects(run.result(), { code: 'RUN_FAILED' });
  isFixed = true;
  calls.length = 0;
  await plain.retry();
  await plain.result();
  await assert.rejects(plain.retry(), { code: 'CONDITION_FAILED', message: /it is succeeded/ });
  await assert.rejects(compensated.retry(), { code: 'CONDITION_FAILED', message: /"release" started after "charge"/ });
  await compensated.retry({ restart: true });
  await compensated.result();
  assert.deepEqual([calls, keys.size], [['charge', 'reserve', 'charge'], 3]);
});

test('a handler that throws is attempted again, but not past its compensation', async () => {
  await using kit = await taskCluster();
  const calls: string[] = [];
  const task = kit.serve('bill', async (kind, step) => {
    const note = (name) => step.run(name, () => calls.push(`${kind} ${name}`));
    await note('create');
    try {
      if (step.attempt === 1 && !calls.includes('restarted')) throw new Error('timeout');
    } catch (error) {
      if (kind !== 'plain') await note('undo');
      throw error;
    }
    if (kind !== 'last') await note('bill');
  });
  const [plain, undone, last] = await Promise.all(['plain', 'undone', 'last'].map((kind) => task.start(kind)));
  await kit.cluster.advanceTime(HOUR);
  await plain.result();
  for (const run of [undone, last])
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /threw after step "undo".*restart/ });
  const earlier = ['last create', 'last undo', 'plain bill', 'plain create', 'undone create', 'undone undo'];
  assert.deepEqual(calls.splice(0, calls.length, 'restarted').sort(), earlier);
  await last.retry();
  await last.result();
  await undone.retry({ restart: true });
  await undone.result();
  assert.deepEqual(calls, ['restarted', 'undone create', 'undone bill']);
});

test('send() returns false once its wait has timed out', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('late', (_, step) => step.waitFor('a', { timeoutMs: HOUR }).then(() => step.waitFor('b')));
  const run = await task.start(null);
  await kit.cluster.advanceTime(DAY);
  assert.deepEqual([await run.send('a', true), await run.send('b', 7), await run.result()], [false, true, 7]);
});

test('a run whose job an operator has cancelled reports that, and can be retried', async () => {
  await using kit = await taskCluster();
  const definition = defineTask('job');
  const run = await kit.client.task(definition).start(7);
  const [{ id }] = await Array.fromAsync(kit.client.read({ glob: '/_tasks/**/*' }));
  await kit.client.group('task.job').cancel(id);
  await assert.rejects(run.result(), { code: 'RUN_CANCELLED' });
  kit.work(definition, (n) => n);
  await run.retry();
  assert.equal(await run.result(), 7);
});

test('nothing of a run is written after its erasure, and result() rejects', async () => {
  await using kit = await taskCluster();
  const [entered, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
  const slow = () => {
    entered.resolve();
    return gate.promise;
  };
  const task = kit.serve('private', (_, step) => step.run('slow', slow));
  const run = await task.start('ann@example.org', { tags: ['user:ann'] });
  const result = assert.rejects(run.result(), { code: 'NOT_FOUND' });
  await entered.promise;
  await kit.client.erase({ tags: ['user:ann'] });
  gate.resolve('ann@example.org');
  await result;
  await kit.cluster.advanceTime(HOUR);
  assert.deepEqual(await Array.fromAsync(kit.client.read({ glob: '/_tasks/**/*' })), []);
});

test('drafts start runs atomically, from a consumer group and from a recurring schedule', async () => {
  await using kit = await taskCluster();
  const seen: unknown[] = [];
  const task = kit.serve('mail', (input) => void seen.push(input));
  const { client } = kit;
  await client.append([{ namespace: '/orders/1' }, task.draft('placed', { id: 'order-1' })]);
  const refused = client.append([{ namespace: '/orders/1' }, task.draft('never')], {
    expectNone: { glob: '/orders/1' },
  });
  await assert.rejects(refused, { code: 'CONDITION_FAILED' });
  for await (const delivery of client.group('starter', { glob: '/orders/*' }).deliveries()) {
    await delivery.respond([task.draft('reacted')]);
    break;
  }
  const once = client.recurring('once').set({ everyMs: DAY, event: task.draft('once', { id: 'x' }) });
  await assert.rejects(once, { code: 'INVALID_ARGUMENT', message: /omit the id/ });
  await client.recurring('daily').set({ everyMs: DAY, event: task.draft('daily') });
  await kit.cluster.advanceTime(2 * DAY + HOUR);
  assert.deepEqual(seen.toSorted(), ['daily', 'daily', 'placed', 'reacted']);
  assert.equal((await task.list({ state: 'succeeded' })).length, 4);
});
