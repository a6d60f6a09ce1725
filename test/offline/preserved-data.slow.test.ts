import assert from 'node:assert/strict';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { inspectSurvivor, verifyNode } from '../../src/offline/index.ts';
import { append, GROUP, newNode, openNode, RecordChain, scratchDirectory, segmentsPath } from '../storage/fixture.ts';

const SEGMENT_BYTES = 1024 * 1024;

async function filesIn(path: string) {
  const entries = await readdir(path, { recursive: true, withFileTypes: true });
  const paths = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name));
  return new Map(await Promise.all(paths.map(async (each) => [each, await readFile(each)] as const)));
}

/** A stopped node with 100 records in its write-ahead log, which spans several blocks. */
async function stoppedNode(t: TestContext, writes: number) {
  const dataDir = await scratchDirectory(t);
  const node = await newNode(t, dataDir, SEGMENT_BYTES);
  const chain = new RecordChain();
  for (let write = 0; write < writes; write++)
    await node.storage.persist(append(chain.addMany(100 / writes, { bytes: 800 })));
  await node.close();
  const database = join(segmentsPath(dataDir), '0000000001', 'db');
  const [log, bytes] = [...(await filesIn(database))].find(([path]) => path.endsWith('.log')) ?? assert.fail();
  return { dataDir, database, log, bytes };
}

async function assertRefusedAndUnchanged(t: TestContext, dataDir: string, database: string) {
  const [everything, stored] = [await filesIn(dataDir), await filesIn(database)];
  assert.equal((await inspectSurvivor({ dataDir, actor: 1 })).streams?.[0]?.lastIndex, 100);
  await verifyNode({ dataDir, actor: 1 });
  assert.deepEqual(await filesIn(dataDir), everything);
  await assert.rejects(openNode(t, dataDir, SEGMENT_BYTES), { code: 'DATA_LOSS' });
  assert.deepEqual(await filesIn(database), stored);
}

const flipped = (at: number) => (bytes: Buffer) =>
  bytes.map((byte, position) => (position === (at + bytes.length) % bytes.length ? byte ^ 0x40 : byte));

const CORRUPTIONS = {
  'a flipped bit in an early record': flipped(9000),
  'a flipped bit in the last record': flipped(-20),
  'a flipped bit in a length': flipped(5),
  'a zeroed block': (bytes: Buffer) => bytes.fill(0, 32_768, 65_536),
  'a missing end': (bytes: Buffer) => bytes.subarray(0, -20),
};

for (const [name, corrupt] of Object.entries(CORRUPTIONS)) {
  for (const writes of [1, 20]) {
    test(`a preview and a failed start preserve a write-ahead log of ${writes} writes with ${name}`, async (t) => {
      const { dataDir, database, log, bytes } = await stoppedNode(t, writes);
      await writeFile(log, corrupt(bytes));
      await assertRefusedAndUnchanged(t, dataDir, database);
    });
  }
}

test('a preview and a failed start preserve a table that an outdated manifest omits', async (t) => {
  const { dataDir, database } = await stoppedNode(t, 2);
  const outdated = [...(await filesIn(database))].filter(([path]) => /CURRENT|MANIFEST/.test(path));
  await (await openNode(t, dataDir, SEGMENT_BYTES)).close();
  for (const [path, bytes] of outdated) await writeFile(path, bytes);
  await assertRefusedAndUnchanged(t, dataDir, database);
});

test('an interrupted write after the last acknowledged record does not prevent a start', async (t) => {
  const { dataDir, log, bytes } = await stoppedNode(t, 20);
  await writeFile(log, Buffer.concat([bytes, bytes.subarray(0, 500), Buffer.alloc(8192)]));
  const node = await openNode(t, dataDir, SEGMENT_BYTES);
  assert.equal(node.storage.group(GROUP).recovered.tail.index, 100);
});

test('a recovery preview of an intact node writes nothing', async (t) => {
  const { dataDir } = await stoppedNode(t, 2);
  const before = await filesIn(dataDir);
  assert.equal((await inspectSurvivor({ dataDir, actor: 1 })).streams?.[0]?.lastIndex, 100);
  assert.deepEqual(await filesIn(dataDir), before);
});
