import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { decode, encode } from '../../src/tasks/index.ts';
import { fc } from '../support/fast-check.ts';
import { scaled } from '../support/scale.ts';

/** Passes the stored form through JSON text, as an event does. */
const roundTrip = (value) => decode(JSON.parse(JSON.stringify(encode(value))));

const ODD_KEYS = ['__proto__', 'constructor', 'prototype', 'toJSON', 'toString', 'length', 'value', 'types', '', '0'];
const keys = fc.oneof(fc.constantFrom(...ODD_KEYS), fc.string());
const leaves = fc.oneof(
  fc.constantFrom(null, true, false, Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, 'Date', 'Map'),
  fc.string({ unit: 'binary' }),
  fc.double().map((number) => number + 0),
  fc.bigInt(),
  fc.date({ noInvalidDate: true }),
  fc.uint8Array(),
  fc.int16Array(),
  fc.bigUint64Array(),
  fc.float32Array().map((numbers) => numbers.map((number) => number + 0)),
  fc.uint8Array().map((bytes) => Buffer.from(bytes)),
  fc.uint8Array().map((bytes) => bytes.buffer),
);
const { value: values } = fc.letrec((tie) => {
  const few = (item) => fc.array(item, { maxLength: 4 });
  const items = fc.option(tie('value'), { nil: undefined });
  return {
    value: fc.oneof(
      { maxDepth: 4 },
      leaves,
      few(items),
      few(fc.tuple(keys, tie('value'))).map(Object.fromEntries),
      few(items).map((members) => new Set(members)),
      few(fc.tuple(items, items)).map((entries) => new Map(entries)),
    ),
  };
});

test('any nesting of the supported types comes back as it was, with or without JSON text in between', async () => {
  const property = fc.property(values, (value) => {
    assert.deepEqual(roundTrip(value), value);
    assert.deepEqual(decode(encode(value)), value);
  });
  await fc.assert(property, { numRuns: scaled(500, 50_000) });
});

test('plain JSON is stored as it is, without types', async () => {
  const property = fc.property(fc.json(), (text) => {
    const json = JSON.parse(JSON.stringify(JSON.parse(text)));
    assert.equal(JSON.stringify(encode(json)), JSON.stringify({ value: json }));
  });
  await fc.assert(property, { numRuns: scaled(200, 20_000) });
});

test('the stored form is plain JSON beside its types', () => {
  const value = {
    at: new Date(0),
    ids: new Set([1n]),
    sizes: new Map([['a', Number.NaN]]),
    file: [Buffer.from('hi'), new Uint8Array([255]), new ArrayBuffer(1), undefined],
    name: 'ann',
  };
  assert.deepEqual(encode(value), {
    value: {
      at: '1970-01-01T00:00:00.000Z',
      ids: ['1'],
      sizes: [['a', null]],
      file: ['aGk=', '/w==', 'AA==', null],
      name: 'ann',
    },
    types: {
      at: 'Date',
      ids: ['Set', { 0: 'bigint' }],
      sizes: ['Map', { 0: { 1: 'NaN' } }],
      file: { 0: 'Buffer', 1: 'Uint8Array', 2: 'ArrayBuffer', 3: 'undefined' },
    },
  });
});

test('keys such as __proto__ and constructor are ordinary keys', () => {
  for (const key of ODD_KEYS)
    for (const part of [new Date(0), { [key]: 1n }, new Map([[key, new Set([key])]]), null]) {
      const copy = roundTrip({ [key]: part });
      assert.deepEqual([Object.entries(copy), Object.getPrototypeOf(copy)], [[[key, part]], Object.prototype]);
    }
});

test('a view of a larger buffer stores only its own bytes', () => {
  const bytes = Buffer.from('secret hello secret');
  assert.deepEqual(encode(bytes.subarray(7, 12)), { value: 'aGVsbG8=', types: 'Buffer' });
  assert.deepEqual(roundTrip(new Uint8Array([1, 2, 3]).subarray(1, 2)), new Uint8Array([2]));
});

test('other values come back in their JSON form', () => {
  class Money {
    cents = 5n;
    format = () => '0.05';
  }
  const cases = [
    [new Money(), { cents: 5n }],
    [{ toJSON: () => ({ at: new Date(0) }) }, { at: new Date(0) }],
    [new URL('https://shop.example/a'), 'https://shop.example/a'],
    [Object.assign(Object.create(null), { a: 1n }), { a: 1n }],
    [{ missing: undefined, symbol: Symbol('s'), [Symbol('key')]: 1 }, {}],
    [new Array(1), [undefined]],
    [[() => 1], [undefined]],
    [['a', 1, false].map(Object), ['a', 1, false]],
    [/pattern/, {}],
    [-0, 0],
    [undefined, undefined],
  ];
  for (const [value, expected] of cases) {
    assert.deepEqual(roundTrip(value), expected);
    assert.deepEqual(decode(encode(value)), expected);
  }
  assert.equal(roundTrip(new Date(Number.NaN)).getTime(), Number.NaN);
});

test('subclasses and the values of another realm keep their built-in type', () => {
  const foreign = runInNewContext('[new Date(0), new Map([[1, new Set([2])]]), new Uint8Array([3])]');
  assert.deepEqual(roundTrip(foreign), [new Date(0), new Map([[1, new Set([2])]]), new Uint8Array([3])]);
  assert.deepEqual(roundTrip(new (class Cache extends Map {})([[1, 2]])), new Map([[1, 2]]));
});

test('a value that contains itself is refused, but one that contains a part twice is not', () => {
  const links = {
    object: (inner) => ({ inner }),
    array: (inner) => [inner],
    set: (inner) => new Set([inner]),
    key: (inner) => new Map([[inner, 1]]),
    item: (inner) => new Map([[1, inner]]),
    form: (inner) => ({ toJSON: () => ({ inner }) }),
  };
  for (const [name, link] of Object.entries(links)) {
    const cycle = {};
    cycle.next = link(cycle);
    assert.throws(() => encode(cycle), { name: 'TypeError', message: 'it contains itself' }, name);
  }
  const shared = { at: new Date(0) };
  assert.deepEqual(roundTrip([shared, { shared }]), [shared, { shared }]);
});

test('a decoded value shares nothing with the stored one', () => {
  const stored = encode({ list: [1], dates: [new Date(0)] });
  decode(stored).list.push(2);
  assert.deepEqual(decode(stored), { list: [1], dates: [new Date(0)] });
});

test('types that do not fit their value leave it as plain JSON', () => {
  const cases = [
    ['text', 'bigint'],
    [1.5, 'bigint'],
    ['not base64!', 'Uint8Array'],
    [7, 'Buffer'],
    [[1, 2], 'Map'],
    [{ a: 1 }, 'Set'],
    ['text', 'Temporal'],
    [null, { a: 'Date' }],
    [{ a: 1 }, { b: 'Date' }],
    [
      { a: '1', b: 'x' },
      { a: 'bigint', b: 'bigint' },
    ],
    [{ a: 1 }, { a: null }],
    [{ a: 1 }, 7],
    [{ a: 1 }, []],
    [{}, JSON.parse('{ "__proto__": { "toString": "undefined" }, "constructor": { "name": "Date" } }')],
  ];
  for (const [value, types] of cases) assert.deepEqual(decode({ value, types }), value, JSON.stringify(types));
  assert.equal(typeof Object.prototype.toString, 'function');
});

test('no combination of a value and types makes decoding throw or change the stored value', async () => {
  const property = fc.property(values, values, fc.jsonValue(), (one, other, json) => {
    for (const types of [encode(other).types, json]) {
      const stored = { value: encode(one).value, types };
      const text = JSON.stringify(stored);
      decode(stored);
      assert.equal(JSON.stringify(stored), text);
    }
  });
  await fc.assert(property, { numRuns: scaled(300, 30_000) });
});
