import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counter, logIndex, term } from '../../src/base/index.ts';
import { EMPTY_LOG_TAIL, type LogRecord, RECORD_HEADER_BYTES, sealRecord, tailAfter } from '../../src/codecs/index.ts';
import { CacheBudget, RecordCache, weightOf } from '../../src/raft-group/log/record-cache.ts';
import { fc } from '../support/fast-check.ts';

/** Returns consecutive 100-byte records from index 1, with the given event counts. */
function recordsOf(eventCounts: readonly number[]): LogRecord[] {
  const records: LogRecord[] = [];
  for (const eventCount of eventCounts) {
    const last = records.at(-1);
    const tail = last === undefined ? EMPTY_LOG_TAIL : tailAfter(last);
    records.push(
      sealRecord(tail, {
        kind: eventCount === 0 ? 'no-op' : 'events',
        term: term(1),
        eventCount,
        payloadBytes: 100 - RECORD_HEADER_BYTES,
      }),
    );
  }
  return records;
}

/** The accounted size of each record. */
const WEIGHT = weightOf({ bytes: new Uint8Array(100) });

function cacheOf(
  records: readonly LogRecord[],
  capacityBytes = 100 * WEIGHT,
  budget = new CacheBudget(capacityBytes),
): RecordCache {
  const cache = new RecordCache(budget, logIndex(1));
  for (const record of records) cache.append(record);
  return cache;
}

test('slice returns what fits but at least one record, or undefined if the first is not cached', () => {
  const records = recordsOf([1, 1, 1, 1]);
  const cache = cacheOf(records);
  assert.deepEqual(cache.slice(logIndex(2), logIndex(3), 10_000), records.slice(1, 3));
  assert.deepEqual(cache.slice(logIndex(2), logIndex(9), 250), records.slice(1, 3));
  assert.deepEqual(cache.slice(logIndex(2), logIndex(9), 1), records.slice(1, 2));
  assert.equal(cache.slice(logIndex(5), logIndex(9), 10_000), undefined);
  assert.equal(new RecordCache(new CacheBudget(100), logIndex(8)).slice(logIndex(7), logIndex(9), 100), undefined);
});

test('evict enforces the limit but never drops a record that is not durable', () => {
  const cache = cacheOf(recordsOf(new Array(10).fill(1)), 3 * WEIGHT);
  cache.evict(logIndex(4));
  assert.equal(cache.bytes, 6 * WEIGHT);
  assert.equal(cache.get(logIndex(4)), undefined);
  assert.equal(cache.get(logIndex(5))?.index, 5);
  cache.evict(logIndex(10));
  assert.equal(cache.bytes, 3 * WEIGHT);
  assert.equal(cache.slice(logIndex(7), logIndex(10), 10_000), undefined);
  assert.equal(cache.slice(logIndex(8), logIndex(10), 10_000)?.length, 3);
});

test('eviction tries a cache with unwritten records once, and again when they are durable', (context) => {
  const budget = new CacheBudget(WEIGHT);
  const caches = Array.from({ length: 100 }, () => cacheOf(recordsOf([1]), WEIGHT, budget));
  const asked = context.mock.method(RecordCache.prototype, 'evictOldest');
  for (const cache of caches) cache.evict(logIndex(0));
  assert.equal(asked.mock.callCount(), caches.length);
  for (const cache of caches) cache.evict(logIndex(1));
  assert.equal(budget.bytes, WEIGHT);
});

test('truncateAfter removes the log suffix, even if it starts before the cached records', () => {
  const records = recordsOf(new Array(6).fill(1));
  const cache = cacheOf(records, 3 * WEIGHT);
  cache.evict(logIndex(6));
  cache.truncateAfter(logIndex(5));
  assert.equal(cache.lastIndex, 5);
  assert.equal(cache.bytes, 2 * WEIGHT);
  cache.truncateAfter(logIndex(2));
  assert.equal(cache.lastIndex, 2);
  assert.equal(cache.bytes, 0);
  const [, , third] = records;
  assert.ok(third !== undefined);
  cache.append(third);
  assert.equal(cache.get(logIndex(3)), third);
});

test('append rejects gaps', () => {
  const [first, , third] = recordsOf([1, 1, 1]);
  assert.ok(first !== undefined && third !== undefined);
  const cache = cacheOf([first]);
  assert.throws(() => cache.append(third), /does not follow/);
});

test('indexOfCounter finds the record of every event', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(4), { maxLength: 12 }), fc.nat(12), (eventCounts, evicted) => {
      const records = recordsOf(eventCounts);
      const cache = cacheOf(records, 0);
      cache.evict(logIndex(Math.min(evicted, records.length)));
      const total = eventCounts.reduce((sum, count) => sum + count, 0);
      for (let sought = 1; sought <= total + 1; sought++) {
        const holder = records.find(
          ({ firstCounter, eventCount }) => sought >= firstCounter && sought < firstCounter + eventCount,
        )?.index;
        const expected = holder !== undefined && holder > evicted ? holder : undefined;
        assert.equal(cache.indexOfCounter(counter(sought)), expected, `counter ${sought}`);
      }
    }),
  );
});

test('the cache always holds a suffix of the log under random appends, truncations and evictions', async () => {
  const step = fc.oneof(
    { weight: 5, arbitrary: fc.constant({ name: 'append' as const, share: 0 }) },
    {
      weight: 1,
      arbitrary: fc.record({
        name: fc.constantFrom('truncate' as const, 'evict' as const),
        share: fc.double({ min: 0, max: 1, noNaN: true }),
      }),
    },
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const budget = new CacheBudget(5 * WEIGHT);
      const cache = new RecordCache(budget, logIndex(1));
      let plain: LogRecord[] = [];
      for (const { name, share } of steps) {
        const at = logIndex(Math.floor(share * plain.length));
        if (name === 'append') {
          const last = plain.at(-1);
          const record = sealRecord(last === undefined ? EMPTY_LOG_TAIL : tailAfter(last), {
            kind: 'no-op',
            term: term(1),
            eventCount: 0,
            payloadBytes: 60,
          });
          plain.push(record);
          cache.append(record);
        } else if (name === 'truncate') {
          plain = plain.slice(0, at);
          cache.truncateAfter(at);
        } else cache.evict(at);
        assert.equal(cache.lastIndex, plain.length);
        const cached = plain.filter(({ index }) => cache.get(index) !== undefined);
        assert.deepEqual(cached, plain.slice(plain.length - cached.length), 'no holes');
        assert.equal(
          cache.bytes,
          cached.reduce((sum, record) => sum + weightOf(record), 0),
        );
        assert.equal(budget.bytes, cache.bytes);
        assert.equal(
          cache.bytesAfter(logIndex(at)),
          cached.filter(({ index }) => index > at).reduce((sum, record) => sum + record.bytes.byteLength, 0),
        );
      }
    }),
  );
});
