import assert from 'node:assert/strict';
import { cp, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { actorId, groupId, logIndex, seededRandom, term } from '../../src/base/index.ts';
import { verifyNode } from '../../src/offline/index.ts';
import { ReplicaCopy } from '../../src/offline/repair/salvage/replica-copy.ts';
import { openReplicaFolder } from '../../src/offline/repair/salvage/replica-folder.ts';
import { isDataLoss, TwoSlotFile, unlessDataLoss } from '../../src/storage/disk/index.ts';
import { nodeDisk } from '../../src/storage/index.ts';
import {
  CLUSTER,
  checksums,
  copyOf,
  INCARNATION,
  membershipOf,
  membersOf,
  type OpenNode,
  openNode,
  RecordChain,
  scratchDirectory,
} from './fixture.ts';
import { SimulatedNode } from './log/simulated-node.ts';

const SEGMENT_BYTES = 8 * 1024;
const [TRUNCATED, MOVED, DELETED] = [groupId(2), groupId(3), groupId(4)];
const QUARANTINE = { allows: () => true, missing: () => [], newReplicaId: () => 1, onQuarantined: () => 0 };

/** `unreadable`: the node votes, and reads of the affected records fail until peers have repaired them. */
type Outcome = 'harmless' | 'unreadable' | 'quarantined' | 'refused';

/** Copies of one node's data directory, and what the node had acknowledged at the end. */
interface History {
  /** Taken during the first run. */
  readonly old: string;
  /**
   * Taken in the second run: `crashed` simulates a kill while the journal is in use, and `stopped` follows a clean
   * stop.
   */
  readonly crashed: string;
  readonly stopped: string;
  readonly chains: readonly RecordChain[];
}

async function runTwice(t: TestContext): Promise<History> {
  const stopped = await scratchDirectory(t);
  const chains = [new RecordChain(), new RecordChain(), new RecordChain()];
  const truncated = chains[TRUNCATED] ?? assert.fail();
  let node = await openNode(t, stopped, SEGMENT_BYTES);
  const create = (group: number) =>
    node.storage.createGroup({
      group: groupId(group),
      incarnation: INCARNATION,
      machine: 'stream',
      membership: membershipOf(1),
    });
  const vote = (ofTerm: number) =>
    node.storage.persist(
      node.storage
        .groups()
        .map((group) => ({ group, records: [], hardState: { term: term(ofTerm), vote: actorId(2) } })),
    );
  const journal = (ofTerm: number) =>
    node.storage.persist(chains.map((chain, id) => ({ group: groupId(id), records: [chain.add({ term: ofTerm })] })));
  const append = (group: number, count: number, ofTerm: number, bytes = 100) =>
    node.storage.persist([
      { group: groupId(group), records: chains[group]?.addMany(count, { term: ofTerm, bytes }) ?? [] },
    ]);
  const follow = (...others: number[]) => {
    const self = { actor: actorId(1), instance: node.directory.identity.instance, address: '' };
    return node.directory.updateMembers(CLUSTER, self, { members: membersOf(...others), vouchers: [] });
  };

  for (const group of [...chains.keys(), MOVED, DELETED]) await create(group);
  await node.directory.joinCluster(CLUSTER);
  await follow(2);
  await vote(1);
  await node.storage.retireGroup(MOVED);
  await append(1, 2, 1);
  await append(TRUNCATED, 10, 1, 1000);
  for (let write = 0; write < 4; write++) await journal(1);
  const old = await copyOf(t, stopped);
  await node.close();

  node = await openNode(t, stopped, SEGMENT_BYTES);
  await node.directory.recordStamped();
  await follow(2, 3);
  await create(MOVED);
  await vote(2);
  await node.storage.retireGroup(MOVED);
  await node.storage.removeGroup(DELETED);
  await append(1, 2, 2);
  truncated.truncate(5);
  const records = truncated.addMany(5, { term: 2, bytes: 1000 });
  await node.storage.persist([{ group: TRUNCATED, truncateAfter: logIndex(5), records }]);
  await journal(2);
  const crashed = await copyOf(t, stopped);
  await node.close();
  return { old, crashed, stopped, chains };
}

/** Modifies the directory `node` with files from the directory `old`. */
type Change = (old: string, node: string) => Promise<unknown>;

const putBack =
  (...paths: string[]): Change =>
  async (old, node) => {
    for (const path of paths) {
      await rm(join(node, path), { recursive: true, force: true });
      await cp(join(old, path), join(node, path), { recursive: true });
    }
  };

const copyTo =
  (from: string, to: string): Change =>
  (old, node) =>
    cp(join(old, from), join(node, to), { recursive: true });

const inDatabase =
  (pattern: RegExp): Change =>
  async (old, node) => {
    const names = (await readdir(join(old, OPEN, 'db'))).filter((name) => pattern.test(name));
    assert.notDeepEqual(names, []);
    await putBack(...names.map((name) => `${OPEN}/db/${name}`))(old, node);
  };

const [JOURNAL, JOURNAL_MARKER, WITNESS] = ['groups/journal', 'groups/journal.marker', 'groups/uses-journal.new'];
const OPEN = 'groups/1/segments/0000000001';
const SEALED = 'groups/2/segments/0000000001';

const emptyJournalMarker: Change = async (_old, node) => {
  await TwoSlotFile.create(nodeDisk, join(node, JOURNAL_MARKER), { bytes: 0, salt: 1, boot: 1 });
};

const CASES: Record<string, [change: Change, afterKill: Outcome, afterStop?: Outcome]> = {
  nothing: [putBack(), 'harmless'],
  identity: [putBack('identity'), 'harmless'],
  'identity with a replica': [putBack('identity', 'groups/1'), 'refused'],
  'identity with the journal': [putBack('identity', JOURNAL, JOURNAL_MARKER), 'refused'],
  'known-members': [putBack('known-members'), 'harmless'],
  lock: [putBack('lock'), 'harmless'],
  'hard state': [putBack('groups/1/hard-state'), 'refused'],
  marker: [putBack('groups/1/marker'), 'quarantined'],
  'marker with segments/': [putBack('groups/1/marker', 'groups/1/segments'), 'quarantined'],
  'marker with the open database': [putBack('groups/1/marker', `${OPEN}/db`), 'quarantined'],
  'segments/': [putBack('groups/1/segments'), 'quarantined'],
  'replica directory': [putBack('groups/1'), 'refused'],
  'deleted replica directory': [putBack('groups/4'), 'refused'],
  'groups/': [putBack('groups'), 'refused'],
  'open segment': [putBack(OPEN), 'quarantined'],
  'open database': [putBack(`${OPEN}/db`), 'quarantined'],
  'write-ahead log': [inDatabase(/\.log$/), 'harmless'],
  manifest: [inDatabase(/^MANIFEST/), 'harmless'],
  CURRENT: [inDatabase(/^CURRENT$/), 'quarantined'],
  'CURRENT with its manifest': [inDatabase(/^(CURRENT|MANIFEST)/), 'quarantined'],
  header: [putBack(`${SEALED}/header`), 'harmless'],
  'footer from before a truncation': [putBack(`${SEALED}/footer`), 'quarantined'],
  'sealed segment from before a truncation': [putBack(SEALED), 'quarantined'],
  'sealed database from before a truncation': [putBack(`${SEALED}/db`), 'unreadable'],
  'segment that a truncation deleted': [putBack('groups/2/segments/0000000002'), 'quarantined'],
  'segments-staged/': [copyTo('groups/1/segments', 'groups/1/segments-staged'), 'harmless'],
  'segments-copied/': [copyTo('groups/1/segments', 'groups/1/segments-copied'), 'harmless'],
  'segments-rebuilt/': [copyTo('groups/1/segments', 'groups/1/segments-rebuilt'), 'harmless'],
  'segments-rebuilding/': [copyTo('groups/1/segments', 'groups/1/segments-rebuilding'), 'harmless'],
  'unfinished replica': [copyTo('groups/1', 'groups/1.new'), 'harmless'],
  'removed replica': [copyTo('groups/4', 'groups/removed-4'), 'harmless'],
  journal: [putBack(JOURNAL), 'refused'],
  'journal.marker': [putBack(JOURNAL_MARKER), 'refused'],
  'journal with its marker': [putBack(JOURNAL, JOURNAL_MARKER), 'refused'],
  'all journal files': [putBack(JOURNAL, JOURNAL_MARKER, WITNESS), 'refused'],
  'journal.marker with length 0': [emptyJournalMarker, 'refused', 'harmless'],
  'uses-journal.new': [putBack(WITNESS), 'harmless', 'refused'],
  tombstone: [putBack('groups/3.tombstone'), 'quarantined'],
  '.held of a stored replica': [putBack('groups/2.held'), 'harmless'],
  '.held of a deleted replica': [putBack('groups/4.held'), 'quarantined'],
};

async function outcomeOf(t: TestContext, dataDir: string, chains: History['chains']): Promise<Outcome> {
  let node: OpenNode;
  try {
    node = await openNode(t, dataDir, SEGMENT_BYTES, undefined, { quarantine: QUARANTINE });
  } catch (error) {
    if (isDataLoss(error)) return 'refused';
    throw error;
  }
  const { notes } = node.storage.quarantine;
  let outcome: Outcome = notes.size > 0 ? 'quarantined' : 'harmless';
  assert.equal(node.directory.identity.bootCounter, 3);
  for (const [group, { records }] of chains.entries()) {
    if (notes.has(groupId(group))) continue;
    const log = node.storage.group(groupId(group));
    assert.deepEqual(log.recovered.hardState, { term: 2, vote: 2 });
    assert.equal(log.recovered.tail.index, records.length);
    // Read records one at a time, so that a neighboring record cannot reveal a wrong one.
    for (const record of records) {
      const found = await unlessDataLoss(log.read(record.index, record.index, 1));
      if (found === undefined) outcome = 'unreadable';
      else assert.deepEqual(checksums(found), checksums([record]));
    }
  }
  await node.close();
  return outcome;
}

test('a file from before the last start is detected or harmless, and verify agrees with the node', async (t) => {
  const { old, crashed, stopped, chains } = await runTwice(t);
  for (const [kind, [change, afterKill, afterStop = afterKill]] of Object.entries(CASES)) {
    await t.test(kind, async (t) => {
      for (const [source, expected] of [
        [crashed, afterKill],
        [stopped, afterStop],
      ] as const) {
        const dataDir = await copyOf(t, source);
        await change(join(old, 'node-1'), join(dataDir, 'node-1'));
        const { damages } = await verifyNode({ dataDir, actor: 1 });
        assert.equal(await outcomeOf(t, dataDir, chains), expected);
        assert.equal(damages.length === 0, expected === 'harmless', JSON.stringify(damages));
      }
    });
  }
});

test('salvage skips the truncated records in an outdated sealed database', async (t) => {
  const { old, stopped } = await runTwice(t);
  await putBack(`${SEALED}/db`)(join(old, 'node-1'), join(stopped, 'node-1'));
  const copy = await ReplicaCopy.open(await openReplicaFolder(join(stopped, 'node-1/groups')), TRUNCATED);
  assert.deepEqual([(await copy.recordAt(5))?.isIntact, await copy.recordAt(6)], [true, undefined]);
});

test('a crash at any point of a start does not make a file look outdated', async () => {
  for (const isPowerCut of [false, true]) {
    const node = new SimulatedNode(seededRandom(1));
    const chains = [new RecordChain(), new RecordChain(), new RecordChain()];
    await node.until(node.start());
    for (const group of [...chains.keys(), MOVED])
      await node.until(node.create(groupId(group)).then(() => node.write(group, [])));
    await node.until(node.storage.retireGroup(MOVED));
    for (let steps = 1, hasStarted = false; !hasStarted; steps++) {
      await node.until(
        node.storage.persist(chains.map((chain, group) => ({ group: groupId(group), records: [chain.add()] }))),
      );
      node.crash(false);
      const { stampedBoot } = node.identity;
      void node.start();
      await node.step(steps);
      hasStarted = node.identity.stampedBoot !== stampedBoot;
      node.crash(isPowerCut);
      await node.until(node.start());
      assert.deepEqual(node.storage.retiredGroups(), [MOVED]);
    }
    for (const [group, { records }] of chains.entries())
      assert.deepEqual(checksums(await node.until(node.readAll(group))), checksums(records));
  }
});
