import assert from 'node:assert/strict';
import { readFileSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { actorId, groupId, term } from '../../src/base/index.ts';
import { withStoppedStream } from '../../src/offline/inspect/dump.ts';
import { inspectNode } from '../../src/offline/inspect/inspect-node.ts';
import { verifyNode } from '../../src/offline/inspect/verify-node.ts';
import { copyOf, INCARNATION, membershipOf, newNode, RecordChain, scratchDirectory } from '../storage/fixture.ts';

const GROUPS = [0, 1, 2].map(groupId);

/** Returns the files of a killed node with three Raft groups, each with two records that are only in the journal. */
async function killed(t: TestContext) {
  const dir = await scratchDirectory(t);
  const { storage } = await newNode(t, dir);
  const common = { incarnation: INCARNATION, membership: membershipOf(1) };
  await storage.createGroup({ ...common, group: groupId(0), machine: 'cluster' });
  await storage.createGroup({ ...common, group: groupId(2), machine: 'stream' });
  await storage.persist(GROUPS.map((group) => ({ group, records: [], hardState: { term: term(1), vote: undefined } })));
  const records = new RecordChain().addMany(2, { kind: 'no-op', bytes: 0 });
  await storage.persist(GROUPS.map((group) => ({ group, records })));
  const dataDir = await copyOf(t, dir);
  return { node: { dataDir, actor: actorId(1) }, journal: join(dataDir, 'node-1', 'groups', 'journal') };
}

test('verify, inspect and dump read the journal of a killed node without modifying it', async (t) => {
  const { node, journal } = await killed(t);
  const before = readFileSync(journal);
  const { groups, damages } = await verifyNode(node);
  assert.deepEqual(damages, []);
  assert.deepEqual(
    groups.map(({ records }) => records),
    [2, 2, 2],
  );
  assert.deepEqual(
    (await inspectNode(node)).groups.map(({ journaledThrough }) => journaledThrough),
    [2, 2, 2],
  );
  assert.equal(await withStoppedStream(node, async ({ recovered }) => recovered.tail.index), 2);
  assert.deepEqual(readFileSync(journal), before);
});

test('verify and dump report a truncated journal', async (t) => {
  const { node, journal } = await killed(t);
  truncateSync(journal, statSync(journal).size - 1);
  assert.deepEqual(
    (await verifyNode(node)).damages.map(({ file, remedy }) => [file, remedy]),
    [[journal, 'replace']],
  );
  await assert.rejects(
    withStoppedStream(node, async () => undefined),
    (error: Error) => error.message.startsWith(`${journal} is missing or corrupt`),
  );
});
