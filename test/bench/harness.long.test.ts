import assert from 'node:assert/strict';
import { test } from 'node:test';
import { median, quantile, quartiles } from '../../bench/harness/figures.js';
import { afterCalls, alternate, repeat } from '../../bench/harness/load.js';
import { choices, count, counts, defineBenchmark, seconds, UsageError } from '../../bench/harness/options.js';

const OPTIONS = {
  events: count('', 1000, 500),
  warmUp: seconds('', 5),
  sizes: counts('', [1]),
  loads: choices('', ['a', 'b']),
};

async function parse(...args: string[]): Promise<unknown> {
  let parsed: unknown;
  await defineBenchmark('', OPTIONS, async ({ checkout: _, ...settings }) => {
    parsed = settings;
  }).run(args);
  return parsed;
}

test('flags replace the defaults', async () => {
  assert.deepEqual(await parse(), { events: 1000, warmUp: 5, sizes: [1], loads: ['a', 'b'], port: 7200 });
  const parsed = await parse('--events', '500', '--warm-up=0.5', '--sizes=2,3', '--loads=b', '--port=9');
  assert.deepEqual(parsed, { events: 500, warmUp: 0.5, sizes: [2, 3], loads: ['b'], port: 9 });
});

test('an invalid, unknown or repeated flag is refused by name', async () => {
  const values = '--events=750 --events= --port=1.5 --warm-up=0 --warm-up=3s --warm-up=Infinity --sizes=1, --loads=a,c';
  for (const line of [...values.split(' '), '--checkout=docs', '--evnts=500', '--events', '3', '--port=1 --port=2']) {
    const isNamed = (error: Error) => error instanceof UsageError && error.message.includes(line.replace(/=.*/, ''));
    await assert.rejects(parse(...line.split(' ')), isNamed, line);
  }
});

test('quantiles sort by value and interpolate between ranks', () => {
  assert.deepEqual(quartiles([100, 9, 20, 3, 1]), [3, 9, 20]);
  assert.deepEqual([median([4, 1]), median([7]), median([]), quantile([2, 1], 1)], [2.5, 7, Number.NaN, 2]);
});

test('alternating swaps the order of the calls, but not of their results', async () => {
  let calls = 0;
  const results = await alternate(['a', 'b'], 3, async (side) => `${side}${calls++}`);
  assert.equal(results.join(' '), 'a0,b1 a3,b2 a4,b5');
});

test('a load counts the calls that were in flight at its end', async () => {
  let calls = 0;
  const { completed } = await repeat(async () => calls++, 4, afterCalls(10));
  assert.deepEqual([completed, calls], [13, 13]);
});
