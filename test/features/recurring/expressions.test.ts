import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cron } from 'croner';
import { RecurringSchedules } from '../../../src/stream/schedule/recurring-schedules.ts';
import { startTestCluster, textsOf } from '../../support/in-memory.ts';

const HOUR = 3_600_000;
const event = { namespace: '/due' };

test('an expression that would run at other times than in its own scheduler is refused', async () => {
  await using cluster = await startTestCluster();
  for (const [message, ...expressions] of [
    [/EventBridge/, '0 10 * * ? *', '0 8 1 * ? *', '0/15 * * * ? *', '0 18 ? * MON-FRI *', '0 9 ? * 2 *', '? 9 * * *'],
    [/list the weekdays/, '0 9 * * 1/2', '0 9 * * mon/3', '0 9 * * 7/2', '0 0 9 ? * 2/2'],
    [/is ambiguous/, '0 9 1/1 * MON', '0 9 13 * 0/1', '0 9 /2 * MON'],
    [/not a cron/, 'H/15 * * * *', 'H H(0-7) * * *', '@every 1h', 'rate(5 minutes)', 'CRON_TZ=Asia/Tokyo 0 9 * * *'],
    [/not a cron/, '0 0 12 * * ? *', '0 0 12 L-3 * ?', '0 0 12 ? * L', '0 22-2 * * *', '60/5 * * * *', '0/0 * * * *'],
    [/not a cron/, '0 0 12 ? * 2-6 *', '0 15 10 ? * 6L 2030'],
    [/Quartz/, '0 0 12 ? * 2C', '0 0 12 ? * 6-2'],
  ] as [RegExp, ...string[]][])
    for (const cron of expressions)
      await assert.rejects(
        cluster.client.recurring('a').set({ cron, event }),
        { code: 'INVALID_ARGUMENT', message },
        cron,
      );
});

test('a step with a start is stored in a form that 0.4.0 parses', async () => {
  await using cluster = await startTestCluster();
  const schedule = cluster.client.recurring('a');
  const runsOf = (cron = '') => new Cron(cron, { mode: '5-or-6-parts', utcOffset: 0 }).nextRuns(40, new Date(0));
  for (const [cron, listed] of [
    ['0/15 * * * *', '0,15,30,45 * * * *'],
    ['0 0 12 1/1 * ?', '0 12 * * *'],
    ['19/20 /30 1,11/6 * * ?', '19,39,59 0,30 1,11,17,23 * * *'],
    ['0 0 11/10 mar/3 *', '0 0 11,21,31 3,6,9,12 *'],
    ['0 0 * * SUN/2', '0 0 * * 0,2,4,6'],
    ['0 0 1-7 * +2/2', '0 0 1-7 * +2,4,6'],
    ['10-30/10 0 * * MON-FRI/2', '10,20,30 0 * * 1,3,5'],
  ]) {
    const info = await schedule.set({ cron, event });
    assert.deepEqual(runsOf(info.cron), runsOf(listed), cron);
    assert.equal((await schedule.set({ cron: info.cron, event })).cron, info.cron);
  }
});

test('set() refuses an expression for which Quartz or Spring would choose other days', async () => {
  await using cluster = await startTestCluster();
  const set = (days: string) => cluster.client.recurring('a').set({ cron: `0 0 12 ${days}`, event });
  for (const days of ['? * MON-FRI', '? * FRI#3', '? * 0-4', '? * 1-7', '* * 1-5', '1-7 * +MON', '1 * ?'])
    await set(days);
  for (const days of ['? * 2-6', '? * 6#3', '? * 6L'])
    await assert.rejects(set(days), { code: 'INVALID_ARGUMENT', message: /Quartz; write the weekdays as names/ });
  await assert.rejects(set('1-7 * MON'), { code: 'INVALID_ARGUMENT', message: /Spring.*put \+ before the weekday/ });
  assert.equal((await cluster.client.recurring('a').info()).cron, '0 0 12 1 * ?');
  for (const cron of ['0 12 ? * 2-6', '0 12 13 * FRI']) await cluster.client.recurring('unix').set({ cron, event });
});

test('set() refuses to drop the time zone under another spelling of the name', async () => {
  await using cluster = await startTestCluster();
  await cluster.client.recurring('Nightly').set({ cron: '@daily', timeZone: 'Asia/Seoul', event });
  await assert.rejects(cluster.client.recurring('nightly').set({ cron: '@daily', event }), /runs in Asia\/Seoul/);
});

test('a stored expression that is now refused runs, can be set again, and is reported', async (context) => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const timing = { cron: '0 10 * * ? *', timeZone: 'UTC' };
  // Stores the records that 0.4.0 wrote for this expression.
  const { commit } = RecurringSchedules.prototype;
  const { mock } = context.mock.method(RecurringSchedules.prototype, 'commit', function (change, through) {
    return commit.call(this, { ...change, timing }, through);
  });
  await cluster.advanceTime(HOUR - (cluster.now() % HOUR));
  for (const name of ['one', 'two']) await client.recurring(name).set({ cron: '10 * * * *', event });
  mock.restore();
  await client.recurring('one').set({ ...timing, event });
  await cluster.advanceTime(3 * HOUR);
  assert.equal((await textsOf(client.read())).length, 6);
  const findings = (await client.diagnose()).map(({ evidence }) => evidence);
  assert.match(findings.join(), /"one" \(and "two"\) may run at the wrong times/);
});
