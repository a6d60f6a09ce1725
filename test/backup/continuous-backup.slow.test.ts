import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chooseHistory } from '../../src/backup/index.ts';
import { FlotillaError } from '../../src/base/index.ts';
import { DAY_MS, HOUR_MS, MINUTE_MS, Site, textsOf } from './fixture.ts';

const numbered = (count: number): string[] => Array.from({ length: count }, (_, at) => `event ${at + 1}`);

test('a round uploads all streams in one object, and an idle cluster uploads nothing', async () => {
  const site = new Site();
  const cluster = site.start();
  const streams = Array.from({ length: 100 }, (_, at) => cluster.create(`s${at}`));
  await cluster.round();
  const requests: string[] = [];
  site.store.before = (operation) => void requests.push(operation);
  for (const stream of streams) stream.append(stream.name);
  await cluster.round();
  assert.deepEqual(requests, ['list', 'put']);
  await cluster.settle();
  requests.length = 0;
  for (let minute = 0; minute < 60; minute++) await cluster.round(MINUTE_MS);
  assert.ok(!requests.includes('put') && requests.length <= 20, requests.join());
  assert.equal(cluster.backup.status().streams[0]?.completeMs, site.nowMs);
  assert.deepEqual(await site.texts(undefined, 's99'), ['s99']);
  assert.deepEqual(site.keys('delta'), []);
});

test('a backlog shrinks even if every round is interrupted, and is reported as stale until then', async () => {
  const site = new Site();
  const cluster = site.start();
  await cluster.round();
  cluster.main.append(...numbered(10));
  const runFor = async (durationMs: number): Promise<void> => {
    const endMs = site.nowMs + durationMs;
    site.store.before = (operation) => {
      if (operation === 'put') site.nowMs += 1000;
      if (site.nowMs > endMs) throw new Error('stopped');
    };
    const uploading = cluster.newBackup({ objectBytes: 100 }).upload(cluster.source());
    await uploading.finally(() => {
      site.store.before = undefined;
    });
  };
  for (const count of [4, 8]) {
    await assert.rejects(runFor(6000), /stopped/);
    assert.deepEqual([await site.texts(), (await site.stream()).isStale], [numbered(count), true]);
  }
  await runFor(6000);
  assert.deepEqual([await site.texts(), (await site.stream()).isStale], [numbered(10), false]);
});

test('a failing stream is reported as stale, and the others continue', async () => {
  const site = new Site();
  const cluster = site.start();
  const jobs = cluster.create('jobs');
  await cluster.round();
  const completeMs = site.nowMs;
  jobs.append('job');
  cluster.main.append('order');
  const error = new FlotillaError('NO_LEADER', 'no leader');
  jobs.failure = error;
  assert.deepEqual(await cluster.round(), { kind: 'uploaded', hasMore: false, failures: [{ stream: 'jobs', error }] });
  const stale = await site.stream(undefined, 'jobs');
  assert.deepEqual([stale.isStale, stale.completeMs, await site.texts()], [true, completeMs, ['order']]);
  jobs.failure = undefined;
  await cluster.round();
  await cluster.newBackup().upload(cluster.source(true));
  assert.equal((await site.stream(undefined, 'jobs')).isStale, false);
});

test('an erasure applies at once, and its bytes leave the bucket after the delay', async () => {
  const site = new Site();
  const cluster = site.start();
  cluster.main.append('ann secret', 'bob');
  cluster.create('other').append('shares an object');
  await cluster.settle();
  const index = cluster.main.erase(1);
  await cluster.round();
  assert.deepEqual(await site.texts(), ['bob']);
  await cluster.settle(22 * HOUR_MS);
  const isPurged = () => cluster.backup.status().streams.some(({ purgedThrough }) => purgedThrough >= index);
  assert.equal(isPurged(), false);
  for (let step = 0; step < 30; step++) {
    await cluster.round(5 * MINUTE_MS);
    assert.equal((await site.holding('ann secret')).length === 0, isPurged());
  }
  assert.deepEqual([isPurged(), await site.texts(), (await site.stream()).erasures], [true, ['bob'], []]);
});

test('an erasure is purged although its stream was deleted', async () => {
  const site = new Site();
  const cluster = site.start();
  const people = cluster.create('people');
  people.append('ann secret', 'bob');
  await cluster.round();
  people.erase(1);
  await cluster.round();
  cluster.streams.delete('people');
  await cluster.settle(2 * DAY_MS);
  assert.deepEqual([await site.holding('ann secret'), await site.texts(undefined, 'people')], [[], ['bob']]);
});

test('events expire only when the stream has not had them for the whole period', async () => {
  const site = new Site();
  const cluster = site.start();
  cluster.main.append('oldest', 'old', 'kept');
  await cluster.settle();
  await cluster.settle(100 * DAY_MS);
  cluster.main.retainFrom(3);
  await cluster.round();
  await cluster.settle(29 * DAY_MS);
  assert.deepEqual(await site.texts(), ['oldest', 'old', 'kept']);
  await cluster.settle(DAY_MS);
  assert.deepEqual([await site.texts(), await site.holding('oldest')], [['kept'], []]);
  const checkpoint = await (await site.stream()).runs[0]?.checkpoint();
  assert.deepEqual(checkpoint?.state, Buffer.from(cluster.main.stateAt(2)));
  const { earliestMs = Number.NaN } = (await chooseHistory(site.store)).summary;
  assert.ok(earliestMs <= site.nowMs - 30 * DAY_MS && earliestMs > site.nowMs - 31 * DAY_MS);
});

test('a stream that was idle for a long time is kept for the whole period after its deletion', async () => {
  const site = new Site();
  const cluster = site.start();
  cluster.create('orders').append('an order');
  await cluster.settle();
  await cluster.settle(100 * DAY_MS);
  cluster.streams.delete('orders');
  await cluster.round();
  await cluster.settle(29 * DAY_MS);
  assert.deepEqual(await site.texts(undefined, 'orders'), ['an order']);
  await cluster.settle(2 * DAY_MS);
  assert.deepEqual(await site.holding('an order'), []);
});

test('a restore to a time finds the streams and accounts of that time, until they expire', async () => {
  const site = new Site();
  const cluster = site.start();
  const at = async (timeMs?: number) => {
    const { streams, catalogue } = await (await chooseHistory(site.store)).contentsAt(timeMs);
    return [...streams.map(({ listed }) => listed.name), ...catalogue.accounts.users];
  };
  cluster.users = [{ name: 'former user' }];
  await cluster.round();
  const createdMs = ++site.nowMs;
  cluster.create('orders').append('an order');
  await cluster.round();
  cluster.streams.delete('orders');
  cluster.users = [];
  await cluster.settle(HOUR_MS);
  assert.deepEqual(await at(createdMs - 1), ['default', { name: 'former user' }]);
  assert.deepEqual(await at(createdMs), ['default', 'orders', { name: 'former user' }]);
  assert.deepEqual(await at(), ['default']);
  await cluster.settle(30 * DAY_MS);
  assert.deepEqual(
    [await site.holding('an order'), await site.holding('former user'), await at()],
    [[], [], ['default']],
  );
});

test('if retention overtakes the backup, it reports the gap and continues', async () => {
  const site = new Site();
  const cluster = site.start();
  cluster.main.append('a', 'b');
  await cluster.round();
  cluster.main.erase(1);
  cluster.main.append('c', 'd', 'e');
  cluster.main.retainFrom(5);
  await cluster.round();
  const { runs, gaps } = await site.stream();
  assert.deepEqual(gaps, [{ firstCounter: 3, lastCounter: 4 }]);
  assert.deepEqual(cluster.backup.status().streams[0]?.gaps, gaps);
  assert.deepEqual([runs[0]?.lacksErasures, runs[1]?.lacksErasures], [true, false]);
  await cluster.settle(31 * DAY_MS);
  assert.deepEqual([await site.texts(), (await site.stream()).gaps], [['e'], []]);
});

test('expired events that arrive as blanks are a gap, unless they precede the backup', async () => {
  const site = new Site();
  const cluster = site.start();
  const gaps = () => cluster.backup.status().streams[0]?.gaps;
  cluster.main.append('a', 'b', 'c');
  cluster.main.retainFrom(2, false);
  cluster.main.erase(3);
  await cluster.round();
  assert.deepEqual(gaps(), []);
  cluster.main.append('d', 'e', 'f', 'g');
  cluster.main.retainFrom(6, false);
  cluster.main.erase(6);
  await cluster.settle();
  assert.deepEqual([gaps(), await site.texts()], [[{ firstCounter: 4, lastCounter: 5 }], ['b', 'g']]);
});

for (const harm of ['deleted', 'corrupt']) {
  const damage = (site: Site, key = ''): string => {
    if (harm === 'deleted') site.store.objects.delete(key);
    else site.store.objects.get(key)?.fill(7, 10, 14);
    return key.replace(/(-\d{16}).*/, '$1');
  };

  test(`a ${harm} delta is named, and a running cluster uploads its records again`, async () => {
    const site = new Site();
    const cluster = site.start();
    for (const text of ['a', 'b', 'c']) {
      cluster.main.append(text);
      await cluster.round();
    }
    const name = damage(site, site.keys('delta')[1]);
    assert.ok((await chooseHistory(site.store)).damages[0]?.includes(name));
    assert.deepEqual(await site.texts(), ['a']);
    await cluster.settle();
    assert.deepEqual([await site.texts(), await (await chooseHistory(site.store)).verify()], [['a', 'b', 'c'], []]);
  });

  test(`a ${harm} data object is named, and the records before it stay readable`, async () => {
    const site = new Site();
    const cluster = site.start('original', { objectBytes: 1500 });
    cluster.main.append(...numbered(40));
    await cluster.settle();
    const name = damage(site, site.keys('upload')[1]);
    const damages = await (await chooseHistory(site.store)).verify();
    assert.ok(damages.length === 1 && damages[0]?.includes(name), damages.join());
    const texts: string[] = [];
    const read = async () => {
      for await (const records of (await site.stream()).runs[0]?.records() ?? [])
        texts.push(...records.flatMap(textsOf));
    };
    await assert.rejects(read(), { code: 'DATA_LOSS', message: damages[0] });
    assert.ok(texts.length > 5);
    assert.deepEqual(texts, numbered(texts.length));

    const index = cluster.main.erase(40);
    await cluster.round();
    await cluster.settle(2 * DAY_MS);
    const { problems, streams } = cluster.backup.status();
    assert.ok(problems[0]?.includes(name));
    for (const key of site.keys(name)) site.store.objects.delete(key);
    assert.deepEqual([streams[0]?.purgedThrough, await site.holding('event 40')], [index - 1, []]);
  });

  test(`if the newest manifest is ${harm}, the previous one restores everything`, async () => {
    const site = new Site();
    const cluster = site.start();
    cluster.main.append('a');
    await cluster.settle();
    damage(site, site.keys('manifest').at(-1));
    assert.deepEqual(await site.texts(), ['a']);
    cluster.backup = cluster.newBackup();
    await cluster.settle();
    assert.deepEqual([await site.texts(), await (await chooseHistory(site.store)).verify()], [['a'], []]);
  });
}

test('if all manifests are corrupt, no data is deleted', async () => {
  const site = new Site();
  const cluster = site.start();
  cluster.main.append('a');
  await cluster.settle();
  const data = site.keys('data');
  for (const key of site.keys('manifest')) site.store.objects.get(key)?.fill(0);
  cluster.backup = cluster.newBackup();
  await cluster.settle(DAY_MS);
  assert.deepEqual([site.keys('data'), cluster.backup.status().problems.length], [data, 2]);
});

test('an idle cluster fills an emptied bucket again', async () => {
  const site = new Site();
  const cluster = site.start();
  cluster.main.append('a');
  await cluster.settle();
  site.store.objects.clear();
  await cluster.round(10 * MINUTE_MS);
  assert.deepEqual([await site.texts(), await (await chooseHistory(site.store)).verify()], [['a'], []]);
});

test('a slow restore continues after its objects were merged and deleted', async () => {
  const site = new Site();
  const cluster = site.start('original', { objectBytes: 2000 });
  for (const text of numbered(6)) {
    cluster.main.append(text);
    await cluster.settle();
  }
  const { runs } = await site.stream();
  const before = await site.holding('event 6');
  for (const text of numbered(16)) {
    cluster.main.append(`later ${text.length}`);
    await cluster.round(11 * MINUTE_MS);
  }
  await cluster.settle();
  assert.ok(before.every((key) => !site.store.objects.has(key)));
  const texts: string[] = [];
  for await (const records of runs[0]?.records() ?? []) texts.push(...records.flatMap(textsOf));
  assert.deepEqual(texts, numbered(6));
});

test('a manifest that arrives long after its rival has been swept loses nothing', async () => {
  const site = new Site();
  const cluster = site.start();
  await cluster.settle();
  cluster.main.append('a');
  await cluster.round();
  const stalled = cluster.newBackup({ uniqueId: () => 'f'.repeat(16), utcMs: () => site.nowMs + HOUR_MS });
  await stalled.upload(cluster.source());
  site.store.before = async (operation, key) => {
    if (operation !== 'put' || !key.includes('manifest')) return;
    site.store.before = undefined;
    cluster.main.append('b');
    await cluster.round(11 * MINUTE_MS);
    cluster.main.append('c');
    await cluster.round(11 * MINUTE_MS);
  };
  await stalled.maintain();
  assert.deepEqual(await site.texts(), ['a', 'b', 'c']);
});
