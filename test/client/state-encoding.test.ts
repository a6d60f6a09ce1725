import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeState } from '../../src/client/aggregates/state-encoding.ts';
import { unpackState } from '../../src/codecs/index.ts';

const restored = <State>(state: State): State => unpackState(encodeState(state)) as State;

test('a snapshot preserves values that JSON would change', () => {
  const values = [
    new Map([[1, new Set(['a'])]]),
    new Date(1e12 + 1),
    5n,
    -(2n ** 200n),
    undefined,
    Number.NaN,
    2 ** 53,
    0.1,
  ];
  for (const value of [...values, Buffer.of(1), Uint8Array.of(1), Float64Array.of(0.5), new Map(), {}, null]) {
    assert.deepEqual(restored(value), value);
    assert.deepEqual(restored({ value }), { value });
  }
  const wide = Object.fromEntries(Array.from({ length: 5000 }, (_, at) => [`key-${at}`, { [`of-${at}`]: at }]));
  assert.deepEqual(restored(wide), wide);
});

test('a snapshot preserves shared references', () => {
  for (const shared of [{ n: 1 }, [1], new Map(), new Set([1]), new Date(0)]) {
    const { first, byId } = restored({ first: shared, byId: new Map([[7, shared]]) });
    assert.equal(first, byId.get(7));
  }
});

test('rejects a state that would not survive a round trip, and gives the reason', () => {
  const cases: [unknown, RegExp][] = [
    [new (class Money {})(), /instance of Money/],
    [() => 1, /a function/],
    [Symbol('open'), /a symbol/],
    [Object.freeze({ status: 'open' }), /frozen constant/],
    [Object.defineProperty({}, 'total', { get: () => 1, enumerable: true }), /property total/],
    [Object.assign([1], { extra: 2 }), /would change/],
    ['x'.repeat(2 ** 20), /the limit is 1048576/],
  ];
  for (const [value, message] of cases)
    assert.throws(() => encodeState({ items: new Map([[1, [value]]]) }), { message });
});
