import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { groupId, unrestricted } from '../../src/base/index.ts';
import { FlotillaClient } from '../../src/client/index.ts';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { resolveConfig } from '../../src/node/config/index.ts';
import { type RunningNode, startNode } from '../../src/node/node-supervisor.ts';
import { quarantinePolicy } from '../../src/node/quarantined-replicas.ts';
import type { LevelStorage } from '../../src/storage/index.ts';
import { createLogging, createMetrics } from '../../src/telemetry/index.ts';
import { freePorts } from '../support/processes/free-ports.ts';
import { until } from '../support/until.ts';

const FAST_ELECTIONS = { 'election-timeout': '400ms', 'heartbeat-interval': '40ms' };

/** Starts three nodes in this process. */
async function startCluster(context: TestContext) {
  const dataDir = await mkdtemp(join(tmpdir(), 'flotilla-quarantine-'));
  const ports = await freePorts(3);
  const hosts = ports.map((port) => `127.0.0.1:${port}`);
  const nodes = new Map<number, RunningNode>();
  const start = async (actor: number): Promise<void> => {
    const own = { 'actor-id': String(actor), port: String(ports[actor - 1]), 'peer-addr': hosts };
    const flags = { ...own, 'data-dir': dataDir, 'watchdog-timeout': '0', log: 'silent', ...FAST_ELECTIONS };
    const resolved = await resolveConfig({ flags, env: {}, readFile: () => '' });
    assert.ok('config' in resolved, JSON.stringify(resolved));
    const { logLevels: levels, logDestination: destination } = resolved.config;
    const logging = createLogging({ levels, destination, actor, onDrop: () => undefined });
    nodes.set(actor, await startNode(resolved.config, logging, createMetrics()));
  };
  const client = new FlotillaClient({ hosts });
  context.after(async () => {
    await client.close();
    await Promise.all([...nodes.values()].map((node) => node.stop('the test is over')));
    await rm(dataDir, { recursive: true, force: true });
  });
  await Promise.all([1, 2, 3].map(start));
  await client.produce({ namespace: '/n', data: 'before' });
  return { nodes, client, hosts, start, path: (actor: number, name: string) => join(dataDir, `node-${actor}`, name) };
}

/** Closes a replica's hard state and marker, as happens after it has been idle. */
async function closeFiles(node: RunningNode, group: number): Promise<void> {
  const { storage }: { storage: LevelStorage } = Reflect.get(node, 'run');
  await Reflect.get(storage.group(groupId(group)), 'files').close();
}

test('a running leader replaces its unwritable stream replica, then its group 0 replica', async (context) => {
  const { nodes, client, path } = await startCluster(context);
  const leader = await until('a node leads', () =>
    [...nodes.values()].find(({ streams }) => streams?.get(groupId(1))?.group.role === 'leader'),
  );
  const at = (name: string): string => path(leader.actor, name);
  await until('version 4 is active', () => !readFileSync(at('identity')).includes('"format":1'));
  const isReplaced = (folder: string, group: number): boolean =>
    existsSync(at(`${folder}/${group}`)) && !existsSync(at(`groups/${group}.quarantined`));

  rmSync(at('groups/1/hard-state'));
  await closeFiles(leader, 1);
  await client.produce({ namespace: '/n', data: 'during' });
  await until('the stream has a new replica', () => isReplaced('damaged-1', 1));

  rmSync(at('groups/0/marker'));
  await closeFiles(leader, 0);
  // The node drops its connections, so the outcome may be unknown.
  await client.createStream('orders').catch(() => undefined);
  await until('group 0 has a new replica', () => isReplaced('damaged-2', 0));

  await nodes.get(1 + (leader.actor % 3))?.stop('the replacements must complete the majority');
  await client.createStream('later');
  await client.produce({ namespace: '/n', data: 'after' });
  const texts: string[] = [];
  for await (const event of client.read()) texts.push(event.text());
  assert.deepEqual(texts, ['before', 'during', 'after']);
});

test('a node that is refetching the cluster state takes the active version from its peers', async (context) => {
  const { nodes, client, hosts, start, path } = await startCluster(context);
  const tagged = [{ namespace: '/n', tags: ['customer:7'] }];
  const activeVersionOn = (actor) => nodes.get(actor).service.cluster.activeVersion(unrestricted('test'));
  for (const actor of nodes.keys())
    await until('the version is active', async () => (await activeVersionOn(actor)) === SUPPORTED_VERSIONS.highest);
  await client.append(tagged);
  await Promise.all([...nodes.values()].map((node) => node.stop('a disk fails')));
  rmSync(path(1, 'groups/0/hard-state'));

  await start(1);
  const impatient = new FlotillaClient({ hosts: hosts[0], timeoutMs: 500 });
  context.after(() => impatient.close());
  await assert.rejects(impatient.append(tagged, { idempotencyKey: 'a' }), { retryable: true });

  // Without node 3, group 0 has no majority, but the stream has one.
  await start(2);
  const direct = new FlotillaClient({ hosts: hosts[0], followLeader: false });
  context.after(() => direct.close());
  assert.equal((await direct.append(tagged, { idempotencyKey: 'a' })).count, 1);
  assert.equal(await activeVersionOn(1), SUPPORTED_VERSIONS.highest);
});

test('a directory below cluster version 4 resyncs as a whole instead of replacing one replica', () => {
  const allowsAt = (requiredVersion: number): boolean =>
    quarantinePolicy({ identity: { clusterId: 'c' }, requiredVersion, isAlone: false }).allows(
      [groupId(1)],
      [groupId(0)],
    );
  assert.deepEqual([1, 4, 8].map(allowsAt), [false, true, true]);
});
