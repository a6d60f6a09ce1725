import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, type GroupId, groupId, LIMITS, type Random, seededRandom } from '../../../src/base/index.ts';
import { SimulatedDirectory, SimulatedFile } from '../../../src/sim/runtime/disk-tree.ts';
import { JournalFile } from '../../../src/storage/log/journal-file.ts';
import { scaled } from '../../support/scale.ts';
import { checksums, RecordChain } from '../fixture.ts';
import { SimulatedNode } from './simulated-node.ts';

const RECORDS = '/groups/journal';
const SEEDS = Number(process.env['JOURNAL_SEEDS'] ?? scaled(3, 24));

interface Started {
  readonly node: SimulatedNode;
  readonly chains: readonly RecordChain[];
  /** Appends one record to each Raft group in a single write. */
  appendToAll(bytes?: number): Promise<void>;
  requireWhole(): Promise<void>;
}

async function started(groups: number, seed = 1): Promise<Started> {
  const node = new SimulatedNode(seededRandom(seed));
  const chains = Array.from({ length: groups }, () => new RecordChain());
  await node.until(node.start(64 * 1024 * 1024));
  for (const group of chains.keys()) await node.until(node.create(groupId(group)).then(() => node.write(group, [])));
  await node.step(Number.POSITIVE_INFINITY);
  return {
    node,
    chains,
    appendToAll: (bytes = 100) =>
      node.until(
        node.storage.persist(
          chains.map((chain, group) => ({ group: groupId(group), records: [chain.add({ bytes, fill: group })] })),
        ),
      ),
    async requireWhole() {
      for (const [group, { records }] of chains.entries())
        assert.deepEqual(checksums(await node.until(node.readAll(group))), checksums(records), `group ${group}`);
    },
  };
}

/** Lowers the journal's size limit for the duration of the test. */
function shrinkJournal(context: TestContext, journalBytesMax: number): void {
  const before = { ...LIMITS };
  Object.assign(LIMITS, { journalBytesMax });
  context.after(() => void Object.assign(LIMITS, before));
}

function journalBytes({ disk }: SimulatedNode): number {
  const file = disk.find(RECORDS);
  return file instanceof SimulatedFile ? file.content.byteLength : 0;
}

function fileAt({ disk }: SimulatedNode, path: string): SimulatedFile {
  const file = disk.find(path);
  assert.ok(file instanceof SimulatedFile, path);
  return file;
}

test('small appends to 100 Raft groups share one fsync and survive a power cut', async () => {
  const { node, appendToAll, requireWhole } = await started(100);
  await appendToAll();
  const before = node.syncs;
  for (let write = 0; write < 20; write++) await appendToAll();
  // Allow for the marker, which is fsynced every 50 ms.
  assert.ok(node.syncs - before <= 22, `${node.syncs - before} fsyncs for 20 writes`);
  await requireWhole();
  node.crash(true);
  await node.until(node.start());
  await requireWhole();
  assert.equal(node.disk.find(RECORDS), undefined);
});

test('bypasses the journal if there are only two Raft groups, a write is large or disk space is low', async () => {
  const two = await started(2);
  await two.appendToAll();
  assert.equal(two.node.disk.find(RECORDS), undefined);
  const { node, appendToAll } = await started(3);
  await appendToAll(LIMITS.journaledWriteBytes);
  node.isDiskOk = false;
  await appendToAll();
  assert.equal(node.disk.find(RECORDS), undefined);
});

test('large batches share an fsync if many Raft groups are busy, and survive a power cut', async () => {
  const { node, appendToAll, requireWhole } = await started(8);
  await appendToAll(LIMITS.journaledBatchBytes);
  assert.equal(node.disk.find(RECORDS), undefined);
  await node.step(Number.POSITIVE_INFINITY);
  await appendToAll(60_000);
  const before = node.syncs;
  // Frames reuse one buffer, so alternate between long and short ones.
  for (const bytes of [70_000, 100, 50_000]) await appendToAll(bytes);
  assert.ok(node.syncs - before <= 4, `${node.syncs - before} fsyncs for 3 writes`);
  node.crash(true);
  await node.until(node.start());
  await requireWhole();
});

test('the journal is emptied when it is old, when it is full, and when the node stops', async () => {
  const { node, appendToAll, requireWhole } = await started(20);
  await appendToAll();
  assert.ok(journalBytes(node) > 0);
  await node.step(Number.POSITIVE_INFINITY);
  assert.equal(journalBytes(node), 0);

  const sizes: number[] = [];
  for (let write = 0; write < 1.2 * (LIMITS.journalBytes / (20 * 15_000)); write++) {
    await appendToAll(15_000);
    sizes.push(journalBytes(node));
  }
  assert.ok(Math.max(...sizes) < LIMITS.journalBytes + 20 * 16_000);
  assert.equal(journalBytes(node), Math.max(...sizes), 'the journal file is reused');

  await node.until(node.storage.close());
  assert.equal(journalBytes(node), 0);
  node.crash(true);
  await node.until(node.start());
  await requireWhole();
});

test('the journal size limit grows with the number of Raft groups', async () => {
  const groups = (1.25 * LIMITS.journalBytes) / LIMITS.journalBytesPerGroup;
  const { node, appendToAll } = await started(groups);
  const sizes: number[] = [];
  for (let write = 0; write < 20; write++) {
    await appendToAll(100_000);
    if (journalBytes(node) === sizes.at(-1)) break;
    sizes.push(journalBytes(node));
  }
  assert.equal(sizes.length, Math.ceil(LIMITS.journalBytesPerGroup / 100_000));
});

test('stale frames in a rewound journal are not replayed, and the file is eventually deleted', async (context) => {
  shrinkJournal(context, 5000);
  for (let seed = 1; seed <= 24; seed++) {
    const framesSince = seed % 3;
    const { node, chains, appendToAll, requireWhole } = await started(3, seed);
    // Four writes fill the journal, and the fifth goes to the segments.
    for (let write = 0; write < 5; write++) await appendToAll();
    const full = journalBytes(node);
    chains[0]?.truncate(1);
    await node.until(node.write(0, [], 1, 1));
    // All frames have the same length, so a stale one starts exactly where the new ones end.
    for (let write = 0; write < framesSince; write++) await appendToAll();
    assert.ok(full > 0 && journalBytes(node) === full);
    node.crash(true);
    await node.until(node.start());
    await requireWhole();
  }
  const { node, appendToAll } = await started(3);
  for (let write = 0; write < 5; write++) await appendToAll();
  await node.step(Number.POSITIVE_INFINITY);
  assert.equal(node.disk.find(RECORDS), undefined);
});

test('a journal that is always busy eventually gets a new file', async (context) => {
  shrinkJournal(context, 5000);
  const { node, appendToAll } = await started(3);
  const keepBusy = async (ms: number): Promise<void> => {
    for (let passedMs = 0; passedMs < ms; passedMs += 1000) await appendToAll().then(() => node.pass(1000));
  };
  await appendToAll();
  const first = node.disk.find(RECORDS);
  await keepBusy(LIMITS.journalFileAgeMs - 10_000);
  assert.ok(node.disk.find(RECORDS) === first, 'the file is reused');
  await keepBusy(20_000);
  assert.ok(node.disk.find(RECORDS) !== first, 'the file was replaced');
});

test('truncated records are not replayed from the journal, whether or not it was drained', async () => {
  for (let seed = 1; seed <= 12; seed++) {
    const { node, chains, appendToAll, requireWhole } = await started(3, seed);
    await appendToAll();
    if (seed % 2 === 0) await node.step(Number.POSITIVE_INFINITY);
    chains[0]?.truncate(0);
    await node.until(node.write(0, [], 1, 0));
    node.crash(true);
    await node.until(node.start());
    await requireWhole();
  }
});

test('startup rejects a journal with corrupt or missing files', async () => {
  const flip = (path: string, ...positions: number[]) => {
    return ({ disk }: SimulatedNode): void => {
      const file = disk.find(path);
      assert.ok(file instanceof SimulatedFile);
      const content = Buffer.from(file.content);
      for (const at of positions.map((each) => (each + content.length) % content.length))
        content.writeUInt8(content.readUInt8(at) ^ 1, at);
      file.damage(content);
    };
  };
  const remove = (...names: string[]) => {
    return ({ disk }: SimulatedNode): void => {
      const found = disk.find('/groups');
      assert.ok(found instanceof SimulatedDirectory);
      for (const name of names) found.remove(name);
    };
  };
  const damages = {
    'its first byte': flip(RECORDS, 0),
    'its last byte': flip(RECORDS, -1),
    'both slots of its marker': flip('/groups/journal.marker', 2, 4098),
    'its records': remove('journal'),
    'its marker': remove('journal.marker'),
    'both files': remove('journal', 'journal.marker'),
  };
  for (const [what, damage] of Object.entries(damages)) {
    const { node, appendToAll } = await started(3);
    await appendToAll();
    await appendToAll();
    node.crash(false);
    damage(node);
    await assert.rejects(node.until(node.start()), { code: 'DATA_LOSS', message: /journal/ }, what);
  }
});

test('startup rejects a journal, its marker or both from before the last start', async () => {
  const MARKER = `${RECORDS}.marker`;
  for (const paths of [[RECORDS], [MARKER], [RECORDS, MARKER]]) {
    const { node, appendToAll } = await started(3);
    for (let write = 0; write < 3; write++) await appendToAll();
    const copies = paths.map((path) => [path, Buffer.from(fileAt(node, path).content)] as const);
    node.crash(false);
    await node.until(node.start());
    await appendToAll();
    node.crash(false);
    for (const [path, content] of copies) fileAt(node, path).damage(content);
    await assert.rejects(
      node.until(node.start()),
      { code: 'DATA_LOSS', message: /journal.*outdated copy/ },
      `${paths}`,
    );
  }
});

test('startup rejects a journal that lost its writes after a rewind', async (context) => {
  shrinkJournal(context, 5000);
  const { node, appendToAll } = await started(3);
  for (let write = 0; write < 4; write++) await appendToAll();
  const beforeRewind = Buffer.from(fileAt(node, RECORDS).content);
  for (let write = 0; write < 2; write++) await appendToAll();
  node.crash(false);
  fileAt(node, RECORDS).damage(beforeRewind);
  await assert.rejects(node.until(node.start()), { code: 'DATA_LOSS', message: /not the journal that its marker/ });
});

/** Randomly appends to, truncates, removes and recreates a Raft group, and checks its log after a crash. */
class BusyGroup {
  private readonly node: SimulatedNode;
  private readonly random: Random;
  private readonly id: GroupId;
  private chain = new RecordChain();
  private term = 1;
  /** The log before the write in flight, and the number of records that the write keeps. */
  private change: { readonly before: readonly string[]; readonly kept: number } | undefined;
  private isComingOrGoing = true;

  constructor(node: SimulatedNode, random: Random, id: GroupId) {
    this.node = node;
    this.random = random;
    this.id = id;
  }

  /** Runs until the node fails. After a crash, the promise never settles. */
  async work(): Promise<void> {
    const { node, random, id } = this;
    for (;;) {
      if (this.isComingOrGoing) {
        if (node.storage.groups().includes(id)) await node.storage.removeGroup(id);
        this.chain = new RecordChain();
        await node.create(id);
        this.isComingOrGoing = false;
      }
      const draw = random();
      if (draw < 0.01) this.isComingOrGoing = true;
      else if (draw < 0.05) assert.deepEqual(checksums(await node.readAll(id)), checksums(this.chain.records));
      else if (draw < 0.12) await this.write(Math.floor(random() * 3), 1 + Math.floor(random() * 4));
      else await this.write(1 + Math.floor(random() * 2), 0);
    }
  }

  async requireWhatWasAcknowledged(): Promise<void> {
    const { node, id, change } = this;
    if (this.isComingOrGoing && !node.storage.groups().includes(id)) return;
    const records = await node.readAll(id);
    const [found, after] = [checksums(records), checksums(this.chain.records)];
    const { before = after, kept = after.length } = change ?? {};
    assert.ok(found.length >= kept, `group ${id} has ${found.length} records, but had acknowledged ${kept}`);
    const isBeginOf = (log: readonly string[]): boolean => found.every((each, at) => each === log[at]);
    assert.ok(isBeginOf(before) || isBeginOf(after), `truncated records of group ${id} have reappeared`);
    this.chain.records.splice(0, Number.POSITIVE_INFINITY, ...records);
    this.change = undefined;
  }

  private async write(count: number, lost: number): Promise<void> {
    const { chain, random } = this;
    const kept = Math.max(0, chain.records.length - lost);
    this.change = { before: checksums(chain.records), kept };
    // The records that replace truncated ones do not always have a new term.
    if (lost > 0 && random() < 0.5) this.term++;
    chain.truncate(kept);
    const bytes = random() < 0.01 ? LIMITS.journaledBatchBytes : 200;
    const records = chain.addMany(count, { term: this.term, bytes, fill: Math.floor(random() * 256) });
    await this.node.write(this.id, records, this.term, lost > 0 ? kept : undefined);
    this.change = undefined;
  }
}

test('every log keeps its acknowledged records after a power cut or a failed fsync', crashAtRandom);

test('acknowledged records survive crashes if the journal is rewound often', async (context) => {
  shrinkJournal(context, 8000);
  const rewinds = context.mock.method(JournalFile.prototype, 'rewind');
  await crashAtRandom();
  assert.ok(rewinds.mock.callCount() > SEEDS, `${rewinds.mock.callCount()} rewinds`);
});

async function crashAtRandom(): Promise<void> {
  let journaled = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed);
    const node = new SimulatedNode(random);
    const groups = Array.from({ length: 12 }, (_, id) => new BusyGroup(node, random, groupId(id)));
    const failures: unknown[] = [];
    await node.until(node.start(8192));
    for (let crash = 0; crash < 6; crash++) {
      for (const group of groups) group.work().catch((error: unknown) => failures.push(error));
      await node.step(random() * 1200);
      if (random() < 0.2) node.disk.faults.syncFails = true;
      await node.step(random() * 40);
      const isBroken = failures.length > 0;
      node.disk.faults.syncFails = false;
      node.crash(random() < 0.7 || isBroken);
      if (node.disk.find(RECORDS) !== undefined) journaled++;
      // Also crash during startup.
      node.start(8192).catch((error: unknown) => failures.push(error));
      await node.step(random() * 400);
      node.crash(true);
      await node.until(node.start(8192));
      for (const group of groups) await node.until(group.requireWhatWasAcknowledged());
      const isOfFsync = (error: unknown): boolean =>
        /EIO/.test(String(error)) && !(error instanceof FlotillaError && error.code === 'DATA_LOSS');
      assert.deepEqual(
        failures.splice(0).filter((error) => !isOfFsync(error)),
        [],
        `seed ${seed}`,
      );
    }
  }
  assert.ok(journaled > SEEDS, `only ${journaled} crashes left a journal`);
}
