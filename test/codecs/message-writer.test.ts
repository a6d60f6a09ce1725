import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { MessageReader } from '../../src/codecs/protobuf/message-reader.ts';
import { MessageWriter } from '../../src/codecs/protobuf/message-writer.ts';
import { fc } from '../support/fast-check.ts';

type Field = number | string | Uint8Array | Field[];

const NOISE = randomBytes(2 ** 21 + 100);
const near = (...values: number[]): fc.Arbitrary<number> =>
  fc.tuple(fc.constantFrom(...values), fc.integer({ min: -8, max: 8 })).map(([value, delta]) => value + delta);

const { message } = fc.letrec<{ field: Field; message: Field[] }>((tie) => ({
  field: fc.oneof(
    { maxDepth: 4 },
    near(8, 128, 8192, 16_384).map((length) => NOISE.subarray(length, 2 * length)),
    near(8, 2 ** 31, 2 ** 32, 2 ** 52),
    fc.string({ unit: 'grapheme' }),
    tie('message'),
  ),
  message: fc.array(tie('field'), { maxLength: 5 }),
}));

function write(writer: BinaryWriter, fields: readonly Field[]): BinaryWriter {
  for (const field of fields) {
    if (typeof field === 'number') writer.uint32(8).uint64(field);
    else if (typeof field === 'string') writer.uint32(18).string(field);
    else if (Array.isArray(field)) write(writer.uint32(26).fork(), field).join();
    else writer.uint32(34).bytes(field);
  }
  return writer;
}

test('a reused MessageWriter writes the same bytes as the protobuf library', async () => {
  const writer = new MessageWriter();
  const check = (fields: Field[]): void => {
    const written = write(writer, fields).finish();
    write(writer, ['the next message']).finish();
    assert.equal(Buffer.compare(written, write(new BinaryWriter(), fields).finish()), 0);
  };
  check([[[NOISE], [], [NOISE, 1]], 'last']);
  await fc.assert(fc.property(message, check), { numRuns: 500 });
  assert.ok(writer.capacityBytes < NOISE.byteLength, 'large fields bypass the buffer');
});

test('text is read as by the protobuf library, and refused if it is truncated or not UTF-8', async () => {
  const text = fc.oneof(fc.string({ maxLength: 140, size: 'max' }), fc.string({ unit: 'grapheme' }));
  const check = (first: string, second: string): void => {
    const reader = new MessageReader(new BinaryWriter().string(first).string(second).finish(), false);
    assert.deepEqual([reader.string(), reader.string(), reader.pos], [first, second, reader.len]);
  };
  await fc.assert(fc.property(text, text, check), { numRuns: 500 });
  assert.throws(() => new MessageReader(Uint8Array.of(2, 0x61), false).string(), /premature EOF/);
  assert.throws(() => new MessageReader(Uint8Array.of(2, 0x61, 0xff), false).string(), TypeError);
});

test('64-bit integers of every width are written and read as by the protobuf library', () => {
  for (let bits = 0; bits <= 53; bits++) {
    for (const value of [2 ** bits - 1, 2 ** bits, Math.floor(2 ** bits / 3)].filter(Number.isSafeInteger)) {
      const encode = (writer: BinaryWriter) => [...writer.uint64(value).int64(value).int64(-value).finish()];
      assert.deepEqual(encode(new MessageWriter()), encode(new BinaryWriter()));
      const reader = new MessageReader(Uint8Array.from(encode(new BinaryWriter())), false);
      assert.deepEqual(
        [reader.uint64(), reader.int64(), reader.int64()].map(String),
        [value, value, -value].map(String),
      );
    }
  }
  for (const text of ['0', '300', '9007199254740991', '9007199254740993', '18446744073709551615'])
    assert.equal(String(new MessageReader(new MessageWriter().uint64(text).finish(), false).uint64()), text);
  assert.throws(() => new MessageReader(Uint8Array.of(0x80), false).uint64(), /premature EOF/);
});
