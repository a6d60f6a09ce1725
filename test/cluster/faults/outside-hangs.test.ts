/** A name server or a backup mount hangs, while the data disks are healthy. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { backupFindings, untilBackedUp } from '../../features/backup/fixture.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { HeldIo } from '../../support/faults/held-io.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const logged = (node: ClusterNode, text: string) =>
  until(`the node logs "${text}"`, () => readFileSync(node.logPath, 'utf8').includes(text));

async function gauge(node: ClusterNode, name: string): Promise<number> {
  const { text = '' } = (await node.http('/metrics')) ?? {};
  return Number(new RegExp(`^${name}(?:\\{.*\\})? (.*)`, 'm').exec(text)?.[1]);
}

/** Each node gets only the four threads of an embedded store. */
async function start(cluster: Cluster): Promise<HeldIo> {
  const io = new HeldIo(cluster);
  const settings = {
    UV_THREADPOOL_SIZE: '4',
    FLOTILLA_SERVER_BACKUP_URL: io.backupUrl,
    FLOTILLA_SERVER_BACKUP_INTERVAL: '200ms',
    FLOTILLA_SERVER_WEBHOOK_ALLOW: '127.0.0.1',
  };
  for (const node of cluster.nodes) node.environment = { ...node.environment, ...settings };
  await cluster.start();
  return io;
}

async function assertExitsCleanly(node: ClusterNode): Promise<void> {
  void node.kill('SIGTERM');
  await until('the process has ended', () => !node.running);
  assert.deepEqual(node.exit, { code: 0, signal: null });
}

test(
  'a webhook whose name does not resolve holds up neither others nor the exit, and each report names the lookup',
  withCluster({ nodes: 1 }, async (cluster, context) => {
    await start(cluster);
    const [node, client] = [cluster.node(1), cluster.client()];
    const receiver = await Receiver.start();
    context.after(() => receiver.stop());
    await client.append(Array.from({ length: 40 }, (_, at) => ({ namespace: `/orders/${at}` })));
    const stuck = client.webhook('stuck');
    await stuck.create({ url: 'http://a.stuck.test/', order: 'namespace', timeoutMs: 500, start: 'beginning' });
    const attempt = await until('an attempt has failed', async () => (await stuck.attempts())[0]);

    await client.webhook('healthy').create({ url: `http://healthy.test:${receiver.port}/`, start: 'beginning' });
    await until('the healthy webhook is delivered', () => receiver.requests.length === 40);
    assert.equal(attempt.error, 'the lookup of the host name did not finish within 500 ms');

    await logged(node, 'name lookups are not answered');
    assert.equal(await gauge(node, 'flotilla_unanswered_names'), 1);
    const finding = (await client.diagnose()).find(({ check }) => check === 'name-lookup');
    assert.match(finding?.evidence ?? '', /^name lookups are not answered for 1 webhook host;/);
    await assertExitsCleanly(node);
  }),
);

test(
  'a command exits although the lookup of one of its hosts hangs',
  withCluster({ nodes: 1 }, async (cluster) => {
    await start(cluster);
    const { address, environment } = cluster.node(1);
    const { code } = await flotilla(['stream', 'list', '-H', `a.stuck.test:1,${address}`], { env: environment });
    assert.equal(code, 0);
  }),
);

test(
  'a command that reaches no node names the lookup that hangs',
  withCluster({ nodes: 1 }, async (cluster) => {
    new HeldIo(cluster);
    const { stderr } = await flotilla(['stream', 'list', '-H', 'a.stuck.test:1'], { env: cluster.node(1).environment });
    assert.match(stderr, /the lookup of a\.stuck\.test did not finish within 5000 ms \(UNREACHABLE\)/);
  }),
);

test(
  'if the mount of the uploading node hangs, it reports that and another node uploads',
  withCluster({}, async (cluster) => {
    const io = await start(cluster);
    const client = cluster.client();
    await client.produce({ namespace: '/before' });
    await untilBackedUp(client);
    const isUploading = ({ logPath }: ClusterNode) => readFileSync(logPath, 'utf8').includes('this node uploads');
    // A standby that once uploaded is held too, but one node must remain.
    const victims = cluster.nodes.filter(isUploading).slice(0, 2);
    for (const victim of victims) io.hold(victim, 'mount');
    await client.produce({ namespace: '/during' });
    await untilBackedUp(client);

    const problems = (node: ClusterNode) => gauge(node, 'flotilla_backup_problems');
    const victim = await until('a node has a problem', async () => {
      for (const node of victims) if ((await problems(node)) === 1) return node;
      return undefined;
    });
    await logged(victim, 'hangs: a file operation did not finish within 10 s');
    assert.match(await backupFindings(client), /^failure: file:.*mount hangs: /m);
    assert.doesNotMatch(readFileSync(victim.logPath, 'utf8'), /the disk hangs/);

    for (const node of victims) io.release(node);
    await logged(victim, 'the backup works again');
    assert.equal(await problems(victim), 0);
    await client.produce({ namespace: '/after' });
    await untilBackedUp(client);
    await until('the doctor finds nothing', async () => (await backupFindings(client)) === '');
  }),
);

test(
  'a node whose mount hangs exits when it is asked to stop',
  withCluster({ nodes: 1 }, async (cluster) => {
    const io = await start(cluster);
    io.hold(cluster.node(1), 'mount');
    await cluster.client().produce({ namespace: '/a' });
    await assertExitsCleanly(cluster.node(1));
    await logged(cluster.node(1), 'the latest events may not be backed up');
  }),
);

test(
  'appends continue if the mount hangs while old objects are deleted, and lookups hang too',
  withCluster({ nodes: 1, args: ['--backup-purge-delay', '1s'] }, async (cluster) => {
    const io = await start(cluster);
    const [node, client] = [cluster.node(1), cluster.client()];
    for (let turn = 0; turn < 10; turn++) {
      await client.produce({ namespace: `/people/${turn}` });
      await untilBackedUp(client);
    }
    for (const name of ['a', 'b', 'c'])
      await client.webhook(name).create({ url: `http://${name}.stuck.test/`, start: 'beginning' });
    io.hold(node, 'delete');
    await client.erase({ glob: '/people/1' });
    await until('the mount is reported', async () => {
      await client.produce({ namespace: '/during' });
      return (await gauge(node, 'flotilla_backup_problems')) === 1;
    });
    await client.produce({ namespace: '/during' });
    assert.doesNotMatch(readFileSync(node.logPath, 'utf8'), /the disk hangs/);
  }),
);
