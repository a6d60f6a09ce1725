/** Counts the requests and bytes of a continuous backup with default settings, on a simulated clock. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { chooseHistory } from '../../src/backup/index.ts';
import { scaled } from '../support/scale.ts';
import { Site } from './fixture.ts';

const ROUNDS = 360 * scaled(2, 7 * 24);
const EVENTS_PER_ROUND = 100;

for (const count of [1, 100])
  test(`ten events a second in ${count} streams cost about one upload per interval`, async (context) => {
    const site = new Site();
    const cluster = site.start();
    const streams = Array.from({ length: count }, (_, at) => cluster.create(`s${at}`));
    let [uploads, uploadedBytes] = [0, 0];
    site.store.after = (operation, key) => {
      if (operation !== 'put') return;
      uploads++;
      uploadedBytes += site.store.objects.get(key)?.byteLength ?? 0;
    };
    for (let round = 0; round < ROUNDS; round++) {
      const data = randomBytes(75 * EVENTS_PER_ROUND).toString('base64');
      for (let at = 0; at < EVENTS_PER_ROUND; at++) {
        site.nowMs += 100;
        streams[at % count]?.append(`orders ${data.slice(100 * at, 100 * (at + 1))}`);
      }
      await cluster.round(0);
      for (const stream of streams) stream.forget();
    }
    const history = await chooseHistory(site.store);
    const events = history.streams.reduce((sum, { runs }) => sum + (runs[0]?.tail.index ?? 0), 0);
    assert.deepEqual([events, await history.verify()], [ROUNDS * EVENTS_PER_ROUND, []]);
    const [perRound, amplification] = [uploads / ROUNDS, uploadedBytes / history.summary.bytes];
    const figures = `${perRound.toFixed(2)} uploads per interval, ${amplification.toFixed(2)} bytes per byte of log`;
    context.diagnostic(`${figures}, ${site.store.objects.size} objects`);
    assert.ok(perRound <= 1.5 && amplification <= 3, figures);
  });
