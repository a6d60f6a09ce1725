import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex, term } from '../../src/base/index.ts';
import { compileQuery } from '../../src/event/index.ts';
import { ErasedKeys } from '../../src/stream/append/erased-keys.ts';

test('a leader rules out only the erasures that it has run in this term and still remembers', () => {
  const keys = new ErasedKeys();
  const query = compileQuery({ globs: ['/a'] });
  const affected = (now: number) => [1, 11, 21, 31].filter((read) => keys.mayAffect(term(now), read, query));
  keys.add(term(1), logIndex(10), new Set([1]));
  assert.deepEqual([affected(1), affected(2)], [[1], [1, 11, 21, 31]]);
  keys.add(term(1), logIndex(20), new Set(new Array(LIMITS.erasedKeys).keys()));
  keys.add(term(1), logIndex(30), new Set([1]));
  assert.deepEqual(affected(1), [1, 11, 21]);
});
