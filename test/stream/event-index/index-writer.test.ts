import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { EMPTY_LOG_TAIL, tailAfter } from '../../../src/codecs/index.ts';
import { OpenFiles, StoredIndexFolder } from '../../../src/storage/index-files/index.ts';
import { IndexFault, IndexWriter } from '../../../src/stream/event-index/index.ts';
import { recordsOf } from '../../storage/event-records.ts';
import { MemoryIndexFiles } from '../../support/fakes/memory-index-files.ts';
import { namesIn } from './filled-stream.ts';

/** Writes an index with one run of each size, in records. */
async function withRuns(sizes: readonly number[]) {
  const files = new MemoryIndexFiles();
  const disk = files.attach();
  const settings = { disk, segmentBytes: 2 ** 23, openFiles: new OpenFiles(disk), hasSpaceFor: () => true };
  const records = recordsOf(
    ['/a', '/b'],
    sizes.reduce((sum, size) => sum + size),
  );
  const log = {
    indexFolder: new StoredIndexFolder('/index', settings),
    recovered: { incarnation: 'a', tail: tailAfter(records.at(-1)) },
    read: async (from: number, to: number) => records.slice(from - 1, to),
  };
  const writer = new IndexWriter(log, EMPTY_LOG_TAIL);
  const left = [...records];
  for (const size of sizes) {
    await writer.add(left.splice(0, size));
    writer['tree'].freeze();
    await writer['tree'].flush(false);
  }
  return { log, writer, runs: () => namesIn(files, '.manifest').map((name) => name.replace('-0.manifest', '')) };
}

test('a build writes its tables itself if the thread fails', async (t) => {
  const { log, writer, runs } = await withRuns([5]);
  const writeInThread = t.mock.fn(() => Promise.reject(new IndexFault('unavailable', 'the thread has exited')));
  Object.assign(log.indexFolder, { writeInThread });
  await writer.add(recordsOf(['/a', '/b'], 5005).slice(5));
  await writer.finish();
  await writer.close();
  assert.deepEqual([writeInThread.mock.callCount(), runs()], [1, ['0-5', '5-5005']]);
});

test('opening an index compares all runs with the log at once, and keeps those before a mismatch', async () => {
  const { log, writer, runs } = await withRuns([5, 5, 5, 5, 5]);
  await writer.close();
  let [running, most] = [0, 0];
  const read = async (index: number) => {
    most = Math.max(most, ++running);
    await setImmediate();
    running--;
    return index === 15 ? [] : await log.read(index, index);
  };
  const reopened = new IndexWriter({ ...log, read }, EMPTY_LOG_TAIL);
  await reopened.finish();
  await reopened.close();
  assert.deepEqual([most, runs()], [5, ['0-5', '5-10']]);
});
