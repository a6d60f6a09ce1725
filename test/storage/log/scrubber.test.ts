import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { LIMITS } from '../../../src/base/index.ts';
import { type Clock, systemClock } from '../../../src/raft-group/index.ts';
import { Scrubber, type ScrubStep } from '../../../src/storage/log/scrubber.ts';
import { UNOBSERVED } from '../../../src/storage/segment/index.ts';

/** Returns the files that the first four rounds read. Each file is half of a normal round. */
async function roundsOver(files: number, startedMs = 0): Promise<number[][]> {
  const timers: { delayMs: number; run: () => void }[] = [];
  const clock: Clock = {
    ...systemClock,
    utcMs: () => startedMs,
    after(delayMs, run) {
      timers.push({ delayMs, run });
      return { cancel: () => undefined };
    },
  };
  const fileBytes = LIMITS.scrubRoundBytes / 2;
  const rounds: number[][] = [];
  const read =
    (file: number): ScrubStep =>
    (pace) => {
      rounds.at(-1)?.push(file);
      return pace(fileBytes);
    };
  const plan = {
    everyRound: () => [async () => void rounds.push([])],
    history: () => Array.from({ length: files }, (_, file) => read(file)),
    logBytes: () => files * fileBytes,
  };
  new Scrubber({ clock, observer: UNOBSERVED, plan }).start();
  for (let pauses = 0; pauses < 4; pauses += Number(timers[0]?.delayMs === LIMITS.scrubPauseMs))
    await setImmediate((timers.shift() ?? assert.fail('nothing is planned')).run());
  return rounds;
}

test('each round of the scrub reads all of a short history', async () => {
  assert.deepEqual(await roundsOver(1, 500), [[0], [0], [0], [0]]);
});

test('each round continues with a fixed amount of a long history', async () => {
  assert.deepEqual(await roundsOver(5), [[0, 1], [2, 3], [4], [0, 1]]);
});

test('the scrub starts elsewhere after a restart, and still reads everything', async () => {
  assert.deepEqual(await roundsOver(5, 700), [[3, 4], [0, 1], [2], [3, 4]]);
});

test('rounds grow if a pass would take too many', async () => {
  assert.deepEqual((await roundsOver(3 * LIMITS.scrubRoundsMax))[1], [3, 4, 5]);
});
