/** Counts the work of opening a log with a long history. */
import assert from 'node:assert/strict';
import { cp, readdir, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CounterSet, logIndex } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL, tailAfter } from '../../../src/codecs/index.ts';
import { systemClock } from '../../../src/raft-group/index.ts';
import { Removal, StreamMachine } from '../../../src/state-machines/stream/index.ts';
import { replaceCheckedFile } from '../../../src/storage/disk/index.ts';
import { nodeDisk } from '../../../src/storage/index.ts';
import { readPurgedFile } from '../../../src/storage/log/log-purge.ts';
import { UNSLICED } from '../../../src/stream/base/ports.ts';
import { recordPurgeOf } from '../../../src/stream/erasure/purged-record.ts';
import { requireKnownFormats } from '../../../src/upgrade/index.ts';
import { steppedScrub } from '../../support/fakes/stepped-scrub.ts';
import { sealBatches } from '../event-records.ts';
import {
  append,
  copyOf,
  GROUP,
  groupPath,
  newNode,
  openNode,
  RecordChain,
  scratchDirectory,
  segmentsPath,
} from '../fixture.ts';

const SEGMENT_BYTES = 1000;
const SEGMENTS = 6;
const LAST = logIndex(SEGMENTS + 1);

const openWithoutScrub = (t: TestContext, dir: string) =>
  openNode(t, dir, SEGMENT_BYTES, nodeDisk, { clock: steppedScrub().clock });

/** Creates a stopped node with one record in each segment. */
async function filledNode(t: TestContext): Promise<string> {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir, SEGMENT_BYTES);
  const events = [{ namespace: '/secret', data: new Uint8Array(2 * SEGMENT_BYTES) }];
  for (let tail = EMPTY_LOG_TAIL; tail.index < LAST;) {
    const record = sealBatches(tail, tail.index < SEGMENTS ? [{ events }] : []);
    await node.storage.persist(append([record]));
    tail = tailAfter(record);
  }
  node.storage.group(GROUP).recordCommitIndex(LAST);
  await node.close();
  // This start writes the checkpoints.
  await (await openWithoutScrub(t, dir)).close();
  return dir;
}

async function purgeAll(t: TestContext, dir: string): Promise<void> {
  const node = await openWithoutScrub(t, dir);
  const purge = node.storage.group(GROUP).purge ?? assert.fail();
  const counters = CounterSet.of(Array.from({ length: SEGMENTS }, (_, at) => at + 1));
  await purge.purgeLog(recordPurgeOf(Removal.NONE.with(counters).before(LAST)), {
    slices: UNSLICED,
    step: (run) => run(),
    pace: async () => undefined,
  });
  await purge.finish(LAST);
  await node.close();
}

/** Starts and stops the node, and counts what it has opened. */
async function start(t: TestContext, dir: string) {
  const disk = { ...nodeDisk };
  const [files, databases, readers] = (['readFile', 'openDatabase', 'openReader'] as const).map(
    (name) => t.mock.method(disk, name).mock,
  );
  // A node measures its free space only after it has opened its storage.
  const node = await openNode(t, dir, SEGMENT_BYTES, disk, { isDiskOk: () => false });
  const purgedThrough = node.storage.group(GROUP).purge?.through;
  await node.close();
  const checkpoints = files.calls.filter((call) => basename(call.arguments[0]) === 'checkpoint').length;
  return { checkpoints, segments: databases.callCount() + readers.callCount(), purgedThrough };
}

test('a start decodes one checkpoint and the records after it', async (t) => {
  const dir = await filledNode(t);
  const [decode, apply] = [t.mock.method(StreamMachine, 'decode'), t.mock.method(StreamMachine.prototype, 'apply')];
  assert.deepEqual(await start(t, dir), { checkpoints: 1, segments: 1, purgedThrough: 0 });
  assert.deepEqual([decode.mock.callCount(), apply.mock.callCount()], [1, 1]);
});

test('the check for newer formats reads only the segments at the ends of the log', async (t) => {
  const dir = await filledNode(t);
  const { mock } = t.mock.method(nodeDisk, 'readFile');
  await requireKnownFormats(join(dir, 'node-1'));
  const checkpoints = mock.calls.map((call) => call.arguments[0]).filter((path) => basename(path) === 'checkpoint');
  assert.deepEqual(
    checkpoints.map((path) => Number(basename(dirname(path)))),
    [1, 4, 5, 6, 7],
  );
});

test('a start opens no purged segment, even after the scrub has opened them', async (t) => {
  const dir = await filledNode(t);
  await purgeAll(t, dir);
  assert.deepEqual(await start(t, dir), { checkpoints: 1, segments: 1, purgedThrough: LAST });
  const { clock, round } = steppedScrub();
  const node = await openNode(t, dir, SEGMENT_BYTES, undefined, { clock });
  node.storage.heal({ isAlone: true, fetch: async () => [] });
  await round();
  await node.close();
  assert.equal((await start(t, dir)).segments, 1);
});

test('only one start opens the segments that were copied, or purged by an earlier release', async (t) => {
  const dir = await filledNode(t);
  await purgeAll(t, dir);
  const copy = await copyOf(t, dir);
  const stored = (await readPurgedFile(nodeDisk, groupPath(dir))) ?? assert.fail();
  const witnesses = stored.witnesses.map((witness) => witness.slice(0, 2));
  await replaceCheckedFile(nodeDisk, join(groupPath(dir), 'purged'), { ...stored, witnesses });
  for (const each of [dir, copy])
    for (const segments of [1 + SEGMENTS, 1])
      assert.deepEqual(await start(t, each), { checkpoints: 1, segments, purgedThrough: LAST });
});

for (const [what, part, isRemovedFirst] of [
  ['segment replaces', '', true],
  ['database replaces', 'db', true],
  ['database is copied over', 'db', false],
] as const)
  test(`a purge is repeated if an old ${what} the purged one`, async (t) => {
    const dir = await filledNode(t);
    const old = await copyOf(t, dir);
    await purgeAll(t, dir);
    const name = join((await readdir(segmentsPath(dir))).sort()[2] ?? assert.fail(), part);
    if (isRemovedFirst) await rm(join(segmentsPath(dir), name), { recursive: true });
    await cp(join(segmentsPath(old), name), join(segmentsPath(dir), name), {
      recursive: true,
      preserveTimestamps: true,
    });
    for (const which of ['first', 'second']) assert.equal((await start(t, dir)).purgedThrough, 0, `the ${which} start`);
  });

test('a start yields to the event loop between records that are slow to apply', async (t) => {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir);
  await node.storage.persist(append(new RecordChain().addMany(100)));
  node.storage.group(GROUP).recordCommitIndex(logIndex(100));
  await node.close();
  const apply = t.mock.method(StreamMachine.prototype, 'apply');
  const clock = { ...systemClock, nowMs: () => 5 * apply.mock.callCount() };
  let [lastMs, longestMs] = [0, 0];
  let next = setImmediate(function turn() {
    [lastMs, longestMs] = [clock.nowMs(), Math.max(longestMs, clock.nowMs() - lastMs)];
    next = setImmediate(turn);
  });
  await openNode(t, dir, undefined, undefined, { clock }).finally(() => clearImmediate(next));
  assert.equal(lastMs, 500);
  assert.ok(longestMs <= 20, `the event loop was blocked for ${longestMs} ms of simulated time`);
});
