import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CoalescedTask } from '../../src/async/index.ts';

test('runs once for many requests, and again if it is scheduled while running', () => {
  const due: (() => void)[] = [];
  let runs = 0;
  const run = (): void => {
    if (++runs === 1) task.schedule();
  };
  const task = new CoalescedTask(run, { soon: (callback) => due.push(callback) });
  task.schedule();
  task.schedule();
  assert.deepEqual([runs, due.length, task.isScheduled], [0, 1, true]);
  due.shift()?.();
  assert.deepEqual([runs, due.length, task.isScheduled], [1, 1, true]);
  due.shift()?.();
  assert.deepEqual([runs, due.length, task.isScheduled], [2, 0, false]);
});
