/** Tests the times that a single node stored while its clock was wrong. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { checkRecurring } from '../../src/node/diagnostics/recurring-checks.ts';
import { isRecentLoss } from '../../src/stream/consumers/dispatch/loss-notices.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

const HOUR = 3_600_000;
const TARGET = { name: 'job', isAccessible: () => true };

async function scheduled(timing: { everyMs: number } | { cron: string }, offsetMs = 0) {
  const cluster = new TestCluster({ founders: [1] });
  await cluster.elect(1);
  const [stream, { clock }] = [cluster.stream(1), cluster.node(1)];
  const { recurring } = stream;
  clock.utcOffsetMs = offsetMs;
  const definition = { ...timing, event: { namespace: '/job', data: Buffer.from('{}') } };
  const setting = recurring.set(TARGET, definition, {
    findOwner: async () => '',
    requireRate: () => undefined,
    reserves: 0,
    isSecured: true,
  });
  await cluster.settle();
  await setting;
  return {
    clock,
    recurring,
    findings: () =>
      checkRecurring('default', stream)
        .map(({ evidence }) => evidence)
        .join(),
    /** Sets the clock's error, lets time pass, and returns the number of runs. */
    runsIn: async (ms: number, errorMs = 0): Promise<number> => {
      const before = stream.state.lastCounter;
      clock.utcOffsetMs = errorMs;
      for (let passedMs = 0; passedMs < ms; passedMs += 500) await cluster.advance(500);
      return stream.state.lastCounter - before;
    },
  };
}

test('an interval counts as stopped until it continues from the corrected time', async () => {
  const { runsIn, findings, recurring } = await scheduled({ everyMs: 2000 });
  await runsIn(5000, 8 * HOUR);
  await runsIn(3000);
  assert.match(findings(), /future time/);
  assert.ok((await runsIn(10_000)) > 0);
  assert.equal(await runsIn(10_000), 5);
  assert.equal(recurring.stopOf(recurring.get(TARGET)), undefined);
});

test('a clock that is briefly behind does not move an interval', async () => {
  const { runsIn, recurring } = await scheduled({ everyMs: 60_000 });
  const before = recurring.get(TARGET);
  assert.equal((await runsIn(20_000, -8 * HOUR)) + (await runsIn(20_000)), 0);
  assert.deepEqual(recurring.get(TARGET), before);
});

test('a cron schedule counts as stopped, and repeats no occurrence', async () => {
  const { runsIn, recurring } = await scheduled({ cron: '*/2 * * * * *' });
  assert.ok((await runsIn(5000, 8 * HOUR)) > 0);
  assert.equal(await runsIn(20_000), 0);
  assert.equal(recurring.stopOf(recurring.get(TARGET)), 'ahead');
  assert.equal(await runsIn(10_000, 8 * HOUR - 31_000), 0);
  assert.ok((await runsIn(10_000, 8 * HOUR - 31_000)) > 0);
  assert.equal(recurring.stopOf(recurring.get(TARGET)), undefined);
});

test('a schedule that was set under a wrong clock is reported, although it has never run', async () => {
  for (const timing of [{ cron: '0 * * * *' }, { everyMs: HOUR }]) {
    const { runsIn, findings } = await scheduled(timing, 8 * HOUR);
    assert.equal(findings(), '');
    await runsIn(2 * LIMITS.scheduleClockMs);
    assert.match(findings(), /future time/);
  }
});

test('a loss that is dated far in the future is not recent', async () => {
  const { clock } = await scheduled({ everyMs: HOUR });
  assert.equal(isRecentLoss(clock.utcMs() + 1000, clock), true);
  assert.equal(isRecentLoss(clock.utcMs() + 2 * LIMITS.recentLossMs, clock), false);
});
