/** Starts nodes on snapshots of running members, as for staging or after the restore of a virtual machine. */
import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { afterwards, copyOf, scratchDirectory } from '../../storage/fixture.ts';
import { type Cluster, withEmbeddedCluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { ClusterNode } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { freePorts } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';

const pathOf = (dataDir: string, { actor }: ClusterNode): string => join(dataDir, `node-${actor}`);
const hasResynced = (cluster: Cluster, node: ClusterNode): boolean =>
  readdirSync(pathOf(cluster.dataDir, node)).some((name) => name.startsWith('damaged-'));

interface Copies {
  readonly dataDir: string;
  readonly nodes: readonly [ClusterNode, ...ClusterNode[]];
}

/** Prepares stopped nodes on snapshots of `originals`, with other ports and only each other as peers. */
async function copiesOf(
  context: TestContext,
  cluster: Cluster,
  originals: readonly ClusterNode[],
  args: readonly string[] = [],
): Promise<Copies> {
  const dataDir = await scratchDirectory(context);
  const ports = await freePorts(originals.length);
  for (const node of originals)
    cpSync(await copyOf(context, pathOf(cluster.dataDir, node)), pathOf(dataDir, node), { recursive: true });
  const [first, ...others] = originals.map(({ actor, keys }, index) => {
    const port = ports[index] ?? 0;
    const peers = ports.filter((other) => other !== port).map((other) => `127.0.0.1:${other}`);
    const node = new ClusterNode({ actor, keys, port, peers, args, dataDir, logPath: join(dataDir, `${actor}.log`) });
    afterwards(context, () => node.close());
    return node;
  });
  assert.ok(first !== undefined);
  return { dataDir, nodes: [first, ...others] };
}

async function assertStopsAsCopy(copy: ClusterNode): Promise<void> {
  rmSync(copy.logPath, { force: true });
  copy.start();
  const exit = await until('the copy stops', () => copy.exit, { state: () => copy.lastLogLines() });
  assert.equal(exit.code, 1);
  assert.match(readFileSync(copy.logPath, 'utf8'), /is a copy.*flotilla cluster recover/);
}

async function assertUnharmed(cluster: Cluster): Promise<void> {
  await cluster.ready(cluster.nodes);
  for (const node of cluster.nodes) assert.equal(hasResynced(cluster, node), false);
}

async function produce(cluster: Cluster, count: number): Promise<void> {
  const client = cluster.client();
  for (let sent = 0; sent < count; sent++) await client.produce({ namespace: '/n', data: 'event' });
}

function restore(cluster: Cluster, node: ClusterNode, snapshot: string): void {
  rmSync(pathOf(cluster.dataDir, node), { recursive: true });
  cpSync(snapshot, pathOf(cluster.dataDir, node), { recursive: true });
}

for (const isSecure of [false, true]) {
  test(
    `copies of all members of ${isSecure ? 'a secured' : 'an unsecured'} cluster stop, even while an original restarts`,
    withEmbeddedCluster({ isSecure }, async (cluster, context) => {
      const { nodes } = await copiesOf(context, cluster, cluster.nodes);
      await Promise.all(nodes.map(assertStopsAsCopy));
      await assertUnharmed(cluster);
      await cluster.node(1).kill('SIGTERM');
      await assertStopsAsCopy(nodes[0]);
      await cluster.start();
      await assertUnharmed(cluster);
    }),
  );
}

test(
  "a copy that advertises its original's address stops, and becomes a separate cluster through recovery",
  withEmbeddedCluster({}, async (cluster, context) => {
    await produce(cluster, 3);
    const events = await cluster.equalDumps();
    const original = cluster.node(1);
    const args = ['--advertise', original.address];
    const { dataDir, nodes } = await copiesOf(context, cluster, [original], args);
    await assertStopsAsCopy(nodes[0]);

    const recovery = await flotilla([
      'cluster',
      'recover',
      '-d',
      dataDir,
      '-A',
      `${original.actor}`,
      '--yes-lose-events',
    ]);
    assert.equal(recovery.code, 0, recovery.stderr);
    args.splice(0, 2, '--no-webhooks');
    nodes[0].start();
    await cluster.ready(nodes);
    await produce(cluster, 1);
    assert.deepEqual(await nodes[0].dump(), events);
    assert.match((await nodes[0].http('/readyz'))?.text ?? '', /--no-webhooks/);
    await assertUnharmed(cluster);
  }),
);

for (const isSecure of [false, true]) {
  test(
    `a copy of a paused ${isSecure ? 'secured ' : ''}member stops when it resumes, and moves in only if it ends`,
    withReadyCluster({ isSecure }, async (cluster, context) => {
      const original = cluster.node(3);
      const startWaitingCopy = async (): Promise<ClusterNode> => {
        original.pause();
        const [copy] = (await copiesOf(context, cluster, [original])).nodes;
        copy.start();
        const log = (): string => readFileSync(copy.logPath, 'utf8');
        await until('the copy waits or joins', () => /may be paused|link to a peer is open/.test(log()));
        assert.match(log(), /may be paused/);
        return copy;
      };
      const copy = await startWaitingCopy();
      original.resume();
      assert.equal((await copy.end()).code, 1);
      assert.match(copy.lastLogLines(), /is a copy/);
      await assertUnharmed(cluster);

      const moved = await startWaitingCopy();
      assert.equal((await moved.kill('SIGTERM')).code, 0);
      moved.start();
      await until('it explains its wait', async () => /may be paused/.test(String((await moved.readiness())?.reasons)));
      await original.kill();
      await cluster.ready([moved]);
    }),
  );
}

test(
  'incomplete copies do not resync in the place of their originals',
  withEmbeddedCluster({}, async (cluster, context) => {
    const { dataDir, nodes } = await copiesOf(context, cluster, cluster.nodes);
    for (const node of nodes) {
      rmSync(join(pathOf(dataDir, node), 'groups'), { recursive: true });
      // Without this file, a copy learns its original's address only from the other members.
      if (node !== cluster.node(1)) rmSync(join(pathOf(dataDir, node), 'known-members'));
      await assertStopsAsCopy(node);
    }
    await assertUnharmed(cluster);
  }),
);

test(
  'a follower that is restored from a snapshot of its last run resyncs',
  withEmbeddedCluster({ args: ['--election-timeout', '3s'] }, async (cluster, context) => {
    const [follower] = await cluster.followers();
    assert.ok(follower !== undefined);
    const snapshot = await copyOf(context, pathOf(cluster.dataDir, follower));
    await produce(cluster, 20);
    const events = await cluster.equalDumps();
    await follower.kill('SIGTERM');
    restore(cluster, follower, snapshot);
    follower.start();
    await until('it resyncs or stops', () => hasResynced(cluster, follower) || !follower.running);
    await cluster.ready(cluster.nodes);
    assert.deepEqual(await cluster.equalDumps(), events);
  }),
);

test(
  'if a restored follower forms a majority without acknowledged events, the old leader keeps and reports them',
  withReadyCluster({}, async (cluster, context) => {
    const leader = await cluster.leader();
    const [restored, behind] = await cluster.followers();
    assert.ok(restored !== undefined && behind !== undefined);
    const snapshot = await copyOf(context, pathOf(cluster.dataDir, restored));
    await behind.kill();
    await produce(cluster, 20);
    await Promise.all([leader.kill(), restored.kill()]);
    restore(cluster, restored, snapshot);
    restored.start();
    behind.start();
    await cluster.ready();
    leader.start();
    await until('it reports the loss', async () =>
      /"default" has diverged/.test(String((await leader.readiness())?.reasons)),
    );
  }),
);
