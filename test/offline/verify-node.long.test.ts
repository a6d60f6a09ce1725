import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { actorId, logIndex } from '../../src/base/index.ts';
import { CLUSTER_GROUP } from '../../src/cluster/index.ts';
import { withStoppedStream } from '../../src/offline/inspect/dump.ts';
import { inspectNode } from '../../src/offline/inspect/inspect-node.ts';
import { type Verification, verifyNode } from '../../src/offline/inspect/verify-node.ts';
import {
  append,
  checksums,
  copyOf,
  GROUP,
  groupPath,
  membershipOf,
  newNode,
  openNode,
  RecordChain,
  readAll,
  scratchDirectory,
  segmentsPath,
} from '../storage/fixture.ts';

const SEGMENT_BYTES = 8 * 1024;
const ACTOR = actorId(1);

/** Creates a node with Raft groups 0 and 1, which every cluster member has. */
async function newMember(
  t: TestContext,
  dir: string,
  segmentBytes = SEGMENT_BYTES,
): Promise<Awaited<ReturnType<typeof newNode>>> {
  const node = await newNode(t, dir, segmentBytes);
  await node.storage.createGroup({
    group: CLUSTER_GROUP,
    incarnation: 'cd'.repeat(16),
    machine: 'cluster',
    membership: membershipOf(1),
  });
  return node;
}

/** Creates a stopped node whose log has several segments. Reading them has converted some to tables. */
async function written(t: TestContext): Promise<{ dir: string; chain: RecordChain }> {
  const dir = await scratchDirectory(t);
  const node = await newMember(t, dir);
  const chain = new RecordChain();
  for (let write = 0; write < 30; write++)
    await node.storage.persist(append(chain.addMany(2, { term: 1 + Math.floor(write / 5), bytes: 400 })));
  node.storage.group(GROUP).recordCommitIndex(chain.tail.index);
  await node.close();
  // Startup creates the missing checkpoints for committed records.
  const again = await openNode(t, dir, SEGMENT_BYTES);
  await readAll(again.storage);
  await again.storage.persist(append(chain.addMany(3, { bytes: 300 })));
  await again.close();
  return { dir, chain };
}

function filesIn(path: string): string[] {
  return readdirSync(path, { recursive: true, encoding: 'utf8' })
    .map((name) => join(path, name))
    .filter((file) => statSync(file).isFile())
    .sort();
}

/** Hashes the name, modification time and contents of every file under `path`. */
function treeOf(path: string): string {
  const hash = createHash('sha256');
  for (const file of filesIn(path)) hash.update(`${file} ${statSync(file).mtimeMs}\n`).update(readFileSync(file));
  return hash.digest('hex');
}

const verify = async (dir: string): Promise<Verification> => await verifyNode({ dataDir: dir, actor: ACTOR });

test('verify, inspect and dump find no corruption in an intact node and change no file', async (t) => {
  const { dir, chain } = await written(t);
  const before = treeOf(dir);
  const { damages, notes, groups } = await verify(dir);
  assert.deepEqual(damages, []);
  assert.deepEqual(notes, []);
  assert.equal(groups.at(-1)?.records, chain.records.length);
  assert.ok((groups.at(-1)?.segments ?? 0) > 2);
  const { groups: inspected } = await inspectNode({ dataDir: dir, actor: ACTOR });
  const segments = inspected.at(-1)?.segments.filter(({ state }) => state !== 'ahead') ?? [];
  assert.deepEqual([segments[0]?.records?.from, segments.at(-1)?.records?.to], [1, chain.tail.index]);
  assert.deepEqual([segments[0]?.state, segments.at(-1)?.state], ['sealed', 'open']);
  assert.deepEqual(
    segments.map(({ checkpoint }) => checkpoint),
    segments.map(({ records }) => {
      const before = chain.records[(records?.from ?? 0) - 2];
      return before && { index: before.index, term: before.term, sound: true };
    }),
  );
  const read = await withStoppedStream({ dataDir: dir, actor: ACTOR }, (log) =>
    log.read(logIndex(1), chain.tail.index, 1 << 30),
  );
  assert.deepEqual(checksums(read), checksums(chain.records));
  assert.equal(treeOf(dir), before);
});

test('inspect reports a corrupt checkpoint and a missing first checkpoint', async (t) => {
  const { dir } = await written(t);
  const [, second = '', third = ''] = readdirSync(segmentsPath(dir)).sort();
  const file = join(segmentsPath(dir), second, 'checkpoint');
  writeFileSync(file, `${readFileSync(file, 'utf8')} `);
  rmSync(join(segmentsPath(dir), third, 'checkpoint'));
  const checkpoints = async () =>
    (await inspectNode({ dataDir: dir, actor: ACTOR })).groups.at(-1)?.segments.map(({ checkpoint }) => checkpoint) ??
    [];
  const [before, damaged, missing] = await checkpoints();
  assert.deepEqual([before, damaged?.sound, missing], [undefined, false, undefined]);
  assert.match(damaged?.why ?? '', /corrupt: checksum mismatch/);
  const node = await openNode(t, dir, SEGMENT_BYTES);
  const cutThrough = node.storage.group(GROUP).cutPoint(logIndex(25));
  await node.storage.persist([{ group: GROUP, records: [], cutThrough }]);
  await node.close();
  const [oldest = ''] = readdirSync(segmentsPath(dir)).sort();
  rmSync(join(segmentsPath(dir), oldest, 'checkpoint'));
  const [first] = await checkpoints();
  assert.deepEqual([first?.index, first?.sound], [cutThrough, false]);
  assert.match(first?.why ?? '', /missing/);
});

test('verify rejects a running node and suggests dump -H', async (t) => {
  const { dir } = await written(t);
  const script = fileURLToPath(new URL('../storage/directory/lock-holder.ts', import.meta.url));
  const child = spawn(process.execPath, [script, dir], { stdio: ['ignore', 'pipe', 'inherit'] });
  t.after(() => child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  await assert.rejects(verify(dir), { code: 'INVALID_ARGUMENT', message: /running.*dump -H/ });
  child.kill('SIGKILL');
  await once(child, 'exit');
  assert.deepEqual((await verify(dir)).damages, []);
});

test('verify reports any data file that has a flipped bit, is truncated or is missing', async (t) => {
  const { dir } = await written(t);
  const relevant = (name: string): boolean =>
    /\/(identity|hard-state|marker|header|footer|checkpoint)$|\.(ldb|log)$/.test(name) && !name.includes('/lock/');
  const names = filesIn(dir).filter((file) => relevant(file) && statSync(file).size > 0);
  const kinds = new Set(names.map((file) => file.replace(/^.*[/.]/, '')));
  assert.deepEqual([...kinds].sort(), [
    'checkpoint',
    'footer',
    'hard-state',
    'header',
    'identity',
    'ldb',
    'log',
    'marker',
  ]);
  for (const name of names) {
    // A missing checkpoint is not an error, because it may not have been due yet.
    for (const fault of name.endsWith('checkpoint')
      ? (['flip', 'cut'] as const)
      : (['flip', 'cut', 'remove'] as const)) {
      const copy = await copyOf(t, dir);
      const file = name.replace(dir, copy);
      const content = readFileSync(file);
      // Corrupt bytes that are in use: two-slot files are mostly empty, and the second half of a table is its index.
      const offset = name.endsWith('marker') || name.endsWith('hard-state') ? 20 : Math.floor(content.length / 3);
      if (fault === 'flip') writeFileSync(file, content.with(offset, (content[offset] ?? 0) ^ 1));
      else if (fault === 'cut') truncateSync(file, offset);
      else rmSync(file);
      const { damages } = await verify(copy);
      const where = file.replace(/\/[^/]*$/, '');
      assert.ok(damages.length > 0, `${fault} ${name}`);
      assert.ok(
        damages.some((damage) => damage.file.startsWith(where) || where.startsWith(damage.file)),
        `${fault} ${name}: ${JSON.stringify(damages)}`,
      );
      assert.ok(
        damages.every((damage) => !/flotilla-(?!storage)/.test(damage.what)),
        'reports must not name the temporary directory',
      );
    }
  }
});

test('verify reports the range of corrupt records and continues past them', async (t) => {
  const { dir, chain } = await written(t);
  const [first = '', second = ''] = readdirSync(segmentsPath(dir)).sort();
  for (const segment of [first, second]) {
    const file = filesIn(join(segmentsPath(dir), segment)).find((name) => name.endsWith('.ldb')) ?? '';
    const content = readFileSync(file);
    writeFileSync(file, content.with(1000, (content[1000] ?? 0) ^ 1));
  }
  const { damages, groups } = await verify(dir);
  assert.equal(damages.length, 2);
  assert.deepEqual(
    damages.map(({ what, remedy }) => [what, remedy]),
    [
      ['damaged', 'refetch'],
      ['damaged', 'refetch'],
    ],
  );
  // Each segment loses the records in the 4 KiB block with the corrupt byte. In the first, that byte is in record 3.
  const { from, to } = damages[0]?.records ?? { from: 0, to: 0 };
  assert.ok(from <= 3 && 3 <= to, `${from}..${to}`);
  const lost = damages.map(({ records }) => (records === undefined ? 0 : records.to - records.from + 1));
  assert.ok(
    lost.every((count) => count > 0 && count * 400 <= 4096 + 400),
    `${lost} records are corrupt`,
  );
  assert.equal(groups.at(-1)?.records, chain.records.length - (lost[0] ?? 0) - (lost[1] ?? 0));
});

test('a sealed segment whose database cannot be opened needs a refetch, not a resync', async (t) => {
  const { dir } = await written(t);
  const [first = ''] = readdirSync(segmentsPath(dir)).sort();
  rmSync(join(segmentsPath(dir), first, 'db', 'CURRENT'));
  const { damages } = await verify(dir);
  assert.ok(damages.length > 0);
  assert.deepEqual([...new Set(damages.map(({ remedy }) => remedy))], ['refetch']);
});

test('verify reports a log that ends before its marker, and a hard state older than the log', async (t) => {
  const dir = await scratchDirectory(t);
  const node = await newMember(t, dir, 1024 * 1024);
  const chain = new RecordChain();
  await node.storage.persist(append(chain.addMany(5)));
  await node.close();
  const old = await copyOf(t, dir);
  const again = await openNode(t, dir, 1024 * 1024);
  await again.storage.persist(append(chain.addMany(5, { term: 4 })));
  await again.close();
  const group = join('node-1', 'groups', '1');
  for (const name of ['marker', 'hard-state']) {
    const mixed = await copyOf(t, old);
    writeFileSync(join(mixed, group, name), readFileSync(join(dir, group, name)));
    const damage = (await verify(mixed)).damages.find(({ file }) => file.includes(group));
    assert.match(damage?.what ?? '', name === 'marker' ? /missing|ends with record 5/ : /outdated copy/);
  }
  writeFileSync(join(dir, group, 'hard-state'), readFileSync(join(old, group, 'hard-state')));
  assert.match((await verify(dir)).damages.at(-1)?.what ?? '', /older than the log's 4/);
});

test('verify detects a replica restored from an old copy, even though it is self-consistent', async (t) => {
  const { dir, chain } = await written(t);
  const old = await copyOf(t, dir);
  const node = await openNode(t, dir, SEGMENT_BYTES);
  await node.directory.recordStamped();
  await node.storage.persist(append(chain.addMany(3)));
  await node.close();
  rmSync(groupPath(dir), { recursive: true });
  cpSync(groupPath(old), groupPath(dir), { recursive: true });
  const { damages } = await verify(dir);
  assert.deepEqual(
    damages.map(({ file, remedy }) => [file, remedy]),
    [[join(groupPath(dir), 'hard-state'), 'replace']],
  );
  assert.match(damages[0]?.what ?? '', /^an outdated copy: it predates boot \d+ of this node/);
  const reading = withStoppedStream({ dataDir: dir, actor: ACTOR }, async () => undefined);
  await assert.rejects(reading, { code: 'DATA_LOSS', message: /hard-state is an outdated copy/ });
});
