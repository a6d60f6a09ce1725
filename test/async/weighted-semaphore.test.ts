import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { WeightedSemaphore } from '../../src/async/index.ts';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';

const allowance = (amount: number): WeightedSemaphore =>
  new WeightedSemaphore({ amount, refusal: 'the semaphore is exhausted' });

/** Appends `name` to `order` when the request is granted, or `name` and the error code if it is rejected. */
function noting(order: string[], name: string, taken: Promise<void> | undefined): void {
  if (taken === undefined) order.push(name);
  else
    void taken.then(
      () => order.push(name),
      (error: unknown) => order.push(`${name}: ${error instanceof FlotillaError ? error.code : error}`),
    );
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('grants available capacity immediately, and serves waiters in FIFO order', async () => {
  const shared = allowance(10);
  const order: string[] = [];
  noting(order, 'first', shared.take(10));
  noting(order, 'second', shared.take(1));
  noting(order, 'third', shared.take(5));
  await settled();
  assert.deepEqual(order, ['first']);
  shared.release(1);
  await settled();
  assert.deepEqual(order, ['first', 'second']);
  shared.release(10);
  await settled();
  noting(order, 'fourth', shared.take(1));
  assert.deepEqual(order, ['first', 'second', 'third', 'fourth']);
});

test('a new request never overtakes waiters, however small it is', async () => {
  const shared = allowance(1);
  const order: string[] = [];
  noting(order, 'first', shared.take(4));
  noting(order, 'second', shared.take(1));
  shared.release(1);
  noting(order, 'third', shared.take(0));
  await settled();
  assert.deepEqual(order, ['first'], 'three units are still outstanding');
  shared.release(3);
  await settled();
  assert.deepEqual(order, ['first', 'second']);
  shared.release(1);
  await settled();
  assert.deepEqual(order, ['first', 'second', 'third']);
});

test('rejects and removes waiters that time out or are aborted', async (context: TestContext) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const stopped = context.mock.method(globalThis, 'clearTimeout').mock;
  const shared = allowance(1);
  const order: string[] = [];
  const gone = new AbortController();
  noting(order, 'holder', shared.take(1));
  noting(order, 'gone', shared.take(1, gone.signal));
  noting(order, 'patient', shared.take(1));
  gone.abort();
  await settled();
  assert.deepEqual(order, ['holder', 'gone: CANCELLED']);
  assert.equal(stopped.callCount(), 1, 'its timer was cleared');
  context.mock.timers.tick(LIMITS.readWaitMs);
  await settled();
  assert.deepEqual(order.slice(2), ['patient: TOO_MANY_REQUESTS']);
  shared.release(1);
  noting(order, 'next', shared.take(1));
  assert.deepEqual(order.slice(3), ['next'], 'removed waiters got nothing');
  noting(order, 'too late', shared.take(1, gone.signal));
  await settled();
  assert.deepEqual(order.slice(4), ['too late: CANCELLED']);
});
