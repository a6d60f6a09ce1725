/** Tests that the upkeep of an index is divided into pieces that do not hold up commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packBody } from '../../../src/codecs/index.ts';
import { readWith } from '../../service/read-fixture.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { aggregate, append, deposit, filled, namesIn } from './filled-stream.ts';

const MiB = 1024 * 1024;
const large = (at: number) => ({ ...deposit(at), data: Buffer.alloc(1000) });

test('an open index follows small records closely, even without queries', async () => {
  const { cluster, stream } = await filled(deposit, MiB, 100);
  await readWith(stream, { filter: aggregate(1) });
  let mostEvents = 0;
  for (let at = 0; at < 100; at++) {
    trackPromise(stream.submit(packBody([deposit(at)])));
    await cluster.settle();
    await cluster.advance(1);
    mostEvents = Math.max(mostEvents, stream.index.lagEvents);
  }
  assert.ok(mostEvents > 8 && mostEvents <= 32, `${mostEvents} events were not indexed`);
});

test('a flush rests between its slices, until the next memory table fills', async (context) => {
  const { cluster, files } = await filled(large, MiB, 1500);
  const { clock } = cluster.node(1);
  const [after, nowMs] = [clock.after.bind(clock), clock.nowMs.bind(clock)];
  // Work takes no simulated time, so let each reading of the clock take some.
  let readings = 0;
  context.mock.method(clock, 'nowMs', () => nowMs() + ++readings / 10);
  const rests: (() => void)[] = [];
  context.mock.method(clock, 'after', (delayMs: number, run: () => void) =>
    delayMs === 4 ? after(0, () => rests.push(run)) : after(delayMs, run),
  );
  for (let left = 20; left > 0 && rests.length === 0; left--) {
    await append(cluster, large, 100);
    await cluster.advance(10);
  }
  assert.deepEqual([rests.length, namesIn(files, '.manifest')], [1, []]);
  await append(cluster, large, 800);
  rests[0]?.();
  await cluster.advanceUntil('the flush ends', 500, () => namesIn(files, '.manifest').length === 1);
  assert.equal(rests.length, 1);
});
