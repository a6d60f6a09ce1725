import assert from 'node:assert/strict';
import { test } from 'node:test';
import { finish } from '../../src/base/index.js';
import { jsonScalarAt } from '../../src/wire/json/json-value.js';
import { fc } from '../support/fast-check.js';

function valueAt(text: string, ...path: string[]): unknown {
  const scalar = finish(jsonScalarAt(text, path));
  return scalar === undefined ? undefined : JSON.parse(scalar);
}

/** What JSON.parse finds there. */
function referenceValueAt(text: string, path: readonly string[]): unknown {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return undefined;
  }
  for (const key of path) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, key)) return undefined;
    value = (value as Record<string, unknown>)[key];
  }
  return typeof value === 'object' && value !== null ? undefined : value;
}

const KEYS = ['a', 'b', '0', '1', 'ä"\\', ''];

const json = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom(null, true, false, 0, -1.5e-7, 'a "text" \\ \u0001', ''),
    fc.array(tie('value'), { maxLength: 3 }),
    fc.dictionary(fc.constantFrom(...KEYS), tie('value'), { maxKeys: 4 }),
  ),
}));

test('a value is found where JSON.parse finds it, whatever stands around it', () => {
  const path = fc.array(fc.constantFrom(...KEYS), { minLength: 1, maxLength: 3 });
  fc.assert(
    fc.property(json.value, path, fc.constantFrom(undefined, 1, '\t'), (value, keys, indent) => {
      const text = JSON.stringify(value, undefined, indent);
      assert.deepEqual(valueAt(text, ...keys), referenceValueAt(text, keys));
    }),
    { numRuns: 2000 },
  );
});

test('a text that is no JSON has no value, wherever it is wrong', () => {
  fc.assert(
    fc.property(
      json.value,
      fc.nat(),
      fc.constantFrom('', ',', '{', ']', '"', '\\', 'x', '1', ' ', '\n'),
      (value, at, wrong) => {
        const text = JSON.stringify({ a: value });
        const place = at % text.length;
        const broken = text.slice(0, place) + wrong + text.slice(place + 1);
        assert.deepEqual(valueAt(broken, 'a'), referenceValueAt(broken, ['a']), broken);
      },
    ),
    { numRuns: 5000 },
  );
  for (const text of [
    '',
    ' ',
    '{',
    '{"a":1',
    '{"a":1}}',
    '{"a":1} x',
    '{"a":01}',
    "{'a':1}",
    '{"a":1,}',
    '{"a":"\t"}',
    '[1 2]',
  ])
    assert.equal(valueAt(text, 'a'), undefined, text);
});

test('of a key that comes twice the last counts', () => {
  assert.equal(valueAt('{"a":1,"a":2}', 'a'), 2);
  assert.equal(valueAt('{"a":{"b":1},"a":{"c":2}}', 'a', 'b'), undefined);
});

test('a large text is gone through with interruptions', () => {
  const text = `{"many":[${new Array(200_000).fill('{}').join(',')}],"last":7}`;
  const work = jsonScalarAt(text, ['last']);
  let interruptions = 0;
  let step = work.next();
  for (; step.done !== true; step = work.next()) interruptions++;
  assert.equal(step.value, '7');
  assert.ok(interruptions >= 8, `${interruptions} interruptions in ${text.length} characters`);
});

test('a text nested without end is no JSON', () => {
  assert.equal(valueAt(`{"a":1,"b":${'['.repeat(100_000)}${']'.repeat(100_000)}}`, 'a'), undefined);
});
