import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteSink, ByteSource } from '../../src/base/index.ts';
import { fc } from '../support/fast-check.ts';

test('values round-trip, and varints use the minimum number of bytes', async () => {
  const bits = fc.integer({ min: 0, max: 53 });
  const number = fc.tuple(bits, fc.maxSafeNat()).map(([width, value]) => Math.floor(value / 2 ** width));
  await fc.assert(
    fc.property(fc.array(fc.tuple(number, fc.nat(2 ** 32 - 1), fc.uint8Array())), (items) => {
      const sink = new ByteSink(1);
      for (const [varint, word, content] of items) {
        const before = sink.bytes.byteLength;
        sink.varint(varint);
        assert.equal(sink.bytes.byteLength - before, Math.max(1, Math.ceil(varint.toString(2).length / 7)));
        sink.uint32(word);
        sink.prefixed(content);
      }
      const source = new ByteSource(sink.bytes);
      for (const [varint, word, content] of items) {
        assert.equal(source.varint(), varint);
        assert.equal(source.uint32(), word);
        assert.deepEqual(source.prefixed(), content);
      }
      assert.ok(source.atEnd);
    }),
  );
});

test('throws on reading past the end and on writing a negative varint', () => {
  const sink = new ByteSink();
  sink.varint(300);
  assert.throws(() => new ByteSource(sink.bytes.subarray(0, 1)).varint(), /past the end/);
  assert.throws(() => new ByteSource(sink.bytes).uint32(), /past the end/);
  assert.throws(() => sink.varint(-1), /outside the range/);
});

test('a range is replaced by shorter or longer content', async () => {
  const sinkOf = (content: Uint8Array): ByteSink => {
    const sink = new ByteSink(1);
    sink.append(content, 0, content.length);
    return sink;
  };
  const bytes = fc.uint8Array();
  await fc.assert(
    fc.property(bytes, bytes, bytes, bytes, (before, old, after, next) => {
      const sink = sinkOf(Buffer.concat([before, old, after]));
      sink.replace(before.length, before.length + old.length, sinkOf(next));
      assert.deepEqual([...sink.bytes], [...before, ...next, ...after]);
    }),
  );
});
