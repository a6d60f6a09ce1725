import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { previewRestore, restoreFrom } from '../../src/offline/index.ts';
import { Site } from '../backup/fixture.ts';
import { scratchRoot } from '../support/scratch-root.ts';
import { serveObjects } from '../support/served-objects.ts';

async function setUp(t: TestContext) {
  const site = new Site();
  const cluster = site.start();
  const orders = cluster.create('orders');
  cluster.users = [{ name: 'ann' }];
  cluster.main.append('a', 'b');
  orders.append('an order');
  await cluster.settle();
  return { site, cluster, orders, options: await optionsFor(t, site) };
}

async function optionsFor(t: TestContext, site: Site) {
  const dataDir = mkdtempSync(join(scratchRoot(), 'flotilla-faults-'));
  t.after(() => rmSync(dataDir, { recursive: true }));
  const { url } = await serveObjects(t, site.store);
  return { backupDirectory: url, dataDir, actor: 1 };
}

const endsOf = ({ streams }) => streams.map(({ backup, lastCounter }) => `${backup.stream} ${lastCounter}`);

test('a restore outlasts an outage, and reports that it waits', async (t) => {
  const { site, options } = await setUp(t);
  const { mock } = t.mock.method(process, 'emitWarning', () => undefined);
  site.store.before = (_, key) => {
    if (key.includes('shared') && mock.callCount() === 0) throw new Error('down');
  };
  assert.deepEqual(endsOf(await previewRestore(options)), ['default 2', 'orders 1']);
  assert.match(mock.calls[0].arguments[0], /HTTP 503.*Retrying for up to 10 minutes/);
});

test('a successor that cannot write to the bucket fails before it downloads events', async (t) => {
  const { site, options } = await setUp(t);
  const requested: string[] = [];
  site.store.before = (operation, key) => {
    requested.push(key);
    if (operation === 'put') throw Object.assign(new Error('read-only'), { status: 403 });
  };
  await assert.rejects(restoreFrom({ ...options, replace: true }), { code: 'BACKUP_UNAVAILABLE', message: /write/ });
  assert.deepEqual([requested.filter((key) => key.includes('shared')), readdirSync(options.dataDir)], [[], []]);
});

test('without the list of streams, only the accounts are lost', async (t) => {
  const { site, options } = await setUp(t);
  const [key] = await site.holding('"ann"');
  site.store.objects.get(key)[20] ^= 1;
  assert.deepEqual(endsOf(await previewRestore({ ...options, sourceStream: 'default' })), ['default 2']);
  await assert.rejects(restoreFrom(options), { code: 'DATA_LOSS', message: /With --intact-only.*users and API keys/ });
  const restored = await restoreFrom({ ...options, intactOnly: true });
  assert.deepEqual([endsOf(restored), restored.cluster.accounts], [['default 2', 'orders 1'], null]);
  assert.match(restored.warnings.join(), new RegExp(`${key}.*users and API keys`));
  assert.ok(readdirSync(join(options.dataDir, `node-${options.actor}`)).includes('secured'));
});

test('if either list of streams around a restore point is lost, the streams of that time are restored', async (t) => {
  const { site, cluster, options } = await setUp(t);
  cluster.create('early').append('before the point');
  const point = { kind: 'time', utcMs: site.nowMs++ };
  cluster.create('late').append('after the point');
  cluster.streams.delete('orders');
  await cluster.settle();
  for (const key of await site.holding('"ann"')) {
    site.store.objects.get(key)[20] ^= 1;
    const restored = await previewRestore({ ...options, point, intactOnly: true });
    assert.deepEqual(endsOf(restored), ['default 2', 'orders 1', 'early 1']);
    site.store.objects.get(key)[20] ^= 1;
  }
});

test('a loss in a deleted stream stops only the restores that need that stream', async (t) => {
  const { site, cluster, orders, options } = await setUp(t);
  orders.append('lost');
  await cluster.round();
  const point = { kind: 'time', utcMs: site.nowMs };
  cluster.streams.delete('orders');
  await cluster.round();
  site.store.objects.delete(site.keys('delta')[0]);
  await cluster.settle();
  assert.deepEqual(endsOf(await previewRestore(options)), ['default 2']);
  for (const selection of [{ point }, { sourceStream: 'orders' }])
    await assert.rejects(previewRestore({ ...options, ...selection }), { code: 'DATA_LOSS', message: /stream orders/ });
});

test('a stream whose backup starts with its first record does not need its checkpoint', async (t) => {
  const site = new Site();
  const cluster = site.start('original', { objectBytes: 8000 });
  cluster.main.append('large '.padEnd(3000));
  await cluster.settle();
  site.store.objects.delete(site.keys('shared')[0]);
  const restored = await restoreFrom(await optionsFor(t, site));
  assert.deepEqual(endsOf(restored), ['default 1']);
  assert.match(restored.warnings.join(), /shared.*is missing; its data was rebuilt/);
});
