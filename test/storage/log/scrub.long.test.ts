import assert from 'node:assert/strict';
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { logIndex, term } from '../../../src/base/index.ts';
import { readSlots } from '../../../src/storage/disk/index.ts';
import { nodeDisk } from '../../../src/storage/index.ts';
import { UNOBSERVED } from '../../../src/storage/segment/index.ts';
import { steppedScrub } from '../../support/fakes/stepped-scrub.ts';
import { flipBit } from '../../support/faults/bit-flips.ts';
import { until } from '../../support/until.ts';
import {
  append,
  CLUSTER,
  checksums,
  GROUP,
  groupPath,
  membersOf,
  newNode,
  openNode,
  RecordChain,
  readAll,
  scratchDirectory,
  segmentsPath,
} from '../fixture.ts';

const SEGMENT_BYTES = 8 * 1024;

/** LevelDB caches only compressed blocks, so the records must be compressible. */
const COMPRESSIBLE = { bytes: 400, fill: 1 };

/** A restarted node with several sealed segments. Its peers have every record, unless it `isAlone`. */
async function scrubbedNode(context: TestContext, isAlone = true) {
  const dataDir = await scratchDirectory(context);
  const chain = new RecordChain();
  const first = await newNode(context, dataDir, SEGMENT_BYTES);
  for (let write = 0; write < 10; write++) await first.storage.persist(append(chain.addMany(10, COMPRESSIBLE)));
  first.storage.group(GROUP).recordCommitIndex(chain.tail.index);
  await first.close();
  const seen = { damaged: [] as string[], repaired: [] as string[] };
  const observer = {
    ...UNOBSERVED,
    damaged: (_: number, path: string) => seen.damaged.push(path),
    repaired: (_: number, path: string) => seen.repaired.push(path),
    fileDamaged: (path: string) => seen.damaged.push(path),
    fileRepaired: (path: string) => seen.repaired.push(path),
  };
  const { clock, round } = steppedScrub();
  const node = await openNode(context, dataDir, SEGMENT_BYTES, undefined, { clock, observer });
  const members = membersOf(1, 2);
  await node.directory.updateMembers(CLUSTER, members[0] ?? assert.fail(), { members, vouchers: [] });
  node.storage.heal({ isAlone, fetch: async (_, from, to) => (isAlone ? [] : chain.records.slice(from - 1, to)) });
  const segment = (number: number): string => join(segmentsPath(dataDir), String(number).padStart(10, '0'));
  /** Asserts that the scrub finds and repairs exactly one fault, and that a restart finds every record. */
  const requireRepair = async (): Promise<void> => {
    await round();
    assert.equal(seen.damaged.length, 1);
    await until('the repair has finished', () => seen.repaired.length > 0);
    await node.storage.persist(append([chain.add()]));
    await round();
    assert.deepEqual([seen.damaged.length, seen.repaired, node.failures], [1, seen.damaged, []]);
    await node.close();
    const records = await readAll((await openNode(context, dataDir, SEGMENT_BYTES)).storage);
    assert.deepEqual(checksums(records), checksums(chain.records.slice((records[0]?.index ?? 1) - 1)));
  };
  return { dataDir, chain, node, seen, round, segment, requireRepair };
}

function replace(path: string, content: Uint8Array): void {
  writeFileSync(`${path}.other`, content);
  renameSync(`${path}.other`, path);
}

const FAULTS: Record<string, (path: string) => void> = {
  corrupt: (path) => flipBit(path, 10),
  missing: (path) => rmSync(path),
  'replaced by an empty file': (path) => replace(path, new Uint8Array(0)),
};

for (const [fault, inject] of Object.entries(FAULTS)) {
  for (const suffix of ['.ldb', 'CURRENT']) {
    test(`the scrub repairs a cached sealed segment whose ${suffix} file is ${fault}`, async (context) => {
      const { node, segment, requireRepair } = await scrubbedNode(context, false);
      const readFirst = async () =>
        checksums(await node.storage.group(GROUP).read(logIndex(1), logIndex(10), SEGMENT_BYTES));
      const cached = await readFirst();
      const database = join(segment(1), 'db');
      inject(join(database, readdirSync(database).find((name) => name.endsWith(suffix)) ?? assert.fail()));
      assert.deepEqual(await readFirst(), cached, 'the open database hides the fault from reads');
      await requireRepair();
    });
  }

  const files = ['hard-state', 'marker', 'segments/0000000002/footer', 'segments/0000000003/checkpoint'];
  for (const file of [...files, '../../identity', '../../known-members']) {
    test(`the scrub of a single node restores ${file} if it is ${fault}`, async (context) => {
      const { dataDir, requireRepair } = await scrubbedNode(context);
      inject(join(groupPath(dataDir), file));
      await requireRepair();
    });
  }
}

test('the scrub replaces an outdated hard state, and later votes reach the new file', async (context) => {
  const { dataDir, node, round, seen } = await scrubbedNode(context);
  const path = join(groupPath(dataDir), 'hard-state');
  const enter = (next: number) =>
    node.storage.persist([{ group: GROUP, records: [], hardState: { term: term(next), vote: undefined } }]);
  const storedTerm = async () => (await readSlots<{ term: number }>(nodeDisk, path))?.newest?.term;
  const outdated = readFileSync(path);
  await enter(5);
  replace(path, outdated);
  await round();
  assert.deepEqual(seen.damaged, [path]);
  await until('the file is restored', () => seen.repaired.length > 0);
  assert.equal(await storedTerm(), 5);
  await enter(6);
  assert.equal(await storedTerm(), 6);
});

test('the scrub restores the first checkpoint of a truncated log from memory', async (context) => {
  const { node, segment, requireRepair } = await scrubbedNode(context);
  const { before } = JSON.parse(readFileSync(join(segment(3), 'header'), 'utf8').split('\n')[0] ?? '');
  await node.storage.persist([{ group: GROUP, records: [], cutThrough: logIndex(before.index) }]);
  flipBit(join(segment(3), 'checkpoint'), 20);
  await requireRepair();
});

test('the scrub reports nothing during appends, votes, truncations and retention', async (context) => {
  const { node, chain, round, seen } = await scrubbedNode(context);
  const log = node.storage.group(GROUP);
  let isWriting = true;
  const scrubbing = async (): Promise<void> => {
    while (isWriting) await round();
  };
  const writing = async (): Promise<void> => {
    for (let next = 2; next < 12; next++) {
      const kept = chain.tail.index + 3;
      for (let write = 0; write < 3; write++)
        await node.storage.persist(append(chain.addMany(10, { bytes: 400, term: 2 * next })));
      chain.truncate(kept);
      await node.storage.persist(append([chain.add({ term: 2 * next + 1 })], kept));
      await node.storage.persist([{ group: GROUP, records: [], cutThrough: log.cutPoint(logIndex(10 * next)) }]);
      await node.directory.recordStamped();
      await node.directory.known.recordBoot(membersOf(2)[0]?.instance ?? '', { bootCounter: next, bootId: 'b' });
    }
  };
  await Promise.all([
    scrubbing(),
    writing().finally(() => {
      isWriting = false;
    }),
  ]);
  assert.deepEqual([seen.damaged, node.failures], [[], []]);
});
