/** Every accepted start or retry has one outcome, and a start that does nothing affects no other run. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { childrenOf, DAY, HOUR, statesOf, taskCluster } from './support.ts';

const INDEX = defineTask('index');
const DEBOUNCE = { debounce: { key: '1', ms: HOUR } };

const tagsOf = (count: number) => Array.from({ length: count }, (_, n) => `item:${n}`);
const idsOf = (runs) => runs.map(({ id }) => id);
const fill = (kit, count: number) => kit.client.append(new Array(count).fill({ namespace: '/other' }));

/** Starts a worker that notes its inputs. */
function recording(kit, definition = INDEX) {
  const seen: unknown[] = [];
  kit.work(definition, (input) => void seen.push(input));
  return seen;
}

for (const [state, delayMs, gapMs] of [
  ['succeeded', DAY, 12 * HOUR],
  ['succeeded', 0, 12 * HOUR],
  ['succeeded', DAY, 2 * DAY],
  ['failed', DAY, 12 * HOUR],
])
  test(`a run with a delay of ${delayMs} ms, repeated after ${gapMs} ms, is ${state} until it expires`, async () => {
    await using kit = await taskCluster();
    await kit.client.setStream({ maxAgeMs: 7 * DAY });
    let calls = 0;
    const task = kit.serve('charge', () => ++calls && state === 'failed' && Promise.reject(new Permanent('declined')));
    for (const waitMs of [gapMs, 2 * DAY]) {
      await kit.client.append([task.draft(1, { id: 'may', delayMs })]);
      await kit.cluster.advanceTime(waitMs);
    }
    // No event may expire between the three calls of one round.
    await kit.cluster.advanceTime(3 * HOUR);
    const seen = new Set<string>();
    for (let hours = 0; hours < 10 * 24; hours += 6) {
      const info = await task
        .get('may')
        .info()
        .catch(({ code }) => ({ state: code }));
      const listed = [await task.list(), await task.list({ state })].map(idsOf);
      seen.add(`${info.state} ${info.error?.message} ${listed.join(' ')}`.trim());
      await kit.cluster.advanceTime(6 * HOUR);
    }
    const ended = state === 'failed' ? 'failed declined may may' : 'succeeded undefined may may';
    assert.deepEqual([[...seen], calls], [[ended, 'NOT_FOUND undefined'], 1]);
  });

test('a start with more than 120 tags is refused, also from another program', async () => {
  await using kit = await taskCluster();
  const task = kit.client.task(INDEX);
  for (const count of [121, 128]) {
    const tags = tagsOf(count);
    const refusal = { code: 'INVALID_ARGUMENT', message: new RegExp(`${count} tags exceed a run's limit of 120`) };
    await assert.rejects(task.start(1, { tags }), refusal);
    assert.throws(() => task.draft(1, { tags }), refusal);
    await assert.rejects(kit.client.produce({ namespace: '/_tasks/index/a', type: 'start', tags }), refusal);
  }
  assert.deepEqual(await task.list(), []);
});

test('a run with 120 tags has room for all those of the library, and so has its child', async () => {
  await using kit = await taskCluster();
  const child = defineTask('child', { tenant: () => 'zeta' });
  kit.work(child, () => 'done');
  const task = kit.serve('parent', (_, step) => step.call('child', child, null), { tenant: () => 'acme' });
  const run = await task.start(null, { tags: tagsOf(120), priority: 3, ...DEBOUNCE });
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual([await run.result(), idsOf(await task.list({ state: 'succeeded' }))], ['done', [run.id]]);
  const [{ tags }] = await Promise.all((await childrenOf(kit, run)).map((each) => each.info()));
  assert.deepEqual(tags.toSorted(), tagsOf(120).sort());
});

test('a delayed run without an id is listed once and can be cancelled after its start has expired', async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: DAY });
  const task = kit.client.task(INDEX);
  await kit.client.group('task.index', INDEX.queue).create();
  const ids: string[] = [];
  for (const input of ['cancelled', 'kept'])
    ids.unshift((await kit.client.produce(task.draft(input, { delayMs: DAY / 2 }))).id);
  for (const [days, originals] of [
    [0.6, 2],
    [3, 0],
  ]) {
    await kit.cluster.advanceTime(days * DAY);
    assert.equal((await Array.fromAsync(kit.client.read({ glob: '/_tasks/index' }))).length, originals);
    assert.deepEqual([idsOf(await task.list()), idsOf(await task.list({ state: 'queued' }))], [ids, ids]);
  }
  const [kept, cancelled] = ids.map((id) => task.get(id));
  assert.deepEqual([(await kept.info()).input, await cancelled.cancel()], ['kept', 'cancelled']);
  assert.deepEqual(idsOf(await task.list({ state: 'cancelled' })), [cancelled.id]);
  const seen = recording(kit);
  await kit.cluster.advanceTime(HOUR);
  assert.deepEqual([seen, await statesOf([kept, cancelled])], [['kept'], ['succeeded', 'cancelled']]);
});

for (const ids of [
  ['v1', 'v2', 'v1'],
  ['v1', 'v2', 'v2'],
  ['v1', 'v2', ...new Array(25).fill('v1')],
])
  test(`of ${ids.length} debounced starts that end with a repeated ${ids.at(-1)}, the newest run wins`, async () => {
    await using kit = await taskCluster();
    const seen = recording(kit);
    const task = kit.client.task(INDEX);
    // The client refuses an id beside debounce, but other programs and release 0.9.0 can append such a start.
    for (const id of ids) await kit.client.produce({ ...task.draft(id, DEBOUNCE), namespace: `/_tasks/index/${id}` });
    await kit.cluster.advanceTime(2 * HOUR);
    assert.deepEqual([seen, await statesOf([task.get('v1'), task.get('v2')])], [['v2'], ['cancelled', 'succeeded']]);
  });

for (const [how, priority] of [
  ['start', 1],
  ['start', 0],
  ['draft', 1],
])
  test(`the newest debounced ${how} wins if only due copies are left, at priority ${priority}`, async () => {
    await using kit = await taskCluster();
    await kit.client.setStream({ maxEvents: 100 });
    await kit.client.group('task.index', INDEX.queue).create();
    const task = kit.client.task(INDEX);
    const begin = (...call) => (how === 'start' ? task.start(...call) : kit.client.produce(task.draft(...call)));
    await begin('v1', DEBOUNCE);
    await begin('v2', { ...DEBOUNCE, priority });
    await kit.cluster.advanceTime(2 * HOUR);
    await fill(kit, 400);
    await kit.cluster.advanceTime(HOUR);
    assert.deepEqual(await Array.fromAsync(kit.client.read({ glob: '/_tasks/**' })), []);
    const seen: unknown[] = [];
    kit.work(INDEX, (input) => void seen.push(input), { concurrency: 1 });
    await kit.cluster.advanceTime(HOUR);
    assert.deepEqual(seen, ['v2']);
  });

test("a debounce key is a tenant's own, so another tenant's run neither cancels nor blocks it", async () => {
  await using kit = await taskCluster();
  const seen: string[] = [];
  const handler = async (edit, step) => {
    await step.run('note', () => void seen.push(edit));
    await step.waitFor('never');
  };
  const task = kit.serve('index', handler, { tenant: (edit) => edit.split(' ')[0] });
  const runs = [];
  for (const edit of ['acme 1', 'zeta 1', 'zeta 2']) runs.push(await task.start(edit, DEBOUNCE));
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual(seen.toSorted(), ['acme 1', 'zeta 2']);
  assert.deepEqual(await statesOf(runs), ['waiting', 'cancelled', 'waiting']);
});

test('an id beside debounce is refused', async () => {
  await using kit = await taskCluster();
  const task = kit.client.task(INDEX);
  const refusal = { code: 'INVALID_ARGUMENT', message: /^id: cannot be combined with debounce/ };
  await assert.rejects(task.start(1, { id: 'doc', ...DEBOUNCE }), refusal);
  assert.throws(() => task.draft(1, { id: 'doc', ...DEBOUNCE }), refusal);
  assert.deepEqual(await task.list(), []);
});

test("a start can be delayed beyond the stream's max-age, and be found and cancelled meanwhile", async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: 7 * DAY });
  const seen = recording(kit);
  const task = kit.client.task(INDEX);
  const options = { id: 'late', delayMs: 13 * DAY };
  const [run, cancelled] = [await task.start('late', options), await task.start('never', { delayMs: 13 * DAY })];
  await assert.rejects(kit.client.produce(task.draft(1, { delayMs: 13 * DAY })), { code: 'INVALID_ARGUMENT' });
  await kit.cluster.advanceTime(13 * DAY - HOUR);
  const { state, createdAt, wakeAt, attempts } = await run.info();
  assert.deepEqual([state, wakeAt - createdAt, attempts, seen], ['waiting', 13 * DAY, 0, []]);
  assert.deepEqual([(await task.start('again', options)).isDuplicate, await cancelled.cancel()], [true, 'cancelled']);
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual([seen, await statesOf([run, cancelled])], [['late'], ['succeeded', 'cancelled']]);
});

test("a task's name can have capitals, but cannot differ from another only in them", async () => {
  await using kit = await taskCluster();
  const task = kit.serve('sendEmail', (to, step) => step.sleep('pause', HOUR).then(() => to));
  const run = await task.start('ann');
  await kit.client.produce({ namespace: '/_tasks/sendEmail/raw', type: 'start', data: '"bob"' });
  await kit.cluster.advanceTime(2 * HOUR);
  assert.deepEqual([await run.result(), await task.get('raw').result()], ['ann', 'bob']);
  assert.equal((await task.list({ state: 'succeeded' })).length, 2);
  const rival = kit.client.task(defineTask('sendemail'));
  const refusal = { code: 'INVALID_ARGUMENT', message: /differ in more than case/ };
  await assert.rejects(rival.work(assert.fail), refusal);
  await assert.rejects(rival.start('eve'), refusal);
});

test('after a catch that only reports, retry() names both choices, and restart: false charges once', async () => {
  await using kit = await taskCluster();
  const calls: string[] = [];
  let isFixed = false;
  const task = kit.serve('order', async (_, step) => {
    await step.run('charge', () => void calls.push('charge'));
    try {
      await step.run('ship', () => (isFixed ? void calls.push('ship') : Promise.reject(new Permanent('no carrier'))));
    } catch (error) {
      await step.run('alert', () => void calls.push('alert'));
      throw error;
    }
    await step.run('thank', () => void calls.push('thank'));
  });
  const run = await task.start(null);
  for (const fixes of [false, true]) {
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /no carrier/ });
    isFixed = fixes;
    if (!fixes)
      await assert.rejects(run.retry(), {
        code: 'CONDITION_FAILED',
        message: /restart: false.*restart: true.*new idempotency keys/,
      });
    await run.retry({ restart: false });
  }
  await run.result();
  assert.deepEqual(calls, ['charge', 'alert', 'ship', 'thank']);
});
