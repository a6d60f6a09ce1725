/** Tests the deletion of surplus checkpoints, and everything that must work without them. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { actorId, LIMITS, logIndex, seededRandom, VERSION_6, VERSION_7 } from '../../../src/base/index.ts';
import { salvageStream, verifyNode } from '../../../src/offline/index.ts';
import type { SimulatedDirectory } from '../../../src/sim/runtime/disk-tree.ts';
import { StreamMachine } from '../../../src/state-machines/stream/index.ts';
import { guardedFor } from '../../../src/storage/disk/index.ts';
import type { LevelStorage, StorageOptions } from '../../../src/storage/index.ts';
import type { GroupStore } from '../../../src/storage/log/index.ts';
import { segmentName, UNOBSERVED } from '../../../src/storage/segment/index.ts';
import { steppedScrub } from '../../support/fakes/stepped-scrub.ts';
import {
  append,
  GROUP,
  newNode,
  openNode,
  RecordChain,
  scratchDirectory,
  segmentsPath,
  stateAfter,
} from '../fixture.ts';
import { SimulatedNode } from './simulated-node.ts';

const SEGMENT_BYTES = 3000;
/** Each record fills a segment. */
const RECORDS = new RecordChain().addMany(20, { bytes: SEGMENT_BYTES });
const stateAt = (index: number): Uint8Array => stateAfter(RECORDS.slice(0, index));
const GAP = Math.floor((LIMITS.checkpointSpacing * stateAt(10).byteLength) / (RECORDS[0]?.bytes.byteLength ?? 0));
const KEPT = [GAP, 2 * GAP, 19, 20];

async function fill(storage: LevelStorage, count = RECORDS.length): Promise<void> {
  for (const record of RECORDS.slice(0, count)) {
    const { index } = record;
    await storage.persist(append([record]));
    storage.group(GROUP).recordCommitIndex(index);
    await storage.persist([{ group: GROUP, records: [], checkpoint: { index, state: stateAt(index) } }]);
  }
}

async function filledNode(t: TestContext, version: number = VERSION_7): Promise<string> {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir, SEGMENT_BYTES);
  await node.directory.recordVersion(version);
  await fill(node.storage);
  await node.close();
  return dir;
}

async function start(t: TestContext, dir: string, options: Partial<StorageOptions> = {}) {
  const { clock, round } = steppedScrub();
  const damaged: string[] = [];
  const observer = { ...UNOBSERVED, fileDamaged: (path: string) => damaged.push(path) };
  const node = await openNode(t, dir, SEGMENT_BYTES, undefined, { clock, observer, ...options });
  node.storage.heal({ isAlone: true, fetch: async () => [] });
  return { ...node, log: node.storage.group(GROUP), scrub: round, damaged };
}

const pathOf = (dir: string, index: number): string => join(segmentsPath(dir), segmentName(index + 1), 'checkpoint');
const storedIn = (dir: string): number[] =>
  readdirSync(segmentsPath(dir))
    .map((name) => Number(name) - 1)
    .filter((index) => existsSync(pathOf(dir, index)));

test('a growing log keeps the newest two checkpoints, and older ones in proportion to their size', async (t) => {
  const dir = await filledNode(t);
  assert.deepEqual(storedIn(dir), KEPT);
  const bytes = KEPT.reduce((sum, index) => sum + statSync(pathOf(dir, index)).size, 0);
  assert.ok(bytes < 0.02 * RECORDS.length * SEGMENT_BYTES, `${bytes} bytes`);
});

test('the checkpoints of an earlier release stay until cluster version 7', async (t) => {
  const dir = await filledNode(t, VERSION_6);
  const node = await start(t, dir);
  await node.scrub();
  assert.equal(storedIn(dir).length, RECORDS.length);
  await node.directory.recordVersion(VERSION_7);
  await node.scrub();
  assert.deepEqual([storedIn(dir), node.damaged], [KEPT, []]);
});

test('verify and the scrub report corrupt and lost checkpoints, but not thinned ones', async (t) => {
  const dir = await filledNode(t);
  writeFileSync(pathOf(dir, GAP), 'damaged');
  writeFileSync(`${pathOf(dir, 3)}.tmp`, 'left by a crash');
  const { groups } = await verifyNode({ dataDir: dir, actor: actorId(1) });
  const reported = groups.find(({ group }) => group === GROUP)?.damages.map(({ file }) => file);
  assert.deepEqual(reported, [pathOf(dir, GAP)]);
  const node = await start(t, dir);
  await node.scrub();
  rmSync(pathOf(dir, 2 * GAP));
  await node.scrub();
  assert.deepEqual([storedIn(dir), node.damaged], [KEPT, [pathOf(dir, GAP), pathOf(dir, 2 * GAP)]]);
  assert.equal(existsSync(`${pathOf(dir, 3)}.tmp`), false);
  for (const index of KEPT) assert.deepEqual((await node.log.checkpointAt(logIndex(index))).state, stateAt(index));
});

test('a start replays one segment if the newest checkpoint is corrupt, and one gap if two are', async (t) => {
  const dir = await filledNode(t);
  const expected = stateAt(20);
  const { mock } = t.mock.method(StreamMachine.prototype, 'apply');
  for (const [corrupt, replayed] of [
    [[20], 1],
    [[19, 20], 20 - 2 * GAP],
  ] as const) {
    for (const index of corrupt) writeFileSync(pathOf(dir, index), 'damaged');
    mock.resetCalls();
    const node = await start(t, dir);
    assert.deepEqual([node.log.recovered.state, mock.callCount(), storedIn(dir)], [expected, replayed, KEPT]);
    await node.close();
  }
});

test('retention cuts at any segment, and replays only from the nearest checkpoint', async (t) => {
  const dir = await filledNode(t);
  const { mock } = t.mock.method(StreamMachine.prototype, 'apply');
  for (const [at, replayed] of [
    [GAP + 2, 3],
    [GAP + 3, 1],
  ] as const) {
    const [node, index, expected] = [await start(t, dir), logIndex(at), stateAt(at)];
    assert.equal(node.log.cutPoint(index), index);
    mock.resetCalls();
    assert.deepEqual((await node.log.checkpointAt(index)).state, expected);
    await node.scrub();
    await node.storage.persist([{ group: GROUP, records: [], cutThrough: index }]);
    await node.close();
    assert.deepEqual([mock.callCount(), storedIn(dir)], [replayed, [index, index + 1, ...KEPT.slice(1)]]);
  }
});

test('on a full disk, retention cuts at a stored checkpoint', async (t) => {
  const node = await start(t, await filledNode(t), { hasSpaceFor: () => false });
  await node.scrub();
  assert.equal(node.log.cutPoint(logIndex(GAP + 2)), GAP);
});

test('a log opens after a power cut at any step of a cut that races with thinning', async () => {
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const node = new SimulatedNode(seededRandom(steps));
    await node.until(node.start(SEGMENT_BYTES).then(() => node.create(GROUP)));
    await node.until(fill(node.storage, 6).then(() => node.storage.close()));
    node.identity = guardedFor(node.identity, VERSION_7);
    await node.until(node.start(SEGMENT_BYTES));
    void (node.storage.group(GROUP) as GroupStore).log.checkpoints.thin();
    await node.step(steps);
    void node.storage.persist([{ group: GROUP, records: [], cutThrough: logIndex(3) }]).then(() => {
      isDone = true;
    });
    await node.step(steps);
    node.crash(true);
    await node.until(node.start(SEGMENT_BYTES));
    const { state } = await node.until(node.storage.group(GROUP).checkpointAt(logIndex(3)));
    assert.deepEqual(state, stateAt(3), `step ${steps}`);
  }
});

test('salvage finds every intact event and a starting state if a truncated log loses its first segments', async (t) => {
  const startingAt = async (start: number): Promise<string> => {
    const dir = await filledNode(t);
    const node = await openNode(t, dir, SEGMENT_BYTES);
    await node.storage.persist([{ group: GROUP, records: [], cutThrough: logIndex(2) }]);
    await node.close();
    for (let index = 2; index < start; index++) rmSync(join(pathOf(dir, index), '..'), { recursive: true });
    return dir;
  };
  for (const [own, other, lostThrough, isStateLost] of [
    [3, undefined, 3, false],
    [4, undefined, 4, true],
    [4, GAP, 4, true],
    [3, 2, 2, false],
  ] as const) {
    const from = other === undefined ? [] : [await startingAt(other)];
    const { loss } = await salvageStream({ dataDir: await startingAt(own), actor: 1, stream: 'default', from });
    const missing = [{ firstCounter: 1, lastCounter: RECORDS[lostThrough].firstCounter - 1 }];
    assert.deepEqual([own, other, loss.missing, loss.isStateLost], [own, other, missing, isStateLost]);
  }
});

test('a thinned checkpoint does not return after a power cut', async () => {
  const node = new SimulatedNode(seededRandom(1));
  node.identity = guardedFor(node.identity, VERSION_7);
  await node.until(node.start(SEGMENT_BYTES).then(() => node.create(GROUP)));
  await node.until(fill(node.storage));
  const child = (parent: unknown, name: string) => (parent as SimulatedDirectory).entries.get(name);
  const isStored = (index: number) =>
    ['groups', `${GROUP}`, 'segments', segmentName(index + 1), 'checkpoint'].reduce<unknown>(child, node.disk.root);
  const stored = () => RECORDS.map(({ index }) => index).filter(isStored);
  const before = stored();
  node.crash(true);
  assert.deepEqual({ before, after: stored() }, { before: KEPT, after: KEPT });
});
