/** A replica that lacks its index copies it from a peer, and falls back to its log whenever that fails. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { LIMITS, seededRandom } from '../../../src/base/index.ts';
import { packBody, SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import type { NewEvent } from '../../../src/event/index.ts';
import { BASELINE } from '../../../src/operations/index.ts';
import { planCopy } from '../../../src/stream/event-index/copy/copy-plan.ts';
import { MemoryTable } from '../../../src/stream/event-index/tree/memory-table.ts';
import type { IndexRequest } from '../../../src/stream/index.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { GROUP, TestCluster } from '../../support/fakes/test-cluster.ts';
import { scaled } from '../../support/scale.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { filesWith, finished, namesIn } from './filled-stream.ts';
import { addRandomTags, compareWithScan } from './scan-model.ts';

const RECORDS = 120;
const YOUNG_RECORDS = 25;
const MARKER = 'SECRET';
const ERASED = 15;
const IDLE_MS = LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs;

const filesOf = (cluster: TestCluster, actor: number) => cluster.node(actor).storage.indexFiles(GROUP);
const indexerOf = (cluster: TestCluster, actor: number) => cluster.stream(actor).index['indexer'];
const isPart = ({ name }: IndexRequest): boolean => name.endsWith('.part');

function eventAt(at: number): NewEvent {
  if (at + 1 === ERASED) return { namespace: `/accounts/${MARKER}`, tags: [MARKER], data: Buffer.from(MARKER) };
  return { namespace: `/accounts/${at % 200}/deposited`, tags: [`owner:${at % 70}`], data: Buffer.alloc(20, at) };
}

async function append(cluster: TestCluster, records: number, draws?: RandomInputs): Promise<void> {
  const stream = cluster.stream(1);
  for (let left = records; left > 0; left--) {
    const { nextCounter } = stream.state;
    const events = draws?.batch(nextCounter) ?? Array.from({ length: 10 }, (_, at) => eventAt(nextCounter - 1 + at));
    trackPromise(stream.submit(packBody(events)));
    await cluster.propagateCommit();
  }
}

/** Node 1 leads. `asked` lists the requests for index files, as `PEER NAME`. */
async function indexedCluster(draws?: RandomInputs, cut?: number) {
  const cluster = new TestCluster({ copiesIndexes: true, segmentBytes: 4096 });
  await cluster.elect(1);
  if (cut !== undefined) cluster.cut(cut);
  const running = [1, 2, 3].filter((actor) => actor !== cut);
  // The pause leaves a large run, and a few small ones after it.
  await append(cluster, RECORDS - YOUNG_RECORDS, draws);
  await cluster.advance(IDLE_MS, ...running);
  await append(cluster, YOUNG_RECORDS, draws);
  if (draws !== undefined) await addRandomTags(cluster, 1, draws);
  await cluster.advance(IDLE_MS, ...running);
  const asked: string[] = [];
  let before: (request: IndexRequest, peer: number) => unknown = () => undefined;
  cluster.fetchesIndex = async (peer, request, send) => {
    if (request.name !== '') asked.push(`${peer} ${request.name}`);
    await before(request, peer);
    return await send();
  };
  const beforeFetch = (hook: typeof before): void => {
    before = hook;
  };
  return { cluster, asked, beforeFetch };
}

function loseIndex(cluster: TestCluster, actor: number): void {
  const { files } = filesOf(cluster, actor);
  cluster.crash(actor, 'refused');
  files.clear();
  cluster.start(actor);
}

/** Returns the number of records that any node has indexed since this call. */
function countIndexed(context: TestContext): () => number {
  const { mock } = context.mock.method(MemoryTable.prototype, 'adding');
  return () => mock.callCount();
}

async function untilIndexed(cluster: TestCluster, actor: number): Promise<void> {
  const isIndexed = (): boolean => {
    const { tree, tasks } = indexerOf(cluster, actor);
    return tasks.size === 0 && (tree?.tail.index ?? 0) >= cluster.stream(1).group.commitIndex - 4;
  };
  await cluster.advanceUntil('the index is complete', 20_000, isIndexed);
}

/** Also checks that no file in transit was left behind. */
async function requireComplete(cluster: TestCluster, actor: number, draws = new RandomInputs(seededRandom(1))) {
  await untilIndexed(cluster, actor);
  assert.deepEqual([...filesOf(cluster, actor).files.keys()].sort(), indexerOf(cluster, actor).tree?.fileNames.sort());
  await cluster.propagateCommit();
  for (let round = 0; round < 3; round++) await compareWithScan(cluster, actor, draws);
}

/** Holds the requests for files from the given one on, until the result is called. */
function holdFrom(count: number, beforeFetch: (hook: (request: IndexRequest) => unknown) => void) {
  const held = Promise.withResolvers<void>();
  let parts = 0;
  beforeFetch((request) => isPart(request) && ++parts >= count && held.promise);
  return { isReached: () => parts >= count, release: held.resolve };
}

const purgeOf = (cluster: TestCluster) =>
  ({ through: cluster.stream(1).group.commitIndex, counters: [[ERASED, ERASED]] }) as const;

for (let seed = 1; seed <= scaled(2, 30); seed++)
  test(`a copied index answers every query like a scan, also after a restart, with seed ${seed}`, async (context) => {
    const draws = new RandomInputs(seededRandom(seed));
    const { cluster, asked } = await indexedCluster(draws);
    const indexed = countIndexed(context);
    loseIndex(cluster, 3);
    await untilIndexed(cluster, 3);
    assert.ok(indexed() < 10, `${indexed()} records were indexed`);
    assert.ok(asked.length > 0 && asked.every((each) => each.startsWith('2 ')), `the follower was not used: ${asked}`);
    await requireComplete(cluster, 3, draws);
    await append(cluster, 30, draws);
    const [files, requests] = [filesOf(cluster, 3), asked.length];
    cluster.crash(3, 'refused');
    files.cutPower();
    cluster.start(3);
    await requireComplete(cluster, 3, draws);
    assert.equal(asked.length, requests);
  });

test('a replica that receives the whole log indexes none of what it then copies', async (context) => {
  const { cluster } = await indexedCluster(undefined, 3);
  const indexed = countIndexed(context);
  cluster.heal();
  await untilIndexed(cluster, 3);
  assert.ok(indexed() < 10, `${indexed()} records were indexed`);
  await requireComplete(cluster, 3);
});

test('a replica that has received a snapshot copies the retained part', async (context) => {
  const { cluster } = await indexedCluster(undefined, 3);
  trackPromise(cluster.stream(1).changeSettings({ maxEvents: 800 }));
  await cluster.advanceUntil('the log is cut', 60_000, () => cluster.stream(1).group.begin.index > 20, 1, 2);
  const indexed = countIndexed(context);
  cluster.heal();
  await untilIndexed(cluster, 3);
  assert.equal(cluster.node(3).storage.snapshots, 1);
  assert.ok(indexed() < 20, `${indexed()} records were indexed`);
  await requireComplete(cluster, 3);
});

test('a leader that has lost its index copies it from a follower', async (context) => {
  const { cluster } = await indexedCluster();
  const indexed = countIndexed(context);
  loseIndex(cluster, 1);
  await cluster.elect(1);
  await untilIndexed(cluster, 1);
  assert.ok(indexed() < 15, `${indexed()} records were indexed`);
  await requireComplete(cluster, 1);
});

test('a replica that has lost its newer runs keeps the oldest', async () => {
  const { cluster, asked } = await indexedCluster();
  const files = filesOf(cluster, 3);
  cluster.crash(3, 'refused');
  const first = namesIn(files, '.manifest').find((name) => name.startsWith('0-'));
  for (const name of namesIn(files, '.manifest')) if (name !== first) files.files.delete(name);
  cluster.start(3);
  await requireComplete(cluster, 3);
  assert.ok(asked.length > 0 && !asked.some((each) => each.includes(' 0-')), String(asked));
});

test('a plan weighs the records to index against those to copy', () => {
  const run = (after: number, last: number) => ({ name: `${after}-${last}`, after, last, purgedThrough: 0 });
  const plan = (begin: number, ends: number[], ...offered: ReturnType<typeof run>[]) => {
    const chosen = planCopy({ begin, ends, tail: ends.at(-1) ?? begin }, offered);
    return chosen && [chosen.keptThrough, ...chosen.runs.map(({ name }) => name)];
  };
  assert.deepEqual(plan(0, [], run(0, 80), run(80, 100)), [0, '0-80', '80-100']);
  assert.deepEqual(plan(0, [80], run(0, 80), run(80, 100)), [80, '80-100']);
  assert.deepEqual(plan(0, [790], run(0, 800), run(800, 1000)), [790, '800-1000']);
  assert.deepEqual(plan(0, [5], run(10, 100)), [5, '10-100'], 'the peer has cut its log later');
  assert.deepEqual(plan(50, [], run(0, 40), run(40, 100)), [50, '40-100'], 'the peer has cut its log earlier');
  assert.deepEqual(plan(0, [], run(0, 80), run(90, 100)), [0, '0-80'], 'a run in between is unusable');
  assert.equal(plan(0, [95], run(0, 100)), undefined);
  assert.equal(plan(0, [], run(90, 100)), undefined);
});

test('a crash at any step of a copy changes no result, and leaves no file behind', async () => {
  const { cluster } = await indexedCluster();
  for (let steps = 0, isDone = false; !isDone; steps += 1 + (steps >> 2)) {
    loseIndex(cluster, 3);
    const files = filesOf(cluster, 3);
    files.changesMax = files.changes.length + steps;
    await cluster.advance(1500);
    isDone = files.changes.length < files.changesMax;
    cluster.crash(3, 'refused');
    if (steps % 2 === 0) files.cutPower();
    cluster.start(3);
    await requireComplete(cluster, 3);
  }
});

test('a corrupt file is fetched from another peer, or else its records are indexed', async (context) => {
  const { cluster, asked } = await indexedCluster();
  const corrupt = (actor: number): void => {
    for (const [name, file] of filesOf(cluster, actor).files)
      if (name.endsWith('.part')) file.content = Buffer.from(file.content.map((byte, at) => (at === 9 ? ~byte : byte)));
  };
  const indexed = countIndexed(context);
  corrupt(2);
  loseIndex(cluster, 3);
  await requireComplete(cluster, 3);
  assert.ok(indexed() < 10 && asked.some((each) => each.startsWith('1 ')), `${indexed()} records were indexed`);
  corrupt(1);
  loseIndex(cluster, 3);
  await requireComplete(cluster, 3);
  assert.ok(indexed() > RECORDS / 2);
});

test('a merge on the peer during a copy leads to its new runs', async (context) => {
  const { cluster, beforeFetch } = await indexedCluster();
  const hold = holdFrom(2, beforeFetch);
  loseIndex(cluster, 3);
  await cluster.advanceUntil('the copy has started', 5000, hold.isReached);
  const { tree, tasks } = indexerOf(cluster, 2);
  assert.ok(tree !== undefined && tree.runs.length > 1);
  await finished(cluster, tree.merge(tree.runs, tasks.rewriteFor('compact')));
  const indexed = countIndexed(context);
  hold.release();
  await requireComplete(cluster, 3);
  assert.deepEqual(namesIn(filesOf(cluster, 3), '.manifest'), namesIn(filesOf(cluster, 2), '.manifest'));
  assert.ok(indexed() < 10, `${indexed()} records were indexed`);
});

test('after a purge on the peer, a copy keeps the files that the new manifest lists', async () => {
  const { cluster, asked, beforeFetch } = await indexedCluster();
  const peer = cluster.stream(2).index;
  await finished(
    cluster,
    peer.query(0, () => undefined),
  );
  const parts = indexerOf(cluster, 2).tree?.runs[0]?.files.length ?? 0;
  const hold = holdFrom(parts - 3, beforeFetch);
  loseIndex(cluster, 3);
  await cluster.advanceUntil('the copy has started', 5000, hold.isReached);
  const all = { through: cluster.stream(1).group.commitIndex, counters: [[ERASED, ERASED]] } as const;
  await finished(cluster, peer.purge(all));
  hold.release();
  await untilIndexed(cluster, 3);
  const fetched = asked.filter((each) => each.endsWith('.part'));
  assert.ok(asked.filter((each) => each.includes(' 0-')).length > 2, 'the manifest was not fetched again');
  assert.equal(new Set(fetched).size, fetched.length, 'a file was fetched twice');
  await finished(cluster, cluster.stream(3).index.purge(all));
  assert.deepEqual(await filesWith(MARKER, filesOf(cluster, 3)), []);
});

test('a purge ends only after the copy, and then no file holds the erased event', async () => {
  for (const outcome of ['completes', 'fails']) {
    const { cluster, beforeFetch } = await indexedCluster();
    const hold = holdFrom(12, beforeFetch);
    loseIndex(cluster, 3);
    await cluster.advanceUntil('the copy has started', 5000, hold.isReached);
    const purging = cluster.stream(3).index.purge(purgeOf(cluster));
    const purge = trackPromise(purging.then(() => true));
    await cluster.advance(500);
    assert.equal(purge.value, undefined);
    if (outcome === 'fails') cluster.fetchesIndex = () => new Promise(() => undefined);
    hold.release();
    await cluster.advanceUntil('the purge ends', 10_000, () => purge.value === true);
    // This storage does not purge its log, so only the copied files count.
    const { tree } = indexerOf(cluster, 3);
    const isCopied = (name: string): boolean => outcome === 'completes' || !tree?.fileNames.includes(name);
    assert.deepEqual((await filesWith(MARKER, filesOf(cluster, 3))).filter(isCopied), [], outcome);
  }
});

test("no run from before this replica's last purge is copied, but one with a later mark is", async () => {
  const { cluster, asked } = await indexedCluster();
  const purge = purgeOf(cluster);
  await finished(cluster, cluster.stream(1).index.purge(purge));
  assert.ok(namesIn(filesOf(cluster, 1), '.purged').length > 0);
  for (const hasCopy of [true, false]) {
    loseIndex(cluster, 3);
    Object.assign(cluster.stream(3).index['options'], { purgedThrough: () => purge.through });
    await untilIndexed(cluster, 3);
    assert.ok(!asked.some((each) => each.startsWith('2 ')), String(asked));
    assert.equal(asked.splice(0).length > 0, hasCopy);
    if (!hasCopy) return;
    assert.deepEqual(await filesWith(MARKER, filesOf(cluster, 3)), []);
    cluster.fetchesIndex = async (peer, request, send) => {
      if (request.name !== '') asked.push(`${peer} ${request.name}`);
      return peer === 1 ? { runs: [], content: new Uint8Array(0) } : await send();
    };
  }
});

test('a hanging peer is asked once, and the copy continues with another', async (context) => {
  const { cluster, asked, beforeFetch } = await indexedCluster();
  const indexed = countIndexed(context);
  beforeFetch((request, peer) => peer === 2 && isPart(request) && new Promise(() => undefined));
  loseIndex(cluster, 3);
  await requireComplete(cluster, 3);
  assert.ok(asked.filter((each) => /^2 .*part/.test(each)).length <= LIMITS.indexCopiedFiles);
  assert.ok(indexed() < 10, `${indexed()} records were indexed`);
});

test('a copy holds few files at once, and none is fetched unless all fit on the disk', async () => {
  const { cluster, asked, beforeFetch } = await indexedCluster();
  loseIndex(cluster, 3);
  const folder = cluster.node(3).storage.group(GROUP).indexFolder;
  Object.assign(folder, { hasSpaceFor: (bytes: number) => bytes < 40_000 });
  await requireComplete(cluster, 3);
  assert.ok(asked.length > 0 && !asked.some((each) => each.endsWith('.part')), String(asked));
  const hold = holdFrom(1, beforeFetch);
  loseIndex(cluster, 3);
  await cluster.advance(1500);
  assert.equal(asked.filter((each) => each.endsWith('.part')).length, LIMITS.indexCopiedFiles);
  hold.release();
  await requireComplete(cluster, 3);
});

test('a replica asks no peer before the baseline version, even if a query needs its index', async () => {
  const { cluster } = await indexedCluster();
  cluster.fetchesIndex = () => assert.fail('a peer was asked');
  const { files } = filesOf(cluster, 3);
  cluster.crash(3, 'refused');
  files.clear();
  cluster.start(3, { versions: { ...SUPPORTED_VERSIONS, highest: BASELINE.version - 1 } });
  await cluster.propagateCommit();
  await compareWithScan(cluster, 3, new RandomInputs(seededRandom(1)));
  await requireComplete(cluster, 3);
});

test('a peer serves only pieces of the files that its runs use', async () => {
  const { cluster } = await indexedCluster();
  const { streams } = cluster.node(2);
  const fetch = async (name: string, bytes = 8) =>
    (await finished(cluster, streams.onFetchIndex({ group: GROUP, name, position: 0, bytes }))).content.byteLength;
  const [part = ''] = namesIn(filesOf(cluster, 2), '.part');
  const content = Buffer.alloc(8);
  filesOf(cluster, 2).files.set('other', { content, synced: content });
  assert.equal(await fetch(part), 8);
  for (const name of ['other', `../index/${part}`]) assert.equal(await fetch(name), 0);
  assert.equal(await fetch(part, LIMITS.indexPieceBytes + 1), 0);
  assert.equal(await fetch(part, 2 ** 19), 0);
  assert.equal(cluster.stream(2).index.state, 'current', 'a read past the end does not prove corruption');
});
