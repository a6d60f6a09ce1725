import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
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
    assert.match(readFileSync(join(backupDirectory, 'manifest'), 'utf8'), /"format":9\b/);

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

/** Released nodes, each with a backup that it began, the stream to restore, and the warnings of that restore. */
const CONTINUED = [
  { name: 'd3fca2f/standalone', backup: 'backup' },
  { name: 'd3fca2f/streams', backup: 'backup-all' },
  { name: 'd3fca2f/tagged', backup: 'backup-tagged' },
  { name: 'd3fca2f/erased', backup: 'backup-erasures' },
  { name: 'd3fca2f/erased', backup: 'backup-purged' },
  { name: 'd3fca2f/imported', backup: 'backup-imported' },
  { name: 'd3fca2f/restored', backup: 'backup-restored' },
  { name: 'd3fca2f/uploading', backup: 'bucket' },
  { name: '68dee4a/erased', backup: 'backup-purged' },
  {
    name: '68dee4a/jobs',
    backup: 'backup-jobs',
    expectedWarnings: ['stream default has a gap: retention deleted events 1 to 203 before their backup'],
  },
  { name: '68dee4a/uploading', backup: 'bucket' },
  { name: '38104ce/queues', backup: 'backup-queues', sourceStream: 'jobs-sealed' },
  { name: '38104ce/marked', backup: 'bucket' },
  { name: '9e7ec38/tasks', backup: 'backup-tasks', sourceStream: 'jobs' },
  { name: '9e7ec38/revised', backup: 'backup-revised', sourceStream: 'stays-sealed' },
  { name: '9e7ec38/revised', backup: 'bucket', sourceStream: 'restored' },
];

for (const { name, backup, sourceStream = 'default', expectedWarnings = [] } of CONTINUED)
  test(`the fixture ${name} continues its ${backup}, which then restores whole`, async (context) => {
    const fixture = new Unpacked(context, name);
    const { confirms, access, bucket } = expectedOf(name);
    if (confirms !== undefined) rmSync(join(fixture.folder, confirms));
    const url = backup === 'bucket' ? fixture.bucketUrl : undefined;
    const backupDirectory = url ?? join(new Unpacked(context, `${dirname(name)}/${backup}`).folder, 'backup');
    const uploads = url ? ['--backup-url', url, '--backup-interval', '200ms'] : [];
    if (bucket && !url) uploads.push('--backup-url', 'none');
    const key = access ? ['--cluster-key', join(fixture.folder, 'cluster.key')] : [];
    const node = fixture.addNode(await freePort(), ['--no-webhooks', ...uploads, ...key], EmbeddedNode);
    await fixture.start();
    const connect = (stream: string) => fixture.client({ ...(access && fixture.admin()), stream });
    const client = connect(sourceStream);
    const { id: endAt } = await client.produce(EVENT);
    const all = existsSync(join(backupDirectory, '@streams')) ? ['--all'] : [];
    if (url) await untilUploaded(client, { url });
    else {
      const { code, stderr } = await callCli(['backup', backupDirectory, ...all, '-H', node.address, ...key]);
      assert.deepEqual([code, stderr], [0, '']);
    }
    const { warnings } = await restoreInto({ client, backupDirectory, sourceStream, stream: 'copy' });
    const eventsOf = async (stream: string) =>
      (await Array.fromAsync(connect(stream).read({ endAt }))).map((event) => event.toJSON());
    assert.deepEqual([await eventsOf('copy'), warnings], [await eventsOf(sourceStream), expectedWarnings]);
    const findings = (await client.diagnose()).filter(({ check, stream }) => check === 'backup' && stream !== 'copy');
    // The backups of the other streams are as old as the fixture, which doctor rightly reports after a day.
    const isLeftOut = ({ stream, evidence }: (typeof findings)[number]): boolean =>
      !url && all.length === 0 && stream !== sourceStream && evidence.startsWith('a total loss would cost');
    assert.deepEqual(
      findings.filter((finding) => !isLeftOut(finding)),
      [],
    );
  });
