import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { MACHINES } from '../../../src/cluster/index.ts';
import { bytesToOpen } from '../../../src/storage/disk/ballast-file.ts';
import type { Disk } from '../../../src/storage/disk/disk.ts';
import { BallastFile, ballastedDisk } from '../../../src/storage/index.ts';
import { nodeDisk } from '../../../src/storage/level/node-disk.ts';
import { OpenDatabaseCache, SegmentDatabase, UNOBSERVED } from '../../../src/storage/segment/segment-database.ts';
import { ManualClock } from '../../support/fakes/manual-clock.ts';
import { scratchDirectory } from '../fixture.ts';

const MiB = 2 ** 20;
const OPTIONS = { writeBufferBytes: 16 * MiB };

/** Creates a ballasted disk whose free space the test sets through `space.freeBytes`. */
async function newDisk(t: TestContext) {
  const nodePath = await scratchDirectory(t);
  const space = { freeBytes: 1000 * MiB, used: 0 };
  const measure = async () => ({ freeBytes: space.freeBytes, totalBytes: 1000 * MiB });
  const ballast = await BallastFile.find({ nodePath, onUsed: () => space.used++, measure });
  return { ballast, space, disk: ballastedDisk(nodeDisk, ballast), path: join(nodePath, 'db') };
}

function entries(count: number, bytes: number) {
  return Array.from({ length: count }, (_, position) => ({
    index: position + 1,
    bytes: Buffer.alloc(bytes, position),
  }));
}

test('the ballast file grows before a write, to reserve the space for reopening the database', async (t) => {
  const { ballast, disk, path } = await newDisk(t);
  const database = await disk.createDatabase(path, OPTIONS);
  await database.write(entries(3, MiB), 1, 0);
  assert.ok(ballast.bytes >= bytesToOpen(3 * MiB) + LIMITS.runningSpareBytes, `${ballast.bytes}`);
  await database.close();
});

test('opening a database on a full disk uses as much ballast as its write-ahead log needs', async (t) => {
  const { ballast, space, disk, path } = await newDisk(t);
  const database = await disk.createDatabase(path, OPTIONS);
  await database.write(entries(3, MiB), 1, 0);
  await database.close();
  const whole = ballast.bytes;
  space.freeBytes = 0;
  await (await disk.openDatabase(path, OPTIONS)).close();
  assert.ok(ballast.bytes <= whole - bytesToOpen(3 * MiB), `${ballast.bytes} of ${whole}`);
  space.freeBytes = 1000 * MiB;
  await ballast.refill();
  assert.equal(ballast.bytes, whole);
  space.freeBytes = 0;
  const opened = await disk.openDatabase(path, OPTIONS);
  assert.equal(ballast.bytes, whole - bytesToOpen(0));
  assert.equal((await opened.read(1, 3, 10 * MiB)).length, 3);
  await opened.close();
});

test('opens databases with large write-ahead logs one at a time to limit memory use', async (t) => {
  const { ballast, path } = await newDisk(t);
  const opening = new Set<string>();
  const seen: string[][] = [];
  const disk = ballastedDisk(
    {
      ...nodeDisk,
      openDatabase: async (of, options) => {
        seen.push([...opening.add(of)].map((each) => each.slice(path.length)));
        const database = await nodeDisk.openDatabase(of, options);
        opening.delete(of);
        return database;
      },
    },
    ballast,
  );
  const sizes = { '-large-1': 3 * MiB, '-large-2': 3 * MiB, '-small': 1000 };
  for (const [name, bytes] of Object.entries(sizes)) {
    const database = await disk.createDatabase(path + name, OPTIONS);
    await database.write(entries(1, bytes), 1, 0);
    await database.close();
  }
  await Promise.all(Object.keys(sizes).map(async (name) => (await disk.openDatabase(path + name, OPTIONS)).close()));
  assert.equal(seen.length, 3);
  for (const names of seen) assert.ok(names.filter((name) => name.startsWith('-large')).length <= 1, names.join());
});

test('a write releases ballast if the last measurement found almost no free space', async (t) => {
  const { ballast, space, disk, path } = await newDisk(t);
  const database = await disk.createDatabase(path, OPTIONS);
  await database.write(entries(1, 100), 1, 0);
  assert.equal(space.used, 0);
  space.freeBytes = 0;
  await ballast.freeBytes();
  await database.write([{ index: 2, bytes: Buffer.alloc(100) }], 1, 0);
  assert.equal(space.used, 1);
  await database.close();
});

/** Returns segment settings with a disk on which opening any database fails with `error`. */
function failingToOpen(error: Error) {
  const failures: unknown[] = [];
  const onFailure = (failure: unknown): number => failures.push(failure);
  const clock = new ManualClock();
  const repair = { source: undefined, observer: UNOBSERVED, disk: { hasSpaceFor: () => true } };
  const settings = {
    disk: { ...nodeDisk, openDatabase: () => Promise.reject(error) } satisfies Disk,
    clock,
    machines: MACHINES,
    segmentBytes: MiB,
    openDatabases: new OpenDatabaseCache(clock, onFailure, MiB),
    tableReaders: new OpenDatabaseCache(clock, onFailure, MiB),
    repair,
    onFailure,
  };
  return { settings, failures };
}

test('a sealed segment that fails to open stops the node, and its read gets SHUTTING_DOWN', async () => {
  const { settings, failures } = failingToOpen(new Error('EIO: fsync'));
  const read = new SegmentDatabase('sealed', settings, false).use(async () => undefined);
  await assert.rejects(read, { code: 'SHUTTING_DOWN' });
  assert.match(String(failures), /sealed can't be opened: EIO/);
});

test('a segment that cannot be opened on a full disk fails the read and not the node', async () => {
  const { settings, failures } = failingToOpen(new FlotillaError('DISK_NEARLY_FULL', 'no space'));
  const refused = { code: 'DISK_NEARLY_FULL' };
  const sealed = new SegmentDatabase('sealed', settings, false);
  await assert.rejects(
    sealed.use(async () => undefined),
    refused,
  );
  await assert.rejects(
    sealed.use(async () => undefined),
    refused,
  );
  await assert.rejects(
    new SegmentDatabase('open', settings, true).use(async () => undefined),
    refused,
  );
  assert.deepEqual(failures, []);
});
