import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { checkPackedBody, openBody, packBody, scheduleFrom } from '../../src/codecs/index.ts';
import { dueTimesIn, hasSchedules } from '../../src/event/index.ts';

const TIME = Date.UTC(2040, 0, 31, 12);
const EVENT = { namespace: '/a', data: Buffer.from('x') };
const LIMITS = { eventDataBytes: 10 };

test('a body stores delivery times and delays', () => {
  const { body } = packBody([{ ...EVENT, deliverAt: TIME }, EVENT, { ...EVENT, delayMs: 5 }]);
  assert.deepEqual([...dueTimesIn(body, 3, 1000)], [TIME, 0, 1005]);
  assert.deepEqual(
    [0, 1, 2].map((at) => openBody(body).deliverAtOf(at, 1000)),
    [TIME, undefined, 1005],
  );
  assert.equal(hasSchedules(packBody([{ ...EVENT, delayMs: 0 }]).body), false);
  // The column's header grows at 32 and 8,192 events.
  for (const count of [1, 31, 32, 8191, 8192]) {
    const scheduled = packBody(new Array(count).fill({ ...EVENT, type: 't', delayMs: 5 }));
    checkPackedBody(scheduled, LIMITS);
  }
});

test('a packed body with an invalid time is rejected', () => {
  for (const value of [0, -0, Number.NaN, Number.POSITIVE_INFINITY, -0.5, 5, 1e15, -1e13]) {
    const body = Buffer.from(packBody([{ ...EVENT, delayMs: 5 }]).body);
    body.writeDoubleLE(value, body.length - 8);
    assert.throws(() => checkPackedBody({ body, count: 1, checksum: crc32(body) }, LIMITS), {
      code: 'INVALID_ARGUMENT',
    });
  }
});

test('a time can be a Date, ISO 8601 or Unix milliseconds, and fractions are rounded up', () => {
  for (const value of [new Date(TIME), TIME, TIME - 0.5, '2040-01-31T13:00:00+01:00', '2040-01-31 12:00'])
    assert.deepEqual(scheduleFrom(value, undefined, 'event'), { deliverAt: TIME });
  assert.deepEqual(scheduleFrom(undefined, 300.1, 'event'), { delayMs: 301 });
});

test('an invalid schedule is rejected with the name of its field', () => {
  for (const value of [TIME / 1000, TIME * 1000, -1, Number.NaN, new Date('x'), '', '5m', '2040-02-31', true, {}])
    assert.throws(() => scheduleFrom(value, undefined, 'event'), { message: /^event\.deliverAt: / });
  for (const value of [-1, Number.NaN, Number.POSITIVE_INFINITY, 1e13, '5', 5n])
    assert.throws(() => scheduleFrom(undefined, value, 'event'), { message: /^event\.delayMs: / });
  assert.throws(() => scheduleFrom(TIME, 5, 'event'), { message: /not both/ });
});
