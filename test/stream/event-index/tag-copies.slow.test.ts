/** An import lists its events under their tags, and copies them there later. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { finish, LIMITS, logIndex, seededRandom } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL, packBody } from '../../../src/codecs/index.ts';
import type { NewEvent } from '../../../src/event/index.ts';
import { IndexFault } from '../../../src/stream/event-index/index.ts';
import { KEY_KINDS } from '../../../src/stream/event-index/keys/keys.ts';
import { type IndexPart, readPosting, WHOLE_LOG } from '../../../src/stream/event-index/keys/posting.ts';
import { MemoryTable } from '../../../src/stream/event-index/tree/memory-table.ts';
import { purged } from '../../../src/stream/event-index/tree/purge.ts';
import { readWith } from '../../service/read-fixture.ts';
import { GROUP, type TestCluster } from '../../support/fakes/test-cluster.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { append, filesWith, filled, finished } from './filled-stream.ts';
import { addRandomTags, compareWithScan } from './scan-model.ts';

const QUIET_MS = 4 * LIMITS.indexTickMs;
const SEGMENT_BYTES = 32 * 1024;
const MARKER = 'SECRET';
const ERASED = 1150;

const filesOf = (cluster: TestCluster) => cluster.node(1).storage.indexFiles(GROUP);
const treeOf = (cluster: TestCluster) => cluster.stream(1).index['indexer'].tree ?? assert.fail('the index is closed');
const waitingRuns = (cluster: TestCluster) => treeOf(cluster).runs.filter((run) => run.awaitsCopies);

/** Within a record, a course has several events, some in one namespace, and a day too many to be copied. */
function eventAt(at: number): NewEvent {
  const tags = [`account:${at % 700}`, `cöurse:${Math.floor(at / 2) % 20}`, `day:${Math.floor(at / 300)}`];
  const event = { namespace: `/äccounts/${Math.floor(at / 2) % 700}`, type: at % 7 === 0 ? 'paid' : undefined, tags };
  if (at + 1 === ERASED) return { ...event, tags: [...tags, MARKER], data: Buffer.from(MARKER) };
  return { ...event, tags: at % 50 === 0 ? [...tags, 'a', 'b'] : tags, data: Buffer.alloc(40, at) };
}

async function importing(count = 2000): Promise<TestCluster> {
  const { cluster } = await filled(eventAt, SEGMENT_BYTES, count);
  assert.ok(waitingRuns(cluster).length > 3);
  return cluster;
}

async function tagPostingsOf(parts: readonly IndexPart[], erased = 0): Promise<string[]> {
  const lines: string[] = [];
  const prefix = String.fromCharCode(KEY_KINDS.tag);
  for (const cursor of parts.map((part) => part.cursor()))
    for (let key = await cursor.seek(prefix); key?.startsWith(prefix); key = await cursor.seek(`${key}\0`))
      await cursor.visit(key, WHOLE_LOG, false, (posting) => {
        const rest = purged(posting, { through: 0, counters: [[erased, erased]] });
        if (rest?.byteLength === 0) return true;
        const { bytes, start, end, ...fields } = rest ? readPosting(posting.key, Buffer.from(rest), 0) : posting;
        return lines.push(JSON.stringify(fields) + bytes.toString('hex', start, end)) > 0;
      });
  return lines.sort();
}

/** Waits for the copies, and compares the runs with a table that has made them at once. */
async function assertCopied(cluster: TestCluster, erased = 0): Promise<void> {
  await cluster.advance(QUIET_MS);
  assert.deepEqual(waitingRuns(cluster), []);
  const { runs } = treeOf(cluster);
  const { group } = cluster.stream(1);
  const table = new MemoryTable(EMPTY_LOG_TAIL, 0);
  for (const last = runs.at(-1)?.tail.index ?? assert.fail(); table.tail.index < last;)
    for (const record of await group.read(logIndex(table.tail.index + 1), last, 2 ** 20)) finish(table.adding(record));
  assert.deepEqual(await tagPostingsOf(runs), await tagPostingsOf([table], erased));
}

const countersOf = async (cluster: TestCluster, tag: string) =>
  (await readWith(cluster.stream(1), { filter: { tags: [tag] } })).counters;

test('the runs of an import answer by tag at once, and end up with the same postings as any other', async () => {
  const cluster = await importing();
  const before = waitingRuns(cluster);
  assert.deepEqual(await countersOf(cluster, 'account:3'), [4, 704, 1404]);
  assert.equal((await countersOf(cluster, 'cöurse:5')).length, 100);
  assert.deepEqual(waitingRuns(cluster), before);
  await assertCopied(cluster);
});

test('batches are copied at once while loads continue, and small ones always', async () => {
  const { cluster, stream } = await filled(eventAt, SEGMENT_BYTES, 0);
  for (let first = 0; first < 1500; first += 100) {
    await append(cluster, (at) => eventAt(first + at), 100);
    await countersOf(cluster, 'account:3');
    assert.ok(!treeOf(cluster).active.awaitsCopies && waitingRuns(cluster).length === 0);
  }
  for (let first = 0; first < 1500; first += 30) {
    await finished(cluster, stream.submit(packBody(Array.from({ length: 30 }, (_, at) => eventAt(first + at)))));
    assert.ok(!treeOf(cluster).active.awaitsCopies && waitingRuns(cluster).length === 0);
  }
});

test('a long import leaves a limited number of runs without copies', async () => {
  const cluster = await importing(12_000);
  assert.ok(waitingRuns(cluster).length <= 24 && treeOf(cluster).runs.length < LIMITS.indexRuns);
  await assertCopied(cluster);
});

test('a purge before the copies are made leaves no trace, and the other events are still copied', async () => {
  const cluster = await importing();
  const { index, group } = cluster.stream(1);
  const run = waitingRuns(cluster).find(({ tail }) => tail.nextCounter > ERASED) ?? assert.fail();
  assert.ok(run.firstCounter <= ERASED);
  await finished(cluster, index.purge({ through: group.commitIndex + 1, counters: [[ERASED, ERASED]] }));
  assert.deepEqual(await filesWith(MARKER, filesOf(cluster)), []);
  await assertCopied(cluster, ERASED);
  assert.deepEqual(await filesWith(MARKER, filesOf(cluster)), []);
});

test('each file of a run without copies can be repaired', async () => {
  const cluster = await importing();
  const indexer = cluster.stream(1).index['indexer'];
  for (const { name: file } of waitingRuns(cluster).at(-1)?.files ?? []) {
    filesOf(cluster).files.get(file)?.content.fill(1);
    indexer.fail(new IndexFault('corrupt', 'overwritten', { file }));
    // Skips the pause between repeated repairs.
    indexer.status.rebuilding['corruptions'] = 0;
    await cluster.advanceUntil('the file is replaced', 5000, () => !filesOf(cluster).files.has(file));
  }
  await assertCopied(cluster);
});

test('a run is rebuilt if its copies are found corrupt while they are read for its tags', async () => {
  const cluster = await importing();
  const { name } = waitingRuns(cluster).at(-1)?.files.at(-1) ?? assert.fail();
  filesOf(cluster).files.get(name)?.content.fill(1);
  await cluster.advance(QUIET_MS);
  await assertCopied(cluster);
});

test('the copies are made after a power cut at any step', async () => {
  for (let steps = 0; steps < 14; steps++) {
    const cluster = await importing();
    const files = filesOf(cluster);
    files.changesMax = files.changes.length + steps;
    await cluster.advance(QUIET_MS);
    cluster.crash(1, 'refused');
    files.cutPower();
    cluster.start(1);
    await cluster.elect(1);
    assert.deepEqual(await countersOf(cluster, 'account:3'), [4, 704, 1404]);
    await assertCopied(cluster);
  }
});

test('queries equal a scan before and after the copies are made, also with added tags', async () => {
  const draws = new RandomInputs(seededRandom(1));
  const { cluster } = await filled(eventAt, SEGMENT_BYTES, 0);
  const randomEvent = (at: number): NewEvent => ({ ...draws.event(), namespace: `/${at}`, data: Buffer.alloc(9) });
  await append(cluster, randomEvent, 1500);
  assert.ok(waitingRuns(cluster).length > 3);
  for (const ms of [0, 0, QUIET_MS]) {
    await cluster.advance(ms);
    for (let round = 0; round < 4; round++) await compareWithScan(cluster, 1, draws);
    await addRandomTags(cluster, 1, draws);
  }
});
