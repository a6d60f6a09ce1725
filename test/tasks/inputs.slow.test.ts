/** A run's input is decided once, although its schema is applied by the starter, in every replay and by readers. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import * as v from 'valibot';
import { z } from 'zod';
import { defineTask } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { DAY, eventsOfRun, HOUR, taskCluster, untilState } from './support.ts';

const MINUTE = 60_000;
const OLD = defineTask('export', { input: z.enum(['csv']), attempts: 1 });
const NEW = defineTask('export', { input: z.enum(['csv', 'pdf']), attempts: 1 });

/** Notes the input of each of three calls. */
function replayedTwice(seen: unknown[]) {
  return async (input, step) => {
    seen.push(input);
    await step.sleep('first', DAY);
    await step.sleep('second', DAY);
  };
}

test('runs with a new value of an enum succeed beside a worker of the old release', async () => {
  await using kit = await taskCluster();
  const refused = new Set<string>();
  const handled: string[] = [];
  const stopOld = kit.work(OLD, () => 'old', { onFailure: (_, { id }) => refused.add(id) });
  const task = kit.client.task(NEW);
  const runs = await Promise.all(Array.from({ length: 40 }, () => task.start('pdf')));
  await until('the old worker has refused every run', () => refused.size === 40);
  kit.work(NEW, (format, { id, attempt }) => handled.push(id) && `${format} ${attempt}`);
  await kit.cluster.advanceTime(MINUTE);
  await stopOld();
  await kit.cluster.advanceTime(MINUTE);
  assert.deepEqual(await Promise.all(runs.map((run) => run.result())), new Array(40).fill('pdf 1'));
  assert.equal(handled.length, 40);
  const { attempts, errors } = await runs[0].info();
  assert.deepEqual(
    [attempts, errors.map(({ message }) => message)],
    [1, ['input: Invalid input: expected "csv"; the run waits up to an hour for a worker whose schema accepts it']],
  );
});

test('a validated input fails an hour after its first refusal, and retry() gives it another hour', async () => {
  await using kit = await taskCluster();
  const run = await kit.client.task(NEW).start('pdf');
  await kit.cluster.advanceTime(DAY);
  const stopOld = kit.work(OLD, () => 'old');
  for (const _ of ['start', 'retry']) {
    await untilState(run, 'waiting');
    await kit.cluster.advanceTime(55 * MINUTE);
    const { state, attempts } = await run.info();
    assert.deepEqual([state, attempts], ['waiting', 0]);
    await kit.cluster.advanceTime(15 * MINUTE);
    assert.equal((await run.info()).state, 'failed');
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /input: / });
    await run.retry();
  }
  await stopOld();
  kit.work(NEW, (format) => format);
  await kit.cluster.advanceTime(MINUTE);
  assert.equal(await run.result(), 'pdf');
});

test('an input that nobody has validated fails at once', async () => {
  await using kit = await taskCluster();
  kit.work(OLD, () => 'old');
  const run = await kit.client.task(defineTask('export')).start('pdf');
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /input: / });
  assert.deepEqual(await eventsOfRun(kit, 'export', run.id, 'wait'), []);
});

test("a draft's and a child's input wait for a worker of their release too", async () => {
  await using kit = await taskCluster();
  const refused = new Set<string>();
  const stopOld = kit.work(OLD, () => 'old', { onFailure: (_, { id }) => refused.add(id) });
  const parent = await kit.serve('report', (_, step) => step.call('export', NEW, 'pdf')).start(null);
  const { id } = await kit.client.append([kit.client.task(NEW).draft('pdf')]);
  await until('the old worker has refused both', () => refused.size === 2);
  await stopOld();
  kit.work(NEW, (format) => format);
  await kit.cluster.advanceTime(MINUTE);
  assert.deepEqual([await parent.result(), await kit.client.task(NEW).get(id).result()], ['pdf', 'pdf']);
});

test('a sleeping run keeps its input if a release adds a required field', async () => {
  await using kit = await taskCluster();
  const fields = { at: z.coerce.date(), euros: z.number().transform((euros) => euros * 100) };
  const before = defineTask('bill', { input: z.object(fields) });
  const after = defineTask('bill', { input: z.object({ ...fields, currency: z.string() }) });
  const seen: unknown[] = [];
  const stop = kit.work(before, replayedTwice(seen));
  const { id } = await kit.client.task(before).start({ at: new Date(0), euros: 2 });
  const run = kit.client.task(after).get(id);
  await untilState(run, 'waiting');
  await stop();
  kit.work(after, replayedTwice(seen));
  await kit.cluster.advanceTime(3 * DAY);
  await run.result();
  assert.deepEqual([...seen, (await run.info()).input], new Array(4).fill({ at: new Date(0), euros: 200 }));
});

test('an input that must be in the future stays valid while its run sleeps, backs off or is retried', async () => {
  await using kit = await taskCluster();
  const input = z.object({ at: z.iso.datetime().refine((at) => Date.parse(at) > kit.cluster.now()), how: z.string() });
  const sent: string[] = [];
  let isFixed = false;
  const handler = async ({ at, how }, step) => {
    if (how === 'sleep') await step.sleep('until', Date.parse(at) - kit.cluster.now() + 1000);
    if (how === 'backoff' && step.attempt === 1) throw new Error('busy');
    if (how === 'retry' && !isFixed) throw new Error('broken');
    await step.run('remind', () => void sent.push(`${how} ${at}`));
  };
  const task = kit.serve('remind', handler, { input, attempts: 2, backoffMs: 4 * HOUR });
  const at = new Date(kit.cluster.now() + HOUR).toISOString();
  const runs = await Promise.all(['sleep', 'backoff', 'retry'].map((how) => task.start({ at, how })));
  await kit.cluster.advanceTime(DAY);
  isFixed = true;
  await runs[2].retry();
  await kit.cluster.advanceTime(DAY);
  await Promise.all(runs.map((run) => run.result()));
  assert.deepEqual(sent.toSorted(), [`backoff ${at}`, `retry ${at}`, `sleep ${at}`]);
});

test('an input that its run has accepted stays valid for a restart', async () => {
  await using kit = await taskCluster();
  const input = z.number().refine((atMs) => atMs > kit.cluster.now());
  const task = kit.serve('remind', (atMs, step) => step.waitFor('go').then(() => atMs), { input });
  const atMs = kit.cluster.now() + HOUR;
  const run = await task.start(atMs);
  await untilState(run, 'waiting');
  await run.cancel();
  await kit.cluster.advanceTime(DAY);
  await run.retry({ restart: true });
  await run.send('go', true);
  await kit.cluster.advanceTime(DAY);
  assert.equal(await run.result(), atMs);
});

test('a transform is applied once to an input and to an output', async () => {
  await using kit = await taskCluster();
  const withFee = (cents) => [...cents, 499];
  const cases = {
    zod: [z.array(z.int()).transform(withFee), [1000], [1000, 499]],
    valibot: [v.pipe(v.array(v.number()), v.transform(withFee)), [1000], [1000, 499]],
    field: [z.object({ cents: z.array(z.int()).transform(withFee) }), { cents: [1000] }, { cents: [1000, 499] }],
    key: [
      z.record(z.string(), z.int()).transform((fees) => ({ ...fees, [`fee${Object.keys(fees).length}`]: 1 })),
      { base: 5 },
      { base: 5, fee1: 1 },
    ],
    number: [z.number().transform((euros) => euros * 100), 2, 200],
    set: [z.array(z.string()).transform((roles) => new Set(roles)), ['admin'], new Set(['admin'])],
  };
  for (const [name, [schema, given, expected]] of Object.entries(cases)) {
    const seen: unknown[] = [];
    const child = defineTask(name, { input: schema, output: schema });
    kit.work(child, (input, step) => replayedTwice(seen)(input, step).then(() => given));
    const run = await kit.client.task(child).start(given);
    const parent = await kit.serve(`${name}-parent`, (_, step) => step.call('child', child, given)).start(null);
    await kit.cluster.advanceTime(3 * DAY);
    const [result, { input, output }] = [await run.result(), await run.info()];
    assert.deepEqual([...seen, result, input, output, await parent.result()], new Array(10).fill(expected), name);
  }
});

test('a generated default beside a transform is the same in every replay', async () => {
  await using kit = await taskCluster();
  const input = z.object({ key: z.string().default(() => randomUUID()), euros: z.number().transform((x) => x * 100) });
  const seen = [];
  const task = kit.serve('pay', replayedTwice(seen), { input });
  // The second starter has no schema, so the worker generates the key.
  for (const starter of [task, kit.client.task(defineTask('pay'))]) {
    const run = task.get((await starter.start({ euros: 2 })).id);
    await kit.cluster.advanceTime(3 * DAY);
    await run.result();
    const { input: stored } = await run.info();
    assert.match(stored.key, /^[\da-f-]{36}$/);
    assert.deepEqual(seen.splice(0), new Array(3).fill({ key: stored.key, euros: 200 }));
  }
});

test('a default that a release adds is generated once for a sleeping run', async () => {
  await using kit = await taskCluster();
  let keys = 0;
  const before = defineTask('pay', { input: z.object({ euros: z.number() }) });
  const after = defineTask('pay', { input: z.object({ euros: z.number(), key: z.number().default(() => ++keys) }) });
  const seen: unknown[] = [];
  const stop = kit.work(before, replayedTwice(seen));
  const run = await kit.client.task(before).start({ euros: 2 });
  await untilState(run, 'waiting');
  await stop();
  kit.work(after, replayedTwice(seen));
  await kit.cluster.advanceTime(3 * DAY);
  await run.result();
  assert.deepEqual(seen, [{ euros: 2 }, { euros: 2, key: 1 }, { euros: 2, key: 1 }]);
});

test('a transform that gives a new value each time is applied once by the worker', async () => {
  await using kit = await taskCluster();
  const seen: unknown[] = [];
  const input = z.string().transform((name) => `${name}-${randomUUID()}`);
  const task = kit.serve('upload', replayedTwice(seen), { input });
  const run = task.get((await kit.client.task(defineTask('upload')).start('photo')).id);
  await kit.cluster.advanceTime(3 * DAY);
  await run.result();
  assert.deepEqual(seen, new Array(3).fill((await run.info()).input));
  assert.match(seen[0], /^photo-[\da-f-]{36}$/);
});
