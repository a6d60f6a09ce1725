/** Tests the I/O, memory and file usage of the event index. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import { actorId, counter, LIMITS } from '../../../src/base/index.ts';
import { packBody } from '../../../src/codecs/index.ts';
import { compileConditions, compileGlob } from '../../../src/event/index.ts';
import { IndexFault } from '../../../src/stream/event-index/index.ts';
import { RunFile } from '../../../src/stream/event-index/tree/run-file.ts';
import { type Stream, UNSLICED } from '../../../src/stream/index.ts';
import { readWith } from '../../service/read-fixture.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { batch, TestCluster } from '../../support/fakes/test-cluster.ts';
import { ACCOUNTS, aggregate, append, deposit, filled, namesIn, sizeOf } from './filled-stream.ts';

const data = Buffer.alloc(20);
const FIRST_ACCOUNT = [2, 2002, 4002, 6002, 8002];

test('reads, gets, conditions and listings of one aggregate read a few index blocks and no log record', async () => {
  const { stream, storage, files } = await filled();
  const counters = async (request: Parameters<typeof readWith>[1]) => (await readWith(stream, request)).counters;
  const queries: [() => Promise<unknown>, unknown][] = [
    [() => counters({ filter: aggregate(1) }), FIRST_ACCOUNT],
    [() => counters({ filter: aggregate(1), backwards: true, limit: 1 }), [8002]],
    [() => counters({ filter: aggregate(1), last: 2 }), [6002, 8002]],
    [() => counters({ filter: aggregate(1), latest: true }), [8002]],
    [() => counters({ filter: aggregate(ACCOUNTS) }), []],
    [async () => (await stream.events.get(counter(778), UNSLICED))?.namespace, '/accounts/777/deposited'],
    [
      async () => (await stream['appender']['conditions'].lookUp(compileConditions([aggregate(1)]))).brokenBy?.counter,
      8002,
    ],
    [
      async () => (await stream.namespaces({ namespaces: compileGlob('/accounts/1/*'), after: '' }).next()).value.count,
      5,
    ],
  ];
  for (const [query, expected] of queries) {
    [storage.readRequests, files.reads] = [0, 0];
    assert.deepEqual(await query(), expected);
    assert.equal(storage.readRequests, 0, String(query));
    assert.ok(files.reads < 30, `${files.reads} reads for ${query}`);
  }
});

test('does not copy bulk writes to a few namespaces into the index', async () => {
  const { stream, files } = await filled((at) => ({ namespace: `/bulk/${at % 4}`, data: Buffer.alloc(100) }));
  assert.ok(sizeOf(files) > 0 && sizeOf(files) < 3 * 10_000, `${sizeOf(files)} bytes`);
  assert.equal((await readWith(stream, { filter: { globs: ['/bulk/1'] } })).counters.length, 2500);
});

test('an idle index holds no memory and no file, and opens again for a query', async () => {
  const { cluster, stream, streams, files } = await filled();
  await readWith(stream, { filter: aggregate(1) });
  assert.ok(streams.indexMemoryBytes > 0 && files.openFiles > 0 && files.openFiles <= 8);
  await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
  assert.deepEqual([streams.indexMemoryBytes, files.openFiles], [0, 0]);
  assert.deepEqual((await readWith(stream, { filter: aggregate(1) })).counters, FIRST_ACCOUNT);
});

test('retention shrinks the index files', async () => {
  const { cluster, stream, files } = await filled();
  const before = sizeOf(files);
  trackPromise(stream.changeSettings({ maxEvents: 1000 }));
  await cluster.advanceUntil('the index has shrunk', 20_000, () => sizeOf(files) < before / 4);
  assert.deepEqual((await readWith(stream, { filter: aggregate(1999) })).counters, [10_000]);
});

test('rebuilds a missing index in the background, and a corrupt one when a query detects it', async () => {
  const { cluster, files } = await filled();
  cluster.crash(1);
  files.files.clear();
  const { storage } = cluster.start(1);
  await cluster.elect(1);
  assert.ok(files.files.size > 0);
  for (const { name } of cluster.stream(1).index['indexer'].tree?.runs[0]?.files ?? [])
    files.files.get(name)?.content.fill(1);
  for (const scans of [true, false]) {
    storage.readRequests = 0;
    assert.deepEqual((await readWith(cluster.stream(1), { filter: aggregate(1) })).counters, FIRST_ACCOUNT);
    assert.equal(storage.readRequests > 0, scans);
    await cluster.advance(LIMITS.indexTickMs);
  }
});

test('rebuilds an index of release 0.2.0, and scans the log until the rebuild succeeds', async () => {
  const { cluster, files } = await filled();
  cluster.crash(1);
  const content = Buffer.alloc(600);
  files.files = new Map(['0-50.keys', '0-0.events'].map((name) => [name, { content, synced: content }]));
  files.isFull = true;
  const { storage } = cluster.start(1);
  await cluster.elect(1);
  for (const scans of [true, false]) {
    storage.readRequests = 0;
    assert.deepEqual((await readWith(cluster.stream(1), { filter: aggregate(1) })).counters, FIRST_ACCOUNT);
    assert.equal(storage.readRequests > 0, scans);
    files.isFull = false;
    await cluster.advance(LIMITS.indexRetryMs + 2 * LIMITS.indexTickMs);
  }
  // Release 0.2.0 would report a new file with one of its own extensions as corrupt.
  assert.deepEqual(
    [...files.files.keys()].filter((name) => !/\.(manifest|part)$/.test(name)),
    [],
  );
});

test('small merges continue while a large one is waiting', async (t) => {
  const { indexLargeMergeBytes } = LIMITS;
  t.after(() => Object.assign(LIMITS, { indexLargeMergeBytes }));
  Object.assign(LIMITS, { indexLargeMergeBytes: 100_000 });
  const { cluster, stream, files } = await filled(deposit, 2048, 0);
  const gate = new EventEmitter();
  void stream['options'].budget.index.rewrites.run(() => once(gate, 'open'));
  await append(cluster, deposit, 10_000);
  assert.ok(stream.index['indexer'].tasks.has('consolidate'));
  const waiting = namesIn(files, '.manifest').length;
  assert.ok(waiting < 30, `${waiting} runs`);
  gate.emit('open');
  await cluster.advanceUntil('the large merges have run', 5000, () => namesIn(files, '.manifest').length < waiting / 2);
  assert.deepEqual((await readWith(stream, { filter: aggregate(1) })).counters, FIRST_ACCOUNT);
});

test('finds the events of a record that has too many tags to index', async () => {
  const { cluster, stream, streams } = await filled((at) => ({ ...deposit(at), tags: [`${at}.0`] }), 1 << 26, 100);
  const tagsOf = (at: number) => Array.from({ length: LIMITS.tags }, (_, tag) => `${at}.${tag}`);
  const events = Array.from({ length: 8300 }, (_, at) => ({ ...deposit(at), tags: tagsOf(at) }));
  const appended = trackPromise(stream.submit(packBody(events)));
  await cluster.advanceUntil('the batch is committed', 5000, () => appended.value !== undefined);
  assert.deepEqual((await readWith(stream, { filter: { tags: ['7.0'] } })).counters, [8, 108]);
  assert.deepEqual((await readWith(stream, { filter: { tags: ['8299.31'] } })).counters, [8400]);
  assert.ok(streams.indexMemoryBytes < LIMITS.indexTableBytes / 2);
});

test('the leader delays writes while the index is behind, but not forever', async () => {
  const { cluster, stream, files } = await filled();
  files.changesMax = files.changes.length;
  for (let count = 0; count < 40 && !stream.index.isOverloaded; count++)
    await Promise.all([stream.submit(batch(1, 1024 * 1024)), cluster.propagateCommit()]);
  const delayed = trackPromise(stream.submit(packBody([deposit(1)])));
  await cluster.advance(LIMITS.indexThrottleMs / 2);
  assert.deepEqual([delayed.value, delayed.code], [undefined, undefined]);
  await cluster.advance(LIMITS.indexThrottleMs);
  assert.deepEqual((await readWith(stream, { filter: aggregate(1) })).counters, [
    ...FIRST_ACCOUNT,
    delayed.value?.firstCounter,
  ]);
});

test('returns thousands of children in pages, in order and without duplicates', async () => {
  const id = { counter: counter(1), actor: actorId(1) };
  const { stream } = await filled((at) => ({
    ...deposit(at),
    parentId: at % 2 ? id : { ...id, counter: counter(at || 1) },
  }));
  const root = (await stream.events.locate(id.counter)) ?? assert.fail();
  const pages = [];
  for await (const page of stream.descendants({ ...root, maxDepth: 2 }, stream.group.commitIndex)) pages.push(page);
  assert.ok(pages.every(({ length }) => length <= 2048));
  assert.deepEqual(
    pages.flat().map((event) => event.id.counter),
    Array.from({ length: 9999 }, (_, at) => at + 2),
  );
});

test('a latest read lists the namespaces again if it cannot keep all their ids', async (t) => {
  const { stream } = await filled();
  const { latestCounters } = LIMITS;
  t.after(() => Object.assign(LIMITS, { latestCounters }));
  Object.assign(LIMITS, { latestCounters: 700 });
  const expected = Array.from({ length: ACCOUNTS }, (_, at) => 8001 + at);
  assert.deepEqual((await readWith(stream, { latest: true })).counters, expected);
  assert.deepEqual((await readWith(stream, { latest: true, backwards: true })).counters, expected.reverse());
});

test('the memory tables of many streams share one budget', async (t) => {
  const { indexTablesBytes } = LIMITS;
  t.after(() => Object.assign(LIMITS, { indexTablesBytes }));
  Object.assign(LIMITS, { indexTablesBytes: 400_000 });
  const cluster = new TestCluster({ founders: [1], streams: 12, segmentBytes: 1024 * 1024 });
  await cluster.advanceUntil('all streams have a leader', 5000, () => cluster.allHaveLeaders);
  for (let round = 0; round < 8; round++) {
    for (const stream of cluster.node(1).streams.all) {
      trackPromise(stream.submit(packBody(Array.from({ length: 100 }, (_, at) => deposit(100 * round + at)))));
      await cluster.propagateCommit();
      assert.deepEqual((await readWith(stream, { filter: aggregate(1) })).counters, [2]);
      assert.ok(stream['options'].budget.index['tableBytes'] <= 400_000);
    }
  }
});

const idOf = (place: number) => ({ counter: counter(place), actor: actorId(1) });

async function traceOfFirst(stream: Stream) {
  const root = (await stream.events.locate(counter(1))) ?? assert.fail();
  const counters = [];
  for await (const page of stream.descendants({ ...root, maxDepth: 100 }, stream.group.commitIndex))
    counters.push(...page.map(({ id }) => id.counter));
  return counters;
}

test('a trace stays complete and in order if it hits a corrupt event copy halfway', async () => {
  const parentOf = (place: number) => (place === 2 || place > 3500 ? idOf(1) : place === 3000 ? idOf(2) : undefined);
  const event = (at: number) => ({ namespace: `/a/${at + 1}`, data: randomBytes(500), parentId: parentOf(at + 1) });
  const { cluster, stream, files } = await filled(event, 64 * 1024 * 1024);
  await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
  const name = '\x07\0/a/3000';
  const { content } = [...files.files.values()].find((file) => file.content.includes(name)) ?? assert.fail();
  content[content.indexOf(name) + 50] = 1;
  assert.deepEqual(await traceOfFirst(stream), [2, 3000, ...Array.from({ length: 6500 }, (_, at) => 3501 + at)]);
});

test('a trace does not read a record again for each parent', async () => {
  const { stream, storage } = await filled((at) => ({ ...deposit(at), parentId: idOf((at + 1) >> 1 || 1) }));
  storage.readRequests = 0;
  assert.equal((await traceOfFirst(stream)).length, 9999);
  assert.ok(storage.readRequests < 300, `${storage.readRequests} reads of 100 records`);
});

test('indexing continues while merges fail', async (t) => {
  t.mock.method(RunFile.prototype, 'leafChunks', () => {
    throw new IndexFault('unavailable', 'refused');
  });
  const { stream, files } = await filled();
  assert.equal(stream.index.lagEvents, 0);
  assert.ok(namesIn(files, '.manifest').length > 7);
});

test('a latest read that retention overtakes reports the gap', async () => {
  const { cluster, stream } = await filled((at) => ({ namespace: `/a/${at}`, data }));
  let parts = 0;
  const retain = async () => {
    trackPromise(stream.changeSettings({ maxEvents: 1000 }));
    await cluster.advanceUntil('events are removed', 20_000, () => stream.first.firstCounter > 9000);
  };
  const reading = readWith(stream, { latest: true }, [], () => (++parts === 2 ? retain() : undefined));
  await assert.rejects(reading, { code: 'POSITION_REMOVED' });
});

test('does not merge batches of empty events into a record that exceeds the batch event limit', async () => {
  const cluster = new TestCluster({ founders: [1] });
  await cluster.elect(1);
  const body = batch(40_000, 0);
  const fates = [body, body].map((each) => trackPromise(cluster.stream(1).submit(each)));
  await cluster.propagateCommit();
  assert.equal(new Set(fates.map(({ value }) => value?.index)).size, 2);
});
