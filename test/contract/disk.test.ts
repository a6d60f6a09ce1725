/**
 * Checks the real and the simulated disk against the `Disk` contract in src/storage/disk/disk.ts. Crash behavior is
 * tested in test/sim/disk.test.ts.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { DatabaseEntry, DiskDatabase } from '../../src/storage/index.ts';
import { DISKS } from './implementations.ts';

const bytes = (text: string): Uint8Array => Buffer.from(text);
const text = (content: Uint8Array | undefined): string | undefined =>
  content === undefined ? undefined : Buffer.from(content).toString();
const OPTIONS = { writeBufferBytes: 1024 * 1024 };

function entriesOf(...indexes: number[]): DatabaseEntry[] {
  return indexes.map((index) => ({ index, bytes: bytes(`value ${index}`) }));
}

async function indexesIn(database: DiskDatabase): Promise<number[]> {
  const indexes: number[] = [];
  await database.scan((entries) => {
    for (const { index, bytes: value } of entries) {
      assert.equal(text(value), `value ${index}`);
      indexes.push(index);
    }
  });
  return indexes;
}

for (const implementation of DISKS) {
  describe(implementation.name, () => {
    test('writes and reads whole files, and returns undefined for a missing file', async (t) => {
      const { disk, path } = await implementation.open(t);
      const file = join(path, 'file');
      assert.equal(await disk.readFile(file), undefined);
      assert.equal(await disk.openFile(file), undefined);
      await disk.writeFile(file, bytes('a longer text'));
      assert.equal(text(await disk.readFile(file)), 'a longer text');
      await disk.writeFile(file, bytes('short'));
      assert.equal(text(await disk.readFile(file)), 'short');
      await assert.rejects(disk.writeFile(join(path, 'no', 'parent'), bytes('x')), { code: 'ENOENT' });
    });

    test('writes to an open file in place, and the change is visible immediately', async (t) => {
      const { disk, path } = await implementation.open(t);
      await disk.writeFile(join(path, 'file'), bytes('0123456789'));
      const file = (await disk.openFile(join(path, 'file'))) ?? assert.fail('the entry exists');
      file.write(bytes('abc'), 4);
      assert.equal(text(await file.read(6)), '0123ab');
      assert.equal(text(await file.read(100)), '0123abc789');
      await file.sync();
      await file.close();
      assert.equal(text(await disk.readFile(join(path, 'file'))), '0123abc789');
    });

    test('rename replaces an existing file and moves directories', async (t) => {
      const { disk, path } = await implementation.open(t);
      await disk.writeFile(join(path, 'old'), bytes('old'));
      await disk.writeFile(join(path, 'new'), bytes('new'));
      await disk.rename(join(path, 'new'), join(path, 'old'));
      assert.equal(text(await disk.readFile(join(path, 'old'))), 'new');
      assert.deepEqual(await disk.list(path), ['old']);
      await disk.makeDirectory(join(path, 'folder'));
      await disk.writeFile(join(path, 'folder', 'inner'), bytes('x'));
      await disk.rename(join(path, 'folder'), join(path, 'moved'));
      assert.equal(text(await disk.readFile(join(path, 'moved', 'inner'))), 'x');
      await disk.makeDirectory(join(path, 'other'));
      await disk.rename(join(path, 'moved'), join(path, 'other', 'moved'));
      assert.equal(text(await disk.readFile(join(path, 'other', 'moved', 'inner'))), 'x');
      assert.deepEqual(await disk.list(path), ['old', 'other']);
      await assert.rejects(disk.rename(join(path, 'missing'), join(path, 'x')), { code: 'ENOENT' });
    });

    test('creates, lists and recursively removes directories, and fails to create one twice', async (t) => {
      const { disk, path } = await implementation.open(t);
      const folder = join(path, 'folder');
      await disk.makeDirectory(folder);
      await assert.rejects(disk.makeDirectory(folder), { code: 'EEXIST' });
      await disk.makeDirectory(join(folder, 'b'));
      await disk.writeFile(join(folder, 'a'), bytes('x'));
      await disk.syncDirectory(folder);
      assert.deepEqual((await disk.list(folder)).sort(), ['a', 'b']);
      await disk.remove(folder);
      await disk.remove(folder);
      assert.deepEqual(await disk.list(path), []);
      await assert.rejects(disk.list(folder), { code: 'ENOENT' });
      await assert.rejects(disk.syncDirectory(folder), { code: 'ENOENT' });
    });

    test('opens a database only if it was created, and reports whether it is empty', async (t) => {
      const { disk, path } = await implementation.open(t);
      const place = join(path, 'db');
      // LevelDB leaves an empty directory at the path that it failed to open.
      await assert.rejects(disk.openDatabase(join(path, 'missing'), OPTIONS), { code: 'DATA_LOSS' });
      assert.equal(await disk.databaseIsEmpty(place), true);
      const database = await disk.createDatabase(place, OPTIONS);
      assert.deepEqual(await indexesIn(database), []);
      await database.close();
      assert.equal(await disk.databaseIsEmpty(place), true);
      const opened = await disk.openDatabase(place, OPTIONS);
      await opened.write(entriesOf(1), 1, 0);
      await opened.close();
      assert.equal(await disk.databaseIsEmpty(place), false);
    });

    test('a database returns entries in index order, before and after reopening', async (t) => {
      const { disk, path } = await implementation.open(t);
      const database = await disk.createDatabase(join(path, 'db'), OPTIONS);
      await database.write(entriesOf(10, 9, 300, 70_000), 1, 0);
      await database.write(entriesOf(11), 1, 0);
      assert.deepEqual(await indexesIn(database), [9, 10, 11, 300, 70_000]);
      await database.close();
      const again = await disk.openDatabase(join(path, 'db'), OPTIONS);
      assert.deepEqual(await indexesIn(again), [9, 10, 11, 300, 70_000]);
      await again.close();
    });

    test('a database write deletes its range before inserting entries', async (t) => {
      const { disk, path } = await implementation.open(t);
      const database = await disk.createDatabase(join(path, 'db'), OPTIONS);
      await database.write(entriesOf(1, 2, 3, 4, 5, 6), 1, 0);
      await database.write(entriesOf(3), 3, 5);
      assert.deepEqual(await indexesIn(database), [1, 2, 3, 6]);
      await database.write([], 6, 6);
      await database.write([{ index: 2, bytes: bytes('another') }], 1, 0);
      assert.deepEqual((await database.read(1, 9, 1000)).map(text), ['value 1', 'another', 'value 3']);
      await database.close();
    });

    test('a database read returns the entries in a range, up to the byte limit', async (t) => {
      const { disk, path } = await implementation.open(t);
      const database = await disk.createDatabase(join(path, 'db'), OPTIONS);
      await database.write(
        Array.from({ length: 20 }, (_, at) => ({ index: at + 1, bytes: Buffer.alloc(100, at + 1) })),
        1,
        0,
      );
      const read = async (from: number, to: number, maxBytes: number): Promise<number[]> =>
        (await database.read(from, to, maxBytes)).map((value) => value[0] ?? 0);
      assert.deepEqual(await read(3, 6, 10_000), [3, 4, 5, 6]);
      assert.deepEqual(await read(7, 7, 1), [7]);
      assert.deepEqual(await read(19, 30, 10_000), [19, 20]);
      assert.deepEqual(await read(21, 30, 10_000), []);
      // The read stops once it reaches the byte limit, which it may exceed by one entry.
      const some = await read(1, 20, 250);
      assert.deepEqual(
        some,
        Array.from({ length: some.length }, (_, at) => at + 1),
      );
      assert.ok(some.length >= 1 && some.length <= 4, String(some.length));
      await database.close();
    });
  });
}
