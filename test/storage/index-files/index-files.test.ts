import assert from 'node:assert/strict';
import { open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { finish } from '../../../src/base/index.js';
import { nodeFiles } from '../../../src/storage/disk/index.js';
import { InlineReads } from '../../../src/storage/disk/inline-reads.js';
import { OpenFiles, StoredIndexFolder } from '../../../src/storage/index-files/index.js';
import { mergeRuns } from '../../../src/stream/event-index/index.js';
import { MemoryTable } from '../../../src/stream/event-index/memory-table.js';
import { RunWriter } from '../../../src/stream/event-index/run-writer.js';
import { EMPTY_LOG_TAIL } from '../../../src/wire/index.js';
import { recordsOf } from '../event-records.js';
import { scratchDirectory } from '../fixture.js';

/** A worker thread needs the built files. */
const BUILT = new URL('../../../dist/src/storage/index-files/merge-thread.js', import.meta.url).href;

/** Creates an index directory with four runs, of which at most two stay open. */
async function withRuns(t: TestContext) {
  const directory = join(await scratchDirectory(t), 'index');
  const openFiles = new OpenFiles(nodeFiles, 2);
  const folder = new StoredIndexFolder(directory, {
    disk: nodeFiles,
    openFiles,
    segmentBytes: 0,
    hasSpaceFor: () => true,
  });
  t.after(() => folder.close());
  const records = recordsOf(
    Array.from({ length: 500 }, (_, at) => `/a/${at}`),
    200,
  );
  const inputs = ['a', 'b', 'c', 'd'];
  let table = new MemoryTable({ tail: EMPTY_LOG_TAIL, copyEnd: 0 }, 1);
  for (const name of inputs) {
    for (const record of records.splice(0, 50)) finish(table.adding(record));
    const coverage = { incarnation: '', after: table.after, tail: table.tail, copyEnd: table.copyEnd };
    await folder.write(name, async (output) => finish(table.writing(new RunWriter(output, coverage))));
    table = new MemoryTable(table, 1);
  }
  return { directory, folder, openFiles, job: { inputs, output: 'merged', removedThrough: 20 } };
}

test('a merge on a thread writes the same run, reports a corrupt input, and can be stopped', async (t) => {
  const { mergeInThread } = await import(BUILT);
  const { directory, folder, openFiles, job } = await withRuns(t);
  const stop = new AbortController();
  await mergeRuns(folder, { ...job, output: 'inline' });
  assert.equal(openFiles.size, 2);
  await mergeInThread(directory, job, stop.signal);
  assert.deepEqual(await readFile(join(directory, 'merged')), await readFile(join(directory, 'inline')));
  await writeFile(join(directory, 'b'), (await readFile(join(directory, 'b'))).fill(7, 600, 610));
  await assert.rejects(mergeInThread(directory, job, stop.signal), { kind: 'corrupt' });
  const stopped = mergeInThread(directory, job, stop.signal);
  stop.abort();
  await assert.rejects(stopped, { kind: 'unavailable' });
});

test('reads become asynchronous after a slow read, and inline again later', () => {
  const reads = new InlineReads();
  for (let nowMs = 0; nowMs < 10_000; nowMs++) reads.record(nowMs, nowMs + 0.01);
  assert.ok(reads.areAllowed(10_000));
  reads.record(10_000, 10_040);
  assert.deepEqual([reads.areAllowed(10_300), reads.areAllowed(10_500)], [false, true]);
});

test('hundreds of slow index reads leave threads free for fsync', async (t) => {
  const { directory, folder } = await withRuns(t);
  const handle = await open(join(directory, 'a'));
  await handle.close();
  let [running, most] = [0, 0];
  t.mock.method(InlineReads.prototype, 'areAllowed', () => false);
  t.mock.method(Object.getPrototypeOf(handle), 'read', async () => {
    most = Math.max(most, ++running);
    await setImmediate();
    running--;
    return { bytesRead: 8 };
  });
  await Promise.all(Array.from({ length: 200 }, () => folder.read('a', 0, 8)));
  assert.equal(most, 4);
});
