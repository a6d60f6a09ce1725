import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Alarm } from '../../../src/client/connection/alarm.js';
import { mockedTime } from '../../support/fakes/mocked-time.js';

function start(context: TestContext) {
  const advance = mockedTime(context);
  const firedMs: number[] = [];
  return { advance, firedMs, alarm: new Alarm(() => firedMs.push(performance.now())) };
}

test('an alarm fires once at its last setting, whether that is earlier or later', async (context) => {
  const { advance, firedMs, alarm } = start(context);
  alarm.set(100, 0);
  alarm.set(20, 0);
  await advance(20);
  alarm.set(40, 20);
  await advance(20);
  alarm.clear();
  alarm.set(40, 40);
  for (let step = 0; step < 6; step++) await advance(20);
  alarm.set(20, 160);
  alarm.clear();
  await advance(20);
  assert.deepEqual(firedMs, [20, 80]);
});

test('an alarm keeps the process alive only while it is set', () => {
  const timers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const others = timers();
  const alarm = new Alarm(() => assert.fail('it was closed'));
  const set = (): void => alarm.set(60_000, performance.now());
  const counts = [set, () => alarm.clear(), set, () => alarm.close()].map((step) => {
    step();
    return timers() - others;
  });
  assert.deepEqual(counts, [1, 0, 1, 0]);
});
