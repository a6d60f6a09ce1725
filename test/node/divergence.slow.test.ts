import assert from 'node:assert/strict';
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { groupId } from '../../src/base/index.ts';
import { FlotillaClient } from '../../src/client/index.ts';
import { resolveConfig } from '../../src/node/config/index.ts';
import { type RunningNode, startNode } from '../../src/node/node-supervisor.ts';
import { dumpNode } from '../../src/offline/index.ts';
import { createLogging, createMetrics, type Logging } from '../../src/telemetry/index.ts';
import { afterwards, copyOf, scratchDirectory } from '../storage/fixture.ts';
import { freePorts } from '../support/processes/free-ports.ts';
import { until } from '../support/until.ts';

const ORDERS = groupId(2);

test('a replica reports divergence and keeps committed records that its leader lacks', async (context) => {
  const dataDir = await scratchDirectory(context);
  const ports = await freePorts(6);
  const hosts = ports.slice(0, 3).map((port) => `127.0.0.1:${port}`);
  const nodes = new Map<number, RunningNode>();
  const loggings: Logging[] = [];
  const logPath = join(dataDir, 'log');
  const start = async (actor: number): Promise<void> => {
    const own = { 'actor-id': String(actor), port: String(ports[actor - 1]), 'http-port': String(ports[actor + 2]) };
    const flags = { ...own, 'peer-addr': hosts, 'data-dir': dataDir, 'watchdog-timeout': '0', log: 'error' };
    const resolved = await resolveConfig({ flags: { ...flags, 'log-dest': logPath }, env: {}, readFile: () => '' });
    assert.ok('config' in resolved, JSON.stringify(resolved));
    const { logLevels: levels, logDestination: destination } = resolved.config;
    const logging = createLogging({ levels, destination, actor, onDrop: () => undefined });
    loggings.push(logging);
    nodes.set(actor, await startNode(resolved.config, logging, createMetrics()));
  };
  const stopAll = async (): Promise<void> => {
    await Promise.all([...nodes.values()].map((node) => node.stop('the test stops it')));
    nodes.clear();
    for (const logging of loggings.splice(0)) logging.close();
  };
  const produce = async (count: number, through: string[]): Promise<void> => {
    const client = new FlotillaClient({ hosts: through, stream: 'orders' });
    for (let sent = 0; sent < count; sent++) await client.produce({ namespace: '/n', data: 'event' });
    await client.close();
  };
  const replicated = (lastCounter: number) =>
    until('every replica has applied the events', () =>
      [...nodes.values()].every(({ streams }) => streams?.get(ORDERS)?.state.nextCounter === lastCounter + 1),
    );
  const admin = new FlotillaClient({ hosts });
  afterwards(context, () => admin.close().then(stopAll));
  await Promise.all([1, 2, 3].map(start));
  await admin.createStream('orders');
  await produce(1, hosts);
  await replicated(1);

  // A node cannot detect a rollback to a copy from its last run.
  const replica = (actor: number): string => join(dataDir, `node-${actor}`, 'groups', String(ORDERS));
  const copies = new Map([
    [2, await copyOf(context, replica(2))],
    [3, await copyOf(context, replica(3))],
  ]);
  await produce(10, hosts);
  await replicated(11);
  await stopAll();
  for (const [actor, copy] of copies) {
    rmSync(replica(actor), { recursive: true });
    cpSync(copy, replica(actor), { recursive: true });
  }
  // The new history needs a later term than any that actor 1 has seen.
  for (let restarts = 0; restarts < 3; restarts++) {
    await stopAll();
    await Promise.all([2, 3].map(start));
    await produce(1, hosts.slice(1));
  }
  await start(1);

  const REPORT = /the replica of stream .?"orders.?" has diverged.*copy its data directory/;
  const readiness = () => fetch(`http://127.0.0.1:${ports[3]}/readyz`);
  await until('/readyz reports the divergence', async () => REPORT.test(await (await readiness()).text()));
  assert.equal((await readiness()).status, 503);
  await until('the node has logged it', () => REPORT.test(readFileSync(logPath, 'utf8')));
  const finding = await until('doctor reports it', async () =>
    (await admin.diagnose()).find(({ check }) => check === 'divergence'),
  );
  assert.deepEqual([finding.severity, finding.node, finding.stream], ['failure', 1, 'orders']);
  await produce(1, hosts);

  await stopAll();
  const ids: string[] = [];
  await dumpNode(
    { dataDir, actor: 1, stream: 'orders', through: undefined },
    {
      begin: async () => undefined,
      events: async (events) => ids.push(...events.map(({ id }) => id)) > 0,
    },
  );
  assert.equal(new Set(ids).size, 11);
});
