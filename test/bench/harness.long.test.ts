import assert from 'node:assert/strict';
import { test } from 'node:test';
import { median, quantile, quartiles } from '../../bench/harness/figures.ts';
import { afterCalls, alternate, repeat, takeTurns } from '../../bench/harness/load.ts';
import { choices, count, counts, defineBenchmark, seconds, UsageError } from '../../bench/harness/options.ts';
import { printRatios } from '../../bench/service/ratios.ts';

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

test('more than two sides take turns in reverse order every other round', async () => {
  let calls = 0;
  const results = await takeTurns(['a', 'b', 'c'], 3, async (side) => `${side}${calls++}`);
  assert.equal(results.join(' '), 'a0,b1,c2 a5,b4,c3 a6,b7,c8');
});

test("the service's table has the median of the rounds' ratios for each peer that has the figure", (context) => {
  const log = context.mock.method(console, 'log', () => undefined);
  printRatios([
    { flotilla: { jobs: 10 }, graphile: { jobs: 1 }, bullmq: { jobs: 5 } },
    { flotilla: { jobs: 20 }, graphile: { jobs: 2 }, bullmq: { jobs: 40 } },
    { flotilla: { jobs: 60 }, graphile: { jobs: 6 }, bullmq: { jobs: 20 } },
    { flotilla: { loads: 7 } },
    { postgres: { commands: 8 } },
  ]);
  assert.deepEqual(log.mock.calls.map((call) => call.arguments[0]).slice(1), [
    '| jobs | Graphile Worker | 20 | 2 | 10 | 10 10 10 |',
    '| jobs | BullMQ | 20 | 20 | 2 | 2 0.5 3 |',
    '| loads | | 7 | | | |',
    '| commands | PostgreSQL |  | 8 |  |  |',
  ]);
});

test('a load counts the calls that were in flight at its end', async () => {
  let calls = 0;
  const { completed } = await repeat(async () => calls++, 4, afterCalls(10));
  assert.deepEqual([completed, calls], [13, 13]);
});
