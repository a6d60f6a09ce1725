import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../src/client/index.js';
import { backUp, restoreFrom, restoreInto } from '../../src/offline/index.js';
import { untilUploaded } from '../offline/restore-fixture.js';
import { EmbeddedNode } from '../support/processes/embedded-node.js';
import { freePort } from '../support/processes/free-ports.js';
import { callCli } from '../support/processes/in-process-cli.js';
import { assertStream, expectedOf } from './expected.js';
import { toArray, Unpacked } from './fixtures.js';

const EVENT = { namespace: '/after/upgrade' };

async function contentsOf(client: FlotillaClient): Promise<object> {
  const producers = await Promise.all(['importer', 'newcomer'].map((name) => client.openProducer(name)));
  return {
    events: (await toArray(client.read())).map((event) => event.toJSON()),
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
    assert.match(readFileSync(join(backupDirectory, 'manifest'), 'utf8'), /^\{"format":2,/);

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

/** The nodes of release 0.4.0, each with a backup that it began. */
const CONTINUED = [
  ['standalone', 'backup'],
  ['streams', 'backup-all'],
  ['tagged', 'backup-tagged'],
  ['erased', 'backup-erasures'],
  ['erased', 'backup-purged'],
  ['imported', 'backup-imported'],
  ['restored', 'backup-restored'],
  ['uploading', 'bucket'],
];

for (const [name, backup] of CONTINUED)
  test(`the fixture d3fca2f/${name} continues its ${backup}, which then restores whole`, async (context) => {
    const fixture = new Unpacked(context, `d3fca2f/${name}`);
    const url = backup === 'bucket' ? fixture.bucketUrl : undefined;
    const backupDirectory = url ?? join(new Unpacked(context, `d3fca2f/${backup}`).folder, 'backup');
    const uploads = url ? ['--backup-url', url, '--backup-interval', '200ms'] : [];
    const node = fixture.addNode(await freePort(), ['--no-webhooks', ...uploads], EmbeddedNode);
    await fixture.start();
    const client = fixture.client();
    const { id: endAt } = await client.produce(EVENT);
    if (url) await untilUploaded(client, { url });
    else {
      const all = backup === 'backup-all' ? ['--all'] : [];
      const { code, stderr } = await callCli(['backup', backupDirectory, ...all, '-H', node.address]);
      assert.deepEqual([code, stderr], [0, '']);
    }
    const { warnings } = await restoreInto({ client, backupDirectory, sourceStream: 'default', stream: 'copy' });
    const eventsOf = async (stream: string) =>
      (await toArray(fixture.client({ stream }).read({ endAt }))).map((event) => event.toJSON());
    assert.deepEqual([await eventsOf('copy'), warnings], [await eventsOf('default'), []]);
    const findings = (await client.diagnose()).filter(({ check, stream }) => check === 'backup' && stream !== 'copy');
    assert.deepEqual(findings, []);
  });
