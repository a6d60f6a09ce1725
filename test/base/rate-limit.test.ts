import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatRateLimit, LIMITS, parseRateLimits, present, RateMeter } from '../../src/base/index.ts';

/** Returns a function that charges one caller against these limits at a given time and returns the wait in ms. */
function caller(...texts: readonly string[]): (cost: number, atMs: number) => number {
  const meter = new RateMeter();
  const limits = parseRateLimits(texts).map((limit) => ({ name: 'ann', limit }));
  return (cost, atMs) => meter.take(limits, cost, atMs)?.waitMs ?? 0;
}

test('parses a rate limit into an action, an amount, a period and an optional global scope', () => {
  const limits = parseRateLimits(['append=10000/s,1000000/s:global', 'read=600/m', '9000/h']);
  assert.deepEqual(limits, [
    { action: 'append', amount: 10_000, per: 's' },
    { action: 'append', amount: 1_000_000, per: 's', isGlobal: true },
    { action: 'read', amount: 600, per: 'm' },
    { action: 'read', amount: 9000, per: 'h' },
  ]);
  assert.deepEqual(parseRateLimits(limits.map(formatRateLimit)), limits);
  for (const wrong of ['', '10/s', 'append', 'append=0/s', 'append=1/d', 'write=1/s', 'append=1/s:all', 'append=1.5/s'])
    assert.throws(
      () => parseRateLimits([wrong]),
      { message: /is not a valid rate limit; use a form such as append=10000\/s.*monitor, erase$/ },
      wrong,
    );
});

test('allows a burst of the full limit and refills at the configured rate', () => {
  const take = caller('append=100/s');
  assert.equal(take(60, 0), 0);
  assert.equal(take(40, 0), 0);
  assert.equal(take(50, 0), 500);
  assert.equal(take(50, 499), LIMITS.rateLimitWaitMsMin, 'a retry delay is never below the minimum');
  assert.equal(take(50, 500), 0);
  assert.equal(take(100, 10_000), 0, 'a full bucket allows one burst');
  assert.equal(take(1, 10_000), LIMITS.rateLimitWaitMsMin);
});

test('a cost above the limit waits for a full bucket, and the excess delays later calls', () => {
  const take = caller('append=10/s');
  assert.equal(take(1, 0), 0);
  assert.equal(take(30, 0), LIMITS.rateLimitWaitMsMin);
  assert.equal(take(30, 100), 0);
  assert.equal(take(1, 100), 2100);
  assert.equal(take(1, 2200), 0);
});

test('enforces each of several limits, and a rejected call consumes no tokens', () => {
  const take = caller('read=10/s,20/m');
  assert.equal(take(10, 0), 0);
  assert.equal(take(10, 1000), 0);
  assert.equal(take(1, 2000), 1000, 'the bucket refills by one call every three seconds');
});

test('each caller has a separate bucket, and the number of buckets is limited', () => {
  const meter = new RateMeter();
  const limit = present(parseRateLimits(['read=1/h'])[0], 'the limit is valid');
  const take = (name: string): boolean => meter.take([{ name, limit }], 1, 0) === undefined;
  assert.deepEqual([take('ann'), take('ann'), take('bob')], [true, false, true]);
  for (let other = 0; other < LIMITS.rateBuckets; other++) assert.ok(take(`caller ${other}`));
  assert.equal(meter.size, LIMITS.rateBuckets);
  assert.ok(take('ann'), 'the least recently used bucket was evicted');
});
