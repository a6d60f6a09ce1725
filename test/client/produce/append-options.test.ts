import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { type AppendOptions, termsOf } from '../../../src/client/produce/append-options.ts';

const empty = { namespace: '/a', id: null };

const INVALID: readonly (readonly [AppendOptions, prefix: string])[] = [
  [{ expectNone: '/a**' }, 'expectNone: '],
  [{ expectNone: ['/a', '/a**'] }, 'expectNone[1]: '],
  [{ expectNone: [{ tags: ['a'] }, '/a', '/a**'] }, 'expectNone[2]: '],
  [{ expectNone: { glob: '/a**' } }, 'expectNone.glob: '],
  [{ expectNone: [{ glob: ['/a', '/a**'] }] }, 'expectNone[0].glob[1]: '],
  [{ expectNone: { subtree: '/a/' } }, 'expectNone.subtree: '],
  [{ expectNone: { tags: ['a', ''] } }, 'expectNone.tags[1]: '],
  [{ expectNone: ['/a', { types: [''] }] }, 'expectNone[1].types[0]: '],
  [{ expectNone: new Array(1025).fill('/a') }, 'expectNone: 1025 items'],
  [{ expectNone: new Array(1025).fill({ tags: ['a'] }) }, 'expectNone: 1025 items'],
  [{ expectNone: '/a', after: 'x' }, 'after: '],
  [{ expectNone: '/a', expectLast: { namespace: `/${'*'.repeat(1000)}`, id: null } }, 'expectLast.namespace: '],
  [{ expectLast: new Array(LIMITS.appendConditions + 1).fill(empty) }, 'expectLast: 513 conditions'],
];

for (const [options, prefix] of INVALID)
  test(`an invalid append option is reported as "${prefix}"`, () => {
    assert.throws(
      () => termsOf(options),
      (error) =>
        error instanceof FlotillaError && error.code === 'INVALID_ARGUMENT' && error.message.startsWith(prefix),
    );
  });
