import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemLoop } from '../../src/async/index.ts';

test('a timer can wait longer than one of Node.js, and can be cancelled at any time', ({ mock }) => {
  mock.timers.enable({ apis: ['setTimeout'] });
  const fired: string[] = [];
  const [, second] = ['kept', 'cancelled'].map((name) => systemLoop.after(2 ** 31 + 9, () => fired.push(name)));
  mock.timers.tick(2 ** 31 - 1);
  mock.timers.tick(9);
  assert.deepEqual(fired, []);
  second?.cancel();
  mock.timers.tick(1);
  assert.deepEqual(fired, ['kept']);
});
