import assert from 'node:assert/strict';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { groupId, LIMITS, seededRandom } from '../../../src/base/index.ts';
import { diskBudget } from '../../../src/storage/disk/index.ts';
import { nodeDisk } from '../../../src/storage/index.ts';
import { ManualClock } from '../../support/fakes/manual-clock.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';
import {
  append,
  checksums,
  newNode,
  openNode,
  RecordChain,
  readAll,
  scratchDirectory,
  segmentsPath,
} from '../fixture.ts';
import { SimulatedNode } from './simulated-node.ts';

async function idlingNode(t: TestContext) {
  const clock = new ManualClock();
  const budget = diskBudget({ databases: 2, indexFiles: 1 }, clock);
  const directory = await scratchDirectory(t);
  const node = await newNode(t, directory, 2 ** 20, { ...nodeDisk, budget });
  const idle = async (): Promise<void> => {
    clock.stall(LIMITS.replicaIdleMs);
    clock.runTimers();
    await until('all files are closed', () => budget.databases.used + budget.replicaFiles.used === 0, { everyMs: 1 });
  };
  return { node, directory, idle, database: join(segmentsPath(directory), '0000000001', 'db') };
}

test('a log that is reopened for every write keeps its records in few tables', async (t) => {
  const { node, directory, idle, database } = await idlingNode(t);
  const chain = new RecordChain();
  for (let write = 1; write <= 40; write++) {
    const after = write % 4 === 0 ? chain.tail.index - 2 : undefined;
    if (after !== undefined) chain.truncate(after);
    await node.storage.persist(append(chain.addMany(after === undefined ? 2 : 1, { term: write }), after));
    await idle();
    assert.ok((await readdir(database)).filter((name) => name.endsWith('.ldb')).length <= 9);
  }
  assert.deepEqual(checksums(await readAll(node.storage)), checksums(chain.records));
  await node.close();
  assert.deepEqual(checksums(await readAll((await openNode(t, directory)).storage)), checksums(chain.records));
});

for (const [where, share] of [
  ['the middle', 0.5],
  ['the last record', 0.99],
] as const) {
  test(`corruption in ${where} of a closed database is found before LevelDB changes a file`, async (t) => {
    const { node, idle, database } = await idlingNode(t);
    for (const record of new RecordChain().addMany(10)) await node.storage.persist(append([record]));
    await idle();
    const names = await readdir(database);
    const path = join(database, names.find((name) => name.endsWith('.log')) ?? '');
    const bytes = await readFile(path);
    const at = Math.floor(share * bytes.length);
    bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
    await writeFile(path, bytes);
    await assert.rejects(readAll(node.storage), { code: 'DATA_LOSS' });
    assert.deepEqual([await readdir(database), await readFile(path)], [names, bytes]);
  });
}

test('with a limit of one open database, no acknowledged record is lost in a power cut', async () => {
  for (let seed = 1; seed <= scaled(8, 200); seed++) {
    const random = seededRandom(seed);
    const node = new SimulatedNode(random);
    node.databases = 1;
    await node.until(node.start(1024));
    const logs = [1, 2, 3, 4].map((group) => ({ group, chain: new RecordChain(), acknowledged: 0 }));
    for (const { group } of logs) await node.until(node.create(groupId(group)));
    const produce = async (log: (typeof logs)[number]): Promise<void> => {
      for (; ; log.acknowledged++) {
        const term = 1 + Math.floor(log.acknowledged / 3);
        await node.write(log.group, [log.chain.add({ term })], term);
      }
    };
    for (const log of logs) void produce(log);
    await node.step(200 + random() * 800);
    node.crash(true);
    await node.until(node.start(1024));
    for (const { group, chain, acknowledged } of logs) {
      const found = await node.until(node.readAll(group));
      assert.ok(acknowledged > 0 && found.length >= acknowledged, `seed ${seed}`);
      assert.deepEqual(checksums(found), checksums(chain.records.slice(0, found.length)));
    }
  }
});

/** Starts a node with five Raft groups and three open databases. `block()` stalls the opening of others. */
async function crowdedNode() {
  const node = new SimulatedNode(seededRandom(1));
  node.databases = 3;
  await node.until(node.start());
  const chains = new Map([1, 2, 3, 4, 5].map((group) => [group, new RecordChain()]));
  const write = (group) => node.write(group, [chains.get(group).add({ term: 1 })]);
  for (const group of chains.keys()) await node.until(node.create(groupId(group)).then(() => write(group)));
  const block = () => {
    const open = node.disk.openDatabase.bind(node.disk);
    let release: () => void;
    const released = new Promise((resolve) => {
      release = resolve;
    });
    node.disk.openDatabase = (...args) => released.then(() => open(...args));
    return release;
  };
  const assertStored = async () => {
    node.crash(true);
    await node.until(node.start());
    for (const [group, chain] of chains)
      assert.deepEqual(checksums(await node.until(node.readAll(group))), checksums(chain.records));
  };
  return { node, write, block, assertStored };
}

test('a Raft group writes while the database of another is being reopened', async () => {
  const { node, write, block, assertStored } = await crowdedNode();
  const release = block();
  const waiting = [write(1), write(1)];
  await node.until(write(5));
  waiting.push(write(1));
  await node.until(write(5));
  release();
  await node.until(Promise.all(waiting));
  await assertStored();
});

test('a Raft group writes while a drain of the journal reopens a database', async () => {
  const { node, write, block, assertStored } = await crowdedNode();
  const release = block();
  await node.until(Promise.all([5, 1, 4, 5].map(write)));
  for (let round = 0; round < 3; round++) {
    await node.pass(0.6 * LIMITS.journalAgeMs);
    await node.until(write(5));
  }
  release();
  await node.pass(LIMITS.journalAgeMs);
  const names = await node.until(node.disk.list('/groups'));
  assert.deepEqual(
    names.filter((name) => name.includes('journal')),
    [],
  );
  await assertStored();
});

test('closing the storage finishes the writes that wait for their database', async () => {
  const { node, write, assertStored } = await crowdedNode();
  await node.until(Promise.all([write(1), write(2), node.storage.close()]));
  await assertStored();
});
