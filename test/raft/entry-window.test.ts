import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex } from '../../src/base/index.ts';
import { Progress } from '../../src/raft/progress.ts';

const WINDOW = { bytes: 16 * 2 ** 20, messages: 256 };

/** Sends messages of 1,000 small entries while the window allows it, and returns the last index. */
function fill(progress: Progress): number {
  while (progress.mayAppend(WINDOW)) progress.sent(logIndex(progress.nextIndex + 999), 100_000, 0);
  return progress.nextIndex - 1;
}

function replicatingAfter(index: number): Progress {
  const progress = new Progress(logIndex(index + 1), 0, true);
  progress.acknowledged(logIndex(index), 0);
  return progress;
}

test('the number of entries in flight is limited, however small they are', () => {
  const progress = replicatingAfter(50_000);
  assert.equal(fill(progress), 59_000);
  progress.acknowledged(logIndex(52_000), 0);
  assert.equal(fill(progress), 61_000);
});

test('a learner receives entries only as fast as it applies them', () => {
  const progress = replicatingAfter(0);
  progress.acknowledged(logIndex(fill(progress)), 0, 9000);
  assert.equal(fill(progress), 9000);
  assert.ok(progress.needsApplyReport);
  progress.acknowledged(logIndex(9000), 0, 5000);
  assert.equal(fill(progress), 13_000);
});
