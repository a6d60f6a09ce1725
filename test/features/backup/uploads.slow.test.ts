import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { open } from '../../../src/node/index.ts';
import { generateBackupKey } from '../../../src/object-store/index.ts';
import { backUp } from '../../../src/offline/index.ts';
import { FIRST_ACTOR, ordinalOf } from '../../support/ids.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { backupFindings, backupFixture, untilBackedUp } from './fixture.ts';

const EVENT = { namespace: '/orders/1' };

test('a store uploads the rest when it closes, and before it deletes a stream', async (context) => {
  const warnings = captureWarnings(context);
  const fixture = backupFixture(context);
  for (const run of [1, 2]) {
    const store = await fixture.open({ 'backup-interval': '1h' });
    await store.client.createStream('gone');
    await store.connect({ stream: 'gone' }).produce(EVENT);
    await store.client.deleteStream('gone');
    await store.client.append([EVENT, EVENT]);
    await store.close();
    assert.deepEqual(await fixture.eventCounts(), { default: 2 * run, gone: run });
  }
  assert.deepEqual(warnings, []);
});

test('a wrong key is reported without waiting for an interval, and the store keeps serving', async (context) => {
  const warnings = captureWarnings(context);
  const fixture = backupFixture(context);
  await (await fixture.open({ 'backup-key': generateBackupKey() })).close();
  const store = await fixture.open({ 'backup-key': generateBackupKey(), 'backup-interval': '1h' });
  assert.match(await until('the store warns', () => warnings[0]), /another key/);
  await store.client.produce(EVENT);
  assert.match(await backupFindings(store.client), /^failure: .*another key/);
  assert.ok((await store.client.backupStatus()).lagMs > 0);
  await store.close();
  assert.match(warnings[1], /latest events may not be backed up/);
});

test('backup options that would protect nothing are refused', async (context) => {
  const fixture = backupFixture(context);
  writeFileSync(fixture.path('empty.key'), '');
  for (const backupUrl of ['', 'backups', 'gs://b'])
    await assert.rejects(fixture.open({}, { backupUrl }), /backupUrl: /);
  await assert.rejects(fixture.open({}, { backupUrl: undefined }), /nothing is backed up without a URL/);
  await assert.rejects(fixture.open({ 'backup-key': fixture.path('empty.key') }), /not a valid backup key/);
  const unset: object = { 'backup-key': undefined };
  await assert.rejects(fixture.open(unset), /flags\['backup-key'\]: is undefined/);
});

test('a store needs a URL or "none" if the option is undefined, or if it has had a backup', async (context) => {
  const fixture = backupFixture(context);
  const store = { dataDir: fixture.path('data'), actorId: FIRST_ACTOR };
  const refusal = { code: 'INVALID_ARGUMENT', message: /backupUrl: 'none'/ };
  await assert.rejects(open({ ...store, backupUrl: undefined }), refusal);
  assert.equal(existsSync(store.dataDir), false);
  await (await open(store)).close();
  await (await fixture.open()).close();
  await assert.rejects(open(store), refusal);
  await (await open({ ...store, backupUrl: 'none' })).close();
  await (await open(store)).close();
});

test('the status and the metrics follow a backup to a directory', async (context) => {
  const fixture = backupFixture(context);
  const httpPort = await freePort();
  const { client } = await fixture.open({}, { backupUrl: undefined, flags: {}, httpPort });
  const get = async (path: string) => (await fetch(`http://127.0.0.1:${httpPort}${path}`)).text();
  await client.append([{ ...EVENT, tags: ['a'] }, EVENT]);
  assert.deepEqual([(await client.backupStatus()).lagMs, await backupFindings(client)], [undefined, '']);
  await backUp({ client, stream: 'default', directory: fixture.path('copy') });
  await untilBackedUp(client);
  assert.match(await get('/metrics'), /^flotilla_backup_lag_seconds 0$/m);

  await client.produce(EVENT);
  const { time, lagMs, streams } = JSON.parse(await get('/v1/backup'));
  assert.deepEqual([lagMs > 0, ordinalOf(streams[0].lastCounter)], [true, 2]);
  const metrics = await get('/metrics');
  assert.doesNotMatch(metrics, /^flotilla_backup_lag_seconds 0$/m);
  assert.ok(metrics.includes('flotilla_backup_last_event{stream="default"} 2\n'));
  assert.ok(metrics.includes(`flotilla_backup_last_timestamp_seconds ${Date.parse(time) / 1000}\n`));
});
