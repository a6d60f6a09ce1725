import assert from 'node:assert/strict';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { consecutive, logIndex, seededRandom, term } from '../../src/base/index.ts';
import { EMPTY_LOG_TAIL, type LogRecord, type LogTail, tailAfter } from '../../src/codecs/index.ts';
import { isLossless, salvageStream, verifyBackup } from '../../src/offline/index.ts';
import { sealBatches } from '../storage/event-records.ts';
import { append, copyOf, GROUP, newNode, openNode, scratchDirectory, segmentsPath } from '../storage/fixture.ts';
import { scaled } from '../support/scale.ts';
import { filesIn, flipNear, textOf } from './rescue-fixture.ts';

const ONE_SEGMENT = 1024 * 1024;

/** Builds records in which event n contains `dataOf(n)` and is a separate batch. */
function recordsOf(
  count: number,
  batches = 1,
  from = EMPTY_LOG_TAIL,
  dataOf: (n: number) => string | Uint8Array = textOf,
) {
  let tail: LogTail = from;
  return consecutive(0, count).map(() => {
    const events = consecutive(0, batches).map((at) => ({
      namespace: '/a',
      data: Buffer.from(dataOf(tail.nextCounter + at)),
    }));
    const record = sealBatches(
      tail,
      events.map((event) => ({ events: [event] })),
    );
    tail = tailAfter(record);
    return record;
  });
}

async function stored(t: TestContext, records: readonly LogRecord[], segmentBytes = ONE_SEGMENT): Promise<string> {
  const dataDir = await scratchDirectory(t);
  const node = await newNode(t, dataDir, segmentBytes);
  for (let at = 0; at < records.length; at += 10) await node.storage.persist(append(records.slice(at, at + 10)));
  await node.close();
  return dataDir;
}

/** Reopening a database moves its write-ahead log into a table. */
async function moveToTable(t: TestContext, dataDir: string): Promise<void> {
  await (await openNode(t, dataDir, ONE_SEGMENT)).close();
}

/** Checks that every counter is either returned with its original data or reported as missing. */
async function salvage(dataDir: string, from: string[] = []) {
  const found: number[] = [];
  const result = await salvageStream({
    dataDir,
    actor: 1,
    stream: 'default',
    from,
    onEvents: async (events) => {
      for (const { id, data } of events) {
        found.push(Number(id.slice(0, 20)));
        assert.equal(data, textOf(Number(id.slice(0, 20))));
      }
      return true;
    },
  });
  const missing = result.loss.missing.flatMap(({ firstCounter, lastCounter }) =>
    consecutive(firstCounter, lastCounter - firstCounter + 1),
  );
  assert.deepEqual(
    [...found, ...missing].sort((a, b) => a - b),
    consecutive(1, result.lastCounter),
  );
  assert.equal(result.events, found.length);
  return { ...result, missing };
}

for (const place of ['a write-ahead log', 'a table']) {
  const prepared = async (t: TestContext): Promise<string> => {
    const dataDir = await stored(t, recordsOf(200));
    if (place === 'a table') await moveToTable(t, dataDir);
    return dataDir;
  };

  test(`a flipped bit in ${place} loses one event, and salvage changes no file`, async (t) => {
    const dataDir = await prepared(t);
    for (const n of [1, 11, 200]) flipNear(dataDir, textOf(n).slice(50, 70));
    const before = filesIn(dataDir);
    const { missing, lastCounter, loss } = await salvage(dataDir);
    assert.deepEqual([missing, lastCounter, loss.isEndKnown], [[1, 11, 200], 200, true]);
    assert.deepEqual(filesIn(dataDir), before);
  });

  test(`random corruption of ${place} is reported exactly and never yields wrong data`, async (t) => {
    const dataDir = await prepared(t);
    const files = [...filesIn(segmentsPath(dataDir))].sort(([, a], [, b]) => b.length - a.length);
    const [path, intact] = files[0] ?? assert.fail();
    const random = seededRandom(1);
    for (let round = 0; round < scaled(24, 600); round++) {
      const bytes = Buffer.from(intact);
      // Every fourth round hits the end, where a table has its index.
      const at = bytes.length - 1 - Math.floor(random() * (round % 4 === 0 ? 400 : bytes.length));
      if (round % 3 === 0) bytes.fill(0, at, Math.min(bytes.length, at + 512));
      else bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << (round % 8)), at);
      writeFileSync(path, bytes);
      const { events, lastCounter, loss } = await salvage(dataDir);
      assert.equal(loss.isEndKnown, lastCounter === 200);
      assert.ok(events >= (place === 'a table' ? 172 : 197), `${events} events after corruption at byte ${at}`);
    }
  });
}

test('the intact batches of a corrupt record are salvaged', async (t) => {
  const dataDir = await stored(t, recordsOf(3, 5));
  flipNear(dataDir, textOf(7));
  assert.deepEqual((await salvage(dataDir)).missing, [7]);
});

test('salvage needs no metadata files, and reports the events of a missing segment', async (t) => {
  const dataDir = await stored(t, recordsOf(200), 16 * 1024);
  for (const path of filesIn(dataDir).keys())
    if (/CURRENT|MANIFEST|header|footer|hard-state|identity/.test(path)) rmSync(path);
  assert.ok(isLossless((await salvage(dataDir)).loss));
  rmSync(join(segmentsPath(dataDir), readdirSync(segmentsPath(dataDir))[1] ?? assert.fail()), { recursive: true });
  const { loss, missing, lastCounter } = await salvage(dataDir);
  assert.deepEqual([loss.missing.length, loss.unreadableEntries, lastCounter], [1, missing.length, 200]);
  const options = { dataDir, actor: 1, stream: 1, backupDirectory: await scratchDirectory(t) };
  await salvageStream(options);
  const { backup, damages } = await verifyBackup(options.backupDirectory);
  assert.deepEqual([backup.lastCounter, damages], [200, []]);
  await assert.rejects(salvageStream(options), /already holds a backup/);
});

test('salvage combines replicas that are corrupt in different places', async (t) => {
  const one = await stored(t, recordsOf(20));
  const other = await copyOf(t, one);
  for (const n of [3, 9]) flipNear(one, textOf(n));
  for (const n of [9, 20]) flipNear(other, textOf(n));
  assert.deepEqual((await salvage(one, [other])).missing, [9]);
});

test('salvage does not resurrect truncated records from old files or a deposed leader', async (t) => {
  const common = recordsOf(5);
  const fork = tailAfter(common[4] ?? assert.fail());
  const dataDir = await stored(t, [...common, ...recordsOf(10, 1, fork, () => 'never committed')]);
  const deposed = await copyOf(t, dataDir);
  const node = await openNode(t, dataDir, ONE_SEGMENT);
  const records = recordsOf(3, 1, { ...fork, term: term(2) });
  const hardState = { term: term(2), vote: undefined };
  await node.storage.persist([{ group: GROUP, truncateAfter: logIndex(5), records, hardState }]);
  await node.close();
  assert.equal((await salvage(deposed, [dataDir])).events, 8);
  const compacted = await copyOf(t, dataDir);
  await moveToTable(t, compacted);
  assert.equal((await salvage(compacted)).events, 8);
  flipNear(dataDir, records[0]?.bytes ?? assert.fail(), 0);
  const { missing, lastCounter } = await salvage(deposed, [dataDir]);
  assert.deepEqual([missing, lastCounter], [[6], 8]);
});

test('a record inside the data of a corrupt event is not mistaken for part of the log', async (t) => {
  const nested = Buffer.concat([
    Buffer.from(textOf(2)),
    ...recordsOf(9, 1, EMPTY_LOG_TAIL, () => 'nested').map(({ bytes }) => bytes),
  ]);
  const dataDir = await stored(
    t,
    recordsOf(3, 1, EMPTY_LOG_TAIL, (n) => (n === 2 ? nested : textOf(n))),
  );
  flipNear(dataDir, textOf(2));
  const { missing, lastCounter } = await salvage(dataDir);
  assert.deepEqual([missing, lastCounter], [[2], 3]);
});
