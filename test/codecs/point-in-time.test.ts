import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parsePointInTime } from '../../src/codecs/index.ts';

const NOW_MS = Date.UTC(2026, 2, 1, 12);

test('parses a duration before now, Unix milliseconds or a date, which defaults to UTC', () => {
  const read: Readonly<Record<string, number>> = {
    '250ms': NOW_MS - 250,
    '90s': NOW_MS - 90_000,
    '15m': NOW_MS - 900_000,
    '2h': NOW_MS - 7_200_000,
    '7d': NOW_MS - 604_800_000,
    '0s': NOW_MS,
    '0': 0,
    NOW: NOW_MS,
    '1h30m': NOW_MS - 5_400_000,
    '1.5 hours ago': NOW_MS - 5_400_000,
    '2026/2/28': Date.UTC(2026, 1, 28),
    'February 28, 2026': Date.UTC(2026, 1, 28),
    '20260228T131415Z': Date.UTC(2026, 1, 28, 13, 14, 15),
    '2026-02-28 13:14:15 +0100': Date.UTC(2026, 1, 28, 12, 14, 15),
    '2026-02-28 13:14:15,5+01': Date.UTC(2026, 1, 28, 12, 14, 15, 500),
    'Sat, 28 Feb 2026 13:14:15 GMT': Date.UTC(2026, 1, 28, 13, 14, 15),
    'Sun Feb  1 13:14:15 UTC 2026': Date.UTC(2026, 1, 1, 13, 14, 15),
    '1700000000000': 1_700_000_000_000,
    '2026-02-28': Date.UTC(2026, 1, 28),
    '2024-02-29': Date.UTC(2024, 1, 29),
    '2026-02-28T13:14': Date.UTC(2026, 1, 28, 13, 14),
    '2026-02-28 13:14:15': Date.UTC(2026, 1, 28, 13, 14, 15),
    '2026-02-28T13:14:15.016Z': Date.UTC(2026, 1, 28, 13, 14, 15, 16),
    '2026-02-28t13:14:15z': Date.UTC(2026, 1, 28, 13, 14, 15),
    '2026-02-28T13:14+02:00': Date.UTC(2026, 1, 28, 11, 14),
    // Future times are valid because a tail may wait for them.
    '2027-01-01': Date.UTC(2027, 0, 1),
    '9999-12-31': Date.UTC(9999, 11, 31),
  };
  for (const [text, expected] of Object.entries(read)) assert.equal(parsePointInTime(text, NOW_MS), expected, text);
});

test('rejects an invalid time and quotes the input', () => {
  const wrong = [
    '',
    ' ',
    '01/03/2026',
    '1M',
    '5x',
    '-5m',
    '2026-02-28 13:14 EST',
    'h',
    '2026-13-01',
    '2026-02-30',
    '2026-02-29',
    '2026-02-28T25:00',
    '28.02.2026',
  ];
  wrong.push(
    '1969-12-31',
    '99999999999999999',
    '9000000000000000',
    '999999999999999d',
    'NaN',
    'Infinity',
    '2026-02-28T13',
    '2026-W09',
  );
  for (const text of wrong) {
    assert.throws(
      () => parsePointInTime(text, NOW_MS),
      (error) => error instanceof Error && error.message.startsWith(JSON.stringify(text)),
      text,
    );
  }
});

test('rejects a number that is implausible as Unix milliseconds and suggests a correction', () => {
  const advice: Readonly<Record<string, RegExp>> = {
    '2020': /^"2020" looks like a year; use 2020-01-01$/,
    '1795856605': /^"1795856605" looks like seconds; use milliseconds: 1795856605000$/,
    '1795856605000000': /looks like microseconds; use milliseconds: 1795856605000$/,
    '1795856605000000000': /looks like nanoseconds; use milliseconds: 1795856605000$/,
    '20260301': /is not a valid event time in Unix milliseconds$/,
    '1': /is not a valid event time in Unix milliseconds$/,
  };
  for (const [text, message] of Object.entries(advice))
    assert.throws(() => parsePointInTime(text, NOW_MS), { message });
});
