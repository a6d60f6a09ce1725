import assert from 'node:assert/strict';
import { cpSync, readdirSync, renameSync, rmSync, truncateSync } from 'node:fs';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import type { FlotillaClient } from '../../src/client/index.ts';
import { generateBackupKey, openObjectStore } from '../../src/object-store/index.ts';
import {
  listBackupHistories,
  previewRestore,
  recoverSurvivor,
  restoreFrom,
  restoreInto,
  verifyBackupHistory,
} from '../../src/offline/index.ts';
import { Site } from '../backup/fixture.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { freePorts } from '../support/processes/free-ports.ts';
import { until } from '../support/until.ts';
import { copyAsSurvivor } from './ancestry-fixture.ts';
import { filesIn, runNode } from './rescue-fixture.ts';
import { momentBetween, outputOf, textsOf, untilUploaded, write } from './restore-fixture.ts';

async function setUp(t: TestContext, flags: Record<string, string> = {}) {
  const root = await scratchDirectory(t);
  const bucket = join(root, 'bucket');
  const url = pathToFileURL(bucket).href;
  const start = (name: string) =>
    runNode(t, join(root, name), { 'backup-url': url, 'backup-interval': '200ms', ...flags });
  const node = await start('old');
  const target = (name: string) => ({ backupDirectory: url, dataDir: join(root, name), actor: 1 });
  return { bucket, url, start, node, client: node.client(), target };
}

test("restores follow a successor and apply its erasures, but not a fork's", async (t) => {
  const { bucket, url, start, node, client, target } = await setUp(t);
  await write(client, 'a', 'b', 'c');
  await untilUploaded(client, { url });
  const point = { kind: 'time', utcMs: await momentBetween() } as const;
  await node.stop();
  const before = filesIn(bucket);
  const { history: original = '' } = await restoreFrom(target('fork'));
  assert.deepEqual(filesIn(bucket), before);

  const { clusterId } = await restoreFrom({ ...target('successor'), replace: true });
  assert.equal((await previewRestore({ backupDirectory: url })).history, original);
  const successor = await start('successor');
  await write(successor.client(), 'd');
  await successor.client().erase({ tags: ['text:a'] });
  await untilUploaded(successor.client(), { url });
  await successor.stop();
  const reader = await runNode(t, target('reader').dataDir);
  const restored = async (stream: string, selection: object) => {
    await restoreInto({ client: reader.client(), backupDirectory: url, sourceStream: 'default', stream, ...selection });
    return await textsOf(reader.client({ stream }));
  };
  assert.deepEqual(await restored('latest', {}), ['b', 'c', 'd']);
  assert.deepEqual(await restored('earlier', { point }), ['b', 'c']);

  const fork = await start('fork');
  await assert.rejects(fork.client().erase({ tags: ['text:b'] }), { code: 'OUTCOME_UNKNOWN' });
  await untilUploaded(fork.client(), { url });
  assert.match(await outputOf(['restore', url, '--dry-run'], 1), new RegExp(`--history.*${clusterId}`, 's'));
  assert.deepEqual(await restored('chosen', { history: original.slice(0, 8) }), ['b', 'c']);
  assert.match(await outputOf(['backups', 'list', url]), new RegExp(`History ${clusterId}\n  Replaces ${original}`));
  assert.equal(JSON.parse(await outputOf(['backups', 'list', url, '-l', '2', '--json'])).length, 2);
});

test('a restore can skip one erasure, and applies the others', async (t) => {
  const { url, node, client, target } = await setUp(t);
  await write(client, 'first', 'mistake', 'last', 'kept');
  await untilUploaded(client, { url });
  const ids = [];
  for (const text of ['first', 'mistake', 'last']) ids.push((await client.erase({ tags: [`text:${text}`] })).id);
  await untilUploaded(client, { url });
  assert.match(await outputOf(['backups', 'list', url]), new RegExp(`Erasure default:${ids[1]} .* events: 1\n`));
  const into = ['restore', url, '-H', node.address, '--source-stream', 'default', '--into', 'copy', '--skip-erasure'];
  assert.match(await outputOf([...into, '999'], 1), /no erasure "999"/);
  assert.match(await outputOf([...into, `default:${ids[1]}`]), /has later erasures.*\(2 readable\)/s);
  assert.deepEqual(await textsOf(node.client({ stream: 'copy' })), ['mistake', 'kept']);

  await restoreFrom({ ...target('new'), sourceStream: 'default', skipErasure: String(ids[1]) });
  const restored = (await runNode(t, target('new').dataDir)).client();
  await (await restored.erase({ tags: ['text:kept'] })).purged();
  assert.deepEqual(await textsOf(restored), ['mistake']);
});

for (const isEarlier of [true, false])
  test(`an erasure can be skipped after a ${isEarlier ? 'partial' : 'full'} restore has repeated it`, async (t) => {
    const { url, start, node, client, target } = await setUp(t);
    await write(client, 'mistake', 'private', 'kept');
    await untilUploaded(client, { url });
    const point = { kind: 'time', utcMs: await momentBetween() } as const;
    await write(client, 'later');
    const skipErasure = String((await client.erase({ tags: ['text:mistake'] })).id);
    await node.stop();
    const { history } = await restoreFrom({ ...target('second'), replace: true, ...(isEarlier && { point }) });
    const second = await start('second');
    await untilUploaded(second.client(), { url });
    const undo = { backupDirectory: url, history, skipErasure };
    const { streams, warnings } = await previewRestore(undo);
    assert.deepEqual([streams[0]?.readableEvents, warnings], [4, []]);
    const latest = await outputOf(['restore', url, '--dry-run', '--skip-erasure', skipErasure], isEarlier ? 1 : 0);
    assert.match(latest, /made before a restore.*--history/);

    await second.client().erase({ tags: ['text:private'] });
    await second.stop();
    await restoreFrom({ ...target('third'), ...undo });
    assert.deepEqual(await textsOf((await runNode(t, target('third').dataDir)).client()), ['mistake', 'kept', 'later']);
  });

test("a successor's erasure covers the events that its restore left behind", async (t) => {
  const { url, start, node, client, target } = await setUp(t);
  await write(client, 'shared', 'erased');
  const point = { kind: 'time', utcMs: await momentBetween() } as const;
  await write(client, 'private');
  await client.erase({ tags: ['text:erased'] });
  await node.stop();
  const { history } = await restoreFrom({ ...target('second'), replace: true, point });
  const second = await start('second');
  await untilUploaded(second.client(), { url });
  await second.client().erase({ tags: ['text:private'] });
  const { streams, warnings } = await previewRestore({ backupDirectory: url, history });
  assert.deepEqual([streams[0].readableEvents, warnings], [1, []]);
});

test('a restore warns of a time in the future', async (t) => {
  const { url, node, client } = await setUp(t);
  await write(client, 'a');
  await node.stop();
  const warningsAt = async (utcMs: number) =>
    (await previewRestore({ backupDirectory: url, point: { kind: 'time', utcMs } })).warnings.join();
  assert.doesNotMatch(await warningsAt(await momentBetween()), /future/);
  assert.match(await warningsAt(Date.now() + 3_600_000), /is in the future.*UTC/);
});

test('verification covers the replaced histories, which a restore to an earlier time needs', async (t) => {
  const { bucket, url, start, node, client, target } = await setUp(t);
  await write(client, 'a');
  await node.stop();
  const { history = '', clusterId } = await restoreFrom({ ...target('second'), replace: true });
  await (await start('second')).stop();
  assert.deepEqual((await verifyBackupHistory({ url })).damages, []);
  const delta = [...filesIn(join(bucket, history)).keys()].find((path) => /delta/.test(basename(path))) ?? '';
  truncateSync(delta, 60);
  assert.match((await verifyBackupHistory({ url })).damages.join(), new RegExp(basename(delta)));
  assert.deepEqual((await verifyBackupHistory({ url, history: clusterId })).damages, []);
});

test('a recovery and doctor report the history that the recovered cluster no longer purges', async (t) => {
  const root = await scratchDirectory(t);
  const [dataDir, url] = [join(root, 'survivor'), pathToFileURL(join(root, 'bucket')).href];
  const uploads = { 'backup-url': url, 'backup-interval': '200ms' };
  const [one, two] = await freePorts(2);
  const [node, lost] = await Promise.all([
    runNode(t, dataDir, { port: `${one}`, 'actor-id': '1', 'peer-addr': [`127.0.0.1:${two}`], ...uploads }),
    runNode(t, join(root, 'lost'), { port: `${two}`, 'peer-addr': [`127.0.0.1:${one}`], 'actor-id': '2' }),
  ]);
  const client = node.client();
  await write(client, 'a');
  await until('the upload is recorded', async () => (await client.backupStatus()).streams[0]?.lastCounter === 1);
  await node.stop();
  await lost.stop();
  const folder = `${url}/${(await listBackupHistories({ url }))[0]?.id}`;
  for (const args of [[], ['--yes-lose-events']])
    assert.ok((await outputOf(['cluster', 'recover', '-d', dataDir, '-A', '1', ...args])).includes(folder));
  const stepsOf = async (reader: FlotillaClient) =>
    (await reader.diagnose()).filter(({ check }) => check === 'restore');
  const staging = await runNode(t, dataDir);
  assert.deepEqual(await stepsOf(staging.client()), []);
  await staging.stop();
  const recovered = (await runNode(t, dataDir, uploads)).client();
  const step = await until('doctor lists the step', async () => (await stepsOf(recovered))[0]);
  assert.ok(step.evidence.includes(folder), step.evidence);
  rmSync(join(dataDir, 'node-1', 'after-restore', 'history'));
  assert.deepEqual(await stepsOf(recovered), []);
});

test('a recovery starts a separate history if only a stream still lists the lost member', async (t) => {
  const root = await scratchDirectory(t);
  const [dataDir, url] = [join(root, 'survivor'), pathToFileURL(join(root, 'bucket')).href];
  const run = async (directory: string, text: string): Promise<string[]> => {
    const node = await runNode(t, directory, { 'backup-url': url, 'backup-interval': '200ms' });
    await write(node.client(), text);
    await untilUploaded(node.client(), { url });
    await node.stop();
    return (await listBackupHistories({ url })).map(({ id }) => id).sort();
  };
  const before = await run(join(root, 'old'), 'a');
  await copyAsSurvivor(join(root, 'old'), dataDir);
  const { clusterId } = await recoverSurvivor({ dataDir, actor: 1 });
  assert.deepEqual(await run(dataDir, 'b'), [...before, clusterId].sort());
});

test('a deleted stream is restored by its name, or by a time before its deletion', async (t) => {
  const { url, node, client } = await setUp(t);
  await client.createStream('orders');
  await write(node.client({ stream: 'orders' }), 'a');
  await client.access.createKey('app', [{ actions: ['read'] }]);
  const point = { kind: 'time', utcMs: await momentBetween() } as const;
  await untilUploaded(node.client({ stream: 'orders' }), { url });
  await client.deleteStream('orders');
  await until('the deletion is uploaded', async () =>
    (await listBackupHistories({ url }))[0]?.streams.some(({ deletedAt }) => deletedAt !== null),
  );
  assert.equal((await previewRestore({ backupDirectory: url })).streams.length, 1);
  const { streams, cluster } = await previewRestore({ backupDirectory: url, point });
  assert.deepEqual([streams.map(({ readableEvents }) => readableEvents), cluster?.accounts?.apiKeys], [[0, 1], 1]);
  await restoreInto({ client, backupDirectory: url, stream: 'ORDERS' });
  assert.deepEqual(await textsOf(node.client({ stream: 'orders' })), ['a']);
});

test('a restore of a deleted stream applies the erasures of the stream that replaced it', async (t) => {
  const { url, node, client } = await setUp(t);
  const orders = () => node.client({ stream: 'orders' });
  await client.createStream('orders');
  await write(orders(), 'a', 'b', 'c');
  await untilUploaded(orders(), { url });
  const point = { kind: 'time', utcMs: await momentBetween() } as const;
  await orders().erase({ tags: ['text:a'] });
  await untilUploaded(orders(), { url });
  await client.deleteStream('orders');
  await restoreInto({ client, backupDirectory: url, stream: 'orders' });
  await orders().erase({ tags: ['text:b'] });
  await untilUploaded(orders(), { url });
  await restoreInto({ client, backupDirectory: url, sourceStream: 'orders', stream: 'earlier', point });
  assert.deepEqual(await textsOf(node.client({ stream: 'earlier' })), ['c']);
  const deleted = (await listBackupHistories({ url }))[0]?.streams.find(({ deletedAt }) => deletedAt !== null);
  assert.deepEqual(
    deleted?.unpurgedErasures.map(({ events }) => events),
    [1, 1],
  );
});

test('a restore to a point in a gap reports the missing events and erasures', async (t) => {
  const url = pathToFileURL(await scratchDirectory(t)).href;
  const site = new Site();
  const cluster = site.start('original', { store: openObjectStore(url) });
  const beforeMs = site.nowMs;
  for (const text of ['a', 'b']) {
    cluster.main.append(text);
    await cluster.round();
  }
  cluster.main.append('lost');
  cluster.main.erase(1);
  const withinMs = site.nowMs;
  site.nowMs += 1000;
  cluster.main.append('lost too', 'kept');
  cluster.main.retainFrom(5);
  await cluster.round();
  const preview = (through: string, exit = 0, ...flags: string[]) =>
    outputOf(['restore', url, '--dry-run', '--through', through, ...flags], exit);
  const at = (timeMs: number) => preview(new Date(timeMs).toISOString());
  assert.match(await at(withinMs), /may lack events from before that time.*00:00:10.000Z.*events 1 to 2\b/s);
  assert.match(await at(beforeMs), /^warning: stream default may have erased events again[^\n]*\nNothing was/);
  assert.match(
    await preview('3', 1, '--source-stream', 'default'),
    /no event 3: retention deleted events 3 to 4 before their backup/,
  );
  assert.match(await preview('5', 0, '--source-stream', 'default'), /has a gap.*events 5 to 5\b/s);
  assert.match(await preview('5', 2), /for an age, add a unit, as in 5m/);
});

test('a node does not start empty beside an interrupted restore', async (t) => {
  const { node, client, target } = await setUp(t);
  await write(client, 'a');
  await node.stop();
  const { dataDir } = target('interrupted');
  const onProgress = () => cpSync(target('new').dataDir, dataDir, { recursive: true });
  await restoreFrom({ ...target('new'), onProgress });
  await assert.rejects(runNode(t, dataDir), /restore of actor 1 has not finished/);
  await restoreFrom(target('interrupted'));
  assert.deepEqual(await textsOf((await runNode(t, dataDir)).client()), ['a']);
});

test('a corrupt or missing object is named, and --intact-only restores the events before it', async (t) => {
  const backupKey = generateBackupKey();
  const { bucket, url, node, client, target } = await setUp(t, { 'backup-key': backupKey });
  const uploads: string[][] = [];
  for (const text of ['a', 'b', 'c']) {
    await write(client, text);
    await untilUploaded(client, { url, backupKey });
    uploads.push(readdirSync(bucket, { recursive: true, encoding: 'utf8' }));
  }
  await node.stop();
  const run = (args: string[], exit = 0) => outputOf(args, exit, { env: { FLOTILLA_CLIENT_BACKUP_KEY: backupKey } });
  assert.match(await run(['restore', url, '--verify-only']), /default +events 1 to 3 .* ago\).*is valid\n$/s);
  await assert.rejects(previewRestore({ backupDirectory: url }), /--backup-key/);

  const second = join(bucket, uploads[1]?.find((name) => /delta/.test(name) && !uploads[0]?.includes(name)) ?? '');
  truncateSync(second, 60);
  const restore = ['restore', url, '-d', target('new').dataDir, '-A', '1'];
  for (const output of [await run(['backups', 'verify', url], 1), await run(restore, 1)])
    assert.ok(output.includes(basename(second)) && output.includes('--intact-only'), output);
  renameSync(second, `${bucket}.lost`);
  await assert.rejects(previewRestore({ backupDirectory: url, backupKey }), { code: 'DATA_LOSS', message: /missing/ });
  assert.match(await run([...restore, '--intact-only']), /^warning: .*default: events 1 to 1\b/s);
  assert.deepEqual(await textsOf((await runNode(t, target('new').dataDir)).client()), ['a']);
});
