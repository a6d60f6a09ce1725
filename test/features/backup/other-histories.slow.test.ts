import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { eraseInBackup, listBackupHistories, restoreFrom } from '../../../src/offline/index.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { textsOf } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { Unpacked } from '../../upgrade/fixtures.ts';
import { backupFindings, backupFixture, untilBackedUp } from './fixture.ts';

const ANN = { tags: ['customer:ann'] };
const address = (data: string, customer = 'ann') => ({ namespace: '/addresses', tags: [`customer:${customer}`], data });
const HELD = { code: 'OUTCOME_UNKNOWN', message: /still holds selected events.*--purge-now.*another --backup-url/ };

/** Backs up the addresses of Ann and Bob. `fork` restores them without `replace`, and uploads to the same URL. */
async function setUp(context: TestContext) {
  captureWarnings(context);
  const fixture = backupFixture(context);
  const { url, path, open } = fixture;
  fixture.setReachable(true);
  const original = await open();
  await original.client.append([address('ann'), address('bob', 'bob')]);
  await untilBackedUp(original.client);
  const [{ id: history }] = await listBackupHistories({ url });
  const restore = (name: string, options = {}) =>
    restoreFrom({ backupDirectory: url, dataDir: path(name), actor: FIRST_ACTOR, history, ...options });
  return {
    ...fixture,
    original,
    history,
    restore,
    async fork(flags = {}, beforeStart?: () => void) {
      await restore('fork');
      beforeStart?.();
      const { client } = await open(flags, { dataDir: path('fork') });
      await untilBackedUp(client);
      return client;
    },
    async textsOfOriginal(name: string) {
      await restore(name);
      await using copy = await open({}, { dataDir: path(name), backupUrl: 'none' });
      return await textsOf(copy.client.read());
    },
  };
}

test('an erasure is incomplete while the original of a fork has its events', async (context) => {
  const { original, fork, textsOfOriginal, url, history } = await setUp(context);
  await original.close();
  const client = await fork();
  await until('doctor reports the original', async () => (await backupFindings(client)).includes(history));

  await assert.rejects(client.erase(ANN), HELD);
  await assert.rejects(client.erase(ANN), HELD);
  assert.deepEqual([await textsOf(client.read()), await textsOfOriginal('before')], [['bob'], ['ann', 'bob']]);
  const [incomplete] = await Array.fromAsync(client.erasures());
  await assert.rejects(incomplete.purged(), { code: 'OUTCOME_UNKNOWN' });
  await client.produce(address('later', 'bob'));
  await untilBackedUp(client);
  assert.equal((await incomplete.backupProgress())?.state, 'pending');

  // No cluster is left that would purge the hidden events of that history.
  await eraseInBackup({ directory: url, history, filter: ANN });
  await assert.rejects(client.erase(ANN), HELD);
  await eraseInBackup({ directory: url, history, filter: ANN, purgeNow: true });
  await (await client.erase(ANN)).purged();
  assert.deepEqual(await textsOfOriginal('after'), ['bob']);
});

test('the events that the other history got after the restore count too', async (context) => {
  const { original, fork, url, history } = await setUp(context);
  const staging = await fork();
  await original.client.produce(address('later', 'eve'));
  await original.close();
  const eve = { tags: ['customer:eve'] };
  await (await staging.erase({ tags: ['customer:nobody'] })).purged();
  await assert.rejects(staging.erase(eve), HELD);
  await eraseInBackup({ directory: url, history, filter: eve, purgeNow: true });
  await (await staging.erase(eve)).purged();
});

test('an original cannot complete an erasure while its fork has the events', async (context) => {
  const { original, fork } = await setUp(context);
  await fork();
  await assert.rejects(original.client.erase(ANN), HELD);
});

test('an erasure that the other history has not purged is named by the ids of its events', async (context) => {
  const { original, fork, url, history } = await setUp(context);
  const [{ id }] = await Array.fromAsync(original.client.read(ANN));
  await original.client.erase(ANN);
  await original.close();
  const client = await fork();
  const nobody = { tags: ['customer:nobody'] };
  await assert.rejects(client.erase(nobody), { message: new RegExp(`has erased.*--purge-now --id ${id}"`) });
  await eraseInBackup({ directory: url, history, ids: [id], purgeNow: true });
  await (await client.erase(nobody)).purged();
});

test('events that had expired before the restore count too', async (context) => {
  const { original, fork } = await setUp(context);
  const { id } = await original.client.produce(address('new', 'bob'));
  await original.client.setStream({ maxEvents: 1 });
  await until('retention has run', async () => (await original.client.stream()).firstId === id);
  await original.close();
  await assert.rejects((await fork()).erase(ANN), HELD);
});

test('earlier erasures count, also after their purge, until the other history is deleted', async (context) => {
  const { original, fork, path, history } = await setUp(context);
  await original.close();
  const client = await fork({ 'backup-purge-delay': '0s' });
  await assert.rejects(client.erase(ANN), HELD);
  await client.produce(address('later', 'eve'));
  const isPurged = async (): Promise<boolean> => {
    const [erasure] = await Array.fromAsync(client.erasures());
    return ((await erasure.poll()).backup?.purgedThrough ?? 0) >= erasure.id;
  };
  await until("the fork's own history is purged", isPurged);
  await assert.rejects(client.erase({ tags: ['customer:eve'] }), { message: /events that this cluster has erased/ });

  rmSync(join(path('bucket'), history), { recursive: true });
  mkdirSync(join(path('bucket'), history, 'log'), { recursive: true });
  await (await client.erase(ANN)).purged();
});

test('a recurring schedule in another history counts until it is erased there', async (context) => {
  const { original, fork, url, history } = await setUp(context);
  await original.client.recurring('birthday').set({ cron: '0 0 1 1 *', event: address('greeting', 'eve') });
  await original.close();
  const client = await fork();
  const eve = { tags: ['customer:eve'] };
  await assert.rejects(client.erase(eve), HELD);
  await eraseInBackup({ directory: url, history, filter: eve, purgeNow: true });
  await (await client.erase(eve)).purged();
});

test('a history that cannot be searched keeps an erasure incomplete', async (context) => {
  const { original, fork, path, history } = await setUp(context);
  await original.close();
  const client = await fork();
  const log = join(path('bucket'), history, 'log');
  for (const name of readdirSync(log)) if (!name.startsWith('history')) writeFileSync(join(log, name), 'corrupt');
  await assert.rejects(client.erase(ANN), { code: 'OUTCOME_UNKNOWN', message: /cannot be searched/ });
});

test('doctor names a history with another key, which keeps an erasure incomplete', async (context) => {
  const { original, fork, path } = await setUp(context);
  const unpacked = new Unpacked(context, 'd3fca2f/bucket-encrypted');
  const [history] = readdirSync(join(unpacked.folder, 'bucket'));
  await original.close();
  const client = await fork({}, () => {
    for (const name of readdirSync(path('bucket'))) rmSync(join(path('bucket'), name), { recursive: true });
    cpSync(join(unpacked.folder, 'bucket', history), join(path('bucket'), history), { recursive: true });
  });
  await until('doctor reports that history', async () => (await backupFindings(client)).includes(history));
  await assert.rejects(client.erase(ANN), { code: 'OUTCOME_UNKNOWN', message: /cannot be searched/ });
});
