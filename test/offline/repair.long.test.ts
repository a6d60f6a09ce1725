import assert from 'node:assert/strict';
import { readFileSync, rmSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { consecutive } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { BATCH_HEADER_BYTES, parseEventId } from '../../src/event/index.ts';
import { repairNode, verifyNode } from '../../src/offline/index.ts';
import { nodeDisk } from '../../src/storage/index.ts';
import { copyOf, scratchDirectory } from '../storage/fixture.ts';
import { assertAfterGap } from '../support/clients/after-gap.ts';
import { runCli } from '../support/processes/cli.ts';
import { until } from '../support/until.ts';
import { copyFirstNode } from './lost-files.ts';
import { filesIn, flipNear, linesOf, runNode, textOf } from './rescue-fixture.ts';

/** Writes to all streams at once. `crashed` is a copy of the running node's files; `dataDir` was stopped cleanly. */
async function written(t: TestContext, names: readonly string[], count: number) {
  const dataDir = await scratchDirectory(t);
  const node = await runNode(t, dataDir);
  for (const name of names) await node.client().createStream(name);
  const streams = await Promise.all(
    names.map(async (stream) => {
      const client = node.client({ stream });
      await client.group('work').create();
      for (const n of consecutive(1, count)) await client.produce({ namespace: '/a', data: textOf(`${stream} ${n}`) });
      return { stream, lines: await linesOf(client), incarnation: (await client.stream()).incarnation };
    }),
  );
  const crashed = await scratchDirectory(t);
  await until('the files are copied', () => copyFirstNode(dataDir, crashed));
  await node.stop();
  return { dataDir, crashed, streams };
}

/** Repairs and starts the node. Exactly the reported events must be missing, and no id may be reused. */
async function repairAndCompare(
  t: TestContext,
  dataDir: string,
  streams: Awaited<ReturnType<typeof written>>['streams'],
) {
  const repair = await repairNode({ dataDir, actor: 1 });
  assert.deepEqual((await verifyNode({ dataDir, actor: 1 })).damages, []);
  assert.equal((await repairNode({ dataDir, actor: 1 })).found, 'intact');
  const node = await runNode(t, dataDir);
  let lost = 0;
  for (const { stream, lines, incarnation } of streams) {
    const { loss, lastCounter = lines.length } = repair.streams.find((each) => each.stream === stream) ?? {};
    const isMissing = (n: number) => loss?.missing.some((range) => range.firstCounter <= n && n <= range.lastCounter);
    const expected = lines.filter((_, at) => at < lastCounter && !isMissing(at + 1));
    const client = node.client({ stream });
    assert.deepEqual(await linesOf(client), expected);
    assert.ok(lastCounter === lines.length || loss?.isEndKnown === false);
    const receipt = await client.produce({ namespace: '/after' });
    assert.equal(receipt.incarnation === incarnation, !loss);
    if (loss) await assertAfterGap(client, receipt, lastCounter);
    else assert.equal(receipt.eventId.counter, lastCounter + 1);
    lost += lines.length - expected.length;
  }
  return { node, repair, lost };
}

test('salvages and repairs one corrupt stream, keeping its event ids and consumer groups', async (t) => {
  const { dataDir, streams } = await written(t, ['a', 'b'], 20);
  flipNear(dataDir, textOf('a 11').slice(50, 70));
  await (await runNode(t, dataDir)).stop();
  assert.match((await verifyNode({ dataDir, actor: 1 })).damages[0]?.what ?? '', /quarantined in .*damaged-1/);
  assert.match((await runCli(['dump', '-d', dataDir, '--stream', 'a'])).stderr, /is quarantined.*flotilla salvage/);
  const before = filesIn(dataDir);
  const salvaged = await runCli(['salvage', '-d', dataDir, '--stream', 'a']);
  assert.deepEqual([salvaged.code, salvaged.stdout.trimEnd().split('\n').length], [1, 19]);
  assert.match(salvaged.stderr, /Salvaged 19 events of stream a from .*damaged-1.*\n.*by counter: 11\n$/);
  assert.match((await runCli(['repair', '-d', dataDir])).stdout, /by counter: 11\n\nNothing was changed/);
  const backup = await scratchDirectory(t);
  await runCli(['salvage', '-d', dataDir, '--stream', 'a', '--backup', backup]);
  assert.deepEqual(filesIn(dataDir), before);

  const { node, repair, lost } = await repairAndCompare(t, dataDir, streams);
  assert.deepEqual([repair.streams.map(({ stream }) => stream), lost], [['a'], 1]);
  assert.equal((await node.client({ stream: 'a' }).groups())[0]?.name, 'work');
  assert.deepEqual(await linesOf(node.client({ stream: 'a' }), '/$lost'), [streams[0]?.lines[10]?.slice(0, 26)]);
  assert.equal((await runCli(['restore', backup, '-H', node.address, '--into', 'copy'])).code, 0);
  assert.deepEqual(await linesOf(node.client({ stream: 'copy' })), streams[0]?.lines.toSpliced(10, 1));
});

test('a corrupt, short or missing journal stops the node until it is repaired', async (t) => {
  const { crashed, streams } = await written(
    t,
    consecutive(0, 10).map((n) => `s${n}`),
    12,
  );
  const content = readFileSync(join(crashed, 'node-1/groups/journal'));
  const stored = Buffer.concat(
    [...filesIn(crashed)].flatMap(([path, bytes]) => (path.endsWith('.log') ? [bytes] : [])),
  );
  const texts = streams.flatMap(({ lines }) => lines.map((line) => line.slice(26)));
  const unflushed = texts.filter((text) => content.includes(text) && !stored.includes(text));
  const half = content.subarray(0, content.length >> 1);
  const cases: [corrupt: (groups: string) => void, lost: number][] = [
    [(groups) => flipNear(groups, unflushed[0] ?? assert.fail('the journal is in use')), 1],
    [
      (groups) => truncateSync(join(groups, 'journal'), half.length),
      unflushed.filter((text) => !half.subarray(0, -4).includes(text)).length,
    ],
    [(groups) => rmSync(join(groups, 'journal.marker')), 0],
    [(groups) => ['journal', 'journal.marker'].map((name) => rmSync(join(groups, name))), unflushed.length],
  ];
  for (const [corrupt, expected] of cases) {
    const dataDir = await copyOf(t, crashed);
    corrupt(join(dataDir, 'node-1/groups'));
    assert.match((await verifyNode({ dataDir, actor: 1 })).damages[0]?.file ?? '', /journal$/);
    await assert.rejects(runNode(t, dataDir), { code: 'DATA_LOSS', message: /journal.*flotilla repair/ });
    const { node, lost } = await repairAndCompare(t, dataDir, streams);
    assert.equal(lost, expected);
    await node.stop();
  }
});

test('a lost catalogue entry or replica directory affects only its own stream', async (t) => {
  const { dataDir, streams } = await written(t, ['a', 'b', 'c'], 2);
  flipNear(join(dataDir, 'node-1/groups/0'), streams[0]?.incarnation ?? assert.fail());
  for (const group of [1, 4]) rmSync(join(dataDir, `node-1/groups/${group}`), { recursive: true });
  const renamed = streams.slice(0, 2).map((each) => (each.stream === 'a' ? { ...each, stream: 'recovered-2' } : each));
  const { node, repair, lost } = await repairAndCompare(t, dataDir, renamed);
  assert.deepEqual([repair.isCatalogueComplete, repair.lostStreams, lost], [false, ['c'], 0]);
  await node.client().createStream('c');
  await assertAfterGap(node.client(), await node.client().produce({ namespace: '/a' }), 0);
});

test('repair keeps the events of a stream truncated by retention, even without checkpoints', async (t) => {
  const dataDir = await scratchDirectory(t);
  const node = await runNode(t, dataDir, { 'segment-bytes': '1MiB' });
  const client = node.client();
  for (const n of consecutive(1, 30)) await client.produce({ namespace: '/a', data: textOf(n).repeat(600) });
  await client.setStream({ maxEvents: 10 });
  await until('the log is compacted', async () => (await client.stream()).beginIndex > 0);
  const lines = await linesOf(client);
  await node.stop();
  for (const [lostFiles, isStateLost] of [
    [/groups\/1\/hard-state$/, false],
    [/groups\/1\/.*checkpoint$/, true],
  ] as const) {
    for (const path of filesIn(dataDir).keys()) if (lostFiles.test(path)) rmSync(path);
    const { streams } = await repairNode({ dataDir, actor: 1 });
    assert.deepEqual(streams[0]?.loss, { missing: [], isEndKnown: true, unreadableEntries: 0, isStateLost });
    const repaired = await runNode(t, dataDir);
    assert.deepEqual(await linesOf(repaired.client()), lines);
    await repaired.stop();
  }
});

test('a repair interrupted at every rename still completes and keeps the corrupt files', async (t) => {
  const { dataDir, streams } = await written(t, ['a'], 3);
  flipNear(dataDir, textOf('a 2'));
  const corrupt = [...filesIn(join(dataDir, 'node-1/groups/2')).values()];
  const failed = new Set<string>();
  const rename = async (from: string, to: string): Promise<void> => {
    if (to.includes('recovery-staged') || failed.has(to)) return await nodeDisk.rename(from, to);
    failed.add(to);
    throw new Error('interrupted');
  };
  const attempt = () => repairNode({ dataDir, actor: 1, disk: { ...nodeDisk, rename } });
  await until(
    'the repair completes',
    () => attempt().catch((error: Error) => void assert.equal(error.message, 'interrupted')),
    { everyMs: 0 },
  );
  assert.ok(failed.size >= 8);
  assert.deepEqual([...filesIn(join(dataDir, 'node-1/replaced-1/2')).values()], corrupt);
  const node = await runNode(t, dataDir);
  assert.deepEqual(await linesOf(node.client({ stream: 'a' })), streams[0]?.lines.toSpliced(1, 1));
});

test('a flipped header bit never yields a wrong id, even in a record with group progress', async (t) => {
  const dataDir = await scratchDirectory(t);
  const node = await runNode(t, dataDir);
  const client = node.client();
  await client.produce({ namespace: '/job' });
  const result = { namespace: '/result', data: Buffer.from(textOf(1)) };
  for await (const delivery of client.group('work', { glob: '/job' }).deliveries()) {
    await delivery.respond([result]);
    break;
  }
  await client.produce({ namespace: '/last' });
  const { parentId = '' } = await client.get('2.1');
  await node.stop();
  const { body } = packBody([{ ...result, parentId: parseEventId(parentId, 'id') }]);
  const actorOffset = 3 - BATCH_HEADER_BYTES;
  flipNear(dataDir, body, actorOffset);
  const { streams } = await repairNode({ dataDir, actor: 1, dryRun: true });
  assert.deepEqual(streams[0]?.loss.missing, [{ firstCounter: 2, lastCounter: 2 }]);
});
