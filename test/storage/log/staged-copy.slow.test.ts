import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { logIndex, present, term } from '../../../src/base/index.ts';
import { type LogRecord, sealRecord } from '../../../src/codecs/index.ts';
import type { LogBlocks, LogCopies, LogCopy } from '../../../src/raft-group/index.ts';
import { blocksOf, nodeDisk, openLevelDatabase } from '../../../src/storage/level/index.ts';
import type { GroupStore } from '../../../src/storage/log/group-store.ts';
import type { StagedCopy } from '../../../src/storage/log/staged-copy.ts';
import { FailingDisk } from '../failing-disk.ts';
import {
  append,
  checksums,
  GROUP,
  groupPath,
  membershipOf,
  newNode,
  type OpenNode,
  openNode,
  RecordChain,
  readAll,
  scratchDirectory,
  segmentsPath,
  stateAfter,
} from '../fixture.ts';

const SEGMENT_BYTES = 32 * 1024;
const PER_SEGMENT = 150;
/** The receiver's log ends in the middle of one of the sender's blocks. */
const SHARED = 7;
/** Has no repetition, so that it is stored as it is. */
const TRUNCATED = Buffer.from('qwertyuiopasdfghjklzxcvbnm');

const copiesOf = ({ storage }: OpenNode): LogCopies => present(storage.group(GROUP).copies, 'the log has no copies');

/** Four sealed segments, with a change of term and of members. Only the start of the fifth has a checkpoint. */
async function sender(t: TestContext): Promise<{ node: OpenNode; dataDir: string; records: LogRecord[] }> {
  const dataDir = await scratchDirectory(t);
  const node = await newNode(t, dataDir, SEGMENT_BYTES);
  const chain = new RecordChain();
  for (let segment = 0; segment < 4; segment++) {
    const kept = chain.records.length;
    const unsealed = { kind: 'no-op', term: term(1), eventCount: 0, payloadBytes: TRUNCATED.byteLength } as const;
    if (segment === 2)
      await node.storage.persist(append([sealRecord(chain.tail, unsealed, (to) => to.set(TRUNCATED))]));
    const options = { term: segment < 2 ? 1 : 2, bytes: 200, ...(segment === 1 && { fill: 0 }) };
    const records = chain.addMany(PER_SEGMENT - 1, options);
    await node.storage.persist(append([...records, chain.add({ membership: membershipOf(1, 2 + segment) })], kept));
  }
  const { records, tail } = chain;
  node.storage.group(GROUP).recordCommitIndex(tail.index);
  await node.storage.persist([{ group: GROUP, records: [], checkpoint: { ...tail, state: stateAfter(records) } }]);
  await node.close();
  return { node: await openNode(t, dataDir, SEGMENT_BYTES), dataDir, records };
}

async function receiver(t: TestContext, records: readonly LogRecord[], disk?: FailingDisk) {
  const dataDir = await scratchDirectory(t);
  const node = await newNode(disk === undefined ? t : undefined, dataDir, SEGMENT_BYTES, disk);
  const hardState = { term: term(2), vote: undefined };
  await node.storage.persist([{ group: GROUP, records: records.slice(0, SHARED), hardState }]);
  node.storage.group(GROUP).recordCommitIndex(logIndex(SHARED));
  return { node, dataDir };
}

async function stageRound(from: OpenNode, to: OpenNode): Promise<LogCopy> {
  const copy = copiesOf(to).begin();
  const round = await copiesOf(from).roundEnd(copy.tail.index, logIndex(Number.MAX_SAFE_INTEGER));
  const { checkpoint } = present(round, 'the sender has no checkpoint');
  while (copy.tail.index < checkpoint.before.index) {
    const { blocks } = await copiesOf(from).readBlocks(logIndex(copy.tail.index + 1), checkpoint.before.index);
    await copy.add(blocks);
  }
  await copy.finish(checkpoint);
  return copy;
}

async function copyAll(from: OpenNode, to: OpenNode): Promise<void> {
  for (let index = 0; index < 4 * PER_SEGMENT;) {
    const copy = await stageRound(from, to);
    await to.storage.persist([{ group: GROUP, records: [], copy }]);
    await copy.discard();
    assert.ok(copy.isInstalled);
    ({ index } = copy.tail);
  }
}

test('a copied log has the records, terms, members and state of its source, also after a restart', async (t) => {
  const source = await sender(t);
  const { node, dataDir } = await receiver(t, source.records);
  await copyAll(source.node, node);
  assert.deepEqual(checksums(await readAll(node.storage)), checksums(source.records));
  await node.close();
  const reopened = await openNode(t, dataDir, SEGMENT_BYTES);
  const summaryOf = ({ storage }: OpenNode): object => {
    const { tail, termStarts, memberships, commitIndex, state } = storage.group(GROUP).recovered;
    return { tail, termStarts, memberships, commitIndex, state: Buffer.from(state) };
  };
  assert.deepEqual(summaryOf(reopened), summaryOf(source.node));
  assert.deepEqual(checksums(await readAll(reopened.storage)), checksums(source.records));
  const third = await receiver(t, source.records);
  await copyAll(reopened, third.node);
  assert.deepEqual(checksums(await readAll(third.node.storage)), checksums(source.records));
});

test('LevelDB reads, extends and compacts the databases of copied segments', async (t) => {
  const source = await sender(t);
  const { node, dataDir } = await receiver(t, source.records);
  await copyAll(source.node, node);
  await node.close();
  const found: Uint8Array[] = [];
  for (const name of (await readdir(segmentsPath(dataDir))).sort()) {
    const path = join(segmentsPath(dataDir), name, 'db');
    const database = await openLevelDatabase(path, { writeBufferBytes: 65_536 });
    const indexes: number[] = [];
    await database.scan((entries) => indexes.push(...entries.map(({ index }) => index)));
    const [first = 1, last = 0] = [indexes.at(0), indexes.at(-1)];
    await database.write([{ index: last + 1, bytes: Buffer.from('later') }], 1, 0);
    await database.settle();
    found.push(...(await database.read(first, last, 2 ** 20)));
    await database.close();
    assert.equal(await nodeDisk.checkDatabase?.(path, { first, last }), undefined);
  }
  assert.deepEqual(Buffer.concat(found), Buffer.concat(source.records.map(({ bytes }) => bytes)));
});

test('truncated records in the files of the source are not copied', async (t) => {
  const source = await sender(t);
  const { node, dataDir } = await receiver(t, source.records);
  await copyAll(source.node, node);
  const holdsTruncated = async (directory: string): Promise<boolean> => {
    for (const name of await readdir(segmentsPath(directory), { recursive: true }))
      if (name.endsWith('.ldb') && (await readFile(join(segmentsPath(directory), name))).includes(TRUNCATED))
        return true;
    return false;
  };
  await node.close();
  assert.equal(await holdsTruncated(source.dataDir), true);
  assert.equal(await holdsTruncated(dataDir), false);
});

test('corrupt, repeated and foreign blocks are refused, and leave nothing behind', async (t) => {
  const source = await sender(t);
  const { node, dataDir } = await receiver(t, source.records);
  const foreign = new RecordChain().addMany(4 * PER_SEGMENT, { bytes: 199 });
  const entriesOf = (records: readonly LogRecord[], first: number) => records.slice(first - 1, first + 9);
  const changes: Record<string, (blocks: LogBlocks, first: number) => Partial<LogBlocks>> = {
    'a flipped bit': ({ data }) => ({ data: data.map((byte, at) => (at === 100 ? byte ^ 1 : byte)) }),
    'a missing end': ({ data }) => ({ data: data.subarray(0, -1) }),
    'no block': () => ({ data: new Uint8Array(0), sizes: [] }),
    'a gap': (_, first) => blocksOf(entriesOf(source.records, first + 1)),
    'two values of one key': (_, first) => blocksOf(entriesOf(source.records, first).flatMap((each) => [each, each])),
    'another history': (_, first) => blocksOf(entriesOf(foreign, first)),
    'a corrupt record in an intact block': (_, first) =>
      blocksOf(entriesOf(source.records, first).map(({ index, bytes }) => ({ index, bytes: bytes.with(60, 1) }))),
  };
  const [after, end] = [2 * PER_SEGMENT, logIndex(4 * PER_SEGMENT)];
  for (const [name, change] of Object.entries(changes)) {
    const copy = copiesOf(node).begin();
    const next = async () => (await copiesOf(source.node).readBlocks(logIndex(copy.tail.index + 1), end)).blocks;
    while (copy.tail.index < after) await copy.add(await next());
    const blocks = await next();
    await assert.rejects(copy.add({ ...blocks, ...change(blocks, after + 1) }), { code: 'DATA_LOSS' }, name);
    const round = present(await copiesOf(source.node).roundEnd(logIndex(after), end), 'no checkpoint');
    await assert.rejects(copy.finish(round.checkpoint), { code: 'DATA_LOSS' }, name);
    await copy.discard();
    assert.ok(!(await readdir(groupPath(dataDir))).includes('segments-copied'), name);
  }
  assert.equal((await readAll(node.storage)).length, SHARED);
  await copyAll(source.node, node);
  assert.deepEqual(checksums(await readAll(node.storage)), checksums(source.records));
});

test('a crash at any step of a copy leaves a prefix of the log, from which the copy continues', async (t) => {
  const source = await sender(t);
  const lengths = new Set<number>();
  for (let changes = 0, isDone = false; !isDone; changes++) {
    const disk = Object.assign(new FailingDisk(Number.POSITIVE_INFINITY), { isOfHost: true });
    const { node, dataDir } = await receiver(t, source.records, disk);
    disk.changesLeft = changes;
    isDone = await copyAll(source.node, node).then(
      () => true,
      () => false,
    );
    await node.close().catch(() => undefined);
    const reopened = await openNode(t, dataDir, SEGMENT_BYTES);
    const kept = await readAll(reopened.storage);
    assert.deepEqual(checksums(kept), checksums(source.records.slice(0, Math.max(SHARED, kept.length))));
    assert.ok(!(await readdir(groupPath(dataDir))).includes('segments-copied'));
    if (!lengths.has(kept.length) && kept.length < source.records.length) {
      await copyAll(source.node, reopened);
      assert.deepEqual(checksums(await readAll(reopened.storage)), checksums(source.records));
    }
    lengths.add(kept.length);
    await reopened.close();
  }
  assert.ok(lengths.size >= 5, `the log had only the lengths ${[...lengths]}`);
});

test('a discarded copy keeps neither records nor its checkpoint in memory', async (t) => {
  const source = await sender(t);
  const { node } = await receiver(t, source.records);
  const copy = (await stageRound(source.node, node)) as StagedCopy;
  await node.storage.persist([{ group: GROUP, records: [], copy }]);
  await copy.discard();
  assert.deepEqual(copy.head, []);
  assert.throws(() => copy.checkpoint, /not finished/);
});

test('a copy is not installed after the log has started a later segment', async (t) => {
  const source = await sender(t);
  const { node } = await receiver(t, source.records);
  const copy = await stageRound(source.node, node);
  const { log } = node.storage.group(GROUP) as GroupStore;
  await log.repairs.rewrite(log.parts.segments.newest, { rewrite: async (records) => records });
  await node.storage.persist([{ group: GROUP, records: [], copy }]);
  await copy.discard();
  assert.equal(copy.isInstalled, false);
  assert.equal((await readAll(node.storage)).length, SHARED);
  await copyAll(source.node, node);
  assert.deepEqual(checksums(await readAll(node.storage)), checksums(source.records));
});
