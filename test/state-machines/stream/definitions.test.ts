import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { type DefinitionTag, mergedDefinitions } from '../../../src/state-machines/stream/index.ts';
import { definitionWith } from '../../support/definitions.ts';

const TAG = {
  name: 'a',
  completeThrough: '',
  pending: false,
  removed: false,
  derivation: '',
  revision: 0,
  addedThrough: '',
};

test("a tag's progress does not depend on the order of concurrent migrations", () => {
  const cases: [winner: Partial<DefinitionTag>, loser: Partial<DefinitionTag>][] = [
    [
      { completeThrough: '7', addedThrough: '5' },
      { completeThrough: '3', pending: true },
    ],
    [{ revision: 1 }, { completeThrough: '9' }],
  ];
  for (const pair of cases) {
    const both = pair.map((tag) => definitionWith({ tags: [{ ...TAG, ...tag }] }));
    for (const order of [both, [...both].reverse()]) assert.deepEqual(mergedDefinitions([], order), [both[0]]);
  }
});

test('neither an earlier release nor a lower version replaces a definition', () => {
  const first = definitionWith({ version: 2, type: 'first', fingerprints: ['1'] });
  const second = definitionWith({ version: 2, type: 'second', fingerprints: ['2'], tags: [TAG] });
  assert.deepEqual(mergedDefinitions([], [first, second, first, definitionWith({})]), [
    { ...second, fingerprints: ['2', '1'] },
  ]);
});

test('definitions cannot exceed their size limit', () => {
  assert.equal(mergedDefinitions([], [definitionWith({ type: 'x'.repeat(LIMITS.definitionsBytes) })]), undefined);
});
