import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodePlainData, encodePlainData } from '../../src/codecs/index.ts';
import { fc } from '../support/fast-check.ts';

const roundTrip = (value: unknown): unknown => decodePlainData(encodePlainData(value));
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

test('the tagged encoding has fixed bytes', () => {
  const value = { a: [1, null, undefined, true], b: new Map([[2n, new Set(['x'])]]), c: Buffer.of(7), d: new Date(3) };
  const expected = '9901 a161 950001c09102c3 a162 9303 9205a132 9204a178 a163 c40107 a164 920603';
  assert.equal(hex(encodePlainData(value)), expected.replaceAll(' ', ''));
});

test('the tagged encoding preserves any plain data', async () => {
  const anything = fc.anything({ withBigInt: true, withMap: true, withSet: true, stringUnit: 'binary' });
  await fc.assert(
    fc.property(anything, (value) => {
      // MessagePack integers have no negative zero.
      fc.pre(!/-0\b/.test(fc.stringify(value)));
      assert.deepEqual(roundTrip({ value }), { value: structuredClone(value) });
    }),
  );
});

test('the tagged encoding preserves unusual property names, strings and numbers', () => {
  const names = JSON.parse('{"__proto__":{"a":1},"constructor":"x","toJSON":"y","hasOwnProperty":"z"}');
  const strings = ['\uFEFFa', '\uFEFF'.repeat(300), 'a\uD83D', '\uDE00'.repeat(300), '😀'];
  const numbers = [Number.POSITIVE_INFINITY, Number.NaN, Number.MAX_SAFE_INTEGER, -1, 0.1, -(2n ** 70n)];
  assert.deepEqual(roundTrip({ names, strings, numbers }), { names, strings, numbers });
});

test('the tagged encoding refuses values that it would alter', () => {
  for (const value of [() => 1, Symbol('x'), new Error('x'), /x/, new Float64Array(1), Promise.resolve()])
    assert.throws(() => encodePlainData({ value }), /is not plain data/);
});

test('malformed messages are rejected as invalid arguments', () => {
  for (const bytes of ['', '90', '9163', '9201a161', '93010101', '81a16101', '920501', '9200', '0101', 'ff0f7f'])
    assert.throws(() => decodePlainData(Buffer.from(bytes, 'hex')), { code: 'INVALID_ARGUMENT' }, bytes);
});
