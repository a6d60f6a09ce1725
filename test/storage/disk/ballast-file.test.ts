import assert from 'node:assert/strict';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { ballastedDisk, bytesToOpen } from '../../../src/storage/disk/ballast-file.ts';
import { isDiskFull } from '../../../src/storage/disk/failure-texts.ts';
import { BallastFile } from '../../../src/storage/index.ts';
import { nodeDisk } from '../../../src/storage/level/node-disk.ts';
import { scratchDirectory } from '../fixture.ts';

const MiB = 2 ** 20;
const FULL = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });

/**
 * Creates a ballast on a fake disk of `totalBytes`. The free space is the total minus `disk.others` and the ballast.
 */
async function onDisk(t: TestContext, totalBytes: number) {
  const nodePath = await scratchDirectory(t);
  const disk = { others: 0, used: 0 };
  const size = (): number => (readdirSync(nodePath).includes('ballast') ? statSync(join(nodePath, 'ballast')).size : 0);
  const free = (): number => totalBytes - disk.others - size();
  const measure = async () => ({ freeBytes: free(), totalBytes });
  const find = (): Promise<BallastFile> => BallastFile.find({ nodePath, onUsed: () => disk.used++, measure });
  return { disk, size, free, find, ballast: await find() };
}

/**
 * Simulates the space needed to open a database: LevelDB writes a table before it deletes the write-ahead log of
 * `logBytes`.
 */
function opening({ disk, free }: Awaited<ReturnType<typeof onDisk>>, logBytes: number): () => Promise<string> {
  return async () => {
    if (free() < 1.1 * logBytes) throw new Error('it could not be opened', { cause: FULL });
    disk.others += 0.1 * logBytes;
    return 'open';
  };
}

test('the ballast grows ahead of the largest write-ahead log and never shrinks automatically', async (t) => {
  const { ballast, size, find } = await onDisk(t, 100 * MiB);
  await ballast.refill();
  assert.equal(size(), LIMITS.runningSpareBytes + bytesToOpen(MiB / 2));
  await ballast.cover(4 * MiB);
  const grown = size();
  assert.ok(grown >= bytesToOpen(4 * MiB) + LIMITS.runningSpareBytes);
  assert.equal(ballast.missingBytes, 0);
  await ballast.cover(5 * MiB);
  assert.equal(size(), grown, 'the ballast has headroom for a growing log');
  assert.equal((await find()).bytes, grown);
  assert.equal((await find()).missingBytes, 0);
});

test('the ballast leaves the spare space that a running node needs', async (t) => {
  const { ballast, disk, free } = await onDisk(t, 10 * MiB);
  disk.others = 9 * MiB;
  await ballast.cover(4 * MiB);
  assert.equal(free(), LIMITS.runningSpareBytes);
  assert.ok(ballast.missingBytes > 4 * MiB, 'the shortfall is reported');
});

test('shrinks the ballast file to open a database on a full disk, then restores it', async (t) => {
  const place = await onDisk(t, 100 * MiB);
  await place.ballast.cover(4 * MiB);
  const whole = place.size();
  place.disk.others = 100 * MiB - whole;
  for (let start = 1; start <= 3; start++) {
    const ballast = await place.find();
    assert.equal(await ballast.lend(bytesToOpen(4 * MiB), opening(place, 4 * MiB)), 'open');
    assert.ok(
      place.size() >= whole - LIMITS.runningSpareBytes - start * MiB,
      `${place.size()} of ${whole} after start ${start}`,
    );
  }
  assert.equal(place.disk.used, 3, 'each start reports the use of the ballast once');
});

test('space is borrowed from the ballast one request at a time, so the total may exceed its size', async (t) => {
  const place = await onDisk(t, 100 * MiB);
  await place.ballast.cover(2 * MiB);
  place.disk.others = 100 * MiB - place.size();
  let open = 0;
  const loan = (): Promise<void> =>
    place.ballast.lend(bytesToOpen(2 * MiB), async () => {
      assert.equal(++open, 1);
      await new Promise(setImmediate);
      open--;
    });
  await Promise.all([loan(), loan(), loan()]);
});

test('doubles the space borrowed from the ballast if needed, or reports how much space to free', async (t) => {
  const place = await onDisk(t, 100 * MiB);
  await place.ballast.cover(4 * MiB);
  place.disk.others = 100 * MiB - place.size();
  assert.equal(await place.ballast.lend(2 * MiB, opening(place, 3 * MiB)), 'open');
  place.disk.others = 100 * MiB - place.size();
  await assert.rejects(place.ballast.lend(MiB, opening(place, 3 * MiB)), (error) => {
    assert.ok(error instanceof FlotillaError && error.code === 'DISK_NEARLY_FULL' && isDiskFull(error));
    assert.match(error.message, /free 1\.0 MiB/);
    return true;
  });
  assert.ok(place.size() > 4 * MiB, 'unused ballast is restored for the next start');
});

test('releasing the ballast also helps with an exceeded quota that free space does not reflect', async (t) => {
  const { ballast, size } = await onDisk(t, 100 * MiB);
  await ballast.cover(4 * MiB);
  const whole = size();
  const open = async (): Promise<string> => {
    if (size() > whole - MiB)
      throw new Error('it could not be opened', {
        cause: Object.assign(new Error('quota exceeded'), { code: 'EDQUOT' }),
      });
    return 'open';
  };
  assert.equal(await ballast.lend(MiB, open), 'open');
});

test('the ballast is not used if space is sufficient or a failure has another cause', async (t) => {
  const { ballast, size, disk } = await onDisk(t, 100 * MiB);
  await ballast.refill();
  const whole = size();
  await assert.rejects(
    ballast.lend(MiB, () => Promise.reject(new Error('damaged'))),
    /damaged/,
  );
  await ballast.ensureFree(MiB);
  assert.deepEqual([size(), disk.used], [whole, 0]);
  disk.others = 100 * MiB - whole;
  await ballast.ensureFree(MiB);
  assert.deepEqual([size(), disk.used], [whole - MiB, 1]);
});

test('recognizes a full disk by error code or by LevelDB message', () => {
  assert.ok(isDiskFull(Object.assign(new Error('x'), { code: 'EDQUOT' })));
  assert.ok(isDiskFull(new Error('x', { cause: new Error('IO error: a/MANIFEST-000004: No space left on device') })));
  assert.ok(!isDiskFull(Object.assign(new Error('x'), { code: 'EIO' })));
});

test('the ballast also reserves space for the journal, and frees that space during replay', async (t) => {
  const place = await onDisk(t, 100 * MiB);
  await place.ballast.cover(4 * MiB);
  await place.ballast.coverJournal(8 * MiB);
  assert.ok(place.size() >= bytesToOpen(4 * MiB) + bytesToOpen(8 * MiB));
  place.disk.others = 100 * MiB - place.size();

  const ballast = await place.find();
  await ballast.freeForReplay(8 * MiB);
  assert.equal(await ballast.lend(bytesToOpen(4 * MiB), opening(place, 4 * MiB)), 'open');
  // This call precedes every database write.
  await ballast.cover(8 * MiB);
  assert.ok(place.free() >= 8 * MiB, `${place.free()} bytes are free for the replay`);
  ballast.journalClosed();
  await ballast.refill();
  assert.ok(place.free() < MiB, 'the ballast reclaims the remaining space');
});

test('a rewound journal needs space only for the bytes written since the rewind', async (t) => {
  const { ballast } = await onDisk(t, 100 * MiB);
  const path = join(await scratchDirectory(t), 'journal');
  writeFileSync(path, '');
  const journal = (await ballastedDisk(nodeDisk, ballast).openFile(path, { isJournal: true })) ?? assert.fail();
  for (const bytes of [2 * MiB, 100]) {
    journal.write(new Uint8Array(bytes), 0);
    await journal.sync();
    assert.equal(ballast.journaledBytes, bytesToOpen(bytes));
  }
  await journal.close();
});
