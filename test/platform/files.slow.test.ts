import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { diskSpaceOf, linkOrCopy, permissionsOf, renamePath, syncDirectory } from '../../src/platform/index.ts';
import { isDiskFull } from '../../src/storage/disk/index.ts';
import { BallastFile, nodeDisk } from '../../src/storage/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { followMacRules, followWindowsRules, pretendPlatform } from '../support/faults/platform-rules.ts';
import { needsLinux } from '../support/needs.ts';

const failure = (code: string) => Object.assign(new Error(code), { code });

function stub(t: TestContext, name: keyof typeof fs.promises, action: (...args: never[]) => unknown) {
  const { mock } = t.mock.method(fs.promises, name as 'open', action);
  syncBuiltinESMExports();
  t.after(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
  return mock;
}

function failDirectorySync(t: TestContext, code: string): void {
  stub(t, 'open', async () => ({ sync: () => Promise.reject(failure(code)), close: async () => undefined }));
}

for (const platform of ['linux', 'darwin'] as const)
  test(`a failed directory fsync is an error on ${platform}`, async (t) => {
    pretendPlatform(t, platform);
    failDirectorySync(t, 'EPERM');
    await assert.rejects(syncDirectory('/data'), { code: 'EPERM' });
  });

test('Windows may refuse to flush a directory', async (t) => {
  pretendPlatform(t, 'win32');
  failDirectorySync(t, 'EPERM');
  await assert.doesNotReject(syncDirectory('/data'));
});

test('an I/O error in a directory fsync is an error on Windows too', async (t) => {
  pretendPlatform(t, 'win32');
  failDirectorySync(t, 'EIO');
  await assert.rejects(syncDirectory('/data'), { code: 'EIO' });
});

test('free space is counted in fragments, not in blocks', async (t) => {
  const space = { bavail: 10, blocks: 100, bsize: 2 ** 20 };
  stub(t, 'statfs', async () => ({ ...space, frsize: 4096 }));
  assert.deepEqual(await diskSpaceOf('/data'), { freeBytes: 40_960, totalBytes: 409_600 });
});

test('the ballast cannot be compressed or deduplicated', async (t) => {
  const nodePath = await scratchDirectory(t);
  await (await BallastFile.find({ nodePath, onUsed: () => undefined })).refill();
  const bytes = fs.readFileSync(join(nodePath, 'ballast'));
  assert.ok(gzipSync(bytes).byteLength >= bytes.byteLength);
  assert.equal(bytes.lastIndexOf(bytes.subarray(0, 64)), 0);
});

test("LevelDB's message for a full disk is recognized on every system", () => {
  for (const words of ['No space left on device', 'Disc quota exceeded', 'There is not enough space on the disk.'])
    assert.ok(isDiskFull(new Error(`IO error: 000003.log: ${words}`)), words);
});

test('a file is copied if the file system has no symbolic links', async (t) => {
  const dir = await scratchDirectory(t);
  fs.writeFileSync(join(dir, 'a'), 'content');
  stub(t, 'symlink', () => Promise.reject(failure('EPERM')));
  await linkOrCopy(join(dir, 'a'), join(dir, 'b'));
  assert.equal(fs.readFileSync(join(dir, 'b'), 'utf8'), 'content');
});

test('no file counts as readable by other users on Windows, which reports that for every file', async (t) => {
  const path = join(await scratchDirectory(t), 'key');
  fs.writeFileSync(path, '');
  fs.chmodSync(path, 0o666);
  pretendPlatform(t, 'win32');
  assert.equal(permissionsOf(path), 0o600);
});

describe('under the rules of other systems', needsLinux('simulating other systems'), () => {
  test('a rename on Windows waits until another program has closed the file', async (t) => {
    const dir = await scratchDirectory(t);
    for (const name of ['old', 'new']) fs.writeFileSync(join(dir, name), name);
    followWindowsRules(t);
    const scanner = fs.openSync(join(dir, 'old'), 'r');
    await assert.rejects(fs.promises.rename(join(dir, 'new'), join(dir, 'old')), { code: 'EPERM' });
    const renamed = renamePath(join(dir, 'new'), join(dir, 'old'));
    fs.closeSync(scanner);
    await renamed;
    assert.equal(fs.readFileSync(join(dir, 'old'), 'utf8'), 'new');
  });

  test("a database write on macOS resolves only after the drive's cache is flushed", async (t) => {
    const drive = followMacRules(t);
    const database = await nodeDisk.createDatabase(join(await scratchDirectory(t), 'db'), { writeBufferBytes: 65_536 });
    const entries = [1, 2, 3].map((index) => ({ index, bytes: Buffer.of(index) }));
    const cached = [];
    for (const some of [entries.slice(0, 1), entries.slice(1), []]) {
      await database.write(some, 3, some.length === 0 ? 3 : 0);
      cached.push(drive.cachedWrites);
    }
    await database.close();
    assert.deepEqual(cached, [0, 0, 0]);
  });
});
