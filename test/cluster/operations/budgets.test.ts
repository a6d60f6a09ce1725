import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Semaphore } from '../../../src/async/index.ts';
import { descriptorBudget } from '../../../src/base/index.ts';
import { HeldConnections } from '../../support/clients/held-connections.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

const OPEN_FILES = scaled(256, 1024);
const STREAMS = Array.from({ length: scaled(50, 1000) }, (_, at) => `s${at}`);

async function call(node: ClusterNode, path: string, body?: object): Promise<string> {
  const post = body && { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams${path}`, post);
  const text = await response.text();
  assert.ok(response.ok, `${path}: ${text}`);
  return text;
}

async function metric(node: ClusterNode, name: string): Promise<number> {
  const lines = (await node.http('/metrics'))?.text.split('\n');
  return Number(lines?.find((line) => line.startsWith(`${name} `))?.split(' ')[1]);
}

async function forEachStream(run: (stream: string) => Promise<unknown>): Promise<void> {
  const turns = new Semaphore(8);
  await Promise.all(STREAMS.map((stream) => turns.run(() => run(stream))));
}

/** Appends an event to every stream and checks the earlier ones. Clients retry during leader changes. */
function appendToAll(cluster: Cluster, expected: readonly string[]): Promise<void> {
  return forEachStream(async (stream) => {
    const client = cluster.client({ stream });
    await client.produce({ namespace: `/${stream}/${expected.at(-1)}`, data: 'x' });
    const found: string[] = [];
    for await (const { namespace } of client.read()) found.push(namespace);
    assert.deepEqual(
      found,
      expected.map((name) => `/${stream}/${name}`),
    );
    await client.close();
  });
}

/** Opening a thousand streams can take minutes on a busy machine. */
async function untilReady(cluster: Cluster): Promise<void> {
  for (const node of cluster.running) {
    const isReady = async (): Promise<boolean> => (await node.readiness())?.status === 200;
    await until(`node ${node.actor} is ready`, isReady, { timeoutMs: scaled(60_000, 300_000) });
  }
}

async function checkFirstReadiness(cluster: Cluster): Promise<void> {
  const check = async (node: ClusterNode): Promise<void> => {
    node.openFiles = OPEN_FILES;
    node.start();
    await until('the node is ready', async () => (await node.readiness())?.status === 200, { everyMs: 2 });
    const [info] = await Promise.all([call(node, '/default'), call(node, '', { name: `first${node.actor}` })]);
    assert.match(info, /"maxEvents":500\b/);
    assert.equal(await metric(node, 'process_max_fds'), OPEN_FILES);
  };
  await Promise.all(cluster.nodes.map(check));
}

async function checkConnections(cluster: Cluster, held: HeldConnections): Promise<void> {
  const node = cluster.node(1);
  const budget = descriptorBudget(OPEN_FILES);
  const client = cluster.client({ hosts: [node.address], followLeader: false });
  if ((await cluster.leader()) !== node) await client.transferLeadership(node.actor);
  await client.produce({ namespace: '/before', data: 'x' });
  const lostLinks = (): number => readFileSync(cluster.node(2).logPath, 'utf8').split('peer is closed').length;
  const lostBefore = lostLinks();
  for (const kind of ['websocket', 'sse', 'grpc', 'silent'] as const) await held.hold(kind, OPEN_FILES);
  await call(node, '/default/events', { namespace: '/rest' });
  assert.match(await call(node, '/default/events'), /\/rest/);
  assert.match(await call(node, ''), /first1/);
  await held.hold('upload', OPEN_FILES);
  const refusals = held.refusals.join('\n');
  assert.match(refusals, new RegExp(`^8 .* grpc_connections limit of ${budget.grpcConnections};`, 'm'));
  for (const name of ['websockets', 'sse_connections', 'http_requests']) assert.ok(refusals.includes(`${name} limit`));
  assert.equal(await metric(node, 'flotilla_budget_used{budget="websockets"}'), budget.webSockets);
  assert.notEqual(await node.status(), undefined);
  assert.equal(await metric(node, 'flotilla_budget_used{budget="grpc_connections"}'), budget.grpcConnections);
  assert.equal(lostLinks(), lostBefore);
  await cluster.client().produce({ namespace: '/through-another-node', data: 'x' });
  // The restarted peer has no majority unless it can connect to the saturated node.
  await Promise.all([cluster.node(2).kill(), cluster.node(3).kill()]);
  cluster.node(2).start();
  await untilReady(cluster);
  await client.produce({ namespace: '/after', data: 'x' });
  held.close();
}

function bytesIn(path: string): number {
  try {
    const names = readdirSync(path, { recursive: true, encoding: 'utf8' });
    return names.reduce((sum, name) => sum + statSync(join(path, name)).size, 0);
  } catch {
    // A file was deleted during the listing.
    return Number.POSITIVE_INFINITY;
  }
}

async function checkRetention(cluster: Cluster): Promise<void> {
  const client = cluster.client({ stream: 'small' });
  await client.createStream('small', { maxBytes: 64 * 1024 });
  const batch = () => Array.from({ length: 16 }, (_, at) => ({ namespace: `/${at}`, data: randomBytes(1024) }));
  await Promise.all(Array.from({ length: 254 }, () => client.append(batch())));
  const { lastId } = await client.append(batch());
  for (const node of cluster.nodes) {
    await until(
      'no database is open',
      async () => (await metric(node, 'flotilla_budget_used{budget="databases"}')) === 0,
    );
    const path = join(cluster.dataDir, `node-${node.actor}`, 'groups', node.storedGroups().at(-1) ?? '');
    await until('the space is free', () => bytesIn(path) < 2 ** 20, { state: () => `${bytesIn(path)} bytes` });
    assert.ok((await metric(node, 'process_open_fds')) < 80);
  }
  assert.equal((await client.get(lastId)).namespace, '/15');
}

test(
  `three nodes with a limit of ${OPEN_FILES} open files`,
  { skip: process.platform !== 'linux' },
  withCluster({ args: ['--max-events', '500'] }, async (cluster, t) => {
    await t.test('create streams and apply retention as soon as they are ready', () => checkFirstReadiness(cluster));
    let peak = 0;
    const sampling = setInterval(() => {
      for (const { pid } of cluster.running) peak = Math.max(peak, descriptorsOf(pid));
    }, 50);
    const held = new HeldConnections(cluster.node(1).port);
    t.after(() => clearInterval(sampling));
    t.after(() => held.close());
    await t.test(`hold ${STREAMS.length} streams`, async () => {
      await forEachStream((name) => call(cluster.node(1), '', { name }));
      await appendToAll(cluster, ['one']);
    });
    await t.test('serve peers, probes and existing clients at the connection limits', () =>
      checkConnections(cluster, held),
    );
    await t.test('keep all streams across a restart', async () => {
      await Promise.all(cluster.nodes.map((node) => node.kill(node.actor === 1 ? 'SIGTERM' : 'SIGKILL')));
      assert.equal(cluster.node(1).exit?.code, 0);
      for (const node of cluster.nodes) node.start();
      await untilReady(cluster);
      await appendToAll(cluster, ['one', 'two']);
    });
    await t.test('close idle streams and free the space of a small one', () => checkRetention(cluster));
    t.diagnostic(`at most ${peak} descriptors were open`);
    assert.ok(peak < OPEN_FILES);
    assert.equal(cluster.running.length, 3);
  }),
);

function descriptorsOf(pid: number): number {
  try {
    return readdirSync(`/proc/${pid}/fd`).length;
  } catch {
    // The process is exiting.
    return 0;
  }
}
