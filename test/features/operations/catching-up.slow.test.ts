import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { GroupHost } from '../../../src/raft-group/host/group-host.ts';
import { Replicator } from '../../../src/raft-group/log/replicator.ts';
import { Members } from '../../../src/raft-group/members.ts';
import { LeaderLocator } from '../../../src/service/context/leader-locator.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const ORDERS = 40;
const REPLICATED_RECORDS = 15;

/** Withholds all but the first records of each stream from a node. Returns the function that releases them. */
function holdReplication(context: TestContext, { actor }: ClusterNode): () => void {
  const { catchUpRecords } = LIMITS;
  Object.assign(LIMITS, { catchUpRecords: 10 });
  context.after(() => void Object.assign(LIMITS, { catchUpRecords }));
  const { sendAppend } = Replicator.prototype;
  const { mock } = context.mock.method(Replicator.prototype, 'sendAppend', function (plan, records) {
    const { group, core } = this.parts;
    if (plan.to !== actor || group === 0) return sendAppend.call(this, plan, records);
    const early = records.filter(({ index }) => index <= REPLICATED_RECORDS);
    return (early.length > 0 || core.progressOf(actor)?.state === 'probe') && sendAppend.call(this, plan, early);
  });
  return () => mock.restore();
}

async function fill(client: FlotillaClient): Promise<void> {
  for (let order = 1; order <= ORDERS; order++) await client.produce({ namespace: `/orders/${order}/placed` });
}

const clientOf = (cluster: Cluster, { address }: ClusterNode, stream = 'default'): FlotillaClient =>
  cluster.client({ hosts: address, stream, discover: false, followLeader: false });

async function assertServes(client: FlotillaClient): Promise<void> {
  assert.equal((await Array.fromAsync(client.read())).length, ORDERS);
  const order = client.aggregate(`/orders/${ORDERS}`, 0, (events) => events + 1);
  await order.change((seen) => [{ namespace: `/orders/${ORDERS}/paid`, data: String(seen) }], {
    idempotencyKey: 'pay',
  });
  const group = client.group('receipts', { glob: '/orders/*/paid' });
  await group.create();
  for await (const { event } of group.deliveries()) {
    assert.equal(event.text(), '1');
    break;
  }
}

test(
  'a joining node forwards requests until it has the log, and then serves them itself',
  withCluster({ nodes: 2, isEmbedded: true }, async (cluster, context) => {
    const [first, joining] = [cluster.node(1), cluster.node(2)];
    first.peers = [];
    first.start();
    await cluster.ready();
    await fill(clientOf(cluster, first));
    const release = holdReplication(context, joining);
    await cluster.start();
    const client = clientOf(cluster, joining);
    await assertServes(client);
    // A busy learner can find its leader's heartbeats overdue.
    const overdue = context.mock.getter(Members.prototype, 'isParticipating', () => false);
    assert.equal((await Array.fromAsync(client.read({ consistency: 'local' }))).length, ORDERS + 1);
    overdue.mock.restore();

    release();
    await until('both nodes vote', async () => (await client.stream()).replicas.every(({ voter }) => voter));
    const forwarded = context.mock.method(LeaderLocator.prototype, 'leaderOf');
    assert.equal((await Array.fromAsync(client.read({ consistency: 'local' }))).length, ORDERS + 1);
    assert.equal(forwarded.mock.callCount(), 0);
  }),
);

test(
  'a voter that returns with a long backlog forwards requests, unless the stream has no leader',
  withCluster({ isEmbedded: true }, async (cluster, context) => {
    await cluster.start();
    const returning = cluster.node(3);
    await clientOf(cluster, returning).createStream('shop');
    await clientOf(cluster, returning, 'shop').stream();
    await returning.kill('SIGTERM');
    await fill(cluster.client({ stream: 'shop' }));
    holdReplication(context, returning);
    await cluster.start();
    const client = clientOf(cluster, returning, 'shop');
    await assertServes(client);

    await Promise.all([1, 2].map((actor) => cluster.node(actor).kill('SIGTERM')));
    const { length } = await Array.fromAsync(client.read({ consistency: 'local' }));
    assert.ok(length > 0 && length < REPLICATED_RECORDS, `${length} events`);
  }),
);

test(
  'a replica does not serve local reads while it lacks an event whose receipt its node has relayed',
  withCluster({ isEmbedded: true }, async (cluster, context) => {
    await cluster.start();
    const returning = cluster.node(3);
    await returning.kill('SIGTERM');
    await fill(cluster.client());
    holdReplication(context, returning);
    await cluster.start();
    const client = clientOf(cluster, returning);
    await Array.fromAsync(client.read({ consistency: 'confirmed' }));
    const { id } = await client.produce({ namespace: '/own' });
    // The replica reaches the end of the backlog with which it started, or loses its leader.
    context.mock.getter(Members.prototype, 'isCatchingUp', () => false);
    const [event] = await Array.fromAsync(client.read({ glob: '/own', consistency: 'local' }));
    assert.equal(event?.id, id);
  }),
);

test(
  'a follower with a full disk forwards its tails, reads and writes, and serves them again when it has caught up',
  withCluster({ isEmbedded: true }, async (cluster, context) => {
    const added = context.mock.method(GroupHost.prototype, 'add');
    await cluster.start();
    const [follower] = await cluster.followers();
    const host = added.mock.calls.find(({ result }) => result.self === follower.actor)?.this;
    const client = clientOf(cluster, follower);
    await client.produce({ namespace: '/before', tags: ['old'] });
    const tail = client.tail();
    await tail.next();

    host.diskPressureChanged('full');
    const { id } = await client.produce({ namespace: '/own' });
    assert.equal((await tail.next()).value.id, id);
    await tail.return();
    for (const consistency of ['local', 'confirmed'])
      assert.equal((await Array.fromAsync(client.read({ consistency }))).at(-1).id, id);
    await fill(client);
    const purges = await (await client.erase({ tags: ['old'] })).progress();
    assert.match(purges.find(({ actorId }) => actorId === follower.actor).problem, /disk is too full/);

    host.diskPressureChanged('ok');
    const forwarded = context.mock.method(LeaderLocator.prototype, 'leaderOf');
    await until('the follower serves reads', async () => {
      forwarded.mock.resetCalls();
      assert.equal((await Array.fromAsync(client.read({ consistency: 'local' }))).length, ORDERS + 1);
      return forwarded.mock.callCount() === 0;
    });
  }),
);
