import assert from 'node:assert/strict';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Disk } from '../../../src/storage/disk/index.ts';
import { nodeDisk, unsyncedDisk } from '../../../src/storage/level/index.ts';
import { append, checksums, newNode, openNode, RecordChain, readAll, scratchDirectory } from '../fixture.ts';

const OPTIONS = { writeBufferBytes: 1 << 20 };
const entriesOf = (first: number, count: number, fill = 0) =>
  Array.from({ length: count }, (_, at) => ({
    index: first + at,
    bytes: Buffer.alloc(1 + ((at * 997) % 5000), fill + at),
  }));

test('appends become one table that LevelDB reads, with one write for each entry', async (t) => {
  const path = join(await scratchDirectory(t), 'db');
  const entries = entriesOf(2 ** 32 - 50, 100);
  const database = await unsyncedDisk(nodeDisk).createDatabase(path, OPTIONS);
  for (const some of [entries.slice(0, 30), [], entries.slice(30)]) await database.write(some, 1, 0);
  await database.close();
  assert.deepEqual((await readdir(path)).sort(), ['000002.ldb', 'CURRENT', 'MANIFEST-000001']);
  assert.equal(await nodeDisk.countDatabaseWrites?.(path), entries.length);
  const opened = await nodeDisk.openDatabase(path, OPTIONS);
  const values = await opened.read(2 ** 32 - 50, 2 ** 32 + 49, 1 << 20).finally(() => opened.close());
  assert.deepEqual(Buffer.concat(values), Buffer.concat(entries.map(({ bytes }) => bytes)));
});

test('a read or a truncation continues with LevelDB, and sees the earlier writes', async (t) => {
  for (const readsFirst of [true, false]) {
    const path = join(await scratchDirectory(t), 'db');
    const [old, replacing] = [entriesOf(1, 10), entriesOf(6, 2, 100)];
    const database = await unsyncedDisk(nodeDisk).createDatabase(path, OPTIONS);
    await database.write(old, 1, 0);
    if (readsFirst) assert.equal((await database.read(1, 10, 1 << 20)).length, 10);
    await database.write(replacing, 8, 10);
    const values = await database.read(1, 10, 1 << 20).finally(() => database.close());
    assert.deepEqual(
      Buffer.concat(values),
      Buffer.concat([...old.slice(0, 5), ...replacing].map(({ bytes }) => bytes)),
    );
  }
});

test('a log is complete once its storage has closed intact, and a lost table prevents that', async (t) => {
  for (const losesTable of [false, true]) {
    const dataDir = await scratchDirectory(t);
    const failed = Promise.withResolvers<void>();
    const writeFile: Disk['writeFile'] = async (path, content) => {
      if (!losesTable || !path.endsWith('.ldb')) return await nodeDisk.writeFile(path, content);
      failed.resolve();
      throw new Error('no space left');
    };
    const node = await newNode(t, dataDir, 4096, unsyncedDisk({ ...nodeDisk, writeFile }));
    const chain = new RecordChain();
    for (let segment = 0; segment < 2; segment++) await node.storage.persist(append(chain.addMany(40)));
    if (losesTable) {
      await failed.promise;
      await assert.rejects(node.storage.closeIntact(), /no space left/);
      continue;
    }
    await node.storage.persist(append(chain.addMany(3)));
    await node.storage.closeIntact();
    await node.close();
    assert.deepEqual(checksums(await readAll((await openNode(t, dataDir)).storage)), checksums(chain.records));
  }
});
