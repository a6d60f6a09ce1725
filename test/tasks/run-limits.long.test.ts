import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskCluster } from './support.ts';

test('a run can wait more than 1,000 times, and its later waits store no more than the earlier ones', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('patient', async (_, step) => {
    for (let n = 0; n < 1100; n++) await step.sleep(String(n), 60_000);
    return 'done';
  });
  const run = await task.start(null);
  await kit.cluster.advanceTime(1110 * 60_000);
  assert.equal(await run.result(), 'done');
  const waits = await Array.fromAsync(kit.client.read({ glob: '/_tasks/patient/*', types: ['wait'] }));
  const largest = Math.max(...waits.slice(500).map(({ data }) => data.length));
  assert.ok(waits.length >= 1100 && largest < 1000, `${waits.length} waits of up to ${largest} bytes`);
});

test('a run that passes 64 MiB fails, and reaches no catch or finally', async () => {
  await using kit = await taskCluster();
  const reached: string[] = [];
  const task = kit.serve('report', async (_, step) => {
    try {
      for (let page = 1; ; page++) await step.run(`page ${page}`, () => 'x'.repeat(990_000));
    } finally {
      reached.push('finally');
    }
  });
  const run = await task.start(null);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /step "page 68" .* 64 MiB .* restart\(\)/ });
  assert.deepEqual([reached, (await run.info()).steps.filter(({ result }) => result).length], [[], 67]);
});

test('a handler that reports progress faster than it can be stored fails its run', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('flood', (count, step) => {
    for (let value = 1; value <= count; value++) void step.progress(value);
  });
  await assert.rejects((await task.start(250_001)).result(), { code: 'RUN_FAILED', message: /await the calls/ });
});
