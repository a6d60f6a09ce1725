import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { MessageWriter } from '../../src/wire/protobuf/message-writer.js';
import { fc } from '../support/fast-check.js';

type Field = number | string | Uint8Array | Field[];

const NOISE = randomBytes(2 ** 21 + 100);
const near = (...values: number[]): fc.Arbitrary<number> =>
  fc.tuple(fc.constantFrom(...values), fc.integer({ min: -8, max: 8 })).map(([value, delta]) => value + delta);

const { message } = fc.letrec<{ field: Field; message: Field[] }>((tie) => ({
  field: fc.oneof(
    { maxDepth: 4 },
    near(8, 128, 2048, 16_384).map((length) => NOISE.subarray(length, 2 * length)),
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

test('a reused MessageWriter writes the same bytes as the protobuf library', () => {
  const writer = new MessageWriter();
  const check = (fields: Field[]): void => {
    const written = write(writer, fields).finish();
    write(writer, ['the next message']).finish();
    assert.equal(Buffer.compare(written, write(new BinaryWriter(), fields).finish()), 0);
  };
  check([[[NOISE], [], [NOISE, 1]], 'last']);
  fc.assert(fc.property(message, check), { numRuns: 500 });
  assert.ok(writer.capacityBytes < NOISE.byteLength, 'large fields bypass the buffer');
});
