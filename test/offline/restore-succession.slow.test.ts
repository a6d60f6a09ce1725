import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { openObjectStore } from '../../src/object-store/index.ts';
import { previewRestore, restoreFrom, verifyBackupHistory } from '../../src/offline/index.ts';
import type { RestoreOptions } from '../../src/offline/restore/restore.ts';
import { HOUR_MS, MINUTE_MS, Site } from '../backup/fixture.ts';
import { scratchDirectory } from '../storage/fixture.ts';

const at = (utcMs: number) => ({ point: { kind: 'time', utcMs } }) as const;

/** The original has uploaded two events. */
async function setUp(t: TestContext) {
  const root = await scratchDirectory(t);
  const url = pathToFileURL(join(root, 'bucket')).href;
  const [site, store] = [new Site(), openObjectStore(url)];
  t.mock.method(Date, 'now', () => site.nowMs);
  const original = site.start('original', { store });
  /** Returns a time between the append and its upload. */
  const upload = async (cluster: typeof original, ...texts: string[]): Promise<number> => {
    site.nowMs += MINUTE_MS;
    cluster.main.append(...texts);
    await cluster.round();
    return site.nowMs - 1;
  };
  const restore = async (name: string, options: Partial<RestoreOptions> = {}) => {
    site.nowMs += MINUTE_MS;
    const target = { dataDir: join(root, name), actor: 1, replace: true };
    const restored = await restoreFrom({ backupDirectory: url, ...target, ...options });
    const cluster = site.start(name, { store, clusterId: restored.clusterId });
    cluster.main.inherit(original.main, restored.streams[0]?.lastCounter);
    return { ...restored, cluster, accounts: restored.cluster?.accounts };
  };
  const preview = async (selection: Partial<RestoreOptions> = {}) => {
    const { streams, warnings } = await previewRestore({ backupDirectory: url, ...selection });
    return { events: streams.map(({ readableEvents }) => readableEvents), warnings: warnings.join('\n') };
  };
  const remove = (id: string) => rmSync(join(root, 'bucket', id), { recursive: true });
  const earlyMs = await upload(original, 'a', 'b');
  return { url, site, store, original, earlyMs, upload, restore, preview, remove };
}

test('a time between a restore and the start of its cluster selects the original, which still served', async (t) => {
  const { original, upload, restore, preview } = await setUp(t);
  const { cluster } = await restore('second');
  const servedMs = await upload(original, 'c', 'd');
  const switchedMs = await upload(cluster, 'e');
  assert.deepEqual(await preview(at(servedMs)), { events: [4], warnings: '' });
  for (const selection of [{}, at(switchedMs)]) {
    const { events, warnings } = await preview(selection);
    assert.deepEqual(events, [3]);
    assert.match(warnings, new RegExp(`${original.clusterId} kept uploading after .*: default\\.`));
  }
});

test('a successor has served since its first event, even if its backup began later', async (t) => {
  const { site, original, upload, restore, preview } = await setUp(t);
  const { cluster } = await restore('second');
  await upload(original, 'c', 'd');
  site.nowMs += MINUTE_MS;
  cluster.main.append('e');
  const servedMs = site.nowMs;
  await upload(cluster);
  assert.deepEqual([(await preview(at(servedMs - 1))).events, (await preview(at(servedMs))).events], [[4], [3]]);
});

test("uploads are recognized as later than a restore although the restoring machine's clock is ahead", async (t) => {
  const { site, original, upload, restore, preview } = await setUp(t);
  site.nowMs += HOUR_MS;
  const { cluster } = await restore('second');
  site.nowMs -= HOUR_MS;
  await upload(original, 'c', 'd');
  await upload(cluster, 'e');
  const { events, warnings } = await preview(at(await upload(cluster, 'f', 'g')));
  assert.deepEqual(events, [5]);
  assert.match(warnings, /kept uploading after/);
});

test('a time selects the replaced history even if its successor is named', async (t) => {
  const { url, original, earlyMs, upload, restore, preview, remove } = await setUp(t);
  original.create('orders').append('order');
  const laterMs = await upload(original, 'c', 'd');
  const { cluster, clusterId: history } = await restore('too-early', at(earlyMs));
  await upload(cluster);
  assert.deepEqual(await preview(), { events: [2], warnings: '' });
  assert.deepEqual(await preview({ history, ...at(laterMs) }), { events: [4, 1], warnings: '' });
  const third = await restore('third', { history, ...at(laterMs) });
  assert.deepEqual(third.warnings, []);
  await upload(third.cluster);
  assert.equal((await verifyBackupHistory({ url })).replaces, history);

  remove(original.clusterId);
  assert.match((await preview({ history, ...at(laterMs) })).warnings, /restore point precedes history/);
});

test('a time before a fork was restored causes a warning', async (t) => {
  const { original, earlyMs, upload, restore, preview } = await setUp(t);
  const laterMs = await upload(original, 'c');
  const { cluster, clusterId: history } = await restore('fork', { replace: false, ...at(earlyMs) });
  const ownMs = await upload(cluster, 'd');
  assert.match((await preview({ history, ...at(laterMs) })).warnings, /restore point precedes history/);
  assert.deepEqual(await preview({ history, ...at(ownMs) }), { events: [3], warnings: '' });
});

test('a history without events or accounts is chosen only if there is no other', async (t) => {
  const { url, site, store, original, upload, remove } = await setUp(t);
  const [empty, secured] = [site.start('empty', { store }), site.start('secured', { store })];
  await upload(empty);
  assert.equal((await verifyBackupHistory({ url })).id, original.clusterId);
  secured.users = [{ name: 'ann' }];
  await upload(secured);
  await assert.rejects(verifyBackupHistory({ url }), /several histories.*delete its folder/);
  for (const { clusterId } of [original, secured]) remove(clusterId);
  assert.equal((await verifyBackupHistory({ url })).id, empty.clusterId);
});

test('a time after the last upload causes a warning, but a stream that was idle or deleted does not', async (t) => {
  const { site, original, upload, preview } = await setUp(t);
  for (const name of ['idle', 'deleted']) original.create(name).append('x');
  await upload(original);
  const coveredMs = await upload(original, 'c');
  original.streams.delete('deleted');
  await upload(original);
  const last = new Date(site.nowMs).toISOString();
  site.nowMs += HOUR_MS;
  assert.deepEqual(await preview(at(coveredMs)), { events: [3, 1, 1], warnings: '' });
  assert.match((await preview(at(site.nowMs))).warnings, new RegExp(`idle after ${last}, or .* missing`));
});

test('the erasures and revocations to repeat are those since the last upload', async (t) => {
  const { site, original, upload, restore } = await setUp(t);
  await upload(original, 'c');
  const last = new Date(site.nowMs).toISOString();
  const { nextSteps, accounts } = await restore('second');
  assert.match(nextSteps.join(), new RegExp(`Repeat the erasures made since ${last}`));
  assert.equal(accounts?.takenAt, last);
});

test('a second replacement of the same history names the first', async (t) => {
  const { restore } = await setUp(t);
  const first = await restore('first');
  assert.deepEqual([first.warnings, (await restore('fork', { replace: false })).warnings], [[], []]);
  assert.match((await restore('second')).warnings.join(), new RegExp(`already.*${first.clusterId}.*one machine`));
});
