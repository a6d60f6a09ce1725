/** Tests restoring the log of a new stream from a backup of another stream. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { actorId, groupId, logIndex } from '../../src/base/index.ts';
import { batchesOf, encodeCheckpoint, type LogRecord } from '../../src/codecs/index.ts';
import { RestoredLog, type RestoredLogOptions } from '../../src/service/backup/restored-log.ts';
import { StreamLog } from '../offline/backup-fixture.ts';
import { FailingDisk } from '../storage/failing-disk.ts';
import { copyOf, newNode, openNode, RecordChain, scratchDirectory } from '../storage/fixture.ts';

const ENTRY = { group: groupId(7), incarnation: 'e'.repeat(32) };
const SELF = { actor: actorId(3), instance: 'three' };

/** Builds a log that starts after record 500 and includes a membership change. */
function copied(): StreamLog {
  const earlier = new RecordChain();
  earlier.addMany(500, { term: 2, events: 2 });
  const log = new StreamLog(earlier.records);
  log.addMany(20, { count: 3 });
  log.addConfiguration(1, 2, 3, 4);
  log.addMany(10, { timestampMs: 7000 });
  return log;
}

function restoredIn(storage: RestoredLogOptions['storage'], log: StreamLog): RestoredLog {
  const checkpointBytes = encodeCheckpoint(log.checkpoint).byteLength;
  return new RestoredLog({ storage, entry: ENTRY, self: SELF, checkpointBytes });
}

async function fill(restored: RestoredLog, log: StreamLog): Promise<void> {
  const checkpoint = encodeCheckpoint(log.checkpoint);
  await restored.addCheckpoint(checkpoint.subarray(0, 100));
  await restored.addCheckpoint(checkpoint.subarray(100));
  await restored.addRecords(log.records.slice(0, 5).map(({ bytes }) => bytes));
  await restored.addRecords(log.records.slice(5).map(({ bytes }) => bytes));
}

const batchesIn = (records: readonly LogRecord[]): Buffer[] =>
  records
    .filter(({ kind }) => kind === 'events')
    .flatMap((record) => batchesOf(record).map(({ bytes }) => Buffer.from(bytes)));

/** Reopens the node and asserts that the Raft group has the complete restored log. */
async function requireWhole(t: TestContext, dataDir: string, log: StreamLog): Promise<void> {
  const { storage, close } = await openNode(t, dataDir);
  const group = storage.group(ENTRY.group);
  const { begin, tail, memberships, incarnation, commitIndex } = group.recovered;
  assert.deepEqual([begin.index, begin.nextCounter], [500, 1001]);
  assert.deepEqual([tail.index, tail.nextCounter, commitIndex], [531, log.tail.nextCounter, 531]);
  assert.equal(incarnation, ENTRY.incarnation);
  const alone = { voters: [3], outgoing: [], learners: [], members: [SELF] };
  assert.deepEqual(
    memberships.map(({ membership }) => membership),
    [alone],
    'no member of the source stream may vote',
  );
  const records = await group.read(logIndex(501), tail.index, 2 ** 30);
  assert.deepEqual(batchesIn(records), batchesIn(log.records));
  assert.deepEqual(
    records.map(({ term, timeMs }) => [term, timeMs]),
    log.records.map(({ term, timeMs }) => [term, timeMs]),
  );
  await close();
}

test('a restored log keeps its batches and counters, with this node as the only member', async (t) => {
  const log = copied();
  const dataDir = await scratchDirectory(t);
  const { storage, close } = await newNode(t, dataDir);
  const restored = restoredIn(storage, log);
  await fill(restored, log);
  assert.ok(!storage.groups().includes(ENTRY.group));
  await restored.finish();
  assert.equal(storage.group(ENTRY.group).recovered.tail.index, 531);
  await close();
  await requireWhole(t, dataDir, log);
});

test('an interrupted restore leaves a complete Raft group or none, and does not stop the node', async (t) => {
  const log = copied();
  const seen = new Set<boolean>();
  for (let changes = 0, ended = false; !ended; changes += 4) {
    const dataDir = await scratchDirectory(t);
    const disk = new FailingDisk(Number.POSITIVE_INFINITY);
    const { storage, failures, close: stop } = await newNode(t, dataDir, undefined, disk);
    disk.changesLeft = changes;
    const restored = restoredIn(storage, log);
    ended = await fill(restored, log)
      .then(() => restored.finish())
      .then(
        () => true,
        () => false,
      );
    assert.deepEqual(failures, []);
    const left = await copyOf(t, dataDir);
    disk.changesLeft = Number.POSITIVE_INFINITY;
    await restored.abandon();
    await stop();
    assert.deepEqual([...disk.openDatabases], [], `after ${changes} changes`);
    const { storage: next, close } = await openNode(t, left);
    const exists = next.groups().includes(ENTRY.group);
    await close();
    if (exists) await requireWhole(t, left, log);
    seen.add(exists);
    assert.ok(exists || !ended);
  }
  assert.equal(seen.size, 2);
});
