import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterSet, logIndex, seededRandom } from '../../../src/base/index.ts';
import { EMPTY_LOG_TAIL, type LogRecord, tailAfter } from '../../../src/codecs/index.ts';
import { contentsOf } from '../../../src/sim/workloads/erasures.ts';
import { Removal } from '../../../src/state-machines/stream/index.ts';
import type { GroupStore } from '../../../src/storage/log/group-store.ts';
import { UNSLICED } from '../../../src/stream/base/ports.ts';
import { purgeRecord, recordPurgeOf } from '../../../src/stream/erasure/purged-record.ts';
import type { PurgePacing } from '../../../src/stream/index.ts';
import { sealBatches } from '../event-records.ts';
import { checksums, GROUP, readAll, stateAfter } from '../fixture.ts';
import { SimulatedNode } from './simulated-node.ts';

const PACING: PurgePacing = { slices: UNSLICED, step: (run) => run(), pace: async () => undefined };
/** The first record is in a sealed segment, and the third in the open one. The fourth acts as the erasure record. */
const ERASED = Removal.NONE.with(CounterSet.of([1, 5])).before(logIndex(4));

async function filledLog(seed: number): Promise<{ node: SimulatedNode; records: LogRecord[] }> {
  const node = new SimulatedNode(seededRandom(seed));
  await node.until(node.start(1000));
  await node.until(node.create(GROUP));
  const records: LogRecord[] = [];
  let tail = EMPTY_LOG_TAIL;
  for (const namespace of ['/secret', '/other', '/secret', '/other']) {
    const events = [namespace, '/kept'].map((each) => ({ namespace: each, data: new Uint8Array(200) }));
    const record = sealBatches(tail, [{ events }]);
    tail = tailAfter(record);
    records.push(record);
    await node.until(node.write(GROUP, [record]));
  }
  return { node, records };
}

async function purge({ storage }: SimulatedNode): Promise<void> {
  const log = storage.group(GROUP);
  const stored = log.purge ?? assert.fail();
  log.recordCommitIndex(ERASED.through);
  if (stored.through === ERASED.through) return;
  // A Raft group writes these checkpoints as it applies the records.
  const records = await readAll(storage);
  for (
    let index = log.checkpointDue(logIndex(1));
    index !== undefined;
    index = log.checkpointDue(logIndex(index + 1))
  ) {
    const checkpoint = { index, state: stateAfter(records.slice(0, index)) };
    await storage.persist([{ group: GROUP, records: [], checkpoint }]);
  }
  await stored.purgeLog(recordPurgeOf(ERASED), PACING);
  await stored.finish(ERASED.through);
}

function filesWithSecret({ disk }: SimulatedNode): string[] {
  return [...contentsOf('', disk.root)]
    .filter(([, bytes]) => Buffer.from(bytes).includes('/secret'))
    .map(([path]) => path);
}

const bytesOf = (records: readonly LogRecord[]): Buffer[] => records.map(({ bytes }) => Buffer.from(bytes));

test('a power cut at any step of a purge loses no record, and the next attempt finishes it', async () => {
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const { node, records } = await filledLog(steps);
    assert.notDeepEqual(filesWithSecret(node), []);
    void purge(node).then(() => {
      isDone = true;
    });
    await node.step(steps);
    node.crash(true);
    await node.until(node.start(1000));
    assert.deepEqual(checksums(await node.until(readAll(node.storage))), checksums(records), `step ${steps}`);
    await node.until(purge(node));
    node.crash(true);
    assert.deepEqual(filesWithSecret(node), [], `step ${steps}`);
    await node.until(node.start(1000));
    const expected = records.map((record) => purgeRecord(record, ERASED));
    assert.deepEqual(bytesOf(await node.until(readAll(node.storage))), bytesOf(expected), `step ${steps}`);
  }
});

const segmentsOf = ({ storage }: SimulatedNode): number[] =>
  (storage.group(GROUP) as GroupStore).log.parts.segments.all.map(({ before }) => before.index);

/** A larger limit makes the segments small enough to merge. */
async function logOfSmallSegments(seed: number): ReturnType<typeof filledLog> {
  const filled = await filledLog(seed);
  filled.node.crash(false);
  await filled.node.until(filled.node.start(100_000));
  return filled;
}

test('a power cut at any step of a merge loses no record', async () => {
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const { node, records } = await logOfSmallSegments(steps);
    void purge(node).then(() => {
      isDone = true;
    });
    await node.step(steps);
    node.crash(true);
    await node.until(node.start(100_000));
    assert.deepEqual(checksums(await node.until(readAll(node.storage))), checksums(records), `step ${steps}`);
    await node.until(purge(node));
    assert.deepEqual([segmentsOf(node), filesWithSecret(node)], [[0, 4], []], `step ${steps}`);
  }
});

test('a merge keeps the checkpoint at which retention is about to cut the log', async () => {
  const { node } = await logOfSmallSegments(1);
  await node.until(node.storage.group(GROUP).checkpointAt(logIndex(2)));
  await node.until(purge(node));
  assert.deepEqual([segmentsOf(node), filesWithSecret(node)], [[0, 2, 4], []]);
});

test('a nearly full disk delays a purge and changes no record', async () => {
  const { node, records } = await filledLog(1);
  node.isDiskOk = false;
  await assert.rejects(node.until(purge(node)), { code: 'DISK_NEARLY_FULL' });
  assert.deepEqual(bytesOf(await node.until(readAll(node.storage))), bytesOf(records));
  node.isDiskOk = true;
  await node.until(purge(node));
  assert.deepEqual(filesWithSecret(node), []);
});
