import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { Packr } from 'msgpackr';
import { checkPackedBody, openBody, packBody } from '../../src/codecs/index.ts';
import type { NewEvent } from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';
import { anyBatch } from './event-arbitrary.ts';

const limits = { eventDataBytes: 1000 };
const EVENT: NewEvent = { namespace: '/a', data: new Uint8Array(0) };

test('tags only add columns, so a batch without tags has the bytes that earlier releases write', async () => {
  await fc.assert(
    fc.property(anyBatch, fc.constantFrom(undefined, 5), (events, delayMs) => {
      const packed = (tags: string[] | undefined) => packBody(events.map((event) => ({ ...event, delayMs, tags })));
      const plain = packed(undefined);
      assert.equal(plain.body[0], delayMs === undefined ? 0x9a : 0x9b);
      assert.deepEqual(packed([]), plain);
    }),
  );
});

test('tag references round-trip on both sides of 256 and 65,536 distinct tags', () => {
  for (const distinct of [256, 257, 65_536, 65_537]) {
    const all = Array.from({ length: distinct }, (_, at) => String(1e5 + at));
    const lists = Array.from({ length: Math.ceil(distinct / 32) }, (_, at) => all.slice(at * 32, at * 32 + 32));
    const packed = packBody(lists.map((tags) => ({ ...EVENT, tags })));
    checkPackedBody(packed, limits);
    const reader = openBody(packed.body);
    assert.equal(lists.map((_, at) => reader.tagsOf(at)).join(';'), lists.join(';'));
  }
});

test('a packed body with invalid or non-canonical tags is refused', () => {
  const many = Array.from({ length: 129 }, (_, at) => at);
  for (const [distinct, index, message] of [
    [[], [0], /present but empty/],
    [['a'], [2, 0], /2 bytes for 1 events with 2 tags/],
    [['a'], [1, 1], /points to tag 1 of 1/],
    [['a', 'b'], [1, 0], /texts that no event uses/],
    [['b', 'a'], [2, 1, 0], /in order of appearance/],
    [['b', 'a'], [2, 0, 1], /not sorted/],
    [['a'], [2, 0, 0], /have duplicates/],
    [[''], [1, 0], /tags\[0\]: a tag must not be empty/],
    [['a\n'], [1, 0], /control character/],
    [many.map((at) => `t${at + 100}`), [129, ...many], /129 tags exceed the limit of 128/],
  ] as const) {
    const columns = [1, 1, ['/a'], null, 0, Buffer.alloc(0), null, null, null, null, distinct, Buffer.from(index)];
    const body = new Packr({ useRecords: false }).pack(columns);
    const check = (): void => checkPackedBody({ body, count: 1, checksum: crc32(body) }, limits);
    assert.throws(check, { code: 'INVALID_ARGUMENT', message });
  }
});
