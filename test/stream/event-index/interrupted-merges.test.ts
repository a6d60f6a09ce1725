/** A purge or a restart discards a running merge, which can cover the whole index. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { StoredIndexFolder } from '../../../src/storage/index-files/index.ts';
import { IndexFault } from '../../../src/stream/event-index/tree/folder.ts';
import { IndexTree } from '../../../src/stream/event-index/tree/index-tree.ts';
import { readWith } from '../../service/read-fixture.ts';
import { aggregate, append, deposit, filled, finished, namesIn } from './filled-stream.ts';

test('smaller merges finish between regular purges, and the largest follows when they end', async (t) => {
  const { indexLargeMergeBytes } = LIMITS;
  t.after(() => Object.assign(LIMITS, { indexLargeMergeBytes }));
  Object.assign(LIMITS, { indexLargeMergeBytes: 20_000 });
  const { cluster, stream, files } = await filled(deposit, 2048, 0);
  const { runJob } = IndexTree.prototype;
  let aborted = 0;
  const slow = t.mock.method(IndexTree.prototype, 'runJob', async function (this: IndexTree, job, rewrite, bytes) {
    const outlastsPause = job.inputs.flat().reduce((sum, { plainBytes }) => sum + plainBytes, 0) > 150_000;
    if (outlastsPause && !rewrite.signal.aborted) await once(rewrite.signal, 'abort').then(() => aborted++);
    return await runJob.call(this, job, rewrite, bytes);
  });
  for (let round = 0; round < 20; round++) {
    await append(cluster, (at) => deposit(500 * round + at), 500);
    await cluster.advance(8000);
    await finished(cluster, stream.index.purge({ through: stream.group.commitIndex + 1, counters: [] }));
  }
  const runs = () => namesIn(files, '.manifest').length;
  assert.ok(aborted > 0 && aborted <= 3 && runs() < 20, `${aborted} aborted merges and ${runs()} runs`);
  slow.mock.restore();
  for (let seconds = 0; runs() > 3; seconds += 5) {
    assert.ok(seconds < 600, `${runs()} runs`);
    assert.equal((await readWith(stream, { filter: aggregate(1) })).counters.length, 5);
    await cluster.advance(5000);
  }
});

test('after a restart, queries do not wait until the files of an unfinished merge are deleted', async () => {
  const { cluster, files } = await filled(deposit, 4096, 800);
  await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
  cluster.crash(1, 'refused');
  const [before, content] = [namesIn(files, '.part'), Buffer.alloc(1)];
  for (let at = 0; at < 1000; at++) files.files.set(`999-${at}.part`, { content, synced: content });
  cluster.start(1);
  let removedFirst = Number.NaN;
  const changes = files.changes.length;
  await cluster.stream(1).index.query(0, () => {
    removedFirst = files.changes.length - changes;
  });
  assert.ok(removedFirst < 100, `${removedFirst} files`);
  await cluster.elect(1);
  await cluster.advanceUntil('the files are deleted', 5000, () => namesIn(files, '.part').length <= before.length);
  assert.deepEqual(namesIn(files, '.part'), before);
});

test('the files of an unfinished merge are deleted although the first attempt fails', async (t) => {
  const { cluster, files } = await filled(deposit, 4096, 800);
  await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
  cluster.crash(1, 'refused');
  const content = Buffer.alloc(1);
  for (let at = 0; at < 20; at++) files.files.set(`999-${at}.part`, { content, synced: content });
  const { remove } = StoredIndexFolder.prototype;
  let attempts = 0;
  t.mock.method(StoredIndexFolder.prototype, 'remove', async function (this: StoredIndexFolder, name: string) {
    if (name === '999-0.part' && ++attempts === 1) throw new IndexFault('unavailable', 'the disk has failed');
    await remove.call(this, name);
  });
  cluster.start(1);
  await cluster.stream(1).index.query(0, () => undefined);
  await cluster.elect(1);
  const isClean = () => !namesIn(files, '.part').some((name) => name.startsWith('999-'));
  await cluster.advanceUntil('the files are deleted', LIMITS.indexRetryMs + 3 * LIMITS.indexTickMs, isClean);
  assert.equal(attempts, 2);
});
