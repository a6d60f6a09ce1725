/** Tests encoding values as event data by MIME type, and decoding them again. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodePayload, encodePayload } from '../../src/codecs/index.ts';

const VALUE = { id: 7, tags: ['a', 'ü'], none: null, nested: { pi: 3.14, yes: true } };

test('JSON and MessagePack round-trip values, text types round-trip strings, and other types round-trip bytes', () => {
  const bytes = Uint8Array.of(1, 2, 0xff);
  const cases: (readonly [string, unknown])[] = [
    ['application/json', VALUE],
    ['application/cloudevents+json; charset=UTF-8', 'text'],
    ['application/msgpack', VALUE],
    ['application/vnd.msgpack', null],
    ['text/plain;charset=utf-8', 'ahoy, ü'],
    ['application/protobuf', bytes],
  ];
  for (const [contentType, value] of cases)
    assert.deepEqual(decodePayload(encodePayload(value, contentType), contentType), value, contentType);
  assert.equal(Buffer.from(encodePayload(VALUE, 'application/json')).toString(), JSON.stringify(VALUE));
  assert.ok(encodePayload(VALUE, 'application/msgpack').byteLength < JSON.stringify(VALUE).length);
});

test('rejects a value that the content type cannot represent, and data that does not match the content type', () => {
  for (const value of [new Map([[1, 2]]), new ArrayBuffer(8), Promise.resolve(1), () => 1, Symbol('1'), 1n])
    assert.throws(
      () => encodePayload(value, 'application/json'),
      /^TypeError: it can't be written as application\/json/,
    );
  assert.throws(() => encodePayload(5, 'text/plain'), /it is not a string/);
  assert.throws(() => encodePayload('5', 'image/png'), /it is not a Uint8Array/);
  for (const contentType of ['application/json', 'application/msgpack', 'text/plain'])
    assert.throws(() => decodePayload(Uint8Array.of(0xc1, 0xff, 1), contentType), /^TypeError: it can't be read as/);
});
