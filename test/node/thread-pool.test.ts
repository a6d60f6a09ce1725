import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { LIMITS } from '../../src/base/index.ts';
import type { ScanTask } from '../../src/codecs/index.ts';
import type { BatchTask } from '../../src/grpc/decode-batch.ts';
import { ThreadPool, type ThreadPoolOptions } from '../../src/node/threads/thread-pool.ts';
import { createMetrics } from '../../src/telemetry/index.ts';
import { until } from '../support/until.ts';

type Action = 'wait' | 'crash' | 'exhaust';

function setUp(context: TestContext, options: Partial<ThreadPoolOptions> = {}) {
  const metrics = createMetrics();
  const failures: unknown[] = [];
  const worker = new URL('./scripted-worker.mjs', import.meta.url);
  const pool = new ThreadPool({ size: 1, metrics, worker, onFailure: (error) => failures.push(error), ...options });
  context.after(() => pool.close().then(metrics.close));
  const shared = new Int32Array(new SharedArrayBuffer(8)).fill(1, 1);
  // The real decoder rejects these bytes, which shows that the main thread ran it.
  const request = { compression: 'gzip', bytes: Uint8Array.of(1, 2, 3), shared };
  return {
    pool,
    failures,
    scan: (action?: Action) => pool.scan({ input: new Uint8Array(1), shared, action } as unknown as ScanTask),
    decode: (action?: Action) =>
      pool.decode({ request: { action, ...request }, limits: { messageBytesMax: 100 } } as unknown as BatchTask),
    openGate: () => Atomics.notify(shared.fill(1, 0, 1), 0),
  };
}

test('threads start after repeated demand, exit when idle, and start again', async (context) => {
  const { pool } = setUp(context, { size: 2, idleMs: 100 });
  assert.deepEqual([pool.requestScan(), pool.running], [false, 0]);
  for (let round = 0; round < 2; round++) {
    await until('a thread is ready', () => pool.requestScan(), { everyMs: 2 });
    assert.equal(pool.running, 1);
    await until('the thread has exited', () => pool.running === 0);
    assert.equal(pool.requestScan(), false);
  }
});

test('an idle thread does not keep the process alive', async (context) => {
  const ports = (): number => process.getActiveResourcesInfo().filter((name) => /MessagePort|Worker/.test(name)).length;
  const before = ports();
  const { pool, scan } = setUp(context);
  await scan();
  assert.equal(pool.running, 1);
  assert.ok(ports() <= before);
});

test('a pool of size 0 runs everything on the calling thread', async (context) => {
  const { pool, scan, decode } = setUp(context, { size: 0 });
  for (let step = 0; step < 2 * LIMITS.threadStartSteps; step++) assert.equal(pool.requestScan(), false);
  assert.equal(await scan(), undefined);
  assert.equal((await decode()).refusal?.code, 'INVALID_ARGUMENT');
  assert.equal(pool.running, 0);
});

test('the scan queue is bounded, and batches take priority over scans', async (context) => {
  const { pool, scan, decode, openGate } = setUp(context);
  await scan();
  const order: string[] = [];
  const tasks = Array.from({ length: LIMITS.scansPerThread }, () => scan('wait').then(() => order.push('scan')));
  assert.deepEqual([pool.requestScan(), await scan()], [false, undefined]);
  tasks.push(decode().then(() => order.push('batch')));
  await nextTurn();
  openGate();
  await Promise.all(tasks);
  assert.equal(order.indexOf('batch'), 1);
});

test('a crash returns running and queued scans to their readers', async (context) => {
  const { pool, scan, failures } = setUp(context);
  assert.deepEqual(await Promise.all([scan('crash'), scan(), scan()]), [undefined, undefined, undefined]);
  assert.deepEqual([failures.map(String), pool.requestScan()], [['Error: crashed'], false]);
  assert.deepEqual(await scan(), { isComplete: true });
});

test('a batch is decoded on a new thread after a crash', async (context) => {
  const { decode, failures } = setUp(context);
  for (const { taken } of await Promise.all([decode('crash'), decode()]))
    assert.deepEqual(taken?.body, Uint8Array.of(1, 2, 3));
  assert.equal(failures.length, 1);
});

test('a batch is decoded on the main thread if no thread can start', async (context) => {
  const { decode, failures } = setUp(context, { worker: new URL('./missing.mjs', import.meta.url) });
  assert.equal((await decode()).refusal?.code, 'INVALID_ARGUMENT');
  assert.equal(failures.length, 2);
});

test('a batch that exhausts the heap is rejected, and the next one is decoded', async (context) => {
  const { decode } = setUp(context);
  const [, next] = await Promise.all([assert.rejects(decode('exhaust'), { code: 'MESSAGE_TOO_LARGE' }), decode()]);
  assert.equal(next.taken?.body.byteLength, 3);
});

test('closing stops the threads and rejects pending batches', async (context) => {
  const { pool, scan, decode, failures } = setUp(context);
  await scan();
  const rejections = [decode('wait'), decode()].map((batch) => assert.rejects(batch, { code: 'SHUTTING_DOWN' }));
  await nextTurn();
  await Promise.all([pool.close(), ...rejections]);
  assert.deepEqual([await scan(), pool.running, failures], [undefined, 0, []]);
});
