/** Tests moving the start of a log by deleting a prefix or installing a snapshot. */
import assert from 'node:assert/strict';
import { copyFile, readdir } from 'node:fs/promises';
import { type TestContext, test } from 'node:test';
import { logIndex, seededRandom, term } from '../../../src/base/index.ts';
import { type Checkpoint, type LogTail, tailAfter } from '../../../src/codecs/index.ts';
import type { PersistRequest } from '../../../src/raft-group/index.ts';
import type { LevelStorage } from '../../../src/storage/index.ts';
import { until } from '../../support/until.ts';
import { FailingDisk } from '../failing-disk.ts';
import {
  append,
  checksums,
  copyOf,
  GROUP,
  INCARNATION,
  membershipOf,
  newNode,
  openNode,
  RecordChain,
  readAll,
  scratchDirectory,
  segmentsPath,
  stateAfter,
} from '../fixture.ts';
import { SimulatedNode } from './simulated-node.ts';

const SEGMENT_BYTES = 8 * 1024;
const cutThrough = (index: number): PersistRequest[] => [{ group: GROUP, records: [], cutThrough: logIndex(index) }];

/** Creates a stopped node whose log of about 100 records fills several segments. */
async function filledNode(t: TestContext): Promise<{ dir: string; chain: RecordChain; cutPoint: number }> {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir, SEGMENT_BYTES);
  const chain = new RecordChain();
  for (let write = 0; write < 50; write++) {
    await node.storage.persist(append(chain.addMany(2, { bytes: 400 })));
    if (write === 20) await node.storage.persist(append([chain.add({ membership: membershipOf(1, 2, 3) })]));
  }
  const log = node.storage.group(GROUP);
  log.recordCommitIndex(logIndex(90));
  await node.storage.persist(append([chain.add()]));
  await node.close();
  // Startup creates the missing checkpoints for committed records.
  const again = await openNode(t, dir, SEGMENT_BYTES);
  const cutPoint = again.storage.group(GROUP).cutPoint(logIndex(60));
  assert.ok(cutPoint > 45 && cutPoint <= 60, `${cutPoint}`);
  await again.close();
  return { dir, chain, cutPoint };
}

function snapshotAt(before: LogTail, state: Uint8Array): Checkpoint {
  return {
    incarnation: INCARNATION,
    before,
    membership: membershipOf(1, 2, 3),
    membershipIndex: logIndex(before.index - 1),
    state,
  };
}

/** Builds a snapshot at index 200 of a different log, and the records that follow it. */
function laterHistory(): { snapshot: Checkpoint; chain: RecordChain } {
  const others = new RecordChain();
  others.addMany(200, { term: 7, events: 3 });
  const before = others.tail;
  const chain = new RecordChain(before);
  chain.addMany(3, { term: 7 });
  return { snapshot: snapshotAt(before, stateAfter(others.records)), chain };
}

const install = (snapshot: Checkpoint, chain: RecordChain): PersistRequest[] => [
  { group: GROUP, snapshot, records: chain.records, hardState: { term: term(7), vote: undefined } },
];

async function assertHolds(storage: LevelStorage, chain: RecordChain, begin: number): Promise<void> {
  const { recovered } = storage.group(GROUP);
  assert.equal(recovered.begin.index, begin);
  assert.deepEqual(checksums(await readAll(storage)), checksums(chain.records.filter(({ index }) => index > begin)));
}

test('deleting a prefix removes whole segments, and the log survives a restart', async (t) => {
  const { dir, chain, cutPoint } = await filledNode(t);
  const node = await openNode(t, dir, SEGMENT_BYTES);
  const before = (await readdir(segmentsPath(dir))).length;
  await node.storage.persist(cutThrough(cutPoint));
  const log = node.storage.group(GROUP);
  await assert.rejects(log.read(logIndex(cutPoint), logIndex(cutPoint), 1), { code: 'POSITION_REMOVED' });
  assert.equal((await log.read(logIndex(cutPoint + 1), logIndex(cutPoint + 1), 1))[0]?.index, cutPoint + 1);
  await until('the segments are deleted', async () => (await readdir(segmentsPath(dir))).length < before);
  const { membership, before: stands } = await log.checkpointAt(logIndex(cutPoint));
  assert.deepEqual(stands, tailAfter(chain.records[cutPoint - 1] ?? assert.fail('the record was written')));
  assert.deepEqual(membership.voters, [1, 2, 3]);
  await node.storage.persist(append(chain.addMany(2)));
  await node.close();
  const again = await openNode(t, dir, SEGMENT_BYTES);
  await assertHolds(again.storage, chain, cutPoint);
  assert.deepEqual(
    again.storage.group(GROUP).recovered.memberships.map(({ membership: { voters } }) => voters.length),
    [3],
  );
});

test('an interrupted prefix deletion leaves the log at its old or its new start', async (t) => {
  const { dir, chain, cutPoint } = await filledNode(t);
  const begins = await interruptedAnywhere(t, dir, cutThrough(cutPoint), async (storage) => {
    const begin = storage.group(GROUP).recovered.begin.index;
    await assertHolds(storage, chain, begin);
    return begin;
  });
  assert.deepEqual([...new Set(begins)], [0, cutPoint]);
});

test('an interrupted snapshot install leaves the old log or the new one', async (t) => {
  const { dir, chain } = await filledNode(t);
  const later = laterHistory();
  const begins = await interruptedAnywhere(t, dir, install(later.snapshot, later.chain), async (storage) => {
    const { begin, tail } = storage.group(GROUP).recovered;
    if (begin.index === 0) {
      await assertHolds(storage, chain, 0);
    } else {
      assert.equal(begin.index, 200);
      // The records sent with the snapshot were not acknowledged, so they may be missing.
      assert.ok(tail.index === 200 || tail.index === 203, `${tail.index}`);
    }
    return begin.index;
  });
  assert.deepEqual([...new Set(begins)], [0, 200]);
});

test('after a failed snapshot install, reads fail with SHUTTING_DOWN instead of DATA_LOSS', async () => {
  const node = new SimulatedNode(seededRandom(1));
  await node.until(node.start().then(() => node.create(GROUP)));
  await node.until(node.write(GROUP, new RecordChain().addMany(5)));
  const rename = node.disk.rename.bind(node.disk);
  node.disk.rename = (from, to) => (from.endsWith('/segments') ? Promise.reject(new Error('EIO')) : rename(from, to));
  const later = laterHistory();
  const log = node.storage.group(GROUP);
  await assert.rejects(node.until(node.storage.persist(install(later.snapshot, later.chain))));
  await assert.rejects(node.until(log.read(logIndex(1), logIndex(5), 1000)), { code: 'SHUTTING_DOWN' });
});

test('a marker from another log fails startup without deleting segments', async (t) => {
  const { dir } = await filledNode(t);
  const other = await filledNode(t);
  const node = await openNode(t, other.dir, SEGMENT_BYTES);
  await node.storage.persist(install(laterHistory().snapshot, laterHistory().chain));
  await node.close();
  await copyFile(`${segmentsPath(other.dir)}/../marker`, `${segmentsPath(dir)}/../marker`);
  const before = await readdir(segmentsPath(dir));
  await assert.rejects(openNode(t, dir, SEGMENT_BYTES), { code: 'DATA_LOSS' });
  assert.deepEqual(await readdir(segmentsPath(dir)), before);
});

/**
 * Runs `write` on copies of `dir`, simulating a crash after each of its disk changes. Returns the result of `found`
 * after each restart.
 */
async function interruptedAnywhere<Found>(
  t: TestContext,
  dir: string,
  write: PersistRequest[],
  found: (storage: LevelStorage) => Promise<Found>,
): Promise<Found[]> {
  const all: Found[] = [];
  for (let changes = 0; ; changes++) {
    const copy = await copyOf(t, dir);
    const disk = new FailingDisk(Number.POSITIVE_INFINITY);
    const node = await openNode(undefined, copy, SEGMENT_BYTES, disk);
    disk.changesLeft = changes;
    const ended = await node.storage.persist(write).then(
      () => false,
      () => true,
    );
    await node.close().catch((error: unknown) => assert.match(String(error), /the process has ended/));
    // This process still holds locks on the files left open, so inspect a copy.
    const left = await copyOf(t, copy);
    const again = await openNode(t, left, SEGMENT_BYTES);
    all.push(await found(again.storage));
    await again.close();
    // A second restart must find the same state.
    const third = await openNode(t, left, SEGMENT_BYTES);
    assert.deepEqual(await found(third.storage), all.at(-1));
    await third.close();
    if (!ended) return all;
  }
}
