/** Tests the client and CLI of the last release, built from git history, against a node from this checkout. */

import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { JsonKeys } from '../../../scripts/compat/json-keys.ts';
import { LOOPBACK_WEBHOOKS } from '../../../scripts/compat/node-surface.ts';
import { missingFrom, recordedList } from '../../../scripts/compat/records.ts';
import { isCompressed, parseEventId } from '../../../src/event/index.ts';
import { batchesFrom } from '../../support/clients/stored-batches.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, flotilla } from '../../support/processes/command-process.ts';
import { useStream } from './calls/streams.ts';
import { LAST_RELEASE, releaseBuild, releasedClient, releasedClientModule } from './release-build.ts';

const EVENT = { namespace: '/a', data: 'text' };

const counterOf = ({ id }: { id: string }): number => parseEventId(id, 'id').counter;

/** Runs the commands of a release that read a stream's events and state. */
async function assertCommandsWork(cluster: Cluster, stream: string): Promise<void> {
  const program = join(await releaseBuild(LAST_RELEASE), 'cli/flotilla.cjs');
  const target = ['-H', cluster.node(1).address, ...(stream === 'default' ? [] : ['--stream', stream])];
  const outputs: string[] = [];
  for (const line of ['export', 'stream show']) {
    const args = [program, ...line.split(' '), ...target];
    const { code, stdout, stderr } = await new CommandProcess(process.execPath, args, {
      cwd: dirname(cluster.dataDir),
    }).result();
    assert.equal(code, 0, `${line}: ${stderr}`);
    outputs.push(stdout);
  }
  for await (const { id } of cluster.client({ stream }).read())
    assert.ok(outputs[0]?.includes(id), `${id} is exported`);
}

test(
  'the client of the last release works with a current node',
  withReadyCluster({ nodes: 1, args: LOOPBACK_WEBHOOKS }, async (cluster) => {
    await using client = new (await releasedClient(LAST_RELEASE))({ hosts: cluster.node(1).address });
    await client.group('mail', { glob: '/mails/*' }).create();
    assert.deepEqual([...(await client.group('mail', { types: ['mail'], applySettings: true }).create()).glob], []);
    const ids = (await client.append([EVENT, EVENT])).ids();
    assert.deepEqual(
      (await Array.fromAsync(client.read())).map(({ id }) => id),
      ids,
    );
    assert.deepEqual(await Array.fromAsync(client.read({ until: 0 })), []);
    assert.equal((await Array.fromAsync(client.read({ since: 0 }))).length, 2);
    const [tailed, { id }] = await Promise.all([Array.fromAsync(client.tail({ limit: 3 })), client.produce(EVENT)]);
    assert.equal(tailed.at(-1)?.id, id);

    assert.equal((await client.stream()).settings.maxEvents, null);
    await client.setStream({ maxEvents: 900, maxBytes: 1e9, maxAgeMs: 1e8 });
    const changed = await client.setStream({ maxEvents: null });
    for (const { settings } of [changed, await client.stream(), await cluster.client().stream()])
      assert.deepEqual([settings.maxEvents, settings.maxBytes, settings.maxAgeMs], [null, 1e9, 1e8]);

    for (const name of ['importer', '']) {
      const producer = await client.openProducer(name);
      const [first, second] = await Promise.all([producer.append([EVENT]), producer.append([EVENT])]);
      assert.deepEqual([counterOf(second) - counterOf(first), producer.lastSequence], [1, 2]);
    }
    assert.equal((await client.openProducer('importer')).lastSequence, 2);

    // Covers both a whole batch and scattered events that the node must repack.
    const later = Array.from({ length: 200 }, (_, at) => ({
      namespace: `/later/${at % 50}`,
      data: `${at}`,
      delayMs: 20,
    }));
    await cluster.client().append(later);
    const large = { namespace: '/large', data: 'text '.repeat(5000) };
    for (const delayMs of [0, 20]) await cluster.client({ compression: true }).append([large, { ...large, delayMs }]);
    assert.equal((await batchesFrom(cluster.node(1))).filter(({ body }) => isCompressed(body)).length, 2);
    for (const options of [{}, { backwards: true }, { glob: '/later/7' }, { glob: '/later/1*' }, { last: 100 }]) {
      const expected = (await Array.fromAsync(cluster.client().read(options))).map((event) => event.toJSON());
      assert.deepEqual(
        (await Array.fromAsync(client.read(options))).map((event) => event.toJSON()),
        expected,
      );
    }
    const delivered: string[] = [];
    for await (const { event } of client.group('later', { glob: '/later/7' }).deliveries())
      if (delivered.push(event.text()) === 4) break;
    assert.deepEqual(delivered, ['7', '57', '107', '157']);
    await client.createStream('features');
    await using features = new (await releasedClient(LAST_RELEASE))({
      hosts: cluster.node(1).address,
      stream: 'features',
    });
    const api = `http://127.0.0.1:${cluster.node(1).port + 1000}/v1`;
    await useStream(features, `${api}/streams/features`, await releasedClientModule(LAST_RELEASE));
    await assertCommandsWork(cluster, 'features');
  }),
);

test(
  'the command line of the last release works with a current node, and its backup restores',
  withReadyCluster({ nodes: 1, args: LOOPBACK_WEBHOOKS }, async (cluster) => {
    const root = await releaseBuild(LAST_RELEASE);
    const keys = new JsonKeys(root, recordedList(LAST_RELEASE, 'cli'));
    await keys.online(cluster);
    const ran = new Set(keys.found.map((key) => key.split(':')[0]));
    const missing = missingFrom(keys.found, LAST_RELEASE, 'json').filter((key) => ran.has(key.split(':')[0]));
    assert.deepEqual(missing, []);

    const node = cluster.node(1);
    const cwd = dirname(cluster.dataDir);
    await (await cluster.client().openProducer('importer')).append([EVENT]);
    const run = async (line: string): Promise<void> => {
      const args = [join(root, 'cli/flotilla.cjs'), ...line.split(' '), '-H', node.address];
      const { code, stderr } = await new CommandProcess(process.execPath, args, { cwd }).result();
      assert.equal(code, 0, `${line}: ${stderr}`);
    };
    for (const line of ['produce -n /b -d x', 'export -n /b --output events', 'import events --accept-receivers'])
      await run(line);
    await run('backup backup');
    const events = await node.dump();
    assert.equal(events.filter(({ namespace }) => namespace === '/b').length, 2);
    await node.kill();
    await rm(cluster.dataDir, { recursive: true });
    const { code, stderr } = await flotilla(['restore', 'backup', '-d', 'data', '-A', '1'], { cwd });
    assert.equal(code, 0, stderr);
    await cluster.start();
    const restored = cluster.client();
    assert.equal((await restored.openProducer('importer')).lastSequence, 1);
    assert.equal((await restored.stream()).settings.maxEvents, 500);
    await run('stream set --max-events none');
    assert.equal((await restored.stream()).settings.maxEvents, null);
    assert.deepEqual(await node.dump(), events);

    // The released client reads and consumes across the gap that the restore has left.
    await using old = new (await releasedClient(LAST_RELEASE))({ hosts: node.address });
    const kept = (await Array.fromAsync(old.read({ glob: '/b' }))).map(({ id }) => id);
    const ids = [...kept, (await old.produce({ namespace: '/b', data: 'y' })).id];
    const read = async (options: object) =>
      (await Array.fromAsync(old.read({ glob: '/b', ...options }))).map(({ id }) => id);
    assert.deepEqual([kept.length, await read({}), await read({ backwards: true })], [2, ids, ids.toReversed()]);
    assert.deepEqual(await read({ startAfter: kept[1] }), ids.slice(2));
    await assert.rejects(read({ startAfter: '100000.1' }), { code: 'POSITION_MISMATCH' });
    const delivered: string[] = [];
    for await (const { event } of old.group('across', { glob: '/b' }).deliveries())
      if (delivered.push(event.id) === 3) break;
    assert.deepEqual(delivered, ids);
  }),
);
