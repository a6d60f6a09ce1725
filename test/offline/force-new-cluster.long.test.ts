import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { actorId } from '../../src/base/index.ts';
import type { Membership } from '../../src/codecs/index.ts';
import { inspectSurvivor, recoverSurvivor } from '../../src/offline/repair/force-new-cluster.ts';
import type { Disk } from '../../src/storage/index.ts';
import { nodeDisk } from '../../src/storage/level/node-disk.ts';
import { incarnationOf } from '../../src/stream/index.ts';
import { FailingDisk } from '../storage/failing-disk.ts';
import {
  append,
  CLUSTER,
  copyOf,
  GROUP,
  INCARNATION,
  membershipOf,
  membersOf,
  openNode,
  RecordChain,
  readAll,
  scratchDirectory,
} from '../storage/fixture.ts';
import { scaled } from '../support/scale.ts';

const NEW_CLUSTER = 'd'.repeat(32);
const NEW_INCARNATION = incarnationOf(NEW_CLUSTER, 'default');
const SEGMENT_BYTES = 16 * 1024;
const RECORDS = 100;
const CHANGES_MAX = 1_000_000;

/** Creates the data directory of actor 1 of three, with several segments. `shape` can alter the membership. */
async function stoppedNode(
  t: TestContext,
  shape: (three: Membership) => Membership = (three) => three,
): Promise<string> {
  const dir = await scratchDirectory(t);
  const node = await openNode(t, dir, SEGMENT_BYTES);
  const three = membershipOf(1, 2, 3);
  const { instance } = node.directory.identity;
  const membership = shape({
    ...three,
    members: three.members.map((member) => (member.actor === 1 ? { ...member, instance } : member)),
  });
  await node.storage.createGroup({ group: GROUP, incarnation: INCARNATION, machine: 'stream', membership });
  await node.directory.promise(membersOf(1, 2, 3));
  await node.directory.joinCluster(CLUSTER);
  const chain = new RecordChain();
  for (let written = 0; written < RECORDS; written += 50)
    await node.storage.persist(append(chain.addMany(50, { term: 4, bytes: 200 })));
  node.storage.group(GROUP).recordCommitIndex(chain.records[79]?.index ?? assert.fail());
  await node.close();
  return dir;
}

const optionsFor = (dataDir: string, disk: Disk = nodeDisk) => ({ dataDir, actor: 1, disk });

const recover = (dataDir: string, disk?: Disk) => recoverSurvivor(optionsFor(dataDir, disk), NEW_CLUSTER);

/** Asserts that the node has all its records and is the only member of the new cluster. */
async function isRecovered(t: TestContext, dir: string): Promise<void> {
  const node = await openNode(t, dir, SEGMENT_BYTES);
  const { recovered } = node.storage.group(GROUP);
  assert.equal(recovered.incarnation, NEW_INCARNATION);
  const latest = recovered.memberships.at(-1);
  assert.deepEqual(
    [latest?.membership.voters, latest?.membership.outgoing, latest?.membership.learners],
    [[1], [], []],
  );
  assert.deepEqual(
    latest?.membership.members.map(({ actor }) => actor),
    [1],
  );
  assert.equal(recovered.tail.index, RECORDS + 2, 'one ancestry and one membership record are appended');
  assert.equal(recovered.commitIndex, RECORDS + 2, 'all existing records count as committed');
  assert.equal(recovered.hardState.vote, 1);
  assert.ok(recovered.hardState.term >= 5);
  const records = await readAll(node.storage);
  assert.equal(records.filter(({ kind }) => kind === 'events').length, RECORDS);
  assert.equal(node.directory.identity.clusterId, NEW_CLUSTER);
  assert.equal(node.directory.identity.promised, undefined);
  await node.close();
}

/** Asserts that the node's log and cluster id are unchanged. */
async function isAsBefore(t: TestContext, dir: string): Promise<void> {
  const node = await openNode(t, dir, SEGMENT_BYTES);
  const { recovered } = node.storage.group(GROUP);
  assert.deepEqual([recovered.incarnation, recovered.tail.index], [INCARNATION, RECORDS]);
  assert.equal(node.directory.identity.clusterId, CLUSTER);
  await node.close();
}

test('inspect reports the state of the log and changes nothing', async (t) => {
  const dir = await stoppedNode(t);
  const { clusterId, streams } = await inspectSurvivor(optionsFor(dir));
  assert.equal(clusterId, CLUSTER);
  const [log] = streams ?? [];
  assert.deepEqual([log?.lastIndex, log?.lastTerm, log?.commitIndex, log?.lastCounter], [RECORDS, 4, 80, RECORDS]);
  assert.deepEqual(log?.voters, [1, 2, 3]);
  await isAsBefore(t, dir);
});

test('recovery keeps all records and makes the node the only member of a new cluster', async (t) => {
  const dir = await stoppedNode(t);
  const { streams } = await recover(dir);
  assert.equal(streams?.[0]?.incarnation, NEW_INCARNATION);
  await isRecovered(t, dir);
});

test('an interrupted recovery leaves the node unchanged, or blocks startup until it is finished', async (t) => {
  const original = await stoppedNode(t);
  const whole = new FailingDisk(CHANGES_MAX);
  await recover(await copyOf(t, original), whole);
  const needed = CHANGES_MAX - whole.changesLeft;
  const outcomes = { old: 0, begun: 0, done: 0 };
  // Until the plan is written, only the staging directory changes.
  for (let changes = 0; changes < needed; changes += outcomes.begun === 0 ? scaled(5, 1) : 1) {
    let dir = await killedAfter(t, original, changes);
    const state = await stateOf(t, dir);
    outcomes[state]++;
    if (state === 'old') await isAsBefore(t, dir);
    if (state === 'begun') {
      assert.equal((await inspectSurvivor(optionsFor(dir))).streams, undefined);
      // Interrupt it again at another point, then finish it. The cluster id from the first attempt must be kept.
      if (changes % 3 === 0) dir = await killedAfter(t, dir, changes % 7);
      if ((await stateOf(t, dir)) === 'begun') await recoverSurvivor(optionsFor(dir), 'e'.repeat(32));
    }
    if (state !== 'old') await isRecovered(t, dir);
  }
  t.diagnostic(`${needed} changes; killed before each of them it was: ${JSON.stringify(outcomes)}`);
  assert.ok(outcomes.old > 0 && outcomes.begun > 5);
});

/**
 * Interrupts a recovery of a copy of `original` after `changes` disk writes. Returns a copy of the result, because this
 * process still holds the locks on it.
 */
async function killedAfter(t: TestContext, original: string, changes: number): Promise<string> {
  const dir = await copyOf(t, original);
  const recovery = recover(dir, new FailingDisk(changes));
  await assert.rejects(recovery, /the process has ended|a write failed/);
  return await copyOf(t, dir);
}

async function stateOf(t: TestContext, dir: string): Promise<'old' | 'begun' | 'done'> {
  try {
    const node = await openNode(t, dir, SEGMENT_BYTES);
    const { clusterId } = node.directory.identity;
    await node.close();
    return clusterId === CLUSTER ? 'old' : 'done';
  } catch (error) {
    assert.match(String(error), /was interrupted: run the same "flotilla cluster recover" or "flotilla repair"/);
    return 'begun';
  }
}

test('startup and recovery reject a corrupt recovery plan and suggest a restore', async (t) => {
  const original = await stoppedNode(t);
  let dir = original;
  for (let changes = 1; (await stateOf(t, await copyOf(t, dir))) !== 'begun'; changes += 15)
    dir = await killedAfter(t, original, changes);
  const plan = join(dir, 'node-1', 'recovery');
  await writeFile(plan, (await readFile(plan)).subarray(1));
  const refused = { code: 'DATA_LOSS', message: /recovery is corrupt.*flotilla restore/ };
  await assert.rejects(openNode(t, dir, SEGMENT_BYTES), refused);
  await assert.rejects(recover(dir), refused);
});

test('recovery rejects a sole voter and a non-member without changing their data', async (t) => {
  const alone = await stoppedNode(t, (three) => ({
    ...three,
    voters: [actorId(1)],
    members: three.members.slice(0, 1),
  }));
  await assert.rejects(recover(alone), {
    code: 'INVALID_ARGUMENT',
    message: /does not need recovery.*normally. Nothing was/,
  });
  await isAsBefore(t, alone);
  const stranger = await stoppedNode(t, (three) => ({
    ...three,
    voters: three.voters.slice(1),
    members: three.members.slice(1),
  }));
  await assert.rejects(recover(stranger), {
    code: 'INVALID_ARGUMENT',
    message: /not a cluster member/,
  });
  await isAsBefore(t, stranger);
});

test('recovery rejects a running node and a missing node directory', async (t) => {
  const dir = await stoppedNode(t);
  const node = await openNode(t, dir);
  await assert.rejects(recover(dir), { code: 'INVALID_ARGUMENT', message: /is running/ });
  await node.close();
  await assert.rejects(inspectSurvivor({ ...optionsFor(dir), actor: 2 }), {
    code: 'INVALID_ARGUMENT',
    message: /does not contain a cluster member's data/,
  });
});
