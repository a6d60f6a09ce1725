import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BackOff } from '../../../src/client/connection/back-off.ts';
import { mockedTime } from '../../support/fakes/mocked-time.ts';

const REMOTE = { security: { headers: {} } };

/** Fails attempts for `outageMs` without jitter, and returns their delays. */
async function outage(context, backOff, outageMs) {
  const advance = mockedTime(context);
  context.mock.method(Math, 'random', () => 1);
  const delays = [];
  while (performance.now() < outageMs) {
    delays.push(backOff.nextMs());
    await advance(delays.at(-1));
  }
  return { delays, advance };
}

test('delays stay short during an election, and grow in a longer outage', async (context) => {
  const backOff = new BackOff(REMOTE);
  const { delays, advance } = await outage(context, backOff, 20_000);
  assert.deepEqual(delays.slice(0, 9), [25, 50, 100, 200, 250, 250, 250, 250, 250]);
  assert.equal(delays.at(-1), 2000);
  assert.equal(backOff.nextMs(1000), 500, 'a call has time for another attempt');
  await advance(60_000);
  assert.equal(backOff.nextMs(), 250, 'a much later failure starts another outage');
  backOff.succeeded();
  assert.equal(backOff.nextMs(), 25);
});

test('delays do not grow for a cluster in this process', async (context) => {
  const { delays } = await outage(context, new BackOff({ security: { route: () => undefined } }), 20_000);
  assert.equal(delays.at(-1), 250);
});
