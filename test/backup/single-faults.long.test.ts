/** On one small history, makes each request fail or answer wrongly in turn, and damages each object in turn. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { chooseHistory } from '../../src/backup/index.ts';
import { FlotillaError } from '../../src/base/index.ts';
import { previewRestore, verifyBackupHistory } from '../../src/offline/index.ts';
import { serveObjects } from '../support/served-objects.ts';
import { DAY_MS, MINUTE_MS, Site } from './fixture.ts';

const LARGE = 'large '.padEnd(1500, '.');
const EVENTS = { default: ['a', LARGE, 'b', 'c', 'd'], orders: ['order 1', 'order 2', 'order 3'], jobs: ['job'] };

/** Leaves every kind of object, a deleted stream, a purged erasure and a pending one. */
async function writeHistory(site: Site, store = site.store) {
  const cluster = site.start('original', { store, objectBytes: 6000 });
  const { main } = cluster;
  const round = (afterMs?: number) =>
    cluster.round(afterMs).catch((error) => {
      assert.equal(error.code, 'BACKUP_UNAVAILABLE', error);
      return cluster.round(0);
    });
  cluster.users = [{ name: 'ann' }];
  const orders = cluster.create('orders');
  for (const [at, text] of ['a', LARGE, 'purged secret'].entries()) {
    main.append(text);
    orders.append(EVENTS.orders[at]);
    await round();
  }
  const index = main.erase(3);
  cluster.streams.delete('orders');
  for (const afterMs of [11 * MINUTE_MS, 2 * DAY_MS, 11 * MINUTE_MS]) await round(afterMs);
  if (cluster.backup.status().streams[0].purgedThrough >= index) assert.deepEqual(await site.holding('secret'), []);
  main.append('b', 'pending secret');
  cluster.create('jobs').append('job');
  await round();
  await round(11 * MINUTE_MS);
  for (const change of [() => main.append('c'), () => main.erase(5), () => main.append('d')]) {
    change();
    await round();
  }
  return cluster;
}

async function eventsIn(site: Site) {
  const events = {};
  for (const name of Object.keys(EVENTS)) events[name] = await site.texts(undefined, name);
  return events;
}

function flipped(bytes: Buffer): Buffer {
  return Buffer.from(bytes.map((byte, at) => (at === bytes.length - 1 ? byte ^ 1 : byte)));
}

type Fault = (send: () => Promise<unknown>) => Promise<unknown>;

function faultsOf(reply: unknown): Record<string, Fault> {
  const fail = () => Promise.reject(new FlotillaError('BACKUP_UNAVAILABLE', 'injected'));
  if (Buffer.isBuffer(reply)) return { fail, missing: async () => undefined, corrupt: (send) => send().then(flipped) };
  if (!Array.isArray(reply)) return { fail, unanswered: (send) => send().then(fail) };
  const omissions = reply.map((_, at) => [`without entry ${at}`, async (send) => (await send()).toSpliced(at, 1)]);
  return { fail, empty: async () => [], ...Object.fromEntries(omissions) };
}

/** Runs `body` without a fault, and then once for each fault of each request that it made through `wrap`. */
async function withEachFault(context: TestContext, body: (wrap) => Promise<void>): Promise<void> {
  const run = (intercept) => {
    let count = 0;
    return body((store) => {
      const methods = ['put', 'get', 'list', 'folders', 'delete'].map((method) => [
        method,
        (key, bytes) => intercept(count++, () => store[method](key, bytes), `${method} ${key}`),
      ]);
      return { url: store.url, ...Object.fromEntries(methods) };
    });
  };
  const cases = [];
  await run(async (position, send, request) => {
    const reply = await send();
    for (const [name, fault] of Object.entries(faultsOf(reply)))
      cases.push({ position, fault, title: `${request}: ${name}` });
    return reply;
  });
  for (const { position, fault, title } of cases)
    await run((at, send) => (at === position ? fault(send) : send())).catch((cause) => {
      throw new Error(`request ${position}, ${title}`, { cause });
    });
  context.diagnostic(`${cases.length} faults`);
}

/** Summarizes a restore of the whole cluster or of one stream. */
async function restored(backupDirectory: string, options = {}) {
  const { streams, cluster, warnings } = await previewRestore({ backupDirectory, ...options });
  const ends = Object.fromEntries(streams.map(({ backup, lastCounter }) => [backup.stream, lastCounter]));
  const erased = streams.reduce((sum, { erasedEvents }) => sum + erasedEvents, 0);
  return { contents: { ends, erased, users: cluster?.accounts?.users }, warnings };
}

const WHOLE = { ends: { default: 7, jobs: 1 }, erased: 1, users: 1 };

test('no single fault of a request makes a cluster lose, keep or report anything', (context) =>
  withEachFault(context, async (wrap) => {
    const site = new Site();
    const cluster = await writeHistory(site, wrap(site.store));
    assert.deepEqual(await eventsIn(site), EVENTS);
    const reports = [...(await (await chooseHistory(site.store)).verify()), ...cluster.backup.status().problems];
    assert.deepEqual([reports, await site.holding('purged secret')], [[], []]);
  }));

test('no single fault of a request changes the result of a restore', async (context) => {
  const site = new Site();
  await writeHistory(site);
  const bucket = await serveObjects(context, site.store);
  await withEachFault(context, async (wrap) => {
    bucket.store = wrap(site.store);
    assert.deepEqual(await restored(bucket.url), { contents: WHOLE, warnings: [] });
  });
});

for (const harm of ['missing', 'corrupt'])
  test(`if any one object is ${harm}, a restore returns the rest and names it`, async (context) => {
    const site = new Site();
    await writeHistory(site);
    const { url } = await serveObjects(context, site.store);
    const { objects } = site.store;
    const losses = [];
    for (const key of [...objects.keys()]) {
      const bytes = objects.get(key);
      if (harm === 'missing') objects.delete(key);
      else objects.set(key, flipped(bytes));
      const { contents, warnings } = await restored(url, { intactOnly: true });
      const strict = await restored(url).catch((error) => error);
      const [, kind, number] = /(\w+)-(\d{16})/.exec(key);
      const names = (text) => text.includes(kind === 'history' ? 'history-' : `${kind}-${number}`);
      if (strict instanceof Error) {
        assert.ok(strict.code === 'DATA_LOSS' && names(strict.message) && warnings.some(names), strict);
        assert.ok((await verifyBackupHistory({ url })).damages.some(names), key);
      } else assert.deepEqual(strict.contents, contents);
      if (strict instanceof Error || JSON.stringify(contents) !== JSON.stringify(WHOLE))
        losses.push(
          `${kind} ${Number(number)}: ${strict.code ?? 'undetected'} ${JSON.stringify(contents).replaceAll('"', '')}`,
        );
      objects.set(key, bytes);
    }
    // Each object ends `default` just before its own records. Nothing in a bucket reveals a missing last delta.
    const loss = (object, end, erased, code = 'DATA_LOSS') =>
      `${object}: ${code} {ends:{default:${end},jobs:1},erased:${erased},users:1}`;
    assert.deepEqual(losses, [
      loss('history 0', 7, 1),
      loss('upload 2', 1, 0),
      loss('single 1', 0, 0),
      loss('single 2', 2, 0),
      loss('delta 6', 5, 1),
      loss('delta 7', 6, 0),
      loss('delta 8', 6, 1, harm === 'missing' ? 'undetected' : 'DATA_LOSS'),
    ]);
  });

for (const harm of ['missing', 'corrupt'])
  test(`if any one object is ${harm}, a running cluster repairs it or verification reports it`, async () => {
    for (let at = 0, count = 1; at < count; at++) {
      const site = new Site();
      const cluster = await writeHistory(site);
      const { objects } = site.store;
      const [key, bytes] = [...objects][at];
      count = objects.size;
      if (harm === 'missing') objects.delete(key);
      else objects.set(key, flipped(bytes));
      await cluster.settle();
      await cluster.settle();
      const damages = await (await chooseHistory(site.store)).verify();
      for (const damage of damages) assert.ok(damage.includes(key) && key.includes('/data/'), damage);
      if (damages.length > 0) objects.set(key, bytes);
      assert.deepEqual(await eventsIn(site), EVENTS, key);
    }
  });

test('if any object is unreadable for a whole round, nothing is lost or reported afterwards', async () => {
  for (let at = 0, reads = 1; at < reads; at++) {
    const site = new Site();
    let hidden: { key: string; atMs: number } | undefined;
    reads = 0;
    const get = async (key: string) => {
      if (reads++ === at) hidden = { key, atMs: site.nowMs };
      return hidden?.key === key && hidden.atMs === site.nowMs ? undefined : await site.store.get(key);
    };
    const cluster = await writeHistory(site, Object.assign(Object.create(site.store), { get }));
    await cluster.settle();
    await cluster.round();
    const reports = [...(await (await chooseHistory(site.store)).verify()), ...cluster.backup.status().problems];
    assert.deepEqual([await eventsIn(site), reports, await site.holding('purged secret')], [EVENTS, [], []]);
  }
});
