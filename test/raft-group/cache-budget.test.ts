import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex, term } from '../../src/base/index.ts';
import { EMPTY_LOG_TAIL, type LogTail, RECORD_HEADER_BYTES, sealRecord, tailAfter } from '../../src/codecs/index.ts';
import { CacheBudget, RecordCache, weightOf } from '../../src/raft-group/log/record-cache.ts';
import { fc } from '../support/fast-check.ts';

const WEIGHT = weightOf({ bytes: new Uint8Array(100) });

/** A Raft group's record cache, with helpers to fill and read it. */
class Group {
  readonly cache: RecordCache;
  private tail: LogTail = EMPTY_LOG_TAIL;

  constructor(budget: CacheBudget) {
    this.cache = new RecordCache(budget, logIndex(1));
  }

  append(count: number, durable = true): void {
    for (let each = 0; each < count; each++) {
      const record = sealRecord(this.tail, {
        kind: 'events',
        term: term(1),
        eventCount: 1,
        payloadBytes: 100 - RECORD_HEADER_BYTES,
      });
      this.tail = tailAfter(record);
      this.cache.append(record);
    }
    if (durable) this.cache.evict(this.tail.index);
  }

  read(): void {
    this.cache.slice(this.cache.beginIndex, this.cache.lastIndex, 1);
  }

  get held(): number {
    return this.cache.bytes / WEIGHT;
  }
}

test('caches share one budget, and the least recently used cache is evicted first', () => {
  const budget = new CacheBudget(10 * WEIGHT);
  const [first, second, third] = [new Group(budget), new Group(budget), new Group(budget)];
  first.append(6);
  second.append(4);
  assert.deepEqual([first.held, second.held], [6, 4]);
  first.read();
  third.append(5);
  assert.deepEqual([first.held, second.held, third.held], [5, 0, 5], 'the first was read since the second was written');
  assert.equal(budget.bytes, 10 * WEIGHT);
});

test('a single busy cache can use the whole budget', () => {
  const budget = new CacheBudget(10 * WEIGHT);
  const [first, second] = [new Group(budget), new Group(budget)];
  second.append(3);
  first.append(30);
  assert.deepEqual([first.held, second.held], [10, 0]);
});

test('records that are not durable are never evicted, so other caches are evicted instead', () => {
  const budget = new CacheBudget(10 * WEIGHT);
  const [first, second] = [new Group(budget), new Group(budget)];
  first.append(12, false);
  second.append(4);
  assert.deepEqual([first.held, second.held], [12, 0]);
  first.append(1);
  assert.equal(first.held, 10);
});

test('the budget equals the total size of all caches, and is respected if all records are durable', async () => {
  const step = fc.record({ group: fc.nat(3), appended: fc.nat(5) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 50 }), (steps) => {
      const budget = new CacheBudget(7 * WEIGHT);
      const groups = Array.from({ length: 4 }, () => new Group(budget));
      for (const { group, appended } of steps) {
        const chosen = groups[group];
        chosen?.append(appended);
        assert.equal(
          budget.bytes,
          groups.reduce((sum, { cache }) => sum + cache.bytes, 0),
        );
        assert.ok(budget.bytes <= 7 * WEIGHT);
      }
    }),
  );
});

test('an emptied cache is not asked to evict again until it is used', (t) => {
  const budget = new CacheBudget(2 * WEIGHT);
  const [idle, busy] = [new Group(budget), new Group(budget)];
  idle.append(1);
  busy.append(2);
  const asked = t.mock.method(idle.cache, 'evictOldest');
  busy.append(1);
  assert.equal(asked.mock.callCount(), 0);
  idle.append(1);
  busy.append(2);
  assert.deepEqual([idle.held, busy.held], [0, 2]);
});
