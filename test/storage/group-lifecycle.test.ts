/**
 * Tests creating and removing Raft groups at run time. After a crash at any point, a group is either complete or
 * absent.
 */
import assert from 'node:assert/strict';
import { readdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { actorId, FlotillaError, groupId, logIndex, term } from '../../src/base/index.ts';
import type { NewGroup } from '../../src/raft-group/index.ts';
import { FailingDisk } from './failing-disk.ts';
import {
  append,
  checksums,
  copyOf,
  groupPath,
  membershipOf,
  newNode,
  openNode,
  RecordChain,
  readAll,
  scratchDirectory,
} from './fixture.ts';

const SEGMENT_BYTES = 8 * 1024;
const COMING: NewGroup = {
  group: groupId(7),
  incarnation: 'f'.repeat(32),
  machine: 'stream',
  membership: membershipOf(1),
};
const HARD_STATE = { term: term(1), vote: undefined };

const foldersIn = async (dir: string): Promise<string[]> => (await readdir(dirname(groupPath(dir)))).sort();

test('removes a Raft group during reads and writes without affecting other groups', async (t) => {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir, SEGMENT_BYTES);
  await node.storage.createGroup(COMING);
  const [staying, going] = [new RecordChain(), new RecordChain()];
  const records = (): Promise<void> =>
    node.storage.persist([{ group: COMING.group, records: going.addMany(2, { bytes: 400 }), hardState: HARD_STATE }]);
  for (let write = 0; write < 40; write++) await records();
  const log = node.storage.group(COMING.group);
  const read = log.read(logIndex(1), logIndex(80), 10_000_000).catch((error: unknown) => error);
  const last = records();
  const removed = node.storage.removeGroup(COMING.group);
  for (let write = 0; write < 20; write++) await node.storage.persist(append(staying.addMany(2, { bytes: 400 })));
  await Promise.all([last, removed]);
  const outcome = await read;
  assert.ok(Array.isArray(outcome) || outcome instanceof FlotillaError, String(outcome));

  assert.deepEqual(node.storage.groups(), [1]);
  assert.deepEqual(await foldersIn(dir), ['1']);
  await assert.rejects(node.storage.persist([{ group: COMING.group, records: [] }]), { code: 'NOT_FOUND' });
  assert.deepEqual(checksums(await readAll(node.storage)), checksums(staying.records));
  assert.deepEqual(node.failures, []);
  await node.close();
  assert.deepEqual((await openNode(t, dir, SEGMENT_BYTES)).storage.groups(), [1]);
});

/**
 * Simulates a crash after 0, 1, 2, ... disk writes until `change` completes. Returns whether the Raft group exists
 * after each restart.
 */
async function leftAfterEach(
  t: TestContext,
  change: (node: Awaited<ReturnType<typeof openNode>>) => Promise<unknown>,
  begin: (node: Awaited<ReturnType<typeof openNode>>) => Promise<unknown> = async () => undefined,
): Promise<boolean[]> {
  const found: boolean[] = [];
  for (let changes = 0, isDone = false; !isDone; changes++) {
    const dir = await scratchDirectory(t);
    const disk = new FailingDisk(Number.POSITIVE_INFINITY);
    const node = await newNode(undefined, dir, SEGMENT_BYTES, disk);
    await begin(node);
    disk.changesLeft = changes;
    isDone = await change(node).then(
      () => true,
      () => false,
    );
    const left = await copyOf(t, dir);
    disk.changesLeft = Number.POSITIVE_INFINITY;
    await node.close().catch((error: unknown) => assert.match(String(error), /the process has ended/));
    const again = await openNode(t, left, SEGMENT_BYTES);
    const groups = again.storage.groups();
    found.push(groups.includes(COMING.group));
    const names = groups.includes(COMING.group) ? ['1', '7', '7.held'] : ['1'];
    assert.deepEqual(await foldersIn(left), names, `after ${changes} changes`);
    await again.close();
  }
  return found;
}

test('a crash while creating a Raft group leaves it complete or absent', async (t) => {
  const found = await leftAfterEach(t, ({ storage }) => storage.createGroup(COMING));
  assert.ok(found.length > 5, `${found.length} changes`);
  assert.equal(found.at(0), false);
  assert.equal(found.at(-1), true);
  assert.deepEqual(found, found.toSorted(), 'a replica stays visible once it has appeared');
});

test('a crash while removing a Raft group leaves it complete or absent', async (t) => {
  const found = await leftAfterEach(
    t,
    ({ storage }) => storage.removeGroup(COMING.group),
    async ({ storage }) => {
      await storage.createGroup(COMING);
      const records = new RecordChain().addMany(5);
      await storage.persist([{ group: COMING.group, records, hardState: HARD_STATE }]);
    },
  );
  assert.equal(found.at(0), true);
  assert.equal(found.at(-1), false);
});

test('a recreated replica keeps the vote and last log position of the retired one', async (t) => {
  const dir = await scratchDirectory(t);
  const { group } = COMING;
  const hardState = { term: term(4), vote: actorId(2) };
  let node = await newNode(t, dir, SEGMENT_BYTES);
  await node.storage.createGroup(COMING);
  await node.storage.persist([{ group, records: new RecordChain().addMany(5), hardState }]);
  // The second replica is retired before it has replicated anything.
  for (const _ of ['first', 'second']) {
    await node.storage.retireGroup(group);
    assert.deepEqual(await foldersIn(dir), ['1', '7.tombstone']);
    await node.close();
    node = await openNode(t, dir, SEGMENT_BYTES);
    const { recovered } = await node.storage.createGroup(COMING);
    assert.deepEqual(recovered.hardState, hardState);
    assert.deepEqual([recovered.tail.index, recovered.deletedLog], [0, { lastIndex: 5, lastTerm: 1 }]);
  }
  await node.storage.retireGroup(group);
  assert.deepEqual(node.storage.retiredGroups(), [group]);
  await node.storage.removeGroup(group);
  assert.deepEqual(await foldersIn(dir), ['1']);
});

test('startup fails instead of recreating a replica whose directory is missing', async (t) => {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir, SEGMENT_BYTES);
  await node.storage.createGroup(COMING);
  await node.close();
  await rm(join(dirname(groupPath(dir)), '7'), { recursive: true });
  await assert.rejects(openNode(t, dir, SEGMENT_BYTES), { code: 'DATA_LOSS', message: /groups.7 is missing/ });
});

test('rejects a write to a Raft group that is being removed, without stopping the node', async (t) => {
  const node = await newNode(t, await scratchDirectory(t), SEGMENT_BYTES);
  await node.storage.createGroup(COMING);
  const staying = new RecordChain();
  let isRemoved = false;
  const removed = node.storage.removeGroup(COMING.group).then(() => {
    isRemoved = true;
  });
  const writes: Promise<void>[] = [];
  for (; !isRemoved; await setImmediate()) {
    writes.push(node.storage.persist(append(staying.addMany(1))));
    writes.push(assert.rejects(node.storage.persist([{ group: COMING.group, records: [] }]), { code: 'NOT_FOUND' }));
  }
  await Promise.all([removed, ...writes]);
  assert.deepEqual(node.failures, []);
});

test('does not create a replica if the disk lacks space for it', async (t) => {
  const dir = await scratchDirectory(t);
  await (await newNode(t, dir, SEGMENT_BYTES)).close();
  const node = await openNode(t, dir, SEGMENT_BYTES, undefined, { hasSpaceFor: () => false });
  await assert.rejects(node.storage.createGroup(COMING), { code: 'DISK_NEARLY_FULL' });
  assert.deepEqual([await foldersIn(dir), node.failures], [['1'], []]);
});
