import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SkippingClock } from '../../src/testing/skipping-clock.ts';

test('a clock that is waiting for a late timer returns the same time on every reading', (t) => {
  let realMs = 0.1;
  t.mock.method(performance, 'now', () => realMs);
  const clock = new SkippingClock({ latenessMs: 20 });
  t.after(() => clock.stop());
  clock.after(10, () => undefined);

  const readings = new Set();
  for (realMs = 100; realMs < 1e6; realMs *= 1.01) readings.add(clock.nowMs()).add(clock.nowMs());
  assert.deepEqual([...readings], [30.1]);
});

test('a clock never steps back when the late timer that it was waiting for is cancelled', (t) => {
  let realMs = 0.1;
  t.mock.method(performance, 'now', () => realMs);
  const clock = new SkippingClock({ latenessMs: 20 });
  t.after(() => clock.stop());

  for (let round = 0; round < 200; round++) {
    const timer = clock.after(10, () => undefined);
    realMs = realMs * 1.05 + 100;
    const heldMs = clock.nowMs();
    timer.cancel();
    assert.ok(clock.nowMs() >= heldMs, `round ${round}`);
  }
});
