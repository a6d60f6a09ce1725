/** A purge removes every trace of erased events from the index, and nothing else. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, LIMITS, seededRandom } from '../../../src/base/index.ts';
import { eventOfRow, eventsInRows, eventToJson, packBody } from '../../../src/codecs/index.ts';
import { compileQuery, ERASED_NAMESPACE, type NewEvent } from '../../../src/event/index.ts';
import { type CounterRange, isIn } from '../../../src/state-machines/stream/index.ts';
import { namespaceKeyIn } from '../../../src/stream/event-index/keys/id-pages.ts';
import { KEY_KINDS, mayRepeatRecord } from '../../../src/stream/event-index/keys/keys.ts';
import { FORMS, idsOf, type Posting, WHOLE_LOG } from '../../../src/stream/event-index/keys/posting.ts';
import { BlockBuilder } from '../../../src/stream/event-index/tree/block.ts';
import { FileWriter } from '../../../src/stream/event-index/tree/file-writer.ts';
import { rowsIn } from '../../../src/stream/event-index/tree/point-lookup.ts';
import type { Stream } from '../../../src/stream/index.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import type { MemoryIndexFiles } from '../../support/fakes/memory-index-files.ts';
import { TestCluster } from '../../support/fakes/test-cluster.ts';
import { scaled } from '../../support/scale.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { deposit, filesWith, filled, finished } from './filled-stream.ts';
import { addRandomTags } from './scan-model.ts';

const MARKER = 'SECRET';
const ERASED = 150;
const IDLE_MS = LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs;

function eventAt(at: number): NewEvent {
  if (at + 1 !== ERASED) return deposit(at);
  const metadata = new Map([[MARKER, MARKER]]);
  return { namespace: `/accounts/${MARKER}`, type: MARKER, tags: [MARKER], metadata, data: Buffer.from(MARKER) };
}

/** Creates a stream whose index has several runs. The first run holds the event that contains the marker. */
async function withMarker() {
  const parts = await filled(eventAt, 4096, 600);
  await parts.cluster.advance(IDLE_MS);
  const purge = { through: parts.stream.group.commitIndex + 1, counters: [[ERASED, ERASED]] as const };
  return { purge, ...parts };
}

const filesWithMarker = (files: MemoryIndexFiles) => filesWith(MARKER, files);

async function restarted(cluster: TestCluster, files: MemoryIndexFiles, purgedThrough = 0): Promise<Stream> {
  cluster.crash(1, 'refused');
  files.cutPower();
  cluster.start(1);
  Object.assign(cluster.stream(1).index['options'], { purgedThrough: () => purgedThrough });
  await cluster.elect(1);
  await cluster.stream(1).index.query(0, async () => undefined);
  return cluster.stream(1);
}

test('a purge rewrites only the affected run, and deletes leftover files', async () => {
  const { cluster, stream, files, purge } = await withMarker();
  await stream.index.query(purge.through, async () => undefined);
  const affected = await filesWithMarker(files);
  const runs = stream.index['indexer'].tree?.runs ?? [];
  const unaffected = runs.filter((run) => !run.files.some(({ name }) => affected.includes(name)));
  const others = unaffected.flatMap((run) => [run, ...run.files]).map(({ name }) => [name, files.files.get(name)]);
  assert.ok(unaffected.length === runs.length - 1 && others.length > 0, [...files.files.keys()].join());
  const content = Buffer.from(MARKER);
  for (const name of ['0-0.events', '0-9-0.manifest.tmp', '0-7.part'])
    files.files.set(name, { content, synced: content });
  await finished(cluster, stream.index.purge(purge));
  files.cutPower();
  assert.deepEqual(await filesWithMarker(files), []);
  for (const [name, file] of others) assert.equal(files.files.get(name), file);
  const written = files.changes.length;
  await finished(cluster, stream.index.purge(purge));
  assert.deepEqual(files.changes.slice(written), ['sync index']);
});

test('a purge encodes only the leaves around an erased event', async (t) => {
  const { cluster, stream } = await filled(eventAt, 256 * 1024, 8000);
  await cluster.advance(IDLE_MS);
  const encoded = t.mock.method(BlockBuilder.prototype, 'finish');
  const copied = t.mock.method(FileWriter.prototype, 'addLeaf');
  await finished(cluster, stream.index.purge({ through: stream.group.commitIndex + 1, counters: [[ERASED, ERASED]] }));
  const counts = [encoded.mock.callCount(), copied.mock.calls.filter(({ result }) => result).length] as const;
  assert.ok(counts[0] <= 20 && counts[1] >= 50, `encoded and copied: ${counts}`);
});

test('a purge that crashes at any step finishes when it is repeated', async () => {
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const { cluster, stream, files, purge } = await withMarker();
    files.changesMax = files.changes.length + steps;
    const first = trackPromise(stream.index.purge(purge).then(() => true));
    await cluster.advance(10);
    isDone = first.value === true;
    assert.ok(steps < 50, 'the purge does not finish');
    const { index } = await restarted(cluster, files);
    await finished(cluster, index.purge(purge));
    assert.deepEqual(await filesWithMarker(files), [], `after ${steps} steps`);
    const rows = await cluster
      .stream(1)
      .load(compileQuery({ subtrees: ['/accounts/150'] }), { through: cluster.stream(1).group.commitIndex });
    assert.equal(rows && eventsInRows(rows.bytes).at(-1)?.id.counter, ERASED + 1);
  }
});

test('a restart keeps purged runs, and deletes pre-purge runs that reappear', async () => {
  const { cluster, stream, files, purge } = await withMarker();
  const old = new Map(files.files);
  await finished(cluster, stream.index.purge(purge));
  const purged = [...files.files.keys()];
  await restarted(cluster, files, purge.through);
  assert.deepEqual(
    purged.filter((name) => !files.files.has(name)),
    [],
  );
  const [stale = assert.fail()] = [...old.keys()].filter((name) => !purged.includes(name));
  files.files = old;
  await cluster.stream(1).index['options'].stored.indexFolder.sync();
  await restarted(cluster, files, purge.through);
  assert.equal(files.files.has(stale), false);
});

test('a purge on a full disk is rejected, changes nothing, and succeeds later', async () => {
  const { cluster, stream, files, purge } = await withMarker();
  const before = [...files.files.keys()];
  files.isFull = true;
  await assert.rejects(finished(cluster, stream.index.purge(purge)), { code: 'NOT_READY', message: /no space left/ });
  assert.deepEqual([...files.files.keys()], before);
  files.isFull = false;
  await finished(cluster, stream.index.purge(purge));
  assert.deepEqual(await filesWithMarker(files), []);
});

test('a purge removes earlier aggregate snapshots, also from memory', async () => {
  const { cluster, stream, files } = await filled(deposit, 64 * 1024, 100);
  const [key, state] = [Uint8Array.of(1), Buffer.from(MARKER)];
  const lastId = { counter: counter(1), actor: actorId(1) };
  const snapshot = {
    key,
    state,
    lastId,
    firstCounter: lastId.counter,
    lastIndex: stream.group.commitIndex,
    account: 'a',
  };
  await finished(cluster, stream.aggregateSnapshots.save(snapshot));
  const find = () => finished(cluster, stream.aggregateSnapshots.find(key, stream.group.commitIndex));
  assert.notEqual(await find(), undefined);
  await finished(cluster, stream.index.purge({ through: stream.group.commitIndex + 1, counters: [] }));
  assert.deepEqual([await find(), await filesWithMarker(files)], [undefined, []]);
});

/** What a posting stores about each of its events. */
function factsOf(posting: Posting): [counter: number, fact: unknown][] {
  if (posting.form === FORMS.rows) return rowsIn(posting).map((row) => [row.counter, eventToJson(eventOfRow(row))]);
  if (posting.form !== FORMS.value) return [...idsOf(posting)];
  const counters = Array.from({ length: posting.count }, (_, at) => posting.first + at);
  const isPage = posting.key.charCodeAt(0) === KEY_KINDS.record;
  return counters.flatMap((each) =>
    isPage && namespaceKeyIn(posting, each) ? [[each, namespaceKeyIn(posting, each)]] : [],
  );
}

/** Lists the whole index, and checks the counts that listings rely on. */
async function contentOf(stream: Stream, isKept: (counter: number) => boolean): Promise<string[] | undefined> {
  return await stream.index.query(stream.group.commitIndex, async (view) => {
    const { parts } = view['tree'];
    const lines: string[] = [];
    for (const cursor of parts.map((part) => part.cursor())) {
      for (let key = await cursor.seek('\0'); key !== undefined; key = await cursor.seek(`${key}\0`)) {
        const facts: [number, unknown][] = [];
        await cursor.visit(key, WHOLE_LOG, false, (posting) => facts.push(...factsOf(posting)) >= 0);
        if (!mayRepeatRecord(key) && key.charCodeAt(0) !== KEY_KINDS.record && key.charCodeAt(0) !== KEY_KINDS.shapes)
          assert.equal((await cursor.summarize(key, WHOLE_LOG))?.count, facts.length);
        for (const fact of facts) if (isKept(fact[0])) lines.push(JSON.stringify([key, ...fact]));
      }
    }
    return lines.sort();
  });
}

for (let seed = 1; seed <= scaled(2, 60); seed++) {
  test(`a purge removes exactly the erased events from every key, with seed ${seed}`, async () => {
    const draws = new RandomInputs(seededRandom(seed));
    const cluster = new TestCluster({ founders: [1], cacheBytes: 1, segmentBytes: 16_384 });
    await cluster.elect(1);
    const stream = cluster.stream(1);
    for (let record = 0; record < 16; record++) {
      for (let batches = draws.pick([1, 3]); batches > 0; batches--)
        trackPromise(stream.proposeFor(actorId(draws.pick([1, 2])), packBody(draws.batch(stream.state.nextCounter))));
      await cluster.propagateCommit();
      if (record % 6 === 5) await addRandomTags(cluster, 1, draws);
    }
    const counters: CounterRange[] = [];
    for (let first = 1 + draws.below(5); first < stream.state.nextCounter;) {
      const last = first + draws.pick([0, 0, 0, 1, 40]);
      counters.push([first, last]);
      first = last + 2 + draws.below(seed % 2 === 0 ? 30 : 300);
    }
    const expected = await contentOf(stream, (each) => !isIn(counters, each));
    assert.ok(expected !== undefined && expected.length > 100);
    await finished(cluster, stream.index.purge({ through: stream.group.commitIndex + 1, counters }));
    assert.deepEqual(await contentOf(stream, () => true), expected);
  });
}

for (const [kind, dataBytes] of [
  ['with a copy', 20],
  ['without a copy', 5000],
] as const) {
  test(`purging an event ${kind} costs about the same in an index of ten times the size`, async () => {
    const costs: number[][] = [];
    for (const count of [1000, 10_000]) {
      // These names share no template key, so that even the small index has an event's postings in separate files.
      const event = (at: number): NewEvent =>
        at + 1 === ERASED
          ? { ...eventAt(at), tags: ['tenant', MARKER], data: Buffer.alloc(dataBytes) }
          : { ...deposit(at), namespace: `${deposit(at).namespace}2`, tags: ['tenant'] };
      const { cluster, stream, files } = await filled(event, 8192, count);
      await cluster.advance(IDLE_MS);
      await stream.index.query(0, () => undefined);
      const before = new Set(files.files.values());
      files.readBytes = 0;
      await finished(
        cluster,
        stream.index.purge({ through: stream.group.commitIndex + 1, counters: [[ERASED, ERASED]] }),
      );
      const written = [...files.files.values()].filter((file) => !before.has(file));
      costs.push([files.readBytes, written.reduce((sum, { content }) => sum + content.length, 0)]);
      assert.deepEqual(await filesWithMarker(files), []);
    }
    const [small, large] = costs;
    assert.ok(
      large.every((bytes, at) => bytes < 3 * small[at]),
      `read and written: ${costs.join(' and ')}`,
    );
  });
}

test('no file or manifest keeps a purged name that was at the boundary of a file', async () => {
  const { cluster, stream, files } = await filled((at) => ({ ...deposit(at), namespace: `/a/<${at + 1}>` }), 4096, 600);
  await stream.index.query(0, () => undefined);
  const entries = stream.index['indexer'].tree?.runs.flatMap((run) => run.files.map(({ entry }) => entry)) ?? [];
  for (const [round, end] of ['firstKey', 'lastKey'].entries()) {
    const erased = entries.flatMap((entry) => /^\/a\/<(\d+)>$/.exec(entry[end])?.[1] ?? []).map(Number);
    assert.ok(erased.length > 2);
    const counters = erased.sort((left, right) => left - right).map((each) => [each, each] as const);
    await finished(cluster, stream.index.purge({ through: stream.group.commitIndex + 1 + round, counters }));
    for (const each of erased) assert.deepEqual(await filesWith(`<${each}>`, files), []);
  }
});

test('a purge removes expired events that a run still holds', async () => {
  const { cluster, stream, files } = await filled(eventAt, 4096, 2000);
  trackPromise(stream.changeSettings({ maxEvents: 1800 }));
  await cluster.advanceUntil('the log is cut', 60_000, () => stream.group.begin.nextCounter > ERASED);
  assert.notDeepEqual(await filesWithMarker(files), []);
  await finished(cluster, stream.index.purge({ through: stream.group.commitIndex + 1, counters: [[1, 200]] }));
  assert.deepEqual(await filesWithMarker(files), []);
});

test('expired events cost a purge only the oldest run, and only once', async () => {
  const { cluster, stream, files } = await filled((at) => deposit((at * 7919) % 2000), 8192, 10_000);
  await cluster.advance(IDLE_MS);
  let through = stream.group.commitIndex + 100;
  const rewrittenBytes = async (counters: CounterRange[]): Promise<number> => {
    const before = new Set(files.files.values());
    await finished(cluster, stream.index.purge({ through: ++through, counters }));
    return [...files.files.values()].reduce((sum, file) => sum + (before.has(file) ? 0 : file.content.length), 0);
  };
  const plain = await rewrittenBytes([[5001, 5001]]);
  trackPromise(stream.changeSettings({ maxEvents: 9000 }));
  await cluster.advanceUntil('the log is cut', 60_000, () => stream.group.begin.nextCounter > 500);
  await cluster.advance(IDLE_MS);
  await stream.index.query(0, () => undefined);
  const oldest = stream.index['indexer'].tree?.runs[0]?.bytes ?? 0;
  const expired = [1, stream.group.begin.nextCounter - 1] as const;
  const costs = [await rewrittenBytes([expired, [5002, 5002]]), await rewrittenBytes([expired, [5003, 5003]])];
  assert.ok(costs[0] <= oldest + plain && costs[1] < 2 * plain, `${costs} bytes, against ${plain} and ${oldest}`);
});

test('a purge rewrites no file for an event that was already a blank when it was indexed', async (t) => {
  const blank = { namespace: ERASED_NAMESPACE, data: new Uint8Array(0) };
  const { cluster, stream } = await filled(deposit, 4096, 600, 3);
  const erased = stream.state.lastCounter + 1;
  await finished(cluster, stream.appendOwn(actorId(1), [blank, ...Array.from({ length: 99 }, (_, at) => deposit(at))]));
  await cluster.advance(IDLE_MS);
  const encoded = t.mock.method(BlockBuilder.prototype, 'finish');
  await finished(cluster, stream.index.purge({ through: stream.group.commitIndex + 1, counters: [[erased, erased]] }));
  assert.equal(encoded.mock.callCount(), 0);
});
