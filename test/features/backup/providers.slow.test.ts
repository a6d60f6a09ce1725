import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { eraseInBackup, restoreFrom } from '../../../src/offline/index.ts';
import { textsOf, write } from '../../offline/restore-fixture.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { serveObjects } from '../../support/served-objects.ts';
import { until } from '../../support/until.ts';
import { backupFindings, backupFixture, untilBackedUp } from './fixture.ts';

test('a node and an offline erasure warn of a bucket that keeps deleted versions', async (context) => {
  const fixture = backupFixture(context);
  const bucket = await serveObjects(context, new MemoryObjects());
  bucket.headers = { 'x-amz-delete-marker': 'true' };
  const { mock } = context.mock.method(process, 'emitWarning', () => undefined);
  const store = await fixture.open({ 'backup-purge-delay': '0s' }, { backupUrl: bucket.url });
  await write(store.client, 'a', 'b');
  await untilBackedUp(store.client);
  await store.client.erase({ tags: ['text:a'] });
  await until('doctor warns', async () =>
    /^warning: .*keeps deleted objects/m.test(await backupFindings(store.client)),
  );
  await store.close();
  mock.resetCalls();
  await eraseInBackup({ directory: bucket.url, filter: { tags: ['text:b'] }, purgeNow: true });
  assert.match(mock.calls.map((call) => call.arguments[0]).join(), /keeps deleted objects/);
});

test('a node serves a stream whose first checkpoint was lost from the bucket', async (context) => {
  const fixture = backupFixture(context);
  const { url, store: bucket } = await serveObjects(context, new MemoryObjects());
  const store = await fixture.open({}, { backupUrl: url });
  await write(store.client, 'a', 'b');
  // This size keeps the events out of the shared object.
  await store.client.produce({ namespace: '/a', data: randomBytes(300_000) });
  await untilBackedUp(store.client);
  await store.close();
  await eraseInBackup({ directory: url, filter: { tags: ['text:a'] }, purgeNow: true });
  for (const key of bucket.objects.keys()) if (key.includes('shared')) bucket.objects.delete(key);
  const dataDir = fixture.path('restored');
  const { warnings } = await restoreFrom({ backupDirectory: url, dataDir, actor: FIRST_ACTOR });
  assert.match(warnings.join(), /its data was rebuilt/);
  const restored = await fixture.open({}, { dataDir });
  await write(restored.client, 'c');
  assert.deepEqual((await textsOf(restored.client)).toSpliced(1, 1), ['b', 'c']);
});
