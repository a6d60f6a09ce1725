import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { runsToMerge } from '../../../src/stream/event-index/tree/merge-policy.ts';
import { readWith } from '../../service/read-fixture.ts';
import { aggregate, deposit, filled, sizeOf } from './filled-stream.ts';

const MiB = 1024 * 1024;

test('the runs of a small import are compressed once queries pause', async () => {
  const { cluster, stream, files } = await filled((at) => ({ ...deposit(at), data: Buffer.alloc(1000) }), MiB, 5000);
  const load = async () =>
    assert.deepEqual((await readWith(stream, { filter: aggregate(1) })).counters, [2, 2002, 4002]);
  const importedBytes = sizeOf(files);
  for (let tick = 0; tick < 12; tick++) {
    await load();
    await cluster.advance(LIMITS.indexTickMs);
  }
  assert.equal(sizeOf(files), importedBytes);
  await cluster.advanceUntil('the runs are compressed', LIMITS.indexIdleMs, () => sizeOf(files) < importedBytes / 4);
  await load();
});

test('the runs of a large import are compressed while queries continue', () => {
  const runs = [0, 1, 2].map((at) => ({
    after: at,
    tail: { index: at + 1 },
    plainBytes: 12 * MiB,
    awaitsCompression: true,
  }));
  const terms = { removedThrough: 0, isQuiet: true, isInUse: true, isAllowed: () => true };
  assert.deepEqual(runsToMerge(runs, terms), runs);
  assert.deepEqual(runsToMerge(runs.slice(1), terms), []);
});
