import assert from 'node:assert/strict';
import { test } from 'node:test';
import { COUNT_UNITS, DURATION_UNITS, parseQuantity, parseRateLimits, SIZE_UNITS } from '../../src/base/index.ts';
import { fc } from '../support/fast-check.ts';

test('parses common notations and rejects ambiguous ones', () => {
  const cases = [
    [SIZE_UNITS, { '10GB': 1e10, '1.5 gib': 1.5 * 2 ** 30, '512Mi': 2 ** 29, '7': 7 }, '10G|1,500GB|1.5|1GB1MB|GB|-1|'],
    [
      DURATION_UNITS,
      { '1w': 604_800_000, '1h30m': 5_400_000, '7 Days': 604_800_000 },
      '30|1M|P1M|1y|1h30|1m1h|0.5ms|P',
    ],
    [COUNT_UNITS, { '1,000': 1000, '1_000': 1000, '1e6': 1e6, '1.5k': 1500, '2M': 2e6 }, '1.000|1,5|5m|1 2|0x10'],
  ] as const;
  for (const [units, valid, invalid] of cases) {
    for (const [text, value] of Object.entries(valid)) assert.equal(parseQuantity(text, units), value, text);
    for (const text of invalid.split('|')) assert.equal(parseQuantity(text, units), undefined, text);
  }
  assert.deepEqual(parseRateLimits(['Append=10k/min']), [{ action: 'append', amount: 10_000, per: 'm' }]);
});

test('parses decimal sizes exactly, regardless of case and spacing', async () => {
  const unit = fc.mixedCase(fc.constantFrom('kb', 'mb', 'gb', 'tb'));
  await fc.assert(
    fc.property(fc.nat(999_999), unit, fc.constantFrom('', ' '), (thousandths, name, space) => {
      const bytes = thousandths * 1000 ** 'kmgt'.indexOf(name.charAt(0).toLowerCase());
      assert.equal(parseQuantity(`${(thousandths / 1000).toFixed(3)}${space}${name}`, SIZE_UNITS), bytes);
    }),
    { numRuns: 1000 },
  );
});

test('a duration is the sum of its parts in every notation', async () => {
  await fc.assert(
    fc.property(fc.nat(999), fc.nat(99), fc.nat(99), fc.nat(99_999), (d, h, m, ms) => {
      const s = ms / 1000;
      for (const text of [`${d}d${h}h${m}m${ms}ms`, `${d} days ${h} hr ${m} min ${s} sec`, `P${d}DT${h}H${m}M${s}S`])
        assert.equal(parseQuantity(text, DURATION_UNITS), ((d * 24 + h) * 60 + m) * 60_000 + ms, text);
    }),
    { numRuns: 500 },
  );
});

test('arbitrary text is either rejected or parsed to an integer, and trailing junk is rejected', async () => {
  const text = fc.string({ unit: fc.constantFrom(...'0159.,_ -ehmskbPT'), maxLength: 6 });
  await fc.assert(
    fc.property(text, fc.constantFrom(SIZE_UNITS, DURATION_UNITS, COUNT_UNITS), (each, units) => {
      const value = parseQuantity(each, units) ?? 0;
      assert.ok(Number.isInteger(value) && value >= 0);
      assert.equal(parseQuantity(`${each}?`, units), undefined);
    }),
    { numRuns: 3000 },
  );
});
