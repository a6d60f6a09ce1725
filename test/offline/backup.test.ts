import assert from 'node:assert/strict';
import { readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { BackupFolder, lockBackupFolder } from '../../src/backup/directory/backup-folder.ts';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { backUp, verifyBackup } from '../../src/offline/backup/backup.ts';
import { backUpAll } from '../../src/offline/backup/backup-all.ts';
import { FailingDisk } from '../storage/failing-disk.ts';
import { checksums, copyOf, scratchDirectory } from '../storage/fixture.ts';
import { backUpRecords, recordsOf, StreamLog } from './backup-fixture.ts';

test('a backup stores the records and the starting checkpoint in files of limited size', async (t) => {
  const path = await scratchDirectory(t);
  const log = new StreamLog();
  log.addMany(200, { count: 2, bytes: 60 });
  // A record that exceeds the file size limit gets a separate file.
  log.add({ bytes: 10_000 });
  log.addMany(3);
  const manifest = await backUpRecords(path, log, log.records);
  assert.deepEqual(checksums(await recordsOf(path)), checksums(log.records));
  const { state, ...origin } = await (await BackupFolder.open(path)).checkpoint();
  assert.deepEqual({ ...origin, state: Uint8Array.from(state) }, log.checkpoint);
  const sizes = manifest.files.map(({ bytes }) => bytes);
  assert.ok(sizes.length > 5 && sizes.filter((bytes) => bytes > 4096).length === 1, JSON.stringify(sizes));
  assert.deepEqual(
    (await readdir(path)).sort(),
    ['checkpoint', 'manifest', ...manifest.files.map(({ name }) => name)].sort(),
  );
});

test('incremental backups add only new records and merge small files', async (t) => {
  const path = await scratchDirectory(t);
  const log = new StreamLog();
  await backUpRecords(path, log, log.addMany(30, { bytes: 100 }));
  let files = 0;
  for (let run = 0; run < 60; run++) {
    const { files: named, confirmed } = await backUpRecords(path, log, log.addMany(run % 3), {
      confirmed: run % 2 === 0,
    });
    files = named.length;
    assert.equal(confirmed, run % 2 === 0);
    assert.deepEqual(checksums(await recordsOf(path)), checksums(log.records), `run ${run}`);
  }
  assert.ok(files <= 10, `${files} files`);
  await backUpRecords(path, log, [], { laterMs: LIMITS.backupFileGraceMs });
  assert.equal((await readdir(path)).length, files + 2, 'merged files are deleted after the grace period');
});

test('if retention overtakes a backup, the error suggests a rerun or a new backup directory', async (t) => {
  const directory = await scratchDirectory(t);
  const readLog = (): never => {
    throw new FlotillaError('POSITION_REMOVED', 'record 3 was compacted');
  };
  const run = () => backUp({ client: { readLog }, stream: 'default', directory });
  await assert.rejects(run(), { code: 'POSITION_REMOVED', message: /first backup .*: run it again/ });
  const log = new StreamLog();
  await backUpRecords(directory, log, log.addMany(2));
  await assert.rejects(run(), { code: 'POSITION_REMOVED', message: /begin a new backup in an empty directory/ });
});

test('a backup interrupted at any point stays valid, and the next run resumes it', async (t) => {
  const origin = await scratchDirectory(t);
  const log = new StreamLog();
  await backUpRecords(origin, log, log.addMany(20, { bytes: 100 }));
  const before = log.records.length;
  const added = log.addMany(60, { bytes: 100 });
  const found = new Set<number>();
  for (let changes = 0; ; changes++) {
    const path = await copyOf(t, origin);
    const disk = new FailingDisk(changes);
    const ended = await backUpRecords(path, log, added, { disk }).then(
      () => false,
      () => true,
    );
    assert.deepEqual((await verifyBackup(path)).damages, []);
    const { length } = await recordsOf(path);
    assert.ok(length >= before);
    found.add(length);
    await backUpRecords(path, log, log.records.slice(length));
    assert.deepEqual(checksums(await recordsOf(path)), checksums(log.records));
    const named = (await BackupFolder.open(path)).requireManifest().files.length;
    assert.equal((await readdir(path)).length, named + 2, 'no unlisted files remain');
    if (!ended) break;
  }
  assert.ok(found.has(before) && found.has(log.records.length) && found.size > 2, [...found].join());
});

test('verify reports corruption in any file of a backup', async (t) => {
  const origin = await scratchDirectory(t);
  const log = new StreamLog();
  await backUpRecords(origin, log, log.addMany(60, { bytes: 100 }));
  const names = (await readdir(origin)).filter((name) => name !== 'manifest');
  assert.ok(names.length >= 3);
  for (const name of names) {
    for (const harm of [flipByte, cutShort, zero, remove]) {
      const path = await copyOf(t, origin);
      await harm(join(path, name));
      const { damages } = await verifyBackup(path);
      assert.equal(damages.length, 1, `${name}: ${damages.join()}`);
      assert.ok(damages[0]?.includes(name), damages[0]);
      await assert.rejects(
        async () => {
          const folder = await BackupFolder.open(path);
          await folder.checkpoint();
          await recordsOf(path);
        },
        { code: 'DATA_LOSS' },
      );
    }
  }
  const two = await copyOf(t, origin);
  for (const name of names.slice(-2)) await flipByte(join(two, name));
  assert.equal((await verifyBackup(two)).damages.length, 2);
  for (const harm of [flipByte, cutShort, zero]) {
    const path = await copyOf(t, origin);
    await harm(join(path, 'manifest'));
    await assert.rejects(verifyBackup(path), { code: 'DATA_LOSS' });
  }
});

test('verify detects a file that was replaced by one from another backup', async (t) => {
  const [path, other] = [await scratchDirectory(t), await scratchDirectory(t)];
  const [log, otherLog] = [new StreamLog(), new StreamLog()];
  const { files } = await backUpRecords(path, log, log.addMany(60, { bytes: 100 }));
  await backUpRecords(other, otherLog, otherLog.addMany(60, { bytes: 100, timestampMs: 7 }));
  const name = files[1]?.name ?? assert.fail('expected several files');
  await writeFile(join(path, name), await readFile(join(other, name)));
  const { damages } = await verifyBackup(path);
  assert.equal(damages.length, 1);
});

test('locking a backup directory fails if it has unrelated files or is already locked', async (t) => {
  const path = await scratchDirectory(t);
  await writeFile(join(path, 'photo.jpg'), 'x');
  await assert.rejects(lockBackupFolder(path), /is not a backup and contains "photo.jpg"/);
  const inner = join(path, 'a', 'b');
  const lock = await lockBackupFolder(inner);
  await assert.rejects(lockBackupFolder(inner), /another backup to .* is in progress/);
  await lock[Symbol.asyncDispose]();
  await using _again = await lockBackupFolder(inner);
});

test('a URL is not taken for the name of a directory', async (t) => {
  const [path, original] = [await scratchDirectory(t), process.cwd()];
  const refusal = { code: 'INVALID_ARGUMENT', message: /^directory: .*--backup-url/ };
  process.chdir(path);
  try {
    for (const directory of ['s3://bucket/shop', 'file:///backups']) {
      await assert.rejects(backUp({ client: { readLog: assert.fail }, stream: 'default', directory }), refusal);
      await assert.rejects(backUpAll({ streams: [], withClientOf: assert.fail, directory }).next(), refusal);
    }
  } finally {
    process.chdir(original);
  }
  assert.deepEqual(await readdir(path), []);
});

async function flipByte(path: string): Promise<void> {
  const content = await readFile(path);
  const middle = Math.floor(content.byteLength / 2);
  content[middle] = (content[middle] ?? 0) ^ 0x10;
  await writeFile(path, content);
}

async function cutShort(path: string): Promise<void> {
  await truncate(path, (await readFile(path)).byteLength - 3);
}

async function zero(path: string): Promise<void> {
  await writeFile(path, Buffer.alloc((await readFile(path)).byteLength));
}

async function remove(path: string): Promise<void> {
  await rm(path);
}
