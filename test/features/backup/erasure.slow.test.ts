import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HistoryReader } from '../../../src/backup/bucket/history-reader.ts';
import { Uploader } from '../../../src/node/backup/uploader.ts';
import { listBackupHistories, restoreFrom } from '../../../src/offline/index.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { backupFixture, untilBackedUp } from './fixture.ts';

const ANN = { tags: ['customer:ann'] };
const address = (data: string, customer = 'ann') => ({ namespace: '/addresses', tags: [`customer:${customer}`], data });

/** Ann's and Bob's old addresses are only in the backup, and her new one is in the stream too. */
async function setUp(context) {
  const warnings = captureWarnings(context);
  const fixture = backupFixture(context);
  fixture.setReachable(true);
  const store = await fixture.open();
  const { client } = store;
  await client.append([address('old'), address('other', 'bob')]);
  const { id } = await client.produce(address('new'));
  await untilBackedUp(client);
  await client.setStream({ maxEvents: 1 });
  await until('retention has run', async () => (await client.stream()).firstId === id);
  let restores = 0;
  const restored = async (options = {}) => {
    const dataDir = fixture.path(`restored-${++restores}`);
    await restoreFrom({ backupDirectory: fixture.url, dataDir, actor: FIRST_ACTOR, retention: false, ...options });
    await using copy = await fixture.open({}, { dataDir, backupUrl: 'none' });
    return await Array.fromAsync(copy.client.read(), (event) => event.text());
  };
  return { ...fixture, store, client, warnings, restored };
}

test('an erasure covers the events that only the backup holds, and can be undone as one', async (context) => {
  const { client, restored, warnings, holds } = await setUp(context);
  const point = { kind: 'time', utcMs: Date.now() };
  assert.equal((await client.erase(ANN, { dryRun: true })).events, 2);
  await assert.rejects(client.erase(ANN, { maxEvents: 1 }), { code: 'CONDITION_FAILED' });
  assert.deepEqual(await restored(), ['old', 'other', 'new']);

  const erasure = await client.erase({ tags: ['customer:ann'], exclude: '/unique-term' }, { maxEvents: 2 });
  await erasure.purged();
  assert.deepEqual([erasure.events, await restored(), await restored({ point })], [2, ['other'], ['other']]);
  assert.deepEqual(await restored({ skipErasure: String(erasure.id) }), ['old', 'other', 'new']);
  assert.equal((await client.erase(ANN)).events, 0);
  assert.deepEqual([warnings, await holds('unique-term')], [[], false]);
});

test('during an outage, an erasure covers the stream and is incomplete', async (context) => {
  const { client, restored, setReachable } = await setUp(context);
  setReachable(false);
  await assert.rejects(client.erase(ANN, { maxEvents: 2 }), {
    code: 'OUTCOME_UNKNOWN',
    message: /is incomplete.*bucket.*repeat the erasure/,
  });
  assert.deepEqual(await Array.fromAsync(client.read()), []);
  const [interrupted] = await Array.fromAsync(client.erasures());
  assert.equal(interrupted.complete, false);
  setReachable(true);
  await assert.rejects(interrupted.purged(), { code: 'OUTCOME_UNKNOWN', message: /repeat it/ });
  assert.equal((await client.erase(ANN)).events, 1);
  assert.deepEqual(await restored(), ['other']);
});

test('an erasure covers replaced histories and deleted streams of its name', async (context) => {
  const { store, client, restored, open, path, url } = await setUp(context);
  await client.createStream('orders');
  const point = { kind: 'time', utcMs: Date.now() };
  await until('the restore point has passed', () => Date.now() > point.utcMs + 5);
  await client.produce(address('later'));
  await client.forStream('orders').append([address('deleted'), address('kept', 'bob')]);
  await client.deleteStream('orders');
  await store.close();
  const [{ id: history }] = await listBackupHistories({ url });
  await restoreFrom({ backupDirectory: url, dataDir: path('successor'), actor: FIRST_ACTOR, point, replace: true });
  const successor = (await open({ 'backup-interval': '1h' }, { dataDir: path('successor') })).client;
  await (await successor.erase(ANN)).purged();
  await (await successor.forStream('orders').erase(ANN)).purged();
  assert.deepEqual([await restored(), await restored({ history })], [['other'], ['other']]);
  assert.deepEqual(await restored({ history, sourceStream: 'orders' }), ['kept']);
});

test('an erasure downloads nothing of a stream that has all its events', async (context) => {
  const { client } = await setUp(context);
  await client.createStream('permanent');
  await client.forStream('permanent').produce(address('permanent'));
  const { mock } = context.mock.method(HistoryReader.prototype, 'records');
  await client.forStream('permanent').erase(ANN);
  assert.equal(mock.callCount(), 0);
  await client.erase(ANN);
  assert.equal(mock.callCount(), 1);
});

test('an erasure spares the events that arrive before the backup is searched', async (context) => {
  const { client, restored } = await setUp(context);
  await client.setStream({ maxEvents: 100 });
  const { eraseExpired } = Uploader.prototype;
  context.mock.method(Uploader.prototype, 'eraseExpired', async function (request) {
    await client.produce(address('later'));
    return await eraseExpired.call(this, request);
  });
  await client.erase(ANN);
  assert.deepEqual(await restored(), ['other', 'later']);
});

test('a backup that was turned off does not hold up an erasure', async (context) => {
  const { store, open } = await setUp(context);
  await store.close();
  const erasure = await (await open({}, { backupUrl: 'none' })).client.erase(ANN);
  await erasure.purged();
  assert.equal(erasure.events, 1);
});
