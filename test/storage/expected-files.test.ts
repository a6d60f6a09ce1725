import assert from 'node:assert/strict';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { groupId, term, VERSION_5, VERSION_6 } from '../../src/base/index.ts';
import { readIdentity } from '../../src/storage/directory/index.ts';
import type { Disk } from '../../src/storage/disk/index.ts';
import { nodeDisk } from '../../src/storage/level/index.ts';
import { INCARNATION, membershipOf, newNode, openNode, RecordChain, scratchDirectory } from './fixture.ts';

const STREAM = { incarnation: INCARNATION, machine: 'stream', membership: membershipOf(1) };

async function listedIn(dataDir: string): Promise<string[] | undefined> {
  return (await readIdentity(join(dataDir, 'node-1')))?.expectedFiles?.toSorted();
}

test('the identity lists no files while an older release may still open the directory', async (t) => {
  const dataDir = await scratchDirectory(t);
  const { directory } = await newNode(t, dataDir);
  await directory.recordVersion(VERSION_5);
  assert.equal(await listedIn(dataDir), undefined);
  await directory.recordVersion(VERSION_6);
  assert.deepEqual(await listedIn(dataDir), ['1']);
});

test('a node unlists each file before deleting it, and misses a tombstone that someone else deleted', async (t) => {
  const dataDir = await scratchDirectory(t);
  const pathOf = (name: string): string => join(dataDir, 'node-1/groups', name);
  const missed: string[] = [];
  const check = async (): Promise<void> => {
    missed.push(...((await listedIn(dataDir)) ?? []).filter((name) => !existsSync(pathOf(name))));
  };
  const disk: Disk = {
    ...nodeDisk,
    remove: (path) => nodeDisk.remove(path).then(check),
    rename: (from, to) => nodeDisk.rename(from, to).then(check),
  };
  const { directory, storage, close } = await newNode(t, dataDir, undefined, disk);
  await directory.recordVersion(VERSION_6);
  const groups = [2, 3, 4].map(groupId);
  for (const group of groups) await storage.createGroup({ group, ...STREAM });
  await storage.persist(groups.map((group) => ({ group, records: [], hardState: { term: term(1), vote: undefined } })));
  const records = new RecordChain().addMany(2, { kind: 'no-op', bytes: 0 });
  await storage.persist(groups.map((group) => ({ group, records })));
  assert.deepEqual(await listedIn(dataDir), ['1', '2', '3', '4', 'journal']);

  for (const group of [2, 3]) await storage.retireGroup(groupId(group));
  for (const group of [3, 4]) await storage.removeGroup(groupId(group));
  await close();
  assert.deepEqual(missed, []);
  assert.deepEqual(await listedIn(dataDir), ['1', '2.tombstone']);

  rmSync(pathOf('2.tombstone'));
  await assert.rejects(openNode(t, dataDir), { code: 'DATA_LOSS', message: /2\.tombstone is missing/ });
});
