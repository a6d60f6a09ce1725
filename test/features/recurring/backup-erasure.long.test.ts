import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { BackupFolder } from '../../../src/backup/directory/backup-folder.ts';
import {
  backUp,
  eraseInBackup,
  previewRestore,
  restoreFrom,
  restoreInto,
  verifyBackup,
  verifyNode,
} from '../../../src/offline/index.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { newMarker } from '../../support/stored-markers.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { backupFixture, untilBackedUp } from '../backup/fixture.ts';
import { assertGone } from '../erasure/fixture.ts';

const DAY = 86_400_000;
const event = { namespace: '/reports/due' };

for (const isExpired of [false, true])
  test(`an erasure in a backup finds a schedule in a ${isExpired ? 'checkpoint' : 'record'}`, async (context) => {
    const fixture = backupFixture(context);
    const flags = { 'segment-bytes': '1MiB' };
    const first = await fixture.open({}, { backupUrl: undefined, flags });
    const marker = newMarker();
    await first.client.recurring('ann').set({ everyMs: DAY, event: { namespace: '/ann', data: marker } });
    await first.client.recurring('job').set({ everyMs: DAY, event });
    if (isExpired) {
      await first.client.setStream({ maxEvents: 1 });
      for (let count = 0; count < 6; count++) await first.client.produce({ ...event, data: randomBytes(600_000) });
      await until('retention has run', async () => (await first.client.stream()).events === 1);
    }
    await first.close();
    const store = await fixture.open(flags);
    const { client } = store;
    const folder = fixture.path('backup');
    await backUp({ client, stream: 'default', directory: folder });
    await untilBackedUp(client);
    const checkpoint = await (await BackupFolder.open(folder)).checkpoint();
    assert.equal(Buffer.from(checkpoint.state).includes(marker), isExpired);

    const filter = { globs: ['/ann'] };
    for (const [stream, directory] of Object.entries({ folder, bucket: fixture.url })) {
      for (const dryRun of [true, false])
        assert.deepEqual(await eraseInBackup({ directory, filter, dryRun }), { events: 0, copies: 1 });
      const { nextSteps } = await restoreInto({ client, backupDirectory: directory, sourceStream: 'default', stream });
      const schedules = await store.connect({ stream }).recurringSchedules();
      assert.deepEqual(
        schedules.map(({ pausedReason }) => pausedReason),
        ['erased', 'restored'],
      );
      assert.deepEqual(nextSteps.join().match(/(?<=recurring resume )\w+/g), ['job']);
    }
    await assertGone(folder, [marker]);
    assert.deepEqual((await verifyBackup(folder)).damages, []);
    await store.close();
    assert.deepEqual((await verifyNode({ dataDir: fixture.path('data'), actor: FIRST_ACTOR })).damages, []);
    await eraseInBackup({ directory: fixture.url, filter, purgeNow: true });
    assert.deepEqual(await eraseInBackup({ directory: fixture.url, filter, dryRun: true }), { events: 0, copies: 0 });
  });

test("a successor's erasure removes a schedule's event from the history that it replaces", async (context) => {
  captureWarnings(context);
  const fixture = backupFixture(context);
  const { url } = fixture;
  const first = await fixture.open();
  await first.client.recurring('ann').set({ everyMs: DAY, event: { namespace: '/ann', data: newMarker() } });
  await first.client.recurring('job').set({ everyMs: DAY, event });
  await first.close();
  const dataDir = fixture.path('successor');
  const { history } = await restoreFrom({ backupDirectory: url, dataDir, actor: FIRST_ACTOR, replace: true });
  const withEvents = async () => (await previewRestore({ backupDirectory: url, history })).streams[0]?.pausedSchedules;
  const second = await fixture.open({}, { dataDir });
  await untilBackedUp(second.client);
  await second.client.erase({ glob: '/ann' });
  await second.close();
  assert.deepEqual(await withEvents(), ['job']);

  const { client } = await fixture.open({ 'backup-purge-delay': '200ms' }, { dataDir });
  const [erasure] = await Array.fromAsync(client.erasures());
  await until('the backup is purged', async () => (await erasure?.backupProgress())?.state === 'purged');
  const left = await eraseInBackup({ directory: url, filter: { globs: ['/ann'] }, dryRun: true });
  assert.deepEqual([left, await withEvents()], [{ events: 0, copies: 0 }, ['job']]);
});
