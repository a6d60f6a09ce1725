import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatHex, formatJson, paginate, type Token } from '../../web/events/payload-format.ts';
import { fc } from '../support/fast-check.ts';

const textOf = (tokens: Iterable<Token>): string => [...tokens].map(({ text }) => text).join('');

test('JSON is indented the same way as by JSON.stringify', async () => {
  await fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 5 }), fc.constantFrom('', '\t'), (value, indent) => {
      assert.equal(textOf(formatJson(JSON.stringify(value, null, indent))), JSON.stringify(value, null, 2));
    }),
  );
});

test('formatting keeps large numbers, key order and repeated keys', () => {
  assert.equal(
    textOf(formatJson('{"2":1.10,"1":9007199254740993,"1":[ ]}')),
    '{\n  "2": 1.10,\n  "1": 9007199254740993,\n  "1": []\n}',
  );
});

test('a hex dump shows offsets and printable characters', () => {
  assert.match(
    textOf(formatHex(Buffer.from('0123456789abcdef\0A'))),
    /^000000 {2}30 31 .* 0123456789abcdef\n000010 {2}00 41 +\.A\n$/,
  );
});

test('pagination limits the page size, loses no text and splits no character', async () => {
  await fc.assert(
    fc.property(
      fc.jsonValue({ stringUnit: fc.constantFrom('a', '"', '😀'), maxDepth: 3 }),
      fc.integer({ min: 2, max: 30 }),
      (value, length) => {
        const tokens = [...formatJson(JSON.stringify(value))];
        const parts = [...paginate(tokens, length)].map(textOf);
        assert.equal(parts.join(''), textOf(tokens));
        for (const part of parts) assert.ok(part.length <= 5 * length && !/\p{Surrogate}/u.test(part), part);
      },
    ),
  );
});
