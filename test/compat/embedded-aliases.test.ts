/** Uses the package's root exports like a program written for release a8c31cb. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { actorId, groupId } from '../../src/base/index.js';
import { FlotillaClient, type IdempotentProducer } from '../../src/client/index.js';
import * as flotilla from '../../src/node/index.js';
import { packBody } from '../../src/wire/index.js';
import { runCli } from '../support/processes/cli.js';
import { until } from '../support/until.js';

function configFor(dataDirectory: string): flotilla.ServerConfig {
  return {
    actor: actorId(1),
    host: '127.0.0.1',
    port: 0,
    advertise: { host: '127.0.0.1', port: 0 },
    httpPort: undefined,
    insecure: false,
    peerAddresses: [],
    electionTimeoutMs: 300,
    heartbeatIntervalMs: 50,
    dataDirectory,
    cacheBytes: 2 ** 24,
    segmentBytes: 2 ** 24,
    minFreeBytes: undefined,
    retention: {},
    eventDataBytes: 2 ** 20,
    logLevels: { default: 'silent', modules: {} },
    logDestination: { kind: 'stdout' },
    warnings: [],
  };
}

test('a node starts with only the settings of a8c31cb', async (context) => {
  const folder = await mkdtemp(join(tmpdir(), 'flotilla-aliases-'));
  const config = configFor(join(folder, 'data'));
  const { actor, logLevels: levels, logDestination: destination } = config;
  const logging = flotilla.createLogging({ levels, destination, actor, onDrop: () => undefined });
  const metrics = flotilla.createMetrics();
  const node = await flotilla.startNode(config, logging, metrics, { furtherGroups: 2 });
  const client = new FlotillaClient({ hosts: node.address });
  context.after(async () => {
    await client.close();
    await node.stop('the test is over');
    await rm(folder, { recursive: true, force: true });
  });

  await context.test('the replicas of the node include the additional Raft groups and accept events', async () => {
    const replica = await until('group 3 exists', () => node.replicas?.replica(groupId(3)));
    await until('it leads', () => replica.role === 'leader');
    assert.deepEqual(
      [...(node.replicas?.all ?? [])].map(({ group }) => group),
      [1, 2, 3],
    );
    const { firstCounter, index } = await replica.submit(packBody([{ namespace: '/a', data: Buffer.of(1) }]));
    assert.equal(firstCounter, 1);
    assert.ok(replica.commitIndex >= index);
  });

  await context.test('unnamed producers keep separate sequence numbers', async () => {
    const producers: IdempotentProducer[] = [await client.openProducer(), await client.openProducer('')];
    await Promise.all([...producers, ...producers].map((producer) => producer.append([{ namespace: '/a' }])));
    for (const { name, lastSequence } of producers) assert.deepEqual([name, lastSequence], ['', 2]);
    assert.equal((await client.stream()).events, 4);
  });

  await context.test('the deprecated metrics have the values of their replacements', async () => {
    const lines = (await metrics.exposition()).body.split('\n');
    const sample = (name: string) =>
      lines.find((line) => line.startsWith(`flotilla_${name} `))?.split(' ')[1] ?? assert.fail(name);
    assert.equal(sample('raft_role{role="leader"}'), '1');
    assert.equal(sample('disk_room{state="ample"}'), sample('disk_pressure{state="ok"}'));
    assert.equal(sample('disk_reserve_bytes'), sample('disk_ballast_bytes'));
    assert.equal(sample('raft_quiet_groups'), sample('raft_quiesced_groups'));
  });

  await context.test('the offline tools and restore --advertise work under their old names', async () => {
    const [directory, dataDir] = [join(folder, 'backup'), join(folder, 'restored')];
    await flotilla.backUp({ client, stream: 'default', directory });
    const restore = (address: string) =>
      runCli(['restore', directory, '-d', dataDir, '-A', '2', '--json', '--advertise', address]);
    assert.equal((await restore('127.0.0.1:port')).code, 2);
    const restored: flotilla.Restored = JSON.parse((await restore('127.0.0.1:3002')).stdout);
    assert.deepEqual([restored.firstCounter, restored.lastCounter, restored.backup.stream], [1, 4, 'default']);
    assert.deepEqual(await flotilla.nodesIn(dataDir), [2]);
    const stream = (await flotilla.inspectStopped({ dataDir, actor: 2 })).groups.at(-1);
    assert.equal(stream?.incarnation, restored.incarnation);
    assert.equal(stream?.membership?.members[0]?.address, '127.0.0.1:3002');
  });
});
