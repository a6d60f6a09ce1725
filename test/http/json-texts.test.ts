import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { type JsonSplitter, LineSplitter, ValueSplitter } from '../../src/http/events/json-texts.ts';
import { fc } from '../support/fast-check.ts';

/** Feeds a body to the splitter in chunks of `size` bytes and returns the JSON texts found. */
function textsOf(cutter: JsonSplitter, body: string, size = Number.POSITIVE_INFINITY): string[] {
  const bytes = Buffer.from(body);
  const texts: string[] = [];
  let taken = 0;
  for (let at = 0; at < bytes.length; at += size)
    for (const { text, bytes: length } of cutter.take(bytes.subarray(at, at + size))) {
      texts.push(text);
      taken += length;
    }
  for (const { text } of cutter.end()) texts.push(text);
  assert.ok(taken <= bytes.length, 'more bytes were released than reserved');
  return texts;
}

const refusal = (pattern: RegExp) => (error: unknown) => error instanceof FlotillaError && pattern.test(error.message);

describe('splitting a request body into JSON texts', () => {
  it('splits an array into its elements regardless of chunk boundaries', () => {
    const elements = [{ a: '],["\\"\\\\' }, [1, [2, {}]], 'é\\', 7, {}, { b: { c: ['}'] } }];
    for (const body of [JSON.stringify(elements), ` ${JSON.stringify(elements, undefined, 2)}\r\n `])
      for (const size of [1, 2, 3, 7, 1000])
        assert.deepEqual(
          textsOf(new ValueSplitter(), body, size).map((text) => JSON.parse(text)),
          elements,
        );
  });

  it('a chunk that ends in a backslash does not affect later strings', async () => {
    const text = fc.string({ unit: fc.constantFrom('"', '\\', ',', ']', '\n', 'a') });
    await fc.assert(
      fc.property(fc.array(text), fc.integer({ min: 1, max: 20 }), (elements, size) => {
        const texts = textsOf(new ValueSplitter(), JSON.stringify(elements), size);
        assert.deepEqual(
          texts.map((each) => JSON.parse(each)),
          elements,
        );
      }),
      { numRuns: 1000, examples: [[['abcdef\n', '', 'a'], 9]] },
    );
  });

  it('a single value yields one text, and an empty array yields none', () => {
    assert.deepEqual(textsOf(new ValueSplitter(), ' {"a":[1,2]} ', 2), [' {"a":[1,2]} ']);
    assert.deepEqual(textsOf(new ValueSplitter(), ' [ ] '), []);
  });

  it('invalid JSON is rejected by the splitter or by JSON.parse', () => {
    for (const body of ['[1,]', '[1 2]', '[{"a":1]]', '{} {}', '', ' ', '[,1]', '["a""b"]'])
      assert.throws(() => textsOf(new ValueSplitter(), body, 1).map((text) => JSON.parse(text)), SyntaxError, body);
    assert.throws(() => textsOf(new ValueSplitter(), '[1'), refusal(/unterminated array/));
    assert.throws(() => textsOf(new ValueSplitter(), '[1}'), refusal(/brace/));
    assert.throws(() => textsOf(new ValueSplitter(), '[1] 2'), refusal(/unexpected data after/));
  });

  it('line numbers include blank lines, and consecutive blank lines yield one empty text', () => {
    const cutter = new LineSplitter();
    const found = [
      ...cutter.take(Buffer.from('{}\n\n \r\n {"a')),
      ...cutter.take(Buffer.from('":1}')),
      ...cutter.end(),
    ];
    assert.deepEqual(
      found.map(({ number, text }) => [number, text]),
      [
        [1, '{}'],
        [3, ''],
        [4, '{"a":1}'],
      ],
    );
  });

  it('rejects a text that is too long or is not UTF-8', () => {
    const long = Buffer.alloc(LIMITS.httpEventBytes / 2 + 1, 'x');
    for (const cutter of [new ValueSplitter(), new LineSplitter()]) {
      assert.deepEqual([...cutter.take(long)], []);
      assert.throws(() => [...cutter.take(long)], refusal(/exceeds the HTTP limit of \d+ bytes/));
      const other = cutter instanceof LineSplitter ? new LineSplitter() : new ValueSplitter();
      assert.throws(() => [...other.take(Buffer.from('"\xff"', 'latin1')), ...other.end()], refusal(/UTF-8/));
    }
  });
});
