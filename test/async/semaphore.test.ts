import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Semaphore } from '../../src/async/index.ts';

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('limits concurrency and starts waiting actions in order, even after one fails', async () => {
  const semaphore = new Semaphore(2);
  const begun: number[] = [];
  const ends: ((error?: Error) => void)[] = [];
  const runs = Array.from({ length: 5 }, (_, at) =>
    semaphore.run(() => {
      begun.push(at);
      return new Promise<number>((resolve, reject) => ends.push((error) => (error ? reject(error) : resolve(at))));
    }),
  );
  await settled();
  assert.deepEqual(begun, [0, 1]);
  ends[1]?.(new Error('the disk is gone'));
  await assert.rejects(runs[1] ?? Promise.resolve(), /the disk is gone/);
  await settled();
  assert.deepEqual(begun, [0, 1, 2]);
  for (const at of [0, 2, 3, 4]) {
    ends[at]?.();
    assert.equal(await runs[at], at);
    await settled();
  }
  assert.deepEqual(begun, [0, 1, 2, 3, 4]);
  await Promise.all([semaphore.run(async () => begun.push(5)), semaphore.run(async () => begun.push(6))]);
  assert.equal(begun.length, 7);
});
