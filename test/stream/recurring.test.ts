import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, LIMITS, logIndex, term } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import {
  appendCommand,
  encodeScheduleUpdate,
  StreamAdmission,
  StreamMachine,
} from '../../src/state-machines/stream/index.ts';
import { firstOccurrence, occurrencesAround } from '../../src/stream/schedule/occurrences.ts';
import { requireRoom } from '../../src/stream/schedule/recurring-definition.ts';
import { expectedTimes, RULES, ZONES } from '../support/clock-changes.ts';

const HOUR = 3_600_000;

test('the next and the latest occurrence are right at every time around a clock change', () => {
  for (const [timeZone, rule] of Object.entries(ZONES))
    for (const changeMs of rule(2031).slice(0, 2))
      for (const cron of Object.keys(RULES)) {
        const times = expectedTimes(cron, timeZone, changeMs - 80 * HOUR, changeMs + 50 * HOUR);
        for (const distanceMs of [-25 * HOUR, -HOUR, -HOUR / 2, -HOUR / 4, -1, 0, 1, HOUR / 4, HOUR / 2, HOUR]) {
          const nowMs = changeMs + distanceMs;
          assert.deepEqual(
            occurrencesAround({ cron, timeZone }, times[0], nowMs),
            { occurredMs: times.findLast((ms) => ms <= nowMs), nextMs: times.find((ms) => ms > nowMs) },
            `${cron} in ${timeZone} at ${new Date(nowMs).toISOString()}`,
          );
        }
      }
});

test('rare dates and unusual clock changes', () => {
  for (const [cron, timeZone, now, expected] of [
    ['0 0 29 2 *', 'UTC', '2096-03-01', '2104-02-29'],
    ['0 9 L * *', 'Asia/Kathmandu', '2030-02-01', '2030-02-28T03:15Z'],
    ['0 9 13 * FRI', 'UTC', '2030-01-01', '2030-01-04T09:00Z'],
    ['@monthly', 'America/St_Johns', '2025-01-02', '2025-02-01T03:30Z'],
    ['30 2 31 3 *', 'Europe/Berlin', '2029-07-01', '2030-03-31T01:00Z'],
    ['30 2 27 10 *', 'Europe/Berlin', '2030-01-01', '2030-10-27T00:30Z'],
    ['* 2 27 10 *', 'Europe/Berlin', '2030-10-27T00:59Z', '2030-10-27T01:00Z'],
    ['30 23 * * *', 'America/Nuuk', '2024-03-30T12:00Z', '2024-03-31T01:00Z'],
    ['0 0 * * *', 'America/Santiago', '2024-09-07T12:00Z', '2024-09-08T04:00Z'],
    ['*/10 * * * * *', 'UTC', '2030-01-01T00:00:09.999Z', '2030-01-01T00:00:10Z'],
  ])
    assert.deepEqual(new Date(firstOccurrence({ cron, timeZone }, Date.parse(now))), new Date(expected), cron);
});

test('a day and a weekday that cron programs combine differently are refused', () => {
  const first = (cron: string) => new Date(firstOccurrence({ cron, timeZone: 'UTC' }, Date.parse('2030-01-01')));
  for (const cron of ['0 0 */2 * MON', '0 0 1-7 * */7', '0 0 0 1 * */1']) assert.throws(() => first(cron), /ambiguous/);
  for (const cron of ['0 0 */2 * *', '0 0 0 */2 * ?', '0 0 * * */2', '0 0 1-31/2 * MON'])
    assert.deepEqual(first(cron), new Date('2030-01-03'), cron);
  assert.deepEqual(first('0 0 */2 * +MON'), new Date('2030-01-07'));
});

test('a run is refused while an earlier one is in the log, even if its outcome is unknown', () => {
  const [admission, machine] = [new StreamAdmission(term(1)), StreamMachine.initial()];
  const update = encodeScheduleUpdate({
    through: logIndex(0),
    keys: [],
    runs: [{ name: 'a', occurredMs: 1, nextMs: 2 }],
  });
  const body = packBody([{ namespace: '/a', data: new Uint8Array(0) }]);
  const run = appendCommand(actorId(1), { body, schedule: { isRecurring: true, ...update } });
  assert.equal(admission.decide(run, machine).kind, 'append');
  admission.appended(run, { index: logIndex(1), firstCounter: counter(1) });
  assert.equal(admission.decide(run, machine).kind, 'refuse');
});

test('the number of schedules is limited', () => {
  const event = { namespace: '/a', json: '{}' };
  const others = new Array(LIMITS.recurringSchedules).fill({ event });
  assert.throws(() => requireRoom(others, event), { code: 'LIMIT_REACHED' });
  requireRoom(others.slice(1), event);
});
