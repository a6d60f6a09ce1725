import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { conditionsOf } from '../../../src/client/produce/append-options.ts';

test('an invalid condition is named as the caller wrote it', () => {
  const cases: readonly (readonly [options: object, name: string])[] = [
    [{ expectNone: '/a[' }, 'expectNone'],
    [{ expectNone: ['/a', '/b['] }, 'expectNone[1]'],
    [{ expectNone: [{ tags: 'a' }, '/b['] }, 'expectNone[1]'],
    [{ expectNone: { glob: '/a[' } }, 'expectNone.glob'],
    [{ expectNone: { globs: ['/a', '/b['] } }, 'expectNone.globs[1]'],
    [{ expectNone: ['/a', { tags: ['a', ''] }] }, 'expectNone[1].tags[1]'],
    [{ expectNone: [{ tags: '' }] }, 'expectNone[0].tags'],
    [{ expectNone: [{ types: [''] }] }, 'expectNone[0].types[0]'],
    [{ expectNone: [...new Array(20).fill('/a'), '/['] }, 'expectNone[20]'],
    [{ expectNone: [...new Array(70).fill({ tags: 'a' }), { glob: '/[' }] }, 'expectNone[70].glob'],
    [{ expectLast: new Array(LIMITS.appendConditions + 1).fill({ namespace: '/a', id: null }) }, 'expectLast'],
  ];
  for (const [options, name] of cases)
    assert.throws(
      () => conditionsOf(options),
      ({ message }: Error) => message.startsWith(`${name}: `),
      name,
    );
});
