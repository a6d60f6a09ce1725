import assert from 'node:assert/strict';
import { test } from 'node:test';
import { finish } from '../../src/base/index.ts';
import { jsonScalarAt } from '../../src/codecs/json/json-value.ts';
import { fc } from '../support/fast-check.ts';

function valueAt(text: string, ...path: string[]): unknown {
  const scalar = finish(jsonScalarAt(text, path));
  return scalar === undefined ? undefined : JSON.parse(scalar);
}

/** Reference implementation that uses JSON.parse. */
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

test('finds the same value as JSON.parse, regardless of the surrounding JSON', async () => {
  const path = fc.array(fc.constantFrom(...KEYS), { minLength: 1, maxLength: 3 });
  await fc.assert(
    fc.property(json.value, path, fc.constantFrom(undefined, 1, '\t'), (value, keys, indent) => {
      const text = JSON.stringify(value, undefined, indent);
      assert.deepEqual(valueAt(text, ...keys), referenceValueAt(text, keys));
    }),
    { numRuns: 2000 },
  );
});

test('returns undefined for invalid JSON, wherever the syntax error is', async () => {
  await fc.assert(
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

test('the last value wins for a duplicate key', () => {
  assert.equal(valueAt('{"a":1,"a":2}', 'a'), 2);
  assert.equal(valueAt('{"a":{"b":1},"a":{"c":2}}', 'a', 'b'), undefined);
});

test('yields periodically while scanning a large text', () => {
  const text = `{"many":[${new Array(200_000).fill('{}').join(',')}],"last":7}`;
  const work = jsonScalarAt(text, ['last']);
  let interruptions = 0;
  let step = work.next();
  for (; step.done !== true; step = work.next()) interruptions++;
  assert.equal(step.value, '7');
  assert.ok(interruptions >= 8, `${interruptions} yield points in ${text.length} characters`);
});

test('treats excessively nested JSON as invalid', () => {
  assert.equal(valueAt(`{"a":1,"b":${'['.repeat(100_000)}${']'.repeat(100_000)}}`, 'a'), undefined);
});
