import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { present } from '../../src/base/index.ts';
import { restoreFrom, verifyBackup, verifyNode } from '../../src/offline/index.ts';
import { decodeChecked, encodeChecked, NEWEST_GUARD_FORMAT } from '../../src/storage/disk/index.ts';
import { openLevelDatabase } from '../../src/storage/level/index.ts';
import { requireKnownFormats } from '../../src/upgrade/index.ts';
import { freePort } from '../support/processes/free-ports.ts';
import { filesIn, Unpacked } from './fixtures.ts';

/** No other file has had as many formats as a directory's identity and a backup's manifest. */
const FORMAT = NEWEST_GUARD_FORMAT + 1;
const FUTURE = encodeChecked({ format: FORMAT });
const METADATA = [
  'checkpoint',
  'footer',
  'hard-state',
  'header',
  'identity',
  'journal.marker',
  'known-members',
  'marker',
];

test("a future format in any metadata file is rejected with the file's path", async (context) => {
  const path = join(new Unpacked(context, 'ad8c9e0/killed').dataDir, 'node-1');
  const files = Object.keys(filesIn(path)).filter((file) => METADATA.includes(basename(file)));
  assert.deepEqual([...new Set(files.map((file) => basename(file)))].sort(), METADATA);
  for (const file of [...files, 'recovery', 'groups/20.tombstone'].map((each) => join(path, each))) {
    const original = existsSync(file) ? readFileSync(file) : undefined;
    writeFileSync(file, FUTURE);
    await assert.rejects(requireKnownFormats(path), new RegExp(`${file} has format ${FORMAT}`));
    if (original === undefined) rmSync(file);
    else writeFileSync(file, original);
  }
  await requireKnownFormats(path);

  const checkpoint = join(
    path,
    present(
      files.find((file) => file.endsWith('checkpoint')),
      'a checkpoint',
    ),
  );
  const state = Buffer.from(`{"format":${FORMAT}}\n`);
  const line = { ...decodeChecked<object>(readFileSync(checkpoint))?.content, stateChecksum: crc32(state) };
  writeFileSync(checkpoint, Buffer.concat([encodeChecked(line), state]));
  await assert.rejects(requireKnownFormats(path), new RegExp(`the state in .*checkpoint has format ${FORMAT}`));
});

test('a future format stops a node with no changes, even if another file looks corrupt', async (context) => {
  const fixture = new Unpacked(context, 'ad8c9e0/cluster');
  const { dataDir } = fixture;
  writeFileSync(join(dataDir, 'node-1/groups/0/hard-state'), 'a layout that is not known yet');
  writeFileSync(join(dataDir, 'node-1/groups/1/segments/0000000001/header'), FUTURE);
  const before = filesIn(dataDir);
  const node = fixture.addNode(await freePort());
  node.start();
  assert.equal((await node.end()).code, 1);
  assert.match(node.lastLogLines(), new RegExp(`header has format ${FORMAT}`));
  await assert.rejects(verifyNode({ dataDir, actor: 1 }), new RegExp(`header has format ${FORMAT}`));
  assert.deepEqual(filesIn(dataDir), before);
});

test('a record of a future format stops a member without quarantining its data', async (context) => {
  const fixture = new Unpacked(context, 'ad8c9e0/cluster');
  const path = join(fixture.dataDir, 'node-1');
  const database = await openLevelDatabase(join(path, 'groups/1/segments/0000000001/db'), {
    writeBufferBytes: 2 ** 20,
  });
  const bytes = Buffer.from(present((await database.read(1, 1, 1))[0], 'the first record'));
  bytes[0] = FORMAT;
  bytes.writeUInt32LE(crc32(bytes.subarray(52), crc32(bytes.subarray(0, 48))), 48);
  await database.write([{ index: 1, bytes }], 1, 0);
  await database.close();
  const node = fixture.addNode(await freePort());
  node.start();
  assert.equal((await node.end()).code, 1);
  assert.match(node.lastLogLines(), new RegExp(`record of format ${FORMAT}`));
  assert.ok(!existsSync(join(path, 'damaged-1')));
  await assert.rejects(verifyNode({ dataDir: fixture.dataDir, actor: 1 }), new RegExp(`record of format ${FORMAT}`));
});

test('rejects a backup in a future format', async (context) => {
  const { folder, dataDir } = new Unpacked(context, 'ad8c9e0/backup');
  const backupDirectory = join(folder, 'backup');
  writeFileSync(join(backupDirectory, 'manifest'), FUTURE);
  await assert.rejects(verifyBackup(backupDirectory), new RegExp(`manifest has format ${FORMAT}`));
  await assert.rejects(
    restoreFrom({ backupDirectory, dataDir, actor: 1 }),
    new RegExp(`manifest has format ${FORMAT}`),
  );
  assert.ok(!existsSync(dataDir));
});
