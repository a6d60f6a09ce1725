import assert from 'node:assert/strict';
import { open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { finish } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL } from '../../../src/codecs/index.ts';
import { nodeFiles } from '../../../src/storage/disk/index.ts';
import { InlineReads } from '../../../src/storage/disk/inline-reads.ts';
import { OpenFiles, StoredIndexFolder } from '../../../src/storage/index-files/index.ts';
import { writeInThread } from '../../../src/storage/index-files/merge-thread.ts';
import { type FileEntry, mergeRuns } from '../../../src/stream/event-index/index.ts';
import { MemoryTable } from '../../../src/stream/event-index/tree/memory-table.ts';
import { coverageOf } from '../../../src/stream/event-index/tree/run.ts';
import { writeRun } from '../../../src/stream/event-index/tree/run-writer.ts';
import { MemoryIndexFiles } from '../../support/fakes/memory-index-files.ts';
import { recordsOf } from '../event-records.ts';
import { afterwards, scratchDirectory } from '../fixture.ts';

/** Creates an index directory with four runs, of which at most two stay open. */
async function withRuns(t: TestContext, recordsPerRun = 50) {
  const directory = join(await scratchDirectory(t), 'index');
  const openFiles = new OpenFiles(nodeFiles, 2);
  const folder = new StoredIndexFolder(directory, {
    disk: nodeFiles,
    openFiles,
    segmentBytes: 0,
    hasSpaceFor: () => true,
  });
  afterwards(t, () => folder.close());
  const records = recordsOf(
    Array.from({ length: 500 }, (_, at) => `/a/${at}`),
    4 * recordsPerRun,
  );
  const inputs: FileEntry[][] = [];
  let table = new MemoryTable(EMPTY_LOG_TAIL, 0);
  const target = { fileBytes: 1024 * 1024, compresses: false };
  while (inputs.length < 4) {
    for (const record of records.splice(0, recordsPerRun)) finish(table.adding(record));
    const run = { ...target, coverage: coverageOf({ incarnation: '', ...table }), output: `${inputs.length}-` };
    inputs.push(
      await writeRun(folder, { ...run, fileBytes: 2 ** 30 }, async (writer) => finish(table.writing(writer))),
    );
    table = new MemoryTable(table.tail, 0);
  }
  const coverage = coverageOf({ incarnation: '', ...table, after: 20 });
  const job = { ...target, coverage, inputs, output: 'merged-', removedThrough: 20 };
  const contentOf = (files: FileEntry[]) =>
    Promise.all(files.map(async (file) => [file, await readFile(join(directory, file.name))]));
  return { directory, folder, openFiles, job, contentOf, name: inputs[1]?.[0]?.name ?? assert.fail() };
}

test('a merge on a thread writes the same run, and reports a corrupt input', async (t) => {
  const { directory, folder, openFiles, job, name, contentOf } = await withRuns(t);
  const { signal } = new AbortController();
  const inline = await contentOf(await mergeRuns(folder, job));
  assert.equal(openFiles.size, 2);
  for (const [{ name }] of inline) await folder.remove(name);
  assert.deepEqual(await contentOf(await writeInThread(directory, job, signal)), inline);
  await writeFile(join(directory, name), (await readFile(join(directory, name))).fill(7, 600, 610));
  await assert.rejects(writeInThread(directory, job, signal), { kind: 'corrupt', file: name });
});

test('a flush on a thread writes the same run, and leaves the table usable', async (t) => {
  const { directory, folder, job, contentOf } = await withRuns(t);
  const table = new MemoryTable(EMPTY_LOG_TAIL, 0);
  for (const record of recordsOf(['/b/2', '/a/1', '/b/1'], 500)) finish(table.adding(record));
  const target = { coverage: job.coverage, output: 'flushed-', fileBytes: 16 * 1024, compresses: false };
  const files = await writeInThread(directory, { ...target, table: table.content }, new AbortController().signal);
  const threaded = await contentOf(files);
  assert.ok(files.length > 1);
  assert.deepEqual(
    await contentOf(await writeRun(folder, target, async (each) => finish(table.writing(each)))),
    threaded,
  );
});

test('a file that cannot be written to its end is closed, and the error is that of the folder', async () => {
  const table = new MemoryTable(EMPTY_LOG_TAIL, 0);
  for (const record of recordsOf(['/a/1', '/b/1'], 5000)) finish(table.adding(record));
  const files = new MemoryIndexFiles();
  const disk = files.attach();
  const settings = { disk, openFiles: new OpenFiles(disk, 2), segmentBytes: 0, hasSpaceFor: () => true };
  const target = { coverage: coverageOf({ incarnation: '', ...table }), output: '1-', fileBytes: 2 ** 30 };
  const writeUntil = (interrupt: () => void) =>
    writeRun(new StoredIndexFolder('/index', settings), { ...target, compresses: false }, async (writer) => {
      for (const _ of table.writing(writer)) {
        if (!writer.mustDrain) continue;
        await writer.drain();
        assert.equal(files.openFiles, 1);
        interrupt();
      }
    });
  await assert.rejects(
    writeUntil(() => assert.fail('stopped')),
    { message: 'stopped' },
  );
  assert.equal(files.openFiles, 0);
  await assert.rejects(
    writeUntil(() => Object.assign(files, { isFull: true })),
    { kind: 'unavailable' },
  );
  assert.equal(files.openFiles, 0);
});

test('a purge and merges share a thread, and stopping one leaves the others running', async (t) => {
  const { directory, folder, job, name, contentOf } = await withRuns(t, 2000);
  // A purge frees a chunk of 256 KiB when it has read two more.
  assert.ok((await readFile(join(directory, name))).byteLength > 3 * 256 * 1024);
  const purge = { through: 200, counters: [[100, 120]] as const };
  const jobs = [job, { ...job, inputs: job.inputs.slice(0, 1), output: 'purged-', fileBytes: 2 ** 30, purge }];
  const stop = new AbortController();
  const stopped = writeInThread(directory, { ...job, output: 'stopped' }, stop.signal);
  const others = jobs.map((each) => writeInThread(directory, each, new AbortController().signal));
  stop.abort();
  await Promise.all([assert.rejects(stopped, { kind: 'unavailable' }), ...others]);
  for (const [at, each] of jobs.entries())
    assert.deepEqual(await contentOf(await others[at]), await contentOf(await mergeRuns(folder, each)));
});

test('a merge holds one chunk per input, and frees the last chunks of each file', async (t) => {
  const { folder, job } = await withRuns(t, 500);
  const split = await mergeRuns(folder, { ...job, output: 'split-', fileBytes: 256 * 1024 });
  assert.ok(split.length > 4);
  const held = new Set<Uint8Array>();
  let most = 0;
  const read = async (name: string, position: number, bytes: number) => {
    const content = await folder.read(name, position, bytes);
    // Inner blocks are smaller.
    if (bytes > 16 * 1024) most = Math.max(most, held.add(content).size);
    return content;
  };
  const source = { read, write: folder.write.bind(folder), free: (chunk: Uint8Array) => void held.delete(chunk) };
  for (const inputs of [[split], job.inputs]) {
    await mergeRuns(source, { ...job, inputs });
    assert.deepEqual({ most, left: held.size }, { most: inputs.length, left: 0 });
  }
});

test('reads become asynchronous after a slow read, and inline again later', () => {
  const reads = new InlineReads();
  for (let nowMs = 0; nowMs < 10_000; nowMs++) reads.record(nowMs, nowMs + 0.01);
  assert.ok(reads.areAllowed(10_000));
  reads.record(10_000, 10_040);
  assert.deepEqual([reads.areAllowed(10_300), reads.areAllowed(10_500)], [false, true]);
});

test('hundreds of slow index reads leave threads free for fsync', async (t) => {
  const { directory, folder, name } = await withRuns(t);
  const handle = await open(join(directory, name));
  await handle.close();
  let [running, most] = [0, 0];
  t.mock.method(InlineReads.prototype, 'areAllowed', () => false);
  t.mock.method(Object.getPrototypeOf(handle), 'read', async () => {
    most = Math.max(most, ++running);
    await setImmediate();
    running--;
    return { bytesRead: 8 };
  });
  await Promise.all(Array.from({ length: 200 }, () => folder.read(name, 0, 8)));
  assert.equal(most, 4);
});

test('cached blocks are read synchronously even if their files exceed the limit of open files', async (t) => {
  const { directory, folder, openFiles, job } = await withRuns(t);
  t.mock.method(InlineReads.prototype, 'areAllowed', () => true);
  const names = job.inputs.flat().map(({ name }) => name);
  for (const name of names) await folder.read(name, 0, 8);
  for (const name of names)
    assert.deepEqual(folder.read(name, 600, 8), (await readFile(join(directory, name))).subarray(600, 608));
  assert.equal(openFiles.size, 2);
  await assert.rejects(folder.read(names[3], 2 ** 30, 8), { kind: 'corrupt', message: /truncated/ });
  await assert.rejects(folder.read('other.part', 0, 8), { kind: 'corrupt', message: /missing/ });
});

test('blocks that arrive soon after a page cache miss need no thread', async (t) => {
  const block = Buffer.alloc(8);
  let isCached = false;
  const openFile = t.mock.fn(async () => ({ read: async () => block, close: async () => undefined }));
  const openFiles = new OpenFiles({ openFile, readInline: () => (isCached ? block : undefined) }, 1);
  await openFiles.read('open', 0, 8);
  const reads = Array.from({ length: 100 }, (_, file) => openFiles.read(`${file}`, 0, 8));
  await setImmediate();
  isCached = true;
  assert.deepEqual([new Set(await Promise.all(reads)), openFile.mock.callCount()], [new Set([block]), 1]);
});
