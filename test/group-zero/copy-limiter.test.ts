import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CopyLimiter } from '../../src/cluster/copy-limiter.ts';

test('a free slot goes to the oldest waiting stream, unless that has stopped asking', () => {
  const limiter = new CopyLimiter();
  const copies = [2, 3, 4, 5, 6].map((id) => ({ id, targets: [3], stalledTargets: [] }));
  const admits = (nowMs, ...ids) => ids.filter((id) => limiter.admits(copies[id - 2], nowMs));
  assert.deepEqual(admits(0, 2, 3, 6, 5, 4), [2, 3]);
  copies[0].targets = [];
  assert.deepEqual(admits(100, 6, 5, 4), [4]);
  copies[1].targets = [];
  assert.deepEqual(admits(200, 6), []);
  assert.deepEqual(admits(1000, 6), [6]);
});
