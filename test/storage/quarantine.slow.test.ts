import assert from 'node:assert/strict';
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { FlotillaError, groupId, seededRandom } from '../../src/base/index.ts';
import { readJournal } from '../../src/storage/log/index.ts';
import { checksums, groupPath, newNode, openNode, RecordChain, scratchDirectory } from './fixture.ts';
import { SimulatedNode } from './log/simulated-node.ts';

const GROUPS = [2, 3, 4, 5].map(groupId);
const VICTIM = groupId(5);
const DAMAGE = new FlotillaError('DATA_LOSS', 'a test found corruption');
const RECORDS = new RecordChain().addMany(2);

/** Four replicas with two records each. The victim's second record is only in the journal. */
async function filledNode(seed = 1, allows = true): Promise<SimulatedNode> {
  const node = new SimulatedNode(seededRandom(seed));
  let lastId = 0;
  node.quarantine = { allows: () => allows, missing: () => [], newReplicaId: () => ++lastId, onQuarantined: () => 0 };
  await node.until(node.start());
  for (const group of GROUPS) await node.until(node.create(group));
  for (const record of RECORDS) await node.until(Promise.all(GROUPS.map((group) => node.write(group, [record]))));
  return node;
}

function corrupt(node: SimulatedNode, path: string): void {
  const file = node.disk.find(path);
  assert.ok(file?.kind === 'file');
  file.damage(Buffer.alloc(10));
}

async function restart(node: SimulatedNode, isPowerCut = false): Promise<void> {
  node.crash(isPowerCut);
  await node.until(node.start());
}

const replicaId = (node: SimulatedNode): number | undefined => node.storage.group(VICTIM).recovered.replica;

const DETECTIONS: Record<string, (node: SimulatedNode) => Promise<void>> = {
  'at startup': async (node) => {
    node.crash(false);
    corrupt(node, '/groups/5/hard-state');
    await node.start();
  },
  'while running': async ({ storage }) => {
    storage.quarantine.contain(VICTIM, DAMAGE);
    await assert.rejects(storage.quarantine.requireIntact(VICTIM), DAMAGE);
  },
};

for (const [when, detect] of Object.entries(DETECTIONS)) {
  test(`a crash at any step of a quarantine ${when} leaves the whole replica or one with a new id`, async () => {
    for (let steps = 0, isDone = false; !isDone; steps++) {
      const node = await filledNode(steps);
      void detect(node).then(async () => {
        await node.create(VICTIM);
        isDone = true;
      });
      await node.step(steps);
      await restart(node, steps % 3 !== 0);
      if (!node.storage.groups().includes(VICTIM)) await node.until(node.create(VICTIM));
      const isReplaced = replicaId(node) !== undefined;
      for (const group of GROUPS) {
        const expected = group === VICTIM && isReplaced ? [] : RECORDS;
        assert.deepEqual(checksums(await node.until(node.readAll(group))), checksums(expected), `step ${steps}`);
      }
      if (!isReplaced) continue;
      const { path } = node.storage.quarantine.notes.get(VICTIM) ?? assert.fail('the quarantine note is missing');
      const journaled = await node.until(readJournal(node.disk, path));
      assert.deepEqual(checksums(journaled.get(VICTIM) ?? []), checksums(RECORDS.slice(1)));
    }
  });
}

test('a replica id survives votes, restarts and moves, and changes whenever the replica is lost', async () => {
  const node = await filledNode();
  const replaceAfterCorrupting = async (path: string): Promise<number | undefined> => {
    corrupt(node, path);
    await restart(node);
    await node.until(node.create(VICTIM));
    return replicaId(node);
  };
  assert.equal(await replaceAfterCorrupting('/groups/5/marker'), 1);
  assert.equal(await replaceAfterCorrupting('/groups/5/hard-state'), 2);
  await node.until(node.write(VICTIM, RECORDS, 7));
  await restart(node);
  await node.until(node.storage.retireGroup(VICTIM));
  await restart(node);
  await node.until(node.create(VICTIM));
  assert.equal(replicaId(node), 2);
  await node.until(node.storage.retireGroup(VICTIM));
  assert.equal(await replaceAfterCorrupting('/groups/5.tombstone'), 3);
});

test('queued writes fail for a replica marked corrupt, and succeed for other replicas', async () => {
  const node = await filledNode();
  const writes = Promise.allSettled(GROUPS.map((group) => node.write(group, [], 2)));
  node.storage.quarantine.contain(VICTIM, DAMAGE);
  const outcomes = (await node.until(writes)).map(({ status }) => status);
  assert.deepEqual(outcomes, ['fulfilled', 'fulfilled', 'fulfilled', 'rejected']);
});

test('a replica marked corrupt during its removal is quarantined, and a retry removes it', async () => {
  const node = await filledNode();
  const removal = node.storage.removeGroup(VICTIM);
  node.storage.quarantine.contain(VICTIM, DAMAGE);
  await assert.rejects(node.until(removal), DAMAGE);
  await node.until(node.storage.removeGroup(VICTIM));
  await restart(node);
  assert.deepEqual([node.storage.groups(), node.storage.quarantine.notes.size], [[2, 3, 4], 0]);
});

test('nothing is quarantined if the policy forbids it', async () => {
  const node = await filledNode(1, false);
  assert.equal(node.storage.quarantine.contain(VICTIM, DAMAGE), false);
  corrupt(node, '/groups/5/hard-state');
  await assert.rejects(restart(node), { code: 'DATA_LOSS' });
  assert.deepEqual([...node.disk.root.entries.keys()], ['groups']);
});

test('a replica from an older copy fails the whole storage, even if it is also corrupt', async (context) => {
  const dataDir = await scratchDirectory(context);
  const [replica, copy] = [groupPath(dataDir), join(dataDir, 'copy')];
  await (await newNode(context, dataDir)).close();
  await cp(replica, copy, { recursive: true });
  const later = await openNode(context, dataDir);
  await later.directory.recordStamped();
  await later.close();
  await rm(replica, { recursive: true });
  await cp(copy, replica, { recursive: true });
  const quarantine = { allows: () => true, missing: () => [], newReplicaId: () => 1, onQuarantined: () => 0 };
  const open = () => openNode(context, dataDir, undefined, undefined, { quarantine });
  await assert.rejects(open(), { code: 'DATA_LOSS', message: /outdated copy/ });
  await rm(join(replica, 'marker'));
  await assert.rejects(open(), { code: 'DATA_LOSS', message: /marker is missing/ });
});
