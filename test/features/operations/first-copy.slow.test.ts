/** Tests `/readyz?joined`, the readiness probe of the Helm chart. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { MembershipReconciler } from '../../../src/cluster/membership-reconciler.ts';
import { DEFAULT_GROUP } from '../../../src/stream/index.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

/** Keeps leaders from copying any stream except `default`. Returns the function that lets them continue. */
function holdCopies(context: TestContext): () => void {
  const { step } = MembershipReconciler.prototype;
  const { mock } = context.mock.method(MembershipReconciler.prototype, 'step', async function () {
    return this.id > DEFAULT_GROUP && this.changes.length > 0 ? 'later' : await step.call(this);
  });
  return () => mock.restore();
}

const probe = (node: ClusterNode) => node.http('/readyz?joined');
const joined = (node: ClusterNode) => until('the node has joined', async () => (await probe(node))?.status === 200);

async function assertCopying(node: ClusterNode, reason: RegExp): Promise<void> {
  const { status } = await until(`the node reports ${reason}`, async () => {
    const response = await probe(node);
    assert.notEqual(response?.status, 200);
    return reason.test(response?.text ?? '') && response;
  });
  assert.equal(status, 503);
}

async function restart(cluster: Cluster, node: ClusterNode): Promise<void> {
  await node.kill('SIGTERM');
  node.start();
  await cluster.ready([node]);
}

test(
  'a replaced node passes only after its first copy, also if it restarts, and another node can then stop',
  withCluster({ isEmbedded: true }, async (cluster, context) => {
    await cluster.start();
    await Promise.all(cluster.nodes.map(joined));
    const client = cluster.client();
    const streams = ['default', 'orders', 'payments', 'invoices'];
    for (const name of streams.slice(1)) await client.createStream(name);
    for (const stream of streams) await cluster.client({ stream }).produce({ namespace: '/before' });
    const replaced = cluster.node(3);
    await replaced.kill('SIGTERM');
    await client.removeMember(replaced.actor);
    rmSync(join(cluster.dataDir, `node-${replaced.actor}`), { recursive: true });

    const release = holdCopies(context);
    await cluster.start();
    await assertCopying(replaced, /has yet to copy 3 of its 4 streams/);
    await restart(cluster, replaced);
    await assertCopying(replaced, /has yet to copy 3 of its 4 streams/);

    release();
    await joined(replaced);
    await cluster.node(2).kill('SIGTERM');
    for (const stream of streams) await cluster.client({ stream }).produce({ namespace: '/after' });
  }),
);

test(
  'a node that joins without a share of the streams passes, and still does during a later move and a restart',
  withCluster({ nodes: 2, isEmbedded: true }, async (cluster, context) => {
    const [first, second] = cluster.nodes;
    first.peers = [];
    first.start();
    await cluster.ready();
    const client = cluster.client({ hosts: first.address });
    await client.createStream('orders', { replicas: 1 });
    holdCopies(context);
    await cluster.start();
    await joined(second);

    // The removal moves the stream, and cannot finish while the copy is held.
    const removal = client.removeMember(first.actor).catch(String);
    await until('the stream is assigned to the new node', () => second.storedGroups().length === 3);
    // The removal also transfers leadership, and the probe fails during those elections.
    await joined(second);
    await restart(cluster, second);
    await joined(second);
    const { replicas } = await cluster.client({ hosts: second.address, stream: 'orders' }).stream();
    assert.deepEqual(
      replicas.filter(({ voter }) => voter).map(({ actorId }) => actorId),
      [first.actor],
    );
    await client.close();
    await removal;
  }),
);
