import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { LIMITS } from '../../../src/base/index.js';
import { type Clock, systemClock } from '../../../src/raft-group/index.js';
import { Scrubber } from '../../../src/storage/log/index.js';
import { UNOBSERVED } from '../../../src/storage/segment/index.js';

const [MIB, GIB, HOUR_MS] = [2 ** 20, 2 ** 30, 3_600_000];

test('the pause after a round of the scrub grows with the bytes that it has read', async () => {
  const timers: { delayMs: number; run: () => void }[] = [];
  const clock: Clock = {
    ...systemClock,
    after(delayMs, run) {
      timers.push({ delayMs, run });
      return { cancel: () => undefined };
    },
  };
  let fileBytes = 0;
  new Scrubber({
    clock,
    observer: UNOBSERVED,
    steps: () => [(pace) => pace(fileBytes), (pace) => pace(fileBytes)],
  }).start();
  const pauseAfter = async (bytes: number): Promise<number> => {
    fileBytes = bytes / 2;
    // One timer starts the round, and one follows each file.
    for (let fired = 0; fired < 3; fired++) await setImmediate(timers.shift()?.run());
    return timers[0]?.delayMs ?? assert.fail('no round is planned');
  };
  assert.equal(await pauseAfter(GIB), 3 * HOUR_MS);
  assert.equal(await pauseAfter(50 * GIB), 150 * HOUR_MS);
  assert.equal(await pauseAfter(MIB), LIMITS.scrubPauseMs);
});
