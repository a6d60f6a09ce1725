import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { AppendWindow } from '../../src/service/produce/append-window.ts';

const BATCH_BYTES = 256 * 1024;

test('under sustained overload, accepted appends commit promptly and a quiet stream is still served', async () => {
  let nowMs = 0;
  let refusals = 0;
  const window = new AppendWindow(
    () => refusals++,
    () => nowMs,
  );
  const disk: { readonly sinceMs: number; readonly commit: () => void }[] = [];
  const offer = (): void => {
    try {
      window.requireRoom('busy');
      void window.track('busy', BATCH_BYTES, new Promise<void>((commit) => disk.push({ sinceMs: nowMs, commit })));
    } catch (error) {
      assert.match(String(error), /append_bytes limit.*nothing was proposed/);
    }
  };
  /** Offers three batches for each one that commits, and returns the delay of the last. */
  const overload = async (commits: number, commitMs: number): Promise<number> => {
    let delayMs = 0;
    for (let left = commits; left > 0; left--) {
      for (let count = 0; count < 3; count++) offer();
      nowMs += commitMs;
      const { sinceMs, commit } = disk.shift() ?? assert.fail('the disk is idle');
      delayMs = nowMs - sinceMs;
      assert.ok(delayMs < LIMITS.clientTimeoutMs / 2);
      commit();
      await Promise.resolve();
    }
    return delayMs;
  };
  assert.ok((await overload(600, 200)) <= 2 * LIMITS.appendDelayMs);
  assert.ok(refusals > 1000);
  offer();
  assert.doesNotThrow(() => window.requireRoom('quiet'));
  await overload(1100, 1);
  assert.equal(window.limit, LIMITS.appendWindowBytes);
});
