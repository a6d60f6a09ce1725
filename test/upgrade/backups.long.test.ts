import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../src/client/index.ts';
import { backUp, restoreFrom, restoreInto } from '../../src/offline/index.ts';
import { untilUploaded } from '../offline/restore-fixture.ts';
import { EmbeddedNode } from '../support/processes/embedded-node.ts';
import { freePort } from '../support/processes/free-ports.ts';
import { callCli } from '../support/processes/in-process-cli.ts';
import { assertStream, expectedOf } from './expected.ts';
import { Unpacked } from './fixtures.ts';

const EVENT = { namespace: '/after/upgrade' };

async function contentsOf(client: FlotillaClient): Promise<object> {
  const producers = await Promise.all(['importer', 'newcomer'].map((name) => client.openProducer(name)));
  return {
    events: (await Array.fromAsync(client.read())).map((event) => event.toJSON()),
    settings: (await client.stream()).settings,
    sequences: producers.map(({ lastSequence }) => lastSequence),
  };
}

async function appendToBoth(client: FlotillaClient): Promise<void> {
  for (const name of ['importer', 'newcomer']) await (await client.openProducer(name)).append([EVENT]);
}

for (const name of ['standalone', 'killed']) {
  test(`a backup of the migrated fixture ${name} restores online and offline`, async (context) => {
    const fixture = new Unpacked(context, `a8c31cb/${name}`);
    // The backup of `standalone` was started by the old release, so the test continues it in the same directory.
    const { folder } = name === 'standalone' ? new Unpacked(context, 'a8c31cb/backup') : fixture;
    const backupDirectory = join(folder, 'backup');
    const node = fixture.addNode(await freePort());
    await fixture.start();
    const client = fixture.client();
    await appendToBoth(client);
    const expected = await contentsOf(client);
    await backUp({ client, stream: 'default', directory: backupDirectory });
    assert.match(readFileSync(join(backupDirectory, 'manifest'), 'utf8'), /"format":7\b/);

    await restoreInto({ client, backupDirectory, stream: 'copy' });
    assert.deepEqual(await contentsOf(fixture.client({ stream: 'copy' })), expected);

    await node.kill();
    rmSync(fixture.dataDir, { recursive: true });
    await restoreFrom({ backupDirectory, dataDir: fixture.dataDir, actor: 1 });
    await fixture.start();
    assert.deepEqual(await contentsOf(fixture.client()), expected);
  });
}

test('a backup of a8c31cb restores into a running cluster, whole or up to an event', async (context) => {
  const fixture = new Unpacked(context, 'a8c31cb/backup');
  const node = fixture.addNode(await freePort());
  await fixture.start();
  const options = { client: fixture.client(), backupDirectory: join(fixture.folder, 'backup') };
  await restoreInto({ ...options, stream: 'whole' });
  const { lastCounter } = await restoreInto({ ...options, stream: 'part', point: { kind: 'event', counter: 1 } });
  const [whole, part] = [fixture.client({ stream: 'whole' }), fixture.client({ stream: 'part' })];
  await assertStream(whole, expectedOf('a8c31cb/backup').streams.default);
  await Promise.all([whole, part].map(appendToBoth));
  assert.equal((await part.stream()).events, lastCounter + 2);
  const expected = await Promise.all([whole, part].map(contentsOf));
  await node.kill();
  await fixture.start();
  assert.deepEqual(await Promise.all([whole, part].map(contentsOf)), expected);
});

/** Released nodes, each with a backup that it began, and the warnings of its restore. */
const CONTINUED = [
  ['d3fca2f', 'standalone', 'backup'],
  ['d3fca2f', 'streams', 'backup-all'],
  ['d3fca2f', 'tagged', 'backup-tagged'],
  ['d3fca2f', 'erased', 'backup-erasures'],
  ['d3fca2f', 'erased', 'backup-purged'],
  ['d3fca2f', 'imported', 'backup-imported'],
  ['d3fca2f', 'restored', 'backup-restored'],
  ['d3fca2f', 'uploading', 'bucket'],
  ['68dee4a', 'erased', 'backup-purged'],
  ['68dee4a', 'jobs', 'backup-jobs', 'stream default has a gap: retention deleted events 1 to 203 before their backup'],
  ['68dee4a', 'uploading', 'bucket'],
];

for (const [release, name, backup, ...expectedWarnings] of CONTINUED)
  test(`the fixture ${release}/${name} continues its ${backup}, which then restores whole`, async (context) => {
    const fixture = new Unpacked(context, `${release}/${name}`);
    const url = backup === 'bucket' ? fixture.bucketUrl : undefined;
    const backupDirectory = url ?? join(new Unpacked(context, `${release}/${backup}`).folder, 'backup');
    const uploads = url ? ['--backup-url', url, '--backup-interval', '200ms'] : [];
    const node = fixture.addNode(await freePort(), ['--no-webhooks', ...uploads], EmbeddedNode);
    await fixture.start();
    const client = fixture.client();
    const { id: endAt } = await client.produce(EVENT);
    const all = existsSync(join(backupDirectory, '@streams')) ? ['--all'] : [];
    if (url) await untilUploaded(client, { url });
    else {
      const { code, stderr } = await callCli(['backup', backupDirectory, ...all, '-H', node.address]);
      assert.deepEqual([code, stderr], [0, '']);
    }
    const { warnings } = await restoreInto({ client, backupDirectory, sourceStream: 'default', stream: 'copy' });
    const eventsOf = async (stream: string) =>
      (await Array.fromAsync(fixture.client({ stream }).read({ endAt }))).map((event) => event.toJSON());
    assert.deepEqual([await eventsOf('copy'), warnings], [await eventsOf('default'), expectedWarnings]);
    const findings = (await client.diagnose()).filter(({ check, stream }) => check === 'backup' && stream !== 'copy');
    // The backups of the other streams are as old as the fixture, which doctor rightly reports after a day.
    const isLeftOut = ({ stream, evidence }: (typeof findings)[number]): boolean =>
      !url && all.length === 0 && stream !== 'default' && evidence.startsWith('a total loss would cost');
    assert.deepEqual(
      findings.filter((finding) => !isLeftOut(finding)),
      [],
    );
  });
