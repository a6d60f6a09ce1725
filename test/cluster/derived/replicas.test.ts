import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { test } from 'node:test';
import { defineEvents, type FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { Database, fill, load } from '../../features/derived/fixture.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

/** A snapshot that is too large to be copied into the index. */
const LARGE = {
  name: 'large',
  serialize: (count: number) => ({ count, padding: randomBytes(500_000) }),
  deserialize: ({ count }: { count: number }) => count,
};

/** A client attempts to save a snapshot only once, so a slow machine may need several clients. */
async function saveSnapshots(connect: () => FlotillaClient): Promise<void> {
  for (const options of [{}, LARGE])
    await until('the snapshot is used', async () => (await load(connect(), options)) === '0 of 5');
}

async function throughEveryNode(cluster: Cluster): Promise<void> {
  await cluster.client().createStream('single', { replicas: 1 });
  const lastId = await fill(cluster.client({ stream: 'single' }), '/a/1', 5);
  for (const { address } of cluster.nodes) {
    const connect = () => cluster.client({ stream: 'single', hosts: address, followLeader: false });
    await saveSnapshots(connect);
    await connect().discardSnapshots();
    assert.deepEqual([await load(connect()), await load(connect(), LARGE)], ['5 of 5', '5 of 5']);
    const projection = connect().projection('p', { glob: '/a/*' });
    const database = new Database();
    await projection.rebuild();
    const running = database.run(projection);
    await projection.waitFor(lastId);
    await running.stop();
    assert.deepEqual(database.tables.counters, [1, 2, 3, 4, 5]);
  }
}

/** The first instance stalls before a transaction, and loses its lease without noticing. */
async function staleInstance(cluster: Cluster): Promise<void> {
  const projection = cluster.client().projection('stale');
  const database = new Database();
  const resume = new AbortController();
  let transactions = 0;
  const transaction: Database['transaction'] = async (work) => {
    if (++transactions === 2) await once(resume.signal, 'abort');
    await database.transaction(work);
  };
  const stale = database.run(projection, { checkpoint: { ...database, transaction }, leaseMs: 60_000 });
  await until('the first batch is stalled', () => transactions === 2);
  const { instance = '' } = await projection.info();
  const raw = cluster.node(1).connect();
  const release = {
    stream: '',
    name: 'stale',
    instance,
    epoch: 0,
    commit: undefined,
    release: true,
    failure: undefined,
    batch: undefined,
  };
  await raw.unaryOf(proto.ProjectionServiceDefinition, 'updateProjection', release).finally(() => raw.close());
  const successor = database.run(projection);
  await projection.waitFor();
  resume.abort();
  await Promise.all([stale.stop(), successor.stop()]);
  assert.deepEqual(database.tables.counters, [1, 2, 3, 4, 5]);
}

async function movingProjection(cluster: Cluster): Promise<void> {
  const leader = await cluster.leader();
  const follower = cluster.node(leader === cluster.node(1) ? 2 : 1);
  const reads = async () => /^flotilla_read_streams (\d+)$/m.exec((await follower.http('/metrics'))?.text ?? '')?.[1];
  const client = cluster.client({ hosts: follower.address });
  const projection = client.projection('moving', { glob: '/moving' });
  const handled: string[] = [];
  const stop = new AbortController();
  const running = projection.run((events) => handled.push(...events.map(({ id }) => id)), { signal: stop.signal });
  await until('the projection reads from the follower', async () => (await reads()) === '1');
  const sent: string[] = [];
  await until('the projection has left the follower', async () => {
    sent.push((await client.produce({ namespace: '/moving' })).id);
    return (await reads()) === '0';
  });
  sent.push((await client.produce({ namespace: '/moving' })).id);
  await projection.waitFor();
  stop.abort();
  await running;
  assert.deepEqual(handled, sent);
}

async function invalidSnapshots(cluster: Cluster, lastId: string): Promise<void> {
  const raw = cluster.node(1).connect();
  const valid = {
    stream: '',
    incarnation: '',
    globs: ['/a'],
    snapshotKey: 'k',
    firstCounter: 1,
    lastId,
    state: Buffer.of(1),
    snapshotGeneration: 0,
  };
  const save = (fields: object) =>
    raw.unaryOf(proto.AggregateServiceDefinition, 'saveSnapshot', { ...valid, ...fields });
  try {
    for (const fields of [{ globs: [] }, { snapshotKey: '' }, { firstCounter: 6 }, { lastId: 'x' }])
      await assert.rejects(save(fields), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(save({ lastId: '99.1' }), { code: 'POSITION_MISMATCH' });
    await assert.rejects(save({ state: Buffer.alloc(2 ** 20 + 1) }), { code: 'MESSAGE_TOO_LARGE' });
    await cluster.client().setStream({ writer: 'only' });
    await assert.rejects(save({}), { code: 'PERMISSION_DENIED' });
  } finally {
    raw.close();
  }
}

async function discardByCommand(cluster: Cluster): Promise<void> {
  const connect = () => cluster.client({ stream: 'single' });
  await saveSnapshots(connect);
  const { stdout } = await cluster.command(cluster.node(2), ['stream', 'discard-snapshots', 'single', '--json']);
  assert.deepEqual(JSON.parse(stdout), { name: 'single', discarded: true });
  assert.equal(await load(connect()), '5 of 5');
}

async function definitionsByCommand(cluster: Cluster): Promise<void> {
  const events = defineEvents({ '/a/{id}': { tags: ({ params }) => ({ id: params.id }) } });
  await cluster.client({ stream: 'single' }).typed(events).migrate();
  // At least one of these nodes has no replica.
  for (const actorId of [1, 2]) {
    const { stdout } = await cluster.command(cluster.node(actorId), ['stream', 'definitions', 'single']);
    assert.match(stdout, /^\/a\/\{id\} +1 +a +\/a\/\{id\} +id \(complete through \d+\.\d\)$/m);
  }
}

async function lostLeader(cluster: Cluster): Promise<void> {
  const client = cluster.client();
  const projection = client.projection('p');
  const database = new Database();
  const instances = [1, 2].map(() => database.run(projection, { onError: () => undefined }));
  await saveSnapshots(() => cluster.client());
  await projection.waitFor();
  // Enough data to flush the snapshots from the index's memory table.
  for (let round = 0; round < 20; round++) await client.produce({ namespace: '/bulk', data: randomBytes(900_000) });
  const leader = await cluster.leader();
  await leader.kill();
  await projection.waitFor(await fill(client, '/a/1', 1));
  await Promise.all(instances.map(({ stop }) => stop()));
  assert.deepEqual(
    database.tables.counters,
    Array.from({ length: 26 }, (_, at) => at + 1),
  );
  leader.start();
  await cluster.ready();
  const restarted = cluster.client({ hosts: leader.address, followLeader: false });
  for (const options of [{}, LARGE])
    await until('the snapshot is found', async () => (await load(restarted, { every: 100, ...options })) === '1 of 6');
}

test(
  'projections and snapshots work on a three-node cluster',
  withReadyCluster({}, async (cluster, context) => {
    const lastId = await fill(cluster.client(), '/a/1', 5);
    await context.test('projections and snapshots work through nodes without a replica', () =>
      throughEveryNode(cluster),
    );
    await context.test('the CLI discards snapshots', () => discardByCommand(cluster));
    await context.test('the CLI lists recorded definitions', () => definitionsByCommand(cluster));
    await context.test('a stale instance commits nothing', () => staleInstance(cluster));
    await context.test('projections and snapshots survive a leader restart', () => lostLeader(cluster));
    await context.test('a projection moves to the leader with its client', () => movingProjection(cluster));
    await context.test('invalid snapshots are rejected', () => invalidSnapshots(cluster, lastId));
  }),
);
