import assert from 'node:assert/strict';
import { after, before, type TestContext, test } from 'node:test';
import type { ClientOptions, FlotillaClient, Grant } from '../../../src/client/index.ts';
import { fill, start } from '../../features/derived/fixture.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { leaseCalls } from './lease-calls.ts';

const CONSUMER: Grant[] = [{ actions: ['consumer'] }];
const HOUR_MS = 3_600_000;
const ignore = (): void => undefined;

const cluster = await Cluster.plan({ nodes: 2, isSecure: true });
const { ca, identity } = cluster.key;
let names = 0;
before(() => cluster.start());
after(() => cluster.close());

async function setUp(context: TestContext, replicas = 1) {
  const stream = `test-${++names}`;
  const connect = (options: ClientOptions): FlotillaClient => {
    const client = cluster.client({ ca, stream, ...options });
    context.after(() => client.close());
    return client;
  };
  const admin = connect({ identity });
  await admin.createStream(stream, { replicas });
  await admin.projections();
  /** Lease calls through each node, so that both local and relayed calls are covered. */
  const callsWith = async (secret: string) => {
    const [first, second] = await Promise.all(
      [1, 2].map((actor) => leaseCalls(context, cluster, actor, stream, secret)),
    );
    assert.ok(first !== undefined && second !== undefined);
    return [first, second] as const;
  };
  const key = async (grants = CONSUMER, name = `key-${++names}`) => {
    const { secret } = await admin.access.createKey(name, grants);
    return { name, secret, calls: await callsWith(secret) };
  };
  return { stream, admin, connect, callsWith, key };
}

test('only the account that acquired a lease can commit under it or release it', async (context) => {
  const { admin, key } = await setUp(context);
  const lastId = await fill(admin, '/hr/1', 5);
  const { epoch } = await (await key()).calls[0].acquire('holder');
  for (const calls of (await key()).calls) {
    const commit = { expected: '', checkpoint: lastId };
    for (const answer of [
      await calls.update('holder', epoch, { commit, release: true }),
      await calls.acquire('holder'),
    ])
      assert.deepEqual([answer.instance, answer.epoch, answer.checkpoint], ['', 0, '']);
    const seen = await calls.acquire('standby');
    assert.deepEqual([seen.instance, seen.epoch], ['holder', epoch]);
  }
});

test("a caller that may not read all namespaces of a projection's filter learns nothing about it", async (context) => {
  const { key } = await setUp(context);
  const blind = await key([{ actions: ['consume'] }]);
  const partial = await key([{ actions: ['consume'] }, { actions: ['read'], namespaces: ['/public/**'] }]);
  const probe = () =>
    Promise.all(
      [blind.calls[0], partial.calls[1]]
        .flatMap((calls) => [calls.update('holder', 1), calls.acquire('a'), calls.acquire('a', { create: false })])
        .map((call) => call.then(JSON.stringify, String)),
    );
  const whileMissing = await probe();
  await (await key()).calls[0].acquire('holder');
  assert.deepEqual(await probe(), whileMissing);
});

test('a rotated key and its tokens keep the lease, and a recreated key does not', async (context) => {
  const { admin, connect, callsWith, key } = await setUp(context);
  const { name, calls } = await key();
  const { epoch } = await calls[0].acquire('holder');
  const apiKey = await admin.access.rotateKey(name, { overlapMs: 0 });
  const rotated = await callsWith(apiKey);
  const { token } = await connect({ apiKey }).access.createToken();
  for (const each of [...rotated, ...(await callsWith(token))])
    assert.equal((await each.update('holder', epoch)).instance, 'holder');
  await admin.access.revokeKey(name);
  const commit = { expected: '', checkpoint: await fill(admin, '/a', 1) };
  for (const each of (await key(CONSUMER, name)).calls) {
    const { instance, checkpoint } = await each.update('holder', epoch, { commit });
    assert.deepEqual([instance, checkpoint], ['', '']);
  }
});

test('a standby takes over from a revoked key', async (context) => {
  const { admin, connect, key } = await setUp(context);
  const [first, second] = [await key(), await key()];
  const active = start(connect({ apiKey: first.secret }).projection('p'), ignore, { leaseMs: HOUR_MS });
  await until('the first run is active', async () => (await admin.projections())[0]?.instance !== undefined);
  const standby = start(connect({ apiKey: second.secret }).projection('p'), ignore);
  await admin.access.revokeKey(first.name);
  await assert.rejects(active.done, { code: 'UNAUTHENTICATED' });
  await admin.projection('p').waitFor(await fill(admin, '/a', 1));
  await standby.stop();
});

test("changing a user's password or deleting the user releases the user's idle lease", async (context) => {
  const { admin, callsWith } = await setUp(context);
  const password = 'a long password';
  await admin.access.createUser('ann', password, CONSUMER);
  for (const end of [() => admin.access.setPassword('ann', password), () => admin.access.deleteUser('ann')]) {
    const [calls] = await callsWith((await admin.access.createToken({ user: 'ann', password })).token);
    assert.equal((await calls.acquire('holder')).instance, 'holder');
    await end();
    await until('the lease is free', async () => (await admin.projection('p').info()).instance === undefined);
  }
});

test('a run without a filter is rejected if a restricted caller created the projection', async (context) => {
  const { admin, connect, key } = await setUp(context);
  const namespaces = ['/a/**'];
  const tenant = connect({ apiKey: (await key([{ actions: ['consumer', 'manage'], namespaces }])).secret });
  const reader = await key([{ actions: ['consume'] }, { actions: ['read'], namespaces }]);
  const runOnce = async (client: FlotillaClient, name: string, filter = {}): Promise<void> => {
    const stop = new AbortController();
    await client.projection(name, filter).run(ignore, { signal: stop.signal, onActive: () => stop.abort() });
  };
  const refused = { code: 'ALREADY_EXISTS', message: /with a filter for \/a\// };
  await runOnce(tenant, 'implied');
  await runOnce(connect({ apiKey: reader.secret }), 'read', { glob: '/a/1' });
  await tenant.projection('rebuilt', { glob: '/a/1' }).rebuild();
  await admin.projection('implied').rebuild();
  for (const name of ['implied', 'read', 'rebuilt']) {
    await assert.rejects(runOnce(admin, name), refused, name);
    await runOnce(tenant, name);
  }
  await runOnce(admin, 'implied', { glob: namespaces });
  await admin.projection('rebuilt', { glob: '/a/2' }).rebuild();
  await tenant.projection('rebuilt', { glob: '/a/2' }).rebuild();
  await runOnce(admin, 'rebuilt');

  await tenant.group('g').create();
  await assert.rejects(admin.group('g').create(), refused);
  await admin.group('g').set({ maxDeliveries: 3 });
  await assert.rejects(admin.group('g').create(), refused);
  await tenant.group('g').create();
  await admin.group('g', { glob: namespaces }).create();
  await admin.group('g').set({ glob: '/a/*' });
  await tenant.group('g').set({ glob: '/a/*' });
  await admin.group('g').create();
  await tenant.group('g').set({ glob: '/a/1' });
  await assert.rejects(admin.group('g').create(), refused);
  await assert.rejects(tenant.channel('c').create(), { code: 'PERMISSION_DENIED' });
});

test('the next leader knows who owns a lease', async (context) => {
  const { admin, stream, key } = await setUp(context, 2);
  const [holder, other] = [await key(), await key()];
  const { epoch } = await holder.calls[0].acquire('holder');
  await cluster.node(1).kill();
  cluster.node(1).start();
  await cluster.ready();
  await until('the stream has a leader', () => admin.projections().then(Boolean, () => false));
  const calls = await leaseCalls(context, cluster, 1, stream, other.secret);
  assert.equal((await calls.update('holder', epoch)).instance, '');
  assert.equal((await calls.acquire('standby')).instance, 'holder');
  await admin.access.revokeKey(holder.name);
  await until('the standby is active', async () => (await calls.acquire('standby')).instance === 'standby');
});
