import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { backUp, restoreInto } from '../../../src/offline/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, type CommandResult, commandOf } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { Unpacked } from '../../upgrade/fixtures.ts';
import { releaseBuild, releasedClient } from './release-build.ts';

const EVENT = { namespace: '/a' };
const ADVICE = /no longer serves clients of Flotilla 0\.[28]\.0; upgrade .* to 0\.9\.0 or later/;

/** The first and the last of the releases that state their version and are refused. */
const REFUSED = { '0.2.0': '9d5ed7a', '0.8.0': '38104ce' };
/** The releases that do not state their version. */
const UNRECOGNIZED = { '0.1.0a': 'a8c31cb', '0.1.0b': 'ad8c9e0' };

const CALLS: Record<string, (client: FlotillaClient, id: string) => Promise<unknown>> = {
  append: (client) => client.append([EVENT]),
  publish: (client) => client.publish([EVENT]),
  openProducer: (client) => client.openProducer('importer'),
  get: (client, id) => client.get(id),
  read: (client) => Array.fromAsync(client.read()),
  tail: (client) => Array.fromAsync(client.read({ tail: true })),
  aggregate: (client) => client.aggregate('/a', 0, (count) => count + 1).change(() => [EVENT]),
  consume: (client) => client.group('workers').run(() => undefined),
  project: (client) => client.projection('view').run(() => undefined),
  createStream: (client) => client.createStream('other'),
};

async function runCommand(port: number, commit: string, ...args: string[]): Promise<CommandResult> {
  const program = join(await releaseBuild(commit), 'dist/bin/main.js');
  const command = new CommandProcess(process.execPath, [program, ...args, '-p', String(port)], {});
  command.endInput();
  return await command.result();
}

for (const [release, commit] of Object.entries(REFUSED))
  test(
    `the client and the commands of ${release} report UPGRADE_NEEDED and change nothing`,
    withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
      const client = cluster.client();
      const { firstId } = await client.append([EVENT]);
      await client.group('workers').create();
      const Client = await releasedClient(commit);
      for (const [name, call] of Object.entries(CALLS))
        await context.test(name, { timeout: 20_000 }, async () => {
          await using old = new Client({ hosts: cluster.node(1).address });
          await assert.rejects(call(old, firstId), { code: 'UPGRADE_NEEDED', message: ADVICE });
        });

      const directory = join(cluster.dataDir, '..', 'backup');
      for (const args of [
        ['produce', '-n', '/a', '-d', 'text'],
        ['consume', '-t'],
        ['backup', directory],
        ['backup', '--all', `${directory}-all`],
        ['cluster', 'status'],
      ])
        await context.test(`flotilla ${args[0]}`, async () => {
          const { code, stderr } = await runCommand(cluster.node(1).port, commit, ...args);
          assert.match(stderr, ADVICE);
          assert.notEqual(code, 0);
        });
      assert.equal(existsSync(join(directory, 'manifest')), false);
      assert.equal(existsSync(join(`${directory}-all`, '@streams')), false);
      assert.equal((await Array.fromAsync(client.read())).length, 1);
      assert.deepEqual([(await client.streams()).length, await client.projections()], [1, []]);
      assert.equal((await client.group('workers').info()).lag, 1);
    }),
  );

test(
  'the restore command of 0.8.0 refuses a current backup',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    await client.append([EVENT]);
    const directory = join(cluster.dataDir, '..', 'backup');
    await backUp({ client, stream: 'default', directory });
    const program = commandOf(await releaseBuild(REFUSED['0.8.0']));
    const command = new CommandProcess(process.execPath, [program, 'restore', directory, '--verify-only']);
    const { code, stderr } = await command.result();
    assert.match(stderr, /has format 9/);
    assert.notEqual(code, 0);
  }),
);

for (const [release, commit] of Object.entries(UNRECOGNIZED))
  test(
    `the backup command of ${release} can neither begin a backup nor continue a current one`,
    withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
      const client = cluster.client();
      await client.append([{ ...EVENT, tags: ['a'] }]);
      const directory = join(cluster.dataDir, '..', 'backup');
      const first = await runCommand(cluster.node(1).port, commit, 'backup', directory);
      assert.match(first.stderr, /format 7/);
      assert.equal(existsSync(join(directory, 'manifest')), false);

      await backUp({ client, stream: 'default', directory });
      const next = await runCommand(cluster.node(1).port, commit, 'backup', directory);
      assert.match(next.stderr, /format 9/);
      assert.equal((await restoreInto({ client, backupDirectory: directory, stream: 'copy' })).lastCounter, 1);
    }),
  );

test('the backup command of 0.1.0a continues its own backup with exact copies of newer records', async (context) => {
  const fixture = new Unpacked(context, 'a8c31cb/standalone');
  const backupDirectory = join(new Unpacked(context, 'a8c31cb/backup').folder, 'backup');
  const { port } = fixture.addNode(await freePort());
  await fixture.start();
  const client = fixture.client();
  await client.append([{ ...EVENT, tags: ['a'] }], { idempotencyKey: 'key' });
  const { code, stderr } = await runCommand(port, 'a8c31cb', 'backup', backupDirectory);
  assert.equal(code, 0, stderr);
  await restoreInto({ client, backupDirectory, stream: 'copy' });
  const eventsOf = async (stream: string) =>
    (await Array.fromAsync(fixture.client({ stream }).read())).map((each) => each.toJSON());
  assert.deepEqual(await eventsOf('copy'), await eventsOf('default'));
});
