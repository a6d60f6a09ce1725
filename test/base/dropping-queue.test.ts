import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DroppingQueue } from '../../src/base/index.ts';

test('drops and returns the oldest items on overflow', () => {
  const queue = new DroppingQueue<string>(10);
  assert.deepEqual(
    ['a', 'b', 'c', 'd'].map((item) => queue.push(item, 4)),
    [[], [], ['a'], ['b']],
  );
  assert.deepEqual(queue.push('e', 6), ['c']);
  assert.deepEqual(queue.drain(), ['d', 'e']);
  assert.equal(queue.isEmpty, true);
  assert.deepEqual(queue.push('f', 10), [], 'drained items no longer count');
});

test('keeps the newest item even if it exceeds the capacity', () => {
  const queue = new DroppingQueue<string>(10);
  queue.push('a', 1);
  assert.deepEqual(queue.push('large', 100), ['a']);
  assert.deepEqual(queue.push('b', 1), ['large']);
  assert.deepEqual(queue.drain(), ['b']);
});
