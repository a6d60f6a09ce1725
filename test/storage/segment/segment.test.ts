import assert from 'node:assert/strict';
import { mkdir, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { logIndex } from '../../../src/base/index.ts';
import { MACHINES } from '../../../src/cluster/index.ts';
import { EMPTY_LOG_TAIL } from '../../../src/codecs/index.ts';
import { systemClock } from '../../../src/raft-group/time/system-clock.ts';
import { nodeDisk } from '../../../src/storage/level/node-disk.ts';
import { prepareSegment, Segment } from '../../../src/storage/segment/index.ts';
import { OpenDatabaseCache, UNOBSERVED } from '../../../src/storage/segment/segment-database.ts';
import { databasePath, readFooter } from '../../../src/storage/segment/segment-files.ts';
import { afterwards, checksums, GROUP, INCARNATION, membershipOf, RecordChain, scratchDirectory } from '../fixture.ts';

async function newSegment(t: TestContext): Promise<Segment> {
  const path = `${await scratchDirectory(t)}/segments`;
  await mkdir(path);
  const onFailure = (error: unknown): void => assert.fail(String(error));
  const openDatabases = new OpenDatabaseCache(systemClock, onFailure, 64 * 1024);
  const prepared = await prepareSegment(path, 1, {
    disk: nodeDisk,
    clock: systemClock,
    machines: MACHINES,
    segmentBytes: 64 * 1024,
    openDatabases,
    tableReaders: openDatabases,
    repair: { source: undefined, observer: UNOBSERVED, disk: { hasSpaceFor: () => true } },
    onFailure,
  });
  const segment = await Segment.begin(prepared, {
    group: GROUP,
    incarnation: INCARNATION,
    machine: 'stream',
    before: EMPTY_LOG_TAIL,
    membership: membershipOf(1),
    membershipIndex: logIndex(0),
  });
  afterwards(t, async () => {
    await segment.retire();
    openDatabases.stop();
  });
  return segment;
}

test('unsealing removes the footer before anything is written', async (t) => {
  const segment = await newSegment(t);
  const chain = new RecordChain();
  await segment.write(EMPTY_LOG_TAIL, chain.addMany(5));
  await segment.seal();
  assert.deepEqual((await readFooter(nodeDisk, segment.directory))?.tail, chain.tail);
  await segment.unseal();
  assert.equal(
    await readFooter(nodeDisk, segment.directory),
    undefined,
    'a stale footer would make the truncated segment look corrupt',
  );
  chain.truncate(2);
  const after = chain.tail;
  await segment.write(after, chain.addMany(2, { term: 2 }));
  assert.deepEqual(checksums(await segment.read(logIndex(1), logIndex(4), 1 << 20)), checksums(chain.records));
});

test('a point read of a sealed segment does not open its database, and finds the newest version', async (t) => {
  const segment = await newSegment(t);
  const chain = new RecordChain();
  await segment.write(EMPTY_LOG_TAIL, chain.addMany(60, { bytes: 700 }));
  chain.truncate(20);
  await segment.write(chain.tail, chain.addMany(30, { term: 2, bytes: 500 }));
  await segment.seal();
  await segment.settle();
  const opened = t.mock.method(nodeDisk, 'openDatabase');
  for (const { index, checksum } of chain.records)
    assert.deepEqual(checksums(await segment.read(index, index, 1)), [`${index}:${checksum}`]);
  assert.equal(opened.mock.callCount(), 0);
});

test('any range of a sealed segment is read from its tables, within the size limit', async (t) => {
  const segment = await newSegment(t);
  const chain = new RecordChain();
  // Two tables, with compressed and uncompressed blocks, a very large block, and replaced and deleted records.
  await segment.write(chain.tail, chain.addMany(40, { bytes: 300, fill: 65 }));
  await segment.write(chain.tail, chain.addMany(20, { bytes: 700 }));
  await segment.write(chain.tail, chain.addMany(1, { bytes: 400_000, fill: 66 }));
  await segment.database.flush();
  await segment.write(chain.tail, chain.addMany(60, { bytes: 900, fill: 67 }));
  chain.truncate(80);
  await segment.write(chain.tail, chain.addMany(20, { term: 2, bytes: 500 }));
  await segment.seal();
  await segment.settle();
  const opened = t.mock.method(nodeDisk, 'openDatabase');
  for (let from = 1; from <= 100; from += 3)
    for (const to of [Math.min(100, from + 17), 100])
      for (const maxBytes of [1, 9000, 1 << 20]) {
        let left = maxBytes;
        const expected = chain.records.slice(from - 1, to).filter(({ bytes }, at) => {
          left -= bytes.byteLength;
          return left >= 0 || at === 0;
        });
        assert.deepEqual(checksums(await segment.read(logIndex(from), logIndex(to), maxBytes)), checksums(expected));
      }
  assert.equal(opened.mock.callCount(), 0);
});

test('a sealed segment can be read again after it was closed', async (t) => {
  const segment = await newSegment(t);
  const chain = new RecordChain();
  await segment.write(EMPTY_LOG_TAIL, chain.addMany(5));
  await segment.seal();
  for (let round = 0; round < 3; round++) {
    const records = await segment.read(logIndex(1), logIndex(5), 1 << 20);
    assert.deepEqual(checksums(records), checksums(chain.records));
    await segment.settle();
  }
});

test('settling a segment leaves a table and an empty write-ahead log, so that opening is cheap', async (t) => {
  const { tableBytes, logBytes } = await settled(t, {});
  assert.ok(tableBytes >= 50_000, `${tableBytes}`);
  assert.equal(logBytes, 0);
});

test('flushing a sealed segment compresses its records', async (t) => {
  const { tableBytes, logBytes } = await settled(t, { fill: 65 });
  assert.ok(tableBytes > 0 && tableBytes < 10_000, `${tableBytes}`);
  assert.equal(logBytes, 0);
});

/**
 * Seals and settles a segment of 50 records of 1,000 bytes, and checks that they are readable. Returns its file sizes.
 */
async function settled(
  t: TestContext,
  payload: { readonly fill?: number },
): Promise<{ tableBytes: number; logBytes: number }> {
  const segment = await newSegment(t);
  const chain = new RecordChain();
  await segment.write(EMPTY_LOG_TAIL, chain.addMany(50, { bytes: 1000, ...payload }));
  await segment.seal();
  await segment.settle();
  const database = databasePath(segment.directory);
  const sizes = await Promise.all(
    (await readdir(database)).map(async (name) => ({ name, bytes: (await stat(join(database, name))).size })),
  );
  const bytesOf = (suffix: string): number =>
    sizes.filter(({ name }) => name.endsWith(suffix)).reduce((sum, { bytes }) => sum + bytes, 0);
  assert.deepEqual(checksums(await segment.read(logIndex(1), logIndex(50), 1 << 20)), checksums(chain.records));
  await segment.retire();
  return { tableBytes: bytesOf('.ldb'), logBytes: bytesOf('.log') };
}

test('settling a segment that is unsealed meanwhile leaves it open and writable', async (t) => {
  const segment = await newSegment(t);
  const chain = new RecordChain();
  await segment.write(EMPTY_LOG_TAIL, chain.addMany(5));
  await segment.seal();
  const settling = segment.settle();
  await segment.unseal();
  await segment.write(chain.tail, chain.addMany(2));
  await settling;
  await segment.write(chain.tail, chain.addMany(2));
  assert.deepEqual(checksums(await segment.read(logIndex(1), logIndex(9), 1 << 20)), checksums(chain.records));
});

test('removing a segment waits for running reads and rejects new ones', async (t) => {
  const segment = await newSegment(t);
  const chain = new RecordChain();
  await segment.write(EMPTY_LOG_TAIL, chain.addMany(5));
  const reading = segment.read(logIndex(1), logIndex(5), 1 << 20);
  const removing = segment.remove();
  await assert.rejects(segment.read(logIndex(1), logIndex(5), 1 << 20), /was removed/);
  assert.equal((await reading).length, 5);
  await removing;
});
