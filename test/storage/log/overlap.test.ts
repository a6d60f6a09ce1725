/** Tests races between background work on segments and writes that remove, truncate or replace them. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { actorId, FlotillaError, LIMITS, logIndex, term } from '../../../src/base/index.ts';
import { MACHINES } from '../../../src/cluster/index.ts';
import { type LogRecord, tailAfter } from '../../../src/codecs/index.ts';
import type { PersistRequest } from '../../../src/raft-group/index.ts';
import { systemClock } from '../../../src/raft-group/time/system-clock.ts';
import { type LevelStorage, openStorage } from '../../../src/storage/index.ts';
import { segmentName } from '../../../src/storage/segment/segment-files.ts';
import { simulatedDisk } from '../../contract/implementations.ts';
import { recordsOf } from '../event-records.ts';
import {
  append,
  CLUSTER,
  checksums,
  GROUP,
  INCARNATION,
  membershipOf,
  RecordChain,
  readAll,
  stateAfter,
} from '../fixture.ts';
import { HoldingDisk } from '../holding-disk.ts';

const PER_SEGMENT = 5;
const SEGMENT_BYTES = 1024;
const COMMITTED = 12;

/** Fills four segments with 5 records each, and a fifth with 3. */
const RECORDS = recordsOf(['/a', '/b'], 23);
const segmentsPath = `/node/groups/${GROUP}/segments`;
const databaseOf = (sequence: number): string => join(segmentsPath, segmentName(sequence), 'db');

interface Node {
  readonly disk: HoldingDisk;
  readonly storage: LevelStorage;
  readonly failures: unknown[];
}

/** Opens the storage with a frozen clock, so that nothing times out. Repairs are retried without delay. */
async function openNode(t: TestContext, disk: HoldingDisk, isNew = false): Promise<Node> {
  const failures: unknown[] = [];
  const identity = {
    actor: actorId(1),
    instance: 'a'.repeat(32),
    secret: '',
    bootCounter: 1,
    boots: [],
  } as const;
  const storage = await openStorage({
    directory: {
      path: '/node',
      groupsPath: '/node/groups',
      identity: isNew ? identity : { ...identity, clusterId: CLUSTER },
    },
    machines: MACHINES,
    clock: {
      ...systemClock,
      nowMs: () => 0,
      after: (delayMs, run) => systemClock.after(delayMs === LIMITS.repairRetryMs ? 0 : delayMs, run),
    },
    disk,
    segmentBytes: SEGMENT_BYTES,
    onFailure: (error) => failures.push(error),
  });
  // Closing again is harmless if the test already closed the storage.
  t.after(() => {
    return storage.close();
  });
  return { disk, storage, failures };
}

async function emptyNode(t: TestContext): Promise<Node> {
  const disk = new HoldingDisk(simulatedDisk());
  await disk.makeDirectory('/node');
  await disk.makeDirectory('/node/groups');
  const node = await openNode(t, disk, true);
  await node.storage.createGroup({
    group: GROUP,
    incarnation: INCARNATION,
    machine: 'stream',
    membership: membershipOf(1),
  });
  return node;
}

async function filledNode(t: TestContext): Promise<Node> {
  const { disk, storage } = await emptyNode(t);
  for (let at = 0; at < RECORDS.length; at += PER_SEGMENT)
    await storage.persist(append(RECORDS.slice(at, at + PER_SEGMENT)));
  storage.group(GROUP).recordCommitIndex(logIndex(COMMITTED));
  await storage.close();
  const node = await openNode(t, disk);
  assert.equal(node.storage.group(GROUP).cutPoint(logIndex(COMMITTED)), 2 * PER_SEGMENT, 'each write fills a segment');
  return node;
}

type Action = (node: Node) => Promise<unknown>;

const write =
  (...requests: PersistRequest[]): Action =>
  ({ storage }) =>
    storage.persist(requests);

/** Corrupts the end of a segment and reads it, which triggers a repair from a peer. */
const repair =
  (sequence: number): Action =>
  async ({ disk, storage }) => {
    const last = logIndex(sequence * PER_SEGMENT);
    disk.damaged.set(databaseOf(sequence), last - 1);
    storage.heal({
      isAlone: false,
      fetch: async (_group, from, to) => RECORDS.slice(from - 1, Math.min(to, from + 2)),
    });
    await storage.group(GROUP).read(last, last, 1);
  };

function snapshot(): PersistRequest {
  const others = new RecordChain();
  others.addMany(200, { term: 7 });
  const { tail: before } = others;
  const state = stateAfter(others.records);
  return {
    group: GROUP,
    snapshot: {
      incarnation: INCARNATION,
      before,
      membership: membershipOf(1, 2),
      membershipIndex: logIndex(150),
      state,
    },
    records: [],
    hardState: { term: term(7), vote: undefined },
  };
}

function truncation(after: number): PersistRequest[] {
  const tail = tailAfter(RECORDS[after - 1] ?? assert.fail('the record is missing'));
  const other = new RecordChain(tail);
  return append([other.add({ term: 2 })], after);
}

const BACKGROUND: Readonly<Record<string, Action>> = {
  'a repair of the first segment': repair(1),
  'a repair of the third segment': repair(3),
  'a set of reads': async ({ storage }) => {
    const log = storage.group(GROUP);
    await Promise.all([
      log.read(logIndex(11), logIndex(20), 100_000),
      log.checkpointAt(logIndex(10)),
      log.indexOfBytes(SEGMENT_BYTES * 2),
    ]);
  },
};

const WRITES: Readonly<Record<string, Action>> = {
  'a checkpoint': write({
    group: GROUP,
    records: [],
    checkpoint: { index: logIndex(10), state: stateAfter(RECORDS.slice(0, 10)) },
  }),
  'a compaction': write({ group: GROUP, records: [], cutThrough: logIndex(10) }),
  'a truncation': write(...truncation(12)),
  'a truncation of whole segments': write(...truncation(15)),
  'a snapshot': write(snapshot()),
};

/** Writes are serialized, so pairs of two writes are skipped. */
const PAIRS = Object.keys({ ...BACKGROUND, ...WRITES }).flatMap((first) =>
  Object.keys({ ...BACKGROUND, ...WRITES })
    .filter((second) => first !== second && !(first in WRITES && second in WRITES))
    .map((second) => ({ first, second })),
);

/**
 * Testing every interleaving takes minutes, so each pair tests a different sample. Set `OVERLAP_STEP=1` to test them
 * all.
 */
const STEP = Number(process.env['OVERLAP_STEP'] ?? 20);

for (const [position, { first, second }] of PAIRS.entries()) {
  test(`${second} can start at any point during ${first}`, async (t) => {
    let heldCall = position % Math.min(STEP, 3);
    assert.ok(await overlap(t, { first, second, heldCall }), 'the first operation accesses the disk');
    do heldCall += STEP;
    while (await overlap(t, { first, second, heldCall }));
  });
}

interface Overlap {
  readonly first: string;
  readonly second: string;
  readonly heldCall: number;
}

/**
 * Starts the first action, pauses its disk call number `heldCall`, starts the second, and lets both finish. Returns
 * false if the first action makes fewer calls.
 */
async function overlap(t: TestContext, { first, second, heldCall }: Overlap): Promise<boolean> {
  const actions = { ...BACKGROUND, ...WRITES };
  const node = await filledNode(t);
  const { disk, storage, failures } = node;
  let calls = 0;
  disk.holds = () => calls++ === heldCall;
  const ends = [outcomeOf(actions[first]?.(node))];
  await disk.quiet();
  const { isHolding } = disk;
  disk.holds = () => false;
  ends.push(outcomeOf(actions[second]?.(node)));
  await disk.quiet();
  disk.release();
  const outcomes = await Promise.all(ends);
  await disk.quiet();
  assert.deepEqual(
    { failures, violations: disk.violations, outcomes: outcomes.filter((outcome) => !FITTING.has(outcome)) },
    NOTHING_WRONG,
  );
  const wasCut = first === 'a compaction' || second === 'a compaction';
  if (first in BACKGROUND && second in BACKGROUND)
    assert.deepEqual(checksums(await readAll(storage)), checksums(RECORDS));
  await storage.close();
  // Startup would otherwise find injected corruption that was never repaired because the segment was truncated.
  disk.damaged.clear();
  const again = await openNode(t, disk);
  const records = await readAll(again.storage);
  if (wasCut) assert.deepEqual(checksums(records), checksums(RECORDS.slice(10)));
  if (first === 'a checkpoint' || second === 'a checkpoint') await assertCheckpointed(disk, RECORDS.slice(0, 10));
  await again.storage.close();
  return isHolding;
}

const NOTHING_WRONG = { failures: [], violations: [], outcomes: [] };
const FITTING = new Set(['done', 'POSITION_REMOVED']);

async function outcomeOf(action: Promise<unknown> | undefined): Promise<string> {
  try {
    await action;
    return 'done';
  } catch (error) {
    return error instanceof FlotillaError ? error.code : String(error);
  }
}

async function assertCheckpointed(disk: HoldingDisk, records: readonly LogRecord[]): Promise<void> {
  const sequence = records.length / PER_SEGMENT + 1;
  const file = await disk.readFile(join(segmentsPath, segmentName(sequence), 'checkpoint'));
  assert.ok(
    file !== undefined && Buffer.from(file).includes(Buffer.from(stateAfter(records))),
    'the checkpoint exists',
  );
}

test('a repair, truncation or snapshot waits until a segment is converted to a table', async (t) => {
  for (const action of [repair(1), write(...truncation(3)), write(snapshot())]) {
    const node = await emptyNode(t);
    const { disk, storage, failures } = node;
    disk.holds = (method) => method === 'settle';
    await storage.persist(append(RECORDS.slice(0, PER_SEGMENT)));
    await disk.quiet();
    assert.ok(disk.isHolding, 'the full segment is sealed in the background');
    const end = outcomeOf(action(node));
    await disk.quiet();
    disk.holds = () => false;
    disk.release();
    assert.equal(await end, 'done');
    await disk.quiet();
    assert.deepEqual({ failures, violations: disk.violations }, { failures: [], violations: [] });
  }
});

test('two callers can rebuild the same checkpoint concurrently', async (t) => {
  const { disk, storage, failures } = await filledNode(t);
  const state = stateAfter(RECORDS.slice(0, 10));
  await disk.writeFile(join(segmentsPath, segmentName(3), 'checkpoint'), Buffer.from('damaged'));
  const both = await Promise.all([
    storage.group(GROUP).checkpointAt(logIndex(10)),
    storage.group(GROUP).checkpointAt(logIndex(10)),
  ]);
  for (const checkpoint of both) assert.deepEqual(checkpoint.state, state);
  assert.deepEqual(failures, []);
});

test('a read fails with POSITION_REMOVED if the corrupt segment is deleted during repair', async (t) => {
  const { disk, storage, failures } = await filledNode(t);
  disk.damaged.set(databaseOf(1), 1);
  let cut: Promise<void> | undefined;
  const fetch = async (): Promise<LogRecord[]> => {
    cut ??= storage.persist([{ group: GROUP, records: [], cutThrough: logIndex(10) }]);
    await cut;
    return [];
  };
  storage.heal({ isAlone: false, fetch });
  await assert.rejects(storage.group(GROUP).read(logIndex(1), logIndex(1), 1), { code: 'POSITION_REMOVED' });
  assert.deepEqual(failures, []);
});

test('a repair does not reinstall a deleted segment while the previous one is being read', async (t) => {
  const node = await filledNode(t);
  const { disk, storage, failures } = node;
  disk.holds = (method, path) => method === 'read' && path === databaseOf(1);
  const read = outcomeOf(storage.group(GROUP).read(logIndex(1), logIndex(1), 1));
  await disk.quiet();
  assert.ok(disk.isHolding, 'the first segment is read');
  disk.holds = () => false;
  let fetched = (): void => undefined;
  const cut = new Promise<void>((resolve) => {
    fetched = resolve;
  });
  disk.damaged.set(databaseOf(2), 9);
  storage.heal({
    isAlone: false,
    fetch: (_group, from, to) => cut.then(() => RECORDS.slice(from - 1, Math.min(to, from + 2))),
  });
  const mended = outcomeOf(storage.group(GROUP).read(logIndex(10), logIndex(10), 1));
  await disk.quiet();
  await storage.persist([{ group: GROUP, records: [], cutThrough: logIndex(10) }]);
  fetched();
  await disk.quiet();
  const isThrownAway = disk.damaged.has(databaseOf(2));
  disk.release();
  assert.ok(isThrownAway, 'a rebuilt segment must not replace a compacted one');
  assert.deepEqual([await read, await mended], ['done', 'POSITION_REMOVED']);
  await disk.quiet();
  assert.deepEqual({ failures, violations: disk.violations }, { failures: [], violations: [] });
});
