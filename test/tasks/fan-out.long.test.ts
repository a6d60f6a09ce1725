/** Maps with hundreds or thousands of children. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { HOUR, taskCluster, untilState } from './support.ts';

const MAIL = defineTask('mail');
const NEWS = defineTask('news');

const mailAll = (count, step) => step.map('all', MAIL, [...new Array(count).keys()]);
const eventsOf = async (kit, glob: string, type: string) =>
  (await Array.fromAsync(kit.client.readBatches({ glob, types: [type] }))).flat();

test('one failed child of 500 cancels no other, and a retry repeats only that one', async () => {
  await using kit = await taskCluster();
  const inputs = Array.from({ length: 500 }, (_, n) => n);
  const sent: number[] = [];
  let isFixed = false;
  kit.work(MAIL, (n) => {
    if (n === 3 && !isFixed) throw new Permanent('no such address');
    sent.push(n);
    return n;
  });
  const run = await kit.serve('newsletter', (_, step) => step.map('all', MAIL, inputs)).start(null);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /no such address/ });
  assert.deepEqual([sent.splice(0).length, await kit.client.task(MAIL).list({ state: 'cancelled' })], [499, []]);
  isFixed = true;
  await run.retry();
  assert.deepEqual([await run.result(), sent], [inputs, [3]]);
});

test('a map whose children all fail replays its parent only a few times, also after a retry', async () => {
  await using kit = await taskCluster();
  let [calls, replays] = [0, 0];
  kit.work(MAIL, () => Promise.reject(new Permanent(`refusal ${++calls}`)), { concurrency: 1 });
  const run = await kit.serve('news', (_, step) => ++replays && step.map('all', MAIL, new Array(200).fill(0))).start(0);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /refusal 1$/ });
  assert.equal(calls, 200);
  await run.retry();
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /refusal [2-4]\d\d$/ });
  assert.equal(calls, 400);
  assert.ok(replays < 60, `${replays} replays`);
});

test('a map of 30,000 children continues in another worker after 24,000 have started', async () => {
  await using kit = await taskCluster();
  const client = kit.cluster.connect();
  const append = client.append.bind(client);
  const interrupted = Promise.withResolvers<void>();
  let started = 0;
  client.append = async (events, options) => {
    if (started >= 24_000) {
      interrupted.resolve();
      await new Promise(() => undefined);
    }
    const receipt = await append(events, options);
    started += events.filter(({ type }) => type === 'start').length;
    return receipt;
  };
  const stop = kit.work(NEWS, mailAll, { client });
  const run = await kit.client.task(NEWS).start(30_000);
  await interrupted.promise;
  await stop();
  assert.equal((await run.info()).steps[0].children.ids.length, 24_000);
  kit.work(NEWS, mailAll);
  const { state, error, steps } = await until('the run waits or ends', async () => {
    const info = await run.info();
    return !['queued', 'running'].includes(info.state) && info;
  });
  assert.deepEqual([state, error], ['waiting', undefined]);
  const starts = await eventsOf(kit, '/_tasks/mail/*', 'start');
  assert.deepEqual(
    starts.map((start) => `${start.namespace} ${start.text()}`),
    steps[0].children.ids.map((id, at) => `/_tasks/mail/${id} ${at}`),
  );
  assert.equal(starts.length, 30_000);
});

test('a map beyond the limit of open children fails the run before it starts any', async () => {
  await using kit = await taskCluster();
  kit.work(NEWS, (count, step) => mailAll(count, step).catch(() => 'caught'));
  const run = await kit.client.task(NEWS).start(50_001);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /at most 50000 open children/ });
  assert.deepEqual(await eventsOf(kit, '/_tasks/mail/*', 'start'), []);
});

/** Measuring a record costs most of a read, and is done by serializing it. */
async function serializedBy(work: () => Promise<unknown>): Promise<number> {
  const { stringify } = JSON;
  let characters = 0;
  JSON.stringify = (...parameters) => {
    const text = stringify(...parameters);
    characters += text?.length ?? 0;
    return text;
  };
  await work().finally(() => {
    JSON.stringify = stringify;
  });
  return characters;
}

for (const [bytes, outcome] of [
  [100, 'succeeded'],
  [500, 'failed'],
])
  test(`reading 6,000 reports of ${bytes} bytes serializes each of them only a few times`, async () => {
    await using kit = await taskCluster();
    const stop = kit.work(NEWS, (count, step) => mailAll(count, step));
    const run = await kit.client.task(NEWS).start(6000, { id: 'may' });
    const { ids } = (await untilState(run, 'waiting')).steps[0].children;
    await stop();
    // These are the reports that the children's workers would append.
    const output = 'x'.repeat(bytes);
    for (let at = 0; at < ids.length; at += 1000)
      await kit.client.append(
        ids.slice(at, at + 1000).map((id) => ({ namespace: '/_tasks/news/may', type: 'child', data: { id, output } })),
      );
    const serialized = await serializedBy(() => run.info());
    assert.ok(serialized < 10 * ids.length * bytes, `${serialized} characters`);
    kit.work(NEWS, (count, step) => mailAll(count, step).then(({ length }) => length));
    await kit.cluster.advanceTime(HOUR);
    const { state, error } = await run.info();
    assert.equal(state, outcome);
    if (outcome === 'failed') assert.match(error.message, /the output of run .* exceeds the limit of 976 KiB/);
  });
