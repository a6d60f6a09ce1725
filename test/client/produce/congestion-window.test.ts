import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.ts';
import { CongestionWindow } from '../../../src/client/produce/congestion-window.ts';
import { AppendWindow } from '../../../src/service/produce/append-window.ts';

test('shrinks the window to one batch while responses are stalled', () => {
  const congestionWindow = new CongestionWindow(16, 30_000);
  assert.deepEqual(
    [congestionWindow.window(0, 500), congestionWindow.window(0, 1500), congestionWindow.window(undefined, 1500)],
    [16, 1, 16],
  );
});

test('an overloaded node, but not a rate limit, slows the producer until responses are fast again', () => {
  const congestionWindow = new CongestionWindow(16, 30_000);
  const state = (nowMs: number): number[] => [
    congestionWindow.window(undefined, nowMs),
    congestionWindow.overdueMs(1200, nowMs),
  ];
  congestionWindow.refused(new FlotillaError('TOO_MANY_REQUESTS', 'rate limit'), 0);
  assert.deepEqual(state(0), [16, 1200]);
  const window = new AppendWindow(() => undefined);
  window.used = 2 * window.limit;
  try {
    window.requireRoom('stream');
  } catch (error) {
    congestionWindow.refused(error as FlotillaError, 0);
  }
  assert.deepEqual([...state(0), congestionWindow.marginMs(0)], [1, 7500, 15_000]);
  for (let nowMs = 1; nowMs <= 200; nowMs++) congestionWindow.acknowledged(nowMs - 1, nowMs);
  assert.deepEqual(state(200), [16, 1200]);
});
