import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chooseHistory, eraseInHistory } from '../../src/backup/index.ts';
import { CounterSet, FlotillaError } from '../../src/base/index.ts';
import { DAY_MS, HOUR_MS, MINUTE_MS, Site } from './fixture.ts';

const ORDERS = Array.from({ length: 10 }, (_, at) => `order ${at + 1}`);
const verify = async (site: Site) => (await chooseHistory(site.store)).verify();

/** The first delta precedes the stream, and each of the next ones has one event. */
async function withDeletedOrders(texts = ORDERS) {
  const site = new Site();
  const cluster = site.start();
  await cluster.round();
  const orders = cluster.create('orders');
  for (const text of texts) {
    orders.append(text);
    cluster.main.append(`live ${text}`);
    await cluster.round();
  }
  const beforeMs = site.nowMs;
  cluster.streams.delete('orders');
  await cluster.round();
  return { site, cluster, beforeMs };
}

/** Returns a function that puts the objects back. */
function damage({ store: { objects } }: Site, harm: string, keys: readonly string[]): () => void {
  const copies = keys.map((key) => [key, objects.get(key)] as const);
  for (const key of keys)
    if (harm === 'missing') objects.delete(key);
    else objects.set(key, Buffer.from('corrupt'));
  return () => {
    for (const [key, bytes] of copies) objects.set(key, bytes);
  };
}

test('one wrong reply during a merge discards nothing', async () => {
  const { site, cluster } = await withDeletedOrders();
  const hidden = new Set([site.keys('delta')[3]]);
  const get = site.store.get.bind(site.store);
  site.store.get = async (key) => (hidden.delete(key) ? undefined : get(key));
  await cluster.settle();
  assert.deepEqual([await site.texts(undefined, 'orders'), await verify(site), hidden.size], [ORDERS, [], 0]);
});

for (const harm of ['missing', 'corrupt']) {
  for (const [what, texts, from, to] of [
    ['a delta', ORDERS, 3, 4],
    ['a series of deltas', ORDERS, 3, 6],
    ['the first delta', ORDERS, 1, 2],
    ['the last delta', ORDERS, 10, 11],
    ['the only delta', ['order 1'], 1, 2],
  ] as const)
    test(`if ${what} of a deleted stream is ${harm}, that is reported until it is put back`, async () => {
      const { site, cluster, beforeMs } = await withDeletedOrders(texts);
      const repairs = site
        .keys('delta')
        .slice(from, to)
        .map((key) => damage(site, harm, [key]));
      for (const putBack of repairs) {
        await cluster.settle(DAY_MS);
        assert.match((await verify(site)).join(), /delta.*missing or corrupt.*deleted stream/);
        assert.match(cluster.backup.status().problems.join(), /deleted stream/);
        assert.equal((await site.texts()).length, texts.length);
        const manifests = site.keys('manifest');
        await cluster.settle();
        assert.deepEqual(site.keys('manifest'), manifests);
        putBack();
      }
      await cluster.settle();
      assert.deepEqual(await site.texts(undefined, 'orders'), texts);
      assert.deepEqual([await verify(site), cluster.backup.status().problems, site.keys('delta')], [[], [], []]);
      const { streams } = await (await chooseHistory(site.store)).contentsAt(beforeMs);
      assert.deepEqual(
        streams.map(({ backup }) => backup.deletedMs),
        [undefined, beforeMs + 10_000],
      );
    });

  test(`a ${harm} delta is repaired if the deleted stream had nothing in it`, async () => {
    const site = new Site();
    const cluster = site.start();
    cluster.create('orders').append('an order');
    await cluster.round();
    cluster.main.append('a');
    await cluster.round();
    cluster.streams.delete('orders');
    await cluster.round();
    damage(site, harm, site.keys('delta').slice(1, 2));
    await cluster.settle();
    assert.deepEqual([await site.texts(), await verify(site)], [['a'], []]);
  });

  test(`a ${harm} list of streams hides no stream, and a running cluster uploads it again`, async () => {
    const site = new Site();
    const cluster = site.start();
    cluster.users = [{ name: 'ann' }];
    cluster.create('orders').append('an order');
    await cluster.settle();
    damage(site, harm, await site.holding('"ann"'));
    const contents = async () => {
      const { streams, catalogue } = await (await chooseHistory(site.store)).contentsAt();
      return [...streams.map(({ listed }) => listed.name), ...catalogue.accounts.users];
    };
    assert.deepEqual(await contents(), ['default', 'orders']);
    await cluster.round(HOUR_MS);
    assert.deepEqual(await contents(), ['default', 'orders', { name: 'ann' }]);
    assert.deepEqual([await verify(site), cluster.backup.status().problems], [[], []]);
  });

  test(`an erasure that exists only in the bucket survives a ${harm} delta`, async () => {
    const site = new Site();
    const cluster = site.start();
    cluster.main.append('secret', 'b');
    await cluster.settle();
    const streams = new Map([
      [cluster.main.incarnation, { counters: CounterSet.of([1]), recurring: CounterSet.EMPTY }],
    ]);
    await eraseInHistory(site.store, { history: cluster.clusterId, streams, purges: false, utcMs: () => site.nowMs });
    damage(site, harm, site.keys('delta').slice(0, 1));
    await cluster.settle();
    assert.deepEqual(await site.texts(), ['b']);
  });
}

test('an erasure stays pending until the held deltas with its events expire', async () => {
  const { site, cluster } = await withDeletedOrders();
  damage(site, 'missing', site.keys('delta').slice(3, 4));
  const index = cluster.main.erase(7);
  await cluster.settle();
  for (const [afterMs, isPurged] of [
    [2 * DAY_MS, false],
    [30 * DAY_MS, true],
  ]) {
    await cluster.settle(afterMs);
    const { streams, problems } = cluster.backup.status();
    const holding = await site.holding('live order 7');
    assert.deepEqual(
      [streams[0].purgedThrough >= index, holding.length === 0, problems.length === 0],
      [isPurged, isPurged, isPurged],
    );
  }
});

for (const [step, afterMs, expected] of [
  ['merge', 11 * MINUTE_MS, ['old', 'kept', 'new']],
  ['purge', 2 * DAY_MS, ['old', 'kept', 'new']],
  ['expiry', 31 * DAY_MS, ['kept', 'new']],
] as const)
  test(`a mirror that missed the data of one ${step} is read through an earlier manifest, and repaired`, async () => {
    const site = new Site();
    const cluster = site.start();
    cluster.main.append('old', 'secret', 'kept');
    await cluster.settle();
    cluster.main.append('new');
    cluster.main.erase(2);
    cluster.main.retainFrom(2);
    await cluster.round();
    const copied = site.keys('data/');
    await cluster.round(afterMs);
    damage(
      site,
      'missing',
      site.keys('data/').filter((key) => !copied.includes(key)),
    );
    assert.deepEqual(await site.texts(), expected);
    const [run] = (await site.stream()).runs;
    assert.deepEqual(Buffer.from((await run.checkpoint()).state), Buffer.from(cluster.main.stateAt(run.begin.index)));
    assert.match((await verify(site)).join(), /is missing/);
    await cluster.settle();
    assert.deepEqual([await site.texts(), await verify(site)], [expected, []]);
    assert.equal((await site.holding('secret')).length > 0, step === 'merge');
  });

test('nothing is built on a manifest whose deltas may have been deleted', async () => {
  const site = new Site();
  const cluster = site.start();
  await cluster.settle();
  const putBackOld = damage(site, 'missing', site.keys('manifest'));
  putBackOld();
  cluster.create('orders').append('an order');
  await cluster.round();
  cluster.streams.delete('orders');
  await cluster.settle();
  const putBack = damage(site, 'corrupt', site.keys('manifest'));
  putBackOld();
  cluster.backup = cluster.newBackup();
  await cluster.settle();
  putBack();
  await cluster.settle();
  assert.deepEqual([await site.texts(undefined, 'orders'), cluster.backup.status().problems], [['an order'], []]);
});

test('if the bucket locks young objects, the others are deleted, and a purge is reported only after that', async () => {
  const site = new Site();
  const cluster = site.start('original', { purgeDelayMs: 40 * MINUTE_MS });
  const writtenMs = new Map<string, number>();
  site.store.before = (operation, key) => {
    if (operation === 'put') writtenMs.set(key, site.nowMs);
    if (operation === 'delete' && site.nowMs - writtenMs.get(key) < 2 * HOUR_MS)
      throw new FlotillaError('BACKUP_UNAVAILABLE', 'the object is locked');
  };
  cluster.main.append('secret');
  await cluster.round();
  const index = cluster.main.erase(1);
  const isPurged = () => cluster.backup.status().streams[0].purgedThrough >= index;
  for (let step = 0; step < 40; step++) {
    cluster.main.append('more');
    await cluster.round(11 * MINUTE_MS);
    if (isPurged()) assert.deepEqual(await site.holding('secret'), []);
  }
  assert.ok(isPurged() && site.keys('manifest').length <= 8, site.keys('manifest').join());
  assert.match(cluster.backup.status().problems.join(), /the object is locked/);
  await cluster.settle();
  await cluster.settle(3 * HOUR_MS);
  assert.deepEqual([cluster.backup.status().problems, site.keys('manifest').length], [[], 2]);
});

for (const kind of ['delta', 'upload', 'single'])
  test(`a locked ${kind} object with erased events keeps the erasure pending`, async () => {
    const site = new Site();
    const cluster = site.start('original', { objectBytes: kind === 'upload' ? 200 : 1000 });
    site.store.before = (operation, key) => {
      if (operation === 'delete' && key.includes(kind)) throw new FlotillaError('BACKUP_UNAVAILABLE', 'locked');
    };
    cluster.main.append('secret');
    await cluster.settle();
    const index = cluster.main.erase(1);
    await cluster.round();
    for (const left of [1, 0]) {
      await cluster.settle(2 * DAY_MS);
      assert.deepEqual(
        [(await site.holding('secret')).length, cluster.backup.status().streams[0].purgedThrough],
        [left, index - left],
      );
      site.store.before = undefined;
    }
  });

test('the audit reports archived objects', async () => {
  const site = new Site();
  const cluster = site.start();
  cluster.main.append('a');
  await cluster.settle();
  const list = site.store.list.bind(site.store);
  site.store.list = async (prefix) =>
    (await list(prefix)).map((each) => ({ ...each, isArchived: each.key.includes('shared') }));
  await cluster.round(HOUR_MS);
  assert.match(cluster.backup.status().problems.join(), /archived.*data\/shared.*lifecycle rule/);
  site.store.list = list;
  await cluster.round(HOUR_MS);
  assert.deepEqual(cluster.backup.status().problems, []);
});
