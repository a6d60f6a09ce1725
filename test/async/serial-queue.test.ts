import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { SerialQueue } from '../../src/async/index.ts';

test('runs tasks one at a time, and reports a failure only to its caller', async () => {
  const queue = new SerialQueue();
  const steps: string[] = [];
  const failing = queue.run(async () => {
    await nextTurn();
    steps.push('first');
    throw new Error('failed');
  });
  const afterFirst = queue.settled;
  const second = queue.run(() => steps.push('second'));
  await assert.rejects(failing, /failed/);
  await afterFirst;
  assert.equal(await second, 2);
  assert.deepEqual(steps, ['first', 'second']);
});
