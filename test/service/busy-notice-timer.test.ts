import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { LIMITS } from '../../src/base/index.ts';
import { BusyNoticeTimer } from '../../src/service/produce/busy-notice-timer.ts';
import { mockedTime } from '../support/fakes/mocked-time.ts';

test('sends no further busy notice until the producer has read the previous one', async (context) => {
  const passMs = mockedTime(context);
  const pass = async (periods: number): Promise<void> => {
    for (let period = 0; period < periods; period++) await passMs(LIMITS.busyNoticeMs);
  };
  const notices: (() => void)[] = [];
  const owed = new BusyNoticeTimer(() => new Promise((read) => notices.push(read)));
  owed.begin();
  await pass(5);
  owed.begin();
  await pass(5);
  assert.equal(notices.length, 1);
  notices[0]?.();
  await turn();
  await pass(5);
  assert.equal(notices.length, 2);
});
