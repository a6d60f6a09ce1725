/** Corrupt files are replaced from the log, while the rest of the index keeps serving. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, seededRandom } from '../../../src/base/index.ts';
import { compileErasureSelector, packBody } from '../../../src/codecs/index.ts';
import { compileGlob, ERASED_NAMESPACE } from '../../../src/event/index.ts';
import { IndexFault } from '../../../src/stream/event-index/index.ts';
import { KEY_KINDS } from '../../../src/stream/event-index/keys/keys.ts';
import { WHOLE_LOG } from '../../../src/stream/event-index/keys/posting.ts';
import { readWith } from '../../service/read-fixture.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { GROUP, type TestCluster } from '../../support/fakes/test-cluster.ts';
import { scaled } from '../../support/scale.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { aggregate, append, deposit, filesWith, filled, finished, namesIn } from './filled-stream.ts';
import { addRandomTags, compareWithScan, scanAll } from './scan-model.ts';

const TICKS_MS = 3 * LIMITS.indexTickMs;
const filesOf = (cluster: TestCluster) => cluster.node(1).storage.indexFiles(GROUP);
const treeOf = (cluster: TestCluster) => cluster.stream(1).index['indexer'].tree ?? assert.fail('the index is closed');
const entriesOf = (cluster: TestCluster) =>
  treeOf(cluster).runs.flatMap(({ files }) => files.map(({ entry }) => entry));
const load = async (cluster: TestCluster, account: number) =>
  (await readWith(cluster.stream(1), { filter: aggregate(account) })).counters;

async function restart(cluster: TestCluster): Promise<void> {
  const files = filesOf(cluster);
  cluster.crash(1, 'refused');
  files.cutPower();
  cluster.start(1);
  await cluster.elect(1);
}

/** Overwrites the file with the first event of an account. */
function corruptAccount(cluster: TestCluster, account: number): string {
  const { name } = entriesOf(cluster).find(({ lastKey }) => lastKey >= deposit(account).namespace) ?? assert.fail();
  filesOf(cluster).files.get(name)?.content.fill(1, 512);
  return name;
}

async function repair(cluster: TestCluster, file: string): Promise<void> {
  filesOf(cluster).files.get(file)?.content.fill(1);
  cluster.stream(1).index['indexer'].fail(new IndexFault('corrupt', 'overwritten', { file }));
  // Skips the pause between repeated repairs.
  cluster.stream(1).index['indexer'].status.rebuilding['corruptions'] = 0;
  await cluster.advanceUntil('the file is replaced', 5000, () => !filesOf(cluster).files.has(file));
}

async function erase(cluster: TestCluster, counter: number): Promise<() => Promise<void>> {
  const { eraser, index, group } = cluster.stream(1);
  const selector = compileErasureSelector({ ids: [`${counter}.1`] });
  await finished(cluster, eraser.erase({ selector, account: '', reason: '' }));
  const purge = { through: group.state.machine.erasureIndex, counters: [[counter, counter]] as const };
  return () => finished(cluster, index.purge(purge));
}

async function postingsOf(cluster: TestCluster): Promise<string[]> {
  const lines: string[] = [];
  for (const cursor of treeOf(cluster).parts.map((part) => part.cursor()))
    for (let key = await cursor.seek('\0'); key !== undefined; key = await cursor.seek(`${key}\0`))
      if (key.charCodeAt(0) !== KEY_KINDS.shapes && key !== ERASED_NAMESPACE)
        await cursor.visit(key, WHOLE_LOG, false, ({ bytes, start, end, ...posting }) =>
          Boolean(lines.push(JSON.stringify(posting) + bytes.toString('hex', start, end))),
        );
  return lines.sort();
}

async function withRandomEvents(seed: number) {
  const draws = new RandomInputs(seededRandom(seed));
  const { cluster, stream } = await filled(deposit, 16_384, 0);
  for (let record = 1; record <= 12; record++) {
    await finished(cluster, stream.submit(packBody(draws.batch(stream.state.nextCounter))));
    if (record % 5 === 0) await addRandomTags(cluster, 1, draws);
  }
  await cluster.advance(TICKS_MS);
  await stream.index.query(stream.group.commitIndex, () => undefined);
  return { cluster, draws };
}

/** Reports two files of the oldest run, which can then only be rebuilt whole. Their blocks remain readable. */
function condemnRun(cluster: TestCluster): string[] {
  const names = entriesOf(cluster)
    .slice(0, 2)
    .map(({ name }) => name);
  assert.ok(treeOf(cluster).runs[0].files.length > 1);
  for (const file of names) cluster.stream(1).index['indexer'].status.rebuilder.noteCorrupt(file);
  cluster.stream(1).index['indexer'].startDueTasks();
  return names;
}

/** Starts the rebuild of a run, and lets the disk fill up once some of it is stored. */
async function halfRebuilt() {
  const parts = await filled(deposit, 4096, 1600);
  const { cluster, stream } = parts;
  await cluster.advance(TICKS_MS);
  const folder = stream.index['options'].stored.indexFolder;
  const isStarted = () => treeOf(cluster).staged.length > 1;
  Object.assign(folder, { hasSpaceFor: () => !isStarted() });
  const condemned = condemnRun(cluster);
  await cluster.advanceUntil('the oldest run is partly rebuilt', 10_000, isStarted);
  return { ...parts, condemned, freeSpace: () => Object.assign(folder, { hasSpaceFor: () => true }) };
}

async function rebuilt(cluster: TestCluster): Promise<void> {
  const isDone = () =>
    cluster.stream(1).index.state === 'current' &&
    ['.staged', '.tmp'].every((end) => namesIn(filesOf(cluster), end).length === 0);
  await cluster.advanceUntil('all runs are rebuilt', 10_000, isDone);
  assert.deepEqual(cluster.node(1).fatal, []);
}

test('a query that hits a corrupt block waits for that file alone, and other queries do not wait', async (t) => {
  // Queries scan a short log instead of waiting.
  const { indexScanRecords } = LIMITS;
  t.after(() => Object.assign(LIMITS, { indexScanRecords }));
  Object.assign(LIMITS, { indexScanRecords: 1 });
  const { cluster, stream, storage, files } = await filled(deposit, 4096, 1600);
  await cluster.advance(TICKS_MS);
  const [before, name] = [namesIn(files, '.part'), corruptAccount(cluster, 100)];
  const gate = { open: () => undefined };
  void stream['options'].budget.index.rebuilds.run(() => new Promise((open) => Object.assign(gate, { open })));
  storage.readRequests = 0;
  const waiting = trackPromise(load(cluster, 100));
  await cluster.advance(100);
  assert.deepEqual([waiting.value, await load(cluster, 900), storage.readRequests], [undefined, [901], 0]);
  gate.open();
  await cluster.advance(100);
  assert.deepEqual([waiting.value, before.filter((each) => !files.files.has(each))], [[101], [name]]);
  assert.equal(namesIn(files, '.part').length, before.length);
});

test('queries scan the log while a full disk prevents a repair', async () => {
  const { cluster, files } = await filled(deposit, 4096, 800);
  await cluster.advance(TICKS_MS);
  const name = corruptAccount(cluster, 100);
  files.isFull = true;
  assert.deepEqual(await finished(cluster, load(cluster, 100)), [101]);
  files.isFull = false;
  await cluster.advanceUntil('the file is replaced', 10_000, () => !files.files.has(name));
});

test('a repair before a purge leaves the erased event in no file', async () => {
  const { cluster, files } = await filled((at) => ({ ...deposit(at), tags: [`<${at}>`] }), 4096, 400);
  const purge = await erase(cluster, 101);
  await repair(cluster, corruptAccount(cluster, 100));
  await purge();
  assert.deepEqual(await filesWith('<100>', files), []);
});

test('a repair after a purge replaces one file, unless the purge changes which events are copied', async () => {
  for (const [dataBytes, isAlone] of [
    [20, true],
    [3000, false],
  ] as const) {
    const event = (at: number) => (at === 101 ? { ...deposit(100), data: Buffer.alloc(dataBytes) } : deposit(at));
    const { cluster, files } = await filled(event, 4096, 800);
    await (await erase(cluster, 102))();
    await cluster.advance(TICKS_MS);
    const before = namesIn(files, '.part');
    await repair(cluster, corruptAccount(cluster, 100));
    assert.equal(before.filter((name) => !files.files.has(name)).length === 1, isAlone);
    assert.deepEqual(await load(cluster, 100), [101]);
  }
});

test('the content of a file from before a purge is not accepted in place of its successor', async () => {
  const { cluster, files } = await filled(deposit, 4096, 800);
  await cluster.advance(TICKS_MS);
  const holder = () => entriesOf(cluster).find(({ lastKey }) => lastKey >= deposit(100).namespace)?.name;
  const stale = files.files.get(holder());
  await (await erase(cluster, 101))();
  files.files.set(holder(), stale);
  assert.deepEqual(await finished(cluster, load(cluster, 100)), []);
  assert.deepEqual(await filesWith('/accounts/100/', files), []);
});

for (let seed = 1; seed <= scaled(2, 30); seed++) {
  test(`repairing any file restores exactly its postings, with seed ${seed}`, async () => {
    const { cluster, draws } = await withRandomEvents(seed);
    const [expected, entries] = [await postingsOf(cluster), entriesOf(cluster)];
    assert.ok(entries.length > treeOf(cluster).runs.length);
    for (const { name } of entries.filter(() => draws.below(entries.length) < 12)) await repair(cluster, name);
    assert.equal(cluster.stream(1).index['indexer']['discards'], 0);
    assert.deepEqual(await postingsOf(cluster), expected);
  });

  test(`rebuilding a whole run restores exactly its postings, with seed ${seed}`, async () => {
    const { cluster, draws } = await withRandomEvents(seed);
    const expected = await postingsOf(cluster);
    const condemned = condemnRun(cluster);
    await rebuilt(cluster);
    assert.ok(!condemned.some((name) => filesOf(cluster).files.has(name)));
    await compareWithScan(cluster, 1, draws);
    assert.deepEqual(await postingsOf(cluster), expected);
  });
}

test('a run serves during its rebuild, which reports the space that it lacks', async () => {
  const { cluster, stream, storage, files, condemned, freeSpace } = await halfRebuilt();
  const failure = () => stream.index['indexer'].status.rebuilding.failure;
  await cluster.advanceUntil('the rebuild stalls', 10_000, () => failure() !== undefined);
  assert.match(failure(), /needs at least 1 MiB of free disk space/);
  storage.readRequests = 0;
  assert.deepEqual([await load(cluster, 1), storage.readRequests], [[2], 0]);
  freeSpace();
  await rebuilt(cluster);
  assert.deepEqual([await load(cluster, 1), condemned.filter((name) => files.files.has(name))], [[2], []]);
});

test('a purge leaves the event in no piece of an interrupted rebuild', async () => {
  const { cluster, files } = await halfRebuilt();
  const staged = treeOf(cluster).staged.flatMap((run) => run.files.map(({ name }) => name));
  assert.ok((await filesWith('/accounts/1/', files)).some((name) => staged.includes(name)));
  await restart(cluster);
  await (await erase(cluster, 2))();
  assert.deepEqual([await filesWith('/accounts/1/', files), await load(cluster, 2)], [[], [3]]);
  assert.ok(!staged.some((name) => files.files.has(name)));
});

test('a rebuild continues after retention has removed some or all of its pieces', async () => {
  for (const maxEvents of [1500, 700]) {
    const { cluster, stream, freeSpace } = await halfRebuilt();
    trackPromise(stream.changeSettings({ maxEvents }));
    await cluster.advanceUntil('the log is cut', 60_000, () => stream.group.begin.nextCounter > 1600 - maxEvents);
    freeSpace();
    await rebuilt(cluster);
    await compareWithScan(cluster, 1, new RandomInputs(seededRandom(1)));
    assert.deepEqual([await load(cluster, 1), await load(cluster, 1601 - maxEvents)], [[], [1602 - maxEvents]]);
  }
});

test('a crash at any step of a repair leaves a complete index', async () => {
  for (const corrupt of [condemnRun, (cluster: TestCluster) => corruptAccount(cluster, 1)]) {
    for (let steps = 0, isDone = false; !isDone; steps++) {
      const { cluster, files } = await filled(deposit, 4096, 100);
      files.changesMax = files.changes.length + steps;
      corrupt(cluster);
      trackPromise(load(cluster, 1));
      await cluster.advance(LIMITS.indexTickMs);
      isDone = files.changes.length < files.changesMax;
      await restart(cluster);
      assert.deepEqual(await finished(cluster, load(cluster, 1)), [2]);
      await rebuilt(cluster);
      assert.deepEqual([...files.files.keys()].sort(), treeOf(cluster).fileNames.sort());
      assert.equal(cluster.stream(1).index['indexer']['discards'], 0);
    }
  }
});

test('an index with a run of format 2 is deleted whole, despite a crash at any step', async () => {
  const content = Buffer.from('OUTDATED');
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const { cluster, stream, files } = await filled(deposit, 4096, 100);
    for (const name of ['0-1-0.run', '0-1-0.run.1.purged', '1-2-0.run', '0-1-0.staged', '9-0.part'])
      files.files.set(name, { content, synced: content });
    await stream.index['options'].stored.indexFolder.sync();
    cluster.crash(1, 'refused');
    cluster.start(1);
    files.changesMax = files.changes.length + steps;
    trackPromise(cluster.stream(1).index.query(0, () => undefined));
    await cluster.advance(10);
    isDone = cluster.stream(1).index['indexer'].tree !== undefined;
    files.cutPower();
    const left = [...files.files.values()].filter((file) => file.content === content);
    assert.ok(left.length === 0 || (!isDone && namesIn(files, '.run').length > 0), `after ${steps} steps`);
    await restart(cluster);
    assert.deepEqual(await finished(cluster, load(cluster, 1)), [2]);
    assert.deepEqual([await filesWith('OUTDATED', files), namesIn(files, '.run')], [[], []]);
  }
});

test('a corrupt manifest does not cost the runs before it', async () => {
  const { cluster, files } = await filled(deposit, 4096, 1600);
  await cluster.advance(TICKS_MS);
  await append(cluster, deposit, 100);
  const [oldest, ...newer] = treeOf(cluster).runs;
  files.files.get(newer[0].name).content.fill(1);
  files.changes.length = 0;
  await restart(cluster);
  assert.deepEqual(await finished(cluster, load(cluster, 1)), [2, 1602]);
  await cluster.advanceUntil('the index is open', 5000, () => cluster.stream(1).index.state === 'current');
  assert.equal(files.changes.includes(`remove ${oldest.name}`), false);
});

test('a corrupt manifest of a rebuilt piece does not cost the run that is serving', async () => {
  const { cluster, files } = await halfRebuilt();
  const runs = namesIn(files, '.manifest');
  files.files.get(namesIn(files, '.staged')[0]).content.fill(1);
  files.isFull = true;
  await restart(cluster);
  assert.deepEqual([await finished(cluster, load(cluster, 1)), namesIn(files, '.manifest')], [[2], runs]);
});

test('an open index writes a corrupt manifest again without reading the log', async () => {
  const { cluster, stream, storage, files } = await filled(deposit, 4096, 800);
  await cluster.advance(TICKS_MS);
  const scrub = () => finished(cluster, stream.index['indexer']['scrub'](stream.index['options'].stored.indexFolder));
  files.files.get(treeOf(cluster).runs[0].name).content.fill(1);
  storage.readRequests = 0;
  assert.match(await scrub(), /checksum mismatch/);
  await cluster.advance(TICKS_MS);
  assert.deepEqual([await scrub(), await load(cluster, 1), storage.readRequests], [undefined, [2], 0]);
});

test('listings leave out hidden events after repairs during a pending purge', async () => {
  const { cluster, stream } = await filled((at) => deposit(at % 50), 4096, 800);
  await cluster.advance(TICKS_MS);
  await append(cluster, (at) => deposit(at % 50), 100);
  const list = () =>
    finished(cluster, Array.fromAsync(stream.namespaces({ namespaces: compileGlob('/**'), after: '' })));
  const [row, ...others] = await list();
  const expected = [{ ...row, count: 17, first: { counter: 51, actor: 1 } }, ...others];
  await erase(cluster, 1);
  for (const at of [-1, 0, 0, 1, 2, 3]) {
    assert.deepEqual(await list(), expected);
    await repair(cluster, entriesOf(cluster).at(at).name);
  }
  assert.deepEqual([await list(), stream.group.redaction().counters.has(1)], [expected, true]);
});

test('a repair does not wait for the merge thread, which a busy machine starves', async () => {
  const { cluster, stream } = await filled((at) => ({ ...deposit(at), data: Buffer.alloc(1500) }), 2 ** 20, 1600);
  await cluster.advance(TICKS_MS);
  assert.ok(treeOf(cluster).runs[0].plainBytes > 2 ** 20);
  Object.assign(stream.index['options'].stored.indexFolder, { writeInThread: () => new Promise(() => undefined) });
  await erase(cluster, 1);
  await repair(cluster, entriesOf(cluster)[0].name);
  assert.deepEqual(await load(cluster, 1), [2]);
});

for (let seed = 1; seed <= scaled(2, 30); seed++)
  test(`purges that overlap repairs remove exactly the erased events, with seed ${seed}`, async () => {
    const draws = new RandomInputs(seededRandom(seed));
    const { cluster, stream, files } = await filled(deposit, draws.pick([2048, 16_384]), 0);
    const counters: [number, number][] = [];
    for (let round = 0; round < 5; round++) {
      for (let record = 0; record < 3; record++) {
        const batch = draws.batch(stream.state.nextCounter);
        const marker = `SECRET${stream.state.nextCounter}!`;
        Object.assign(batch[0], draws.pick([{ namespace: `/a/${marker}/b` }, { tags: [marker] }, { type: marker }]));
        await finished(cluster, stream.submit(packBody(batch)));
      }
      if (draws.random() < 0.4) await addRandomTags(cluster, 1, draws);
      const marked = (await scanAll(cluster, 1)).filter(({ namespace, tags, type }) =>
        `${namespace}${tags}${type}`.includes('SECRET'),
      );
      const { counter } = draws.pick(marked).id;
      await erase(cluster, counter);
      counters.push([counter, counter]);
      counters.sort(([left], [right]) => left - right);
      const repairAndCompare = async () => {
        const parts = entriesOf(cluster);
        if (parts.length > 0) await repair(cluster, draws.pick(parts).name);
        await compareWithScan(cluster, 1, draws);
      };
      if (draws.random() < 0.4) await repairAndCompare();
      await finished(cluster, stream.index.purge({ through: stream.group.state.machine.erasureIndex, counters }));
      assert.deepEqual(await filesWith(`SECRET${counter}!`, files), []);
      await repairAndCompare();
    }
  });
