import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteSink } from '../../../src/base/index.ts';
import { compareKeys } from '../../../src/stream/event-index/keys/keys.ts';
import { lowerBound, mergeEntries, sortEntries } from '../../../src/stream/event-index/tree/entries.ts';
import { fc } from '../../support/fast-check.ts';

const key = fc.string({ unit: fc.constantFrom('\0', 'a', '\xff'), maxLength: 6 });
const keys = fc.array(key, { maxLength: 200, size: 'max' });

test('merged entries are in the order of a stable sort, and a search finds the first that is not less', async () => {
  const check = (olderKeys: string[], newerKeys: string[], sought: string, index: number): void => {
    const sink = new ByteSink();
    const all = [...olderKeys, ...newerKeys].map((text) => {
      const entry = sink.byteLength;
      sink.uint16(text.length);
      sink.latin1(text);
      return { text, entry };
    });
    const { bytes } = sink;
    const entries = Uint32Array.from(all, ({ entry }) => entry);
    const [older, newer] = [entries.slice(0, olderKeys.length), entries.slice(olderKeys.length)];
    for (const group of [older, newer]) sortEntries(bytes, group);
    const merged = mergeEntries(bytes, older, newer);
    all.sort((left, right) => compareKeys(left.text, right.text));
    assert.deepEqual(
      [...merged],
      all.map(({ entry }) => entry),
    );
    const sorted = { bytes, rows: merged.length, startOf: (row: number) => merged[row] ?? 0, logIndexOf: Number };
    const less = all.filter(({ text, entry }) => text < sought || (text === sought && entry < index));
    assert.equal(lowerBound(sorted, sought, index), less.length);
  };
  await fc.assert(fc.property(keys, keys, key, fc.nat(1000), check), { numRuns: 300 });
});
