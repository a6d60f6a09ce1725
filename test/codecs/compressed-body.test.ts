import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import * as fc from 'fast-check';
import { pack, unpack } from 'msgpackr';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { compressBlock } from '../../src/codecs/batch/block-codec.ts';
import { BLOCK_BYTES } from '../../src/codecs/batch/data-blocks.ts';
import {
  checkPackedBody,
  compressBody,
  eventsOf,
  namespacesIn,
  openBody,
  type PackedBody,
  packBody,
} from '../../src/codecs/index.ts';
import { isCompressed, plainChecksumOf, plainLengthOf, savedBytesIn } from '../../src/event/index.ts';
import { anyNewEvent, storedBatch } from './event-arbitrary.ts';

const bodyOf = (...data: Uint8Array[]): PackedBody => packBody(data.map((each) => ({ namespace: '/a', data: each })));
const text = (length: number, seed = 0): Buffer => Buffer.alloc(length, `event ${seed} of the test, `);
const check = (packed: PackedBody): void => checkPackedBody(packed, LIMITS);

/** The check decompresses the whole body, and compares the result with the checksum that it declares. */
function assertHolds(compressed: PackedBody, plain: PackedBody): void {
  check(compressed);
  assert.equal(plainChecksumOf(compressed.body, compressed.checksum), plain.checksum);
  assert.deepEqual(eventsOf(storedBatch(compressed)), eventsOf(storedBatch(plain)));
}

/** Two events that fill one block each. */
const PLAIN = bodyOf(text(BLOCK_BYTES, 1), text(BLOCK_BYTES, 2));
const FIRST = compressBlock(text(BLOCK_BYTES, 1));
const SECOND = compressBlock(text(BLOCK_BYTES, 2));

/** The compressed form of PLAIN with other columns, and a valid outer checksum. */
function withColumns(columns: Record<number, unknown>): PackedBody {
  const body = Buffer.from(pack(Object.assign(unpack(compressBody(PLAIN).body), columns)));
  return { body, count: 2, checksum: crc32(body) };
}

function withBlocks(...blocks: Uint8Array[]): PackedBody {
  const lengths = Buffer.from(Uint16Array.from(blocks, ({ length }) => length).buffer);
  return withColumns({ 5: Buffer.concat([lengths, ...blocks]) });
}

test('compression preserves every event and the exact plain body', async () => {
  const edges = fc.constantFrom(0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 3 * BLOCK_BYTES);
  const sized = fc.tuple(anyNewEvent, fc.oneof(edges, fc.nat(3000)), fc.constantFrom(undefined, 50));
  const property = fc.property(fc.array(sized, { maxLength: 12 }), (rows) => {
    const events = rows.map(([event, length, delayMs], at) => ({ ...event, data: text(length, at), delayMs }));
    const plain = packBody([...events, { namespace: '/last', data: text(2 * BLOCK_BYTES) }]);
    const compressed = compressBody(plain);
    assert.ok(isCompressed(compressed.body));
    assertHolds(compressed, plain);
    assert.equal(plainLengthOf(compressed.body), plain.body.length);
    assert.equal(savedBytesIn(storedBatch(compressed).bytes), plain.body.length - compressed.body.length);
  });
  await fc.assert(property, { numRuns: 50 });
});

test('a stored compressed body stays readable', () => {
  const body = Buffer.from(
    'msQJAjJOAADoOomvAZGiL2HAzU4gxDIXABcAg/8fAKDCxNgADlzHSG02gAtwmN32BsCDDwcAoMLE2AAOXMdIbTaAC3CY3boAwMDA' + 'wMA=',
    'base64',
  );
  const stored = { body, count: 1, checksum: crc32(body) };
  assertHolds(stored, bodyOf(Buffer.alloc(20_000, 'ab')));
});

test('small and incompressible batches stay plain', () => {
  const mostlyRandom = bodyOf(text(BLOCK_BYTES), randomBytes(20 * BLOCK_BYTES));
  for (const plain of [bodyOf(text(2000)), bodyOf(randomBytes(100_000)), mostlyRandom])
    assert.equal(compressBody(plain), plain);
  const mostlyText = bodyOf(randomBytes(BLOCK_BYTES), text(5 * BLOCK_BYTES));
  assert.ok(isCompressed(compressBody(mostlyText).body));
  assertHolds(compressBody(mostlyText), mostlyText);
});

test('a reader decompresses only the block that it needs', () => {
  const { body } = withBlocks(Buffer.alloc(20, 0xff), SECOND);
  assert.deepEqual(namespacesIn(body), ['/a']);
  const reader = openBody(body);
  assert.equal(reader.dataLengthOf(0), BLOCK_BYTES);
  assert.deepEqual(Buffer.from(reader.dataOf(1)), text(BLOCK_BYTES, 2));
  assert.throws(() => reader.dataOf(0), { code: 'DATA_LOSS' });
});

test('rejects a malformed compressed body and reports the cause', () => {
  check(withBlocks(FIRST, SECOND));
  const cases: [PackedBody, RegExp][] = [
    [withBlocks(FIRST, SECOND.subarray(0, -3)), /block 1 is corrupt/],
    [withBlocks(FIRST, Buffer.alloc(0)), /block 1 is corrupt/],
    [withBlocks(FIRST, Buffer.concat([SECOND, text(3)])), /block 1 is corrupt/],
    [withBlocks(FIRST, compressBlock(text(BLOCK_BYTES - 1))), /block 1 is corrupt/],
    [withBlocks(compressBlock(Buffer.alloc(100 * BLOCK_BYTES)), SECOND), /block 0 is corrupt/],
    [withBlocks(SECOND, FIRST), /CRC-32 after decompression/],
    [withBlocks(FIRST, SECOND, SECOND), /the blocks add up to/],
    [withBlocks(), /too short for 2 blocks/],
    [withBlocks(text(BLOCK_BYTES), text(BLOCK_BYTES)), /did not make it smaller/],
    [withColumns({ 4: BLOCK_BYTES - 1 }), /after decompression, but declares/],
    [withColumns({ 0: Buffer.alloc(9, 3) }), /not with version 2/],
  ];
  for (const [packed, message] of cases) assert.throws(() => check(packed), { code: 'INVALID_ARGUMENT', message });
});

test('size limits apply to the decompressed batch and events', () => {
  const code = 'MESSAGE_TOO_LARGE';
  for (const length of [10 * 2 ** 20, 2 ** 32 - 1])
    assert.throws(() => check(withColumns({ 4: length })), { code, message: /after decompression exceed the limit/ });
  const large = compressBody(bodyOf(text(LIMITS.eventDataBytes + 1)));
  assert.throws(() => check(large), { code, message: /--max-event-bytes/ });
});

test('a flipped bit is rejected unless the events stay the same', () => {
  const valid = compressBody(PLAIN).body;
  for (let bit = 0; bit < 8 * valid.length; bit += 3) {
    const body = Buffer.from(valid);
    body.writeUInt8(body.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
    const changed = { body, count: 2, checksum: crc32(body) };
    try {
      check(changed);
    } catch (error) {
      assert.ok(error instanceof FlotillaError, String(error));
      assert.match(error.code, /^(INVALID_ARGUMENT|MESSAGE_TOO_LARGE)$/);
      continue;
    }
    assertHolds(changed, PLAIN);
  }
});
