import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pack } from 'msgpackr';
import { type BodyValue, BodyWriter } from '../../src/wire/batch/body-writer.js';

test('a reused BodyWriter writes the same bytes as msgpackr at every change of width', () => {
  const writer = new BodyWriter();
  for (const size of [0, 1, 15, 16, 31, 32, 63, 64, 127, 128, 255, 256, 65_535, 65_536, 1]) {
    const texts = ['a', 'é', '€', '😀'].flatMap((each) => [each.repeat(size), 'a'.repeat(size) + each]);
    const value: BodyValue = [size, 2 ** 32 - 1, texts, Buffer.alloc(size, 7), new Array(size).fill(null)];
    writer.clear();
    writer.write(value);
    const body = writer.finish(2, 1, 3);
    assert.ok(Buffer.concat([body.subarray(2, 3), body.subarray(6)]).equals(pack(value)), `size ${size}`);
  }
});
