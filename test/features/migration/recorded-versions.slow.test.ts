/** Version 2 stores cents, and version 1 stored euros. 500 cents without a version would be read as 50,000. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { z } from 'zod';
import { defineEvents } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { channelSecurity } from '../../../src/grpc-transport/index.ts';
import { eventMessage, generatedClient } from '../../support/clients/generated-client.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const PAID = '/t/{tenant}/paid';
const old = defineEvents({ [PAID]: { data: z.number() } });
const current = defineEvents({ [PAID]: { version: 2, data: z.number(), upcast: [(euros: number) => euros * 100] } });
const BARE = { namespace: '/t/a/paid', data: 500 };
const STATED = { ...BARE, metadata: { 'flotilla-version': '2' } };
const REFUSAL = { code: 'INVALID_ARGUMENT', message: /states no version.*flotilla-version=2/ };

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 2, isSecure: true });
after(() => cluster.close());
await cluster.start();
const { ca, identity, path } = cluster.key;
const security = channelSecurity({ authorities: [ca], identity });
const admin = cluster.client({ ca, identity });
const via = (node, stream, login = { identity }) =>
  cluster.client({ ca, stream, hosts: cluster.node(node).address, followLeader: false, ...login });
const centsIn = async (client) => (await Array.fromAsync(client.typed(current).read())).map(({ data }) => data);

async function migrated(stream: string, node: number) {
  await admin.createStream(stream, { replicas: 1 });
  const client = via(node, stream);
  await client.typed(current).migrate();
  return client;
}

/** Every call of the client that sends events. */
function sendersOf(client, name: string) {
  return {
    produce: (event) => client.produce(event),
    publish: (event) => client.publish([event]),
    withMetadata: (event) => client.withMetadata({ user: 'ann' }).produce(event),
    producer: async (event) => (await client.openProducer(name)).produce(event),
    import: (event) => client.import(name, (cursor) => (cursor ? [] : [{ cursor: '1', event }])),
    command: (event) => client.aggregate({ glob: '/t/z/paid' }, 0, (count) => count).change(() => [event]),
    recurring: (event) => client.recurring(name).set({ everyMs: 86_400_000, event }),
  };
}

// With one replica, one of the two nodes forwards every call.
for (const node of [1, 2]) {
  test(`the untyped client must state the version on node ${node}, and an old typed writer need not`, async () => {
    const client = await migrated(`client${node}`, node);
    for (const [name, send] of Object.entries(sendersOf(client, 'bare')))
      await assert.rejects(send(BARE), REFUSAL, name);
    assert.deepEqual(await centsIn(client), []);
    for (const send of Object.values(sendersOf(client, 'stated'))) await send(STATED);
    for (const send of Object.values(sendersOf(client.typed(old), 'typed'))) await send({ ...BARE, data: 5 });
    for (const send of Object.values(sendersOf(client, 'draft'))) await send(old.event(PAID, { tenant: 'a' }, 5));
    assert.deepEqual(await centsIn(client), new Array(15).fill(500));
  });

  test(`a generated client must state the version on node ${node}`, async () => {
    const stream = `grpc${node}`;
    await migrated(stream, node);
    const { address } = cluster.node(node);
    const event = eventMessage({ namespace: BARE.namespace, data: Buffer.from('500') });
    const versions = { allowUnversioned: true, exemptions: [], kinds: [] };
    for (const [service, method, fieldsOf] of [
      [proto.EventServiceDefinition, 'append', () => ({ events: [event] })],
      [proto.EventServiceDefinition, 'publish', () => ({ events: [event] })],
      [proto.RecurringServiceDefinition, 'setRecurring', (name) => ({ name, everyMs: 86_400_000, event })],
      [
        proto.ImportServiceDefinition,
        'appendToImport',
        (name) => ({ name, revision: 'a', cursor: '1', events: [event] }),
      ],
    ]) {
      const send = (name, more = {}) =>
        generatedClient(address, { security })(service, method, { stream, ...fieldsOf(name), ...more });
      await assert.rejects(send('a'), REFUSAL, method);
      await send('a', { versions });
    }
  });

  test(`without a migration, a typed append on node ${node} records its version`, async () => {
    const stream = `unmigrated${node}`;
    await admin.createStream(stream, { replicas: 2 });
    const client = via(node, stream);
    const paid = current.event(PAID, { tenant: 'a' }, 500);
    const { id } = await client.produce({ ...BARE, data: 5 });
    await assert.rejects(client.typed(current).produce(paid, { expectNone: '/t/**' }), { code: 'CONDITION_FAILED' });
    await client.produce({ ...BARE, data: 5 }, { expectLast: { namespace: BARE.namespace, id } });
    await Promise.all([1, 2].map(() => client.typed(current).produce(paid)));
    await assert.rejects(client.produce({ ...BARE, namespace: '/t/b/paid' }), REFUSAL);
    const line = ['produce', '-n', BARE.namespace, '-d', '500', '--stream', stream, '--cluster-key', path];
    assert.match((await cluster.command(cluster.node(node), line)).stderr, REFUSAL.message);
    await client.typed(old).produce({ ...BARE, data: 5 });
    await client.produce({ namespace: '/t/a/other' });
    assert.deepEqual(await centsIn(client), [500, 500, 500, 500, 500]);
    assert.deepEqual(await client.definitions(), []);
  });
}

test('a version that a restricted writer appends counts only in its namespaces', async () => {
  await admin.createStream('tenants', { replicas: 1 });
  const { secret } = await admin.access.createKey('a', [{ actions: ['append'], namespaces: ['/t/a/**'] }]);
  const tenant = via(1, 'tenants', { apiKey: secret });
  await until('the key is known', () => tenant.produce({ namespace: '/t/a/x' }).catch(() => undefined));
  await tenant.typed(current).produce(current.event(PAID, { tenant: 'a' }, 500));
  const client = via(2, 'tenants');
  await assert.rejects(client.produce(BARE), REFUSAL);
  await client.produce({ namespace: '/t/b/paid', data: 5 });
  assert.deepEqual(await centsIn(client), [500, 500]);
});

test('each event of a batch is judged separately', async () => {
  const client = await migrated('mixed', 1);
  const draft = old.event(PAID, { tenant: 'a' }, 5);
  const outcomes = await Promise.allSettled([draft, BARE, draft].map((event) => client.produce(event)));
  assert.deepEqual(
    outcomes.map(({ status }) => status),
    ['fulfilled', 'rejected', 'fulfilled'],
  );
  await assert.rejects(client.append([draft, BARE]), { message: /^events\[1\]/ });
  const { id } = await client.append([JSON.parse(JSON.stringify(draft)), { namespace: '/other' }]);
  await client.produce((await client.get(id)).toJSON());
  assert.deepEqual(await centsIn(client), [500, 500, 500, 500]);
});

test('a job, and the response to one, must state the version', async () => {
  const client = await migrated('jobs', 1);
  const payments = client.group('payments', { glob: '/t/*/paid' });
  await payments.create();
  await assert.rejects(payments.enqueue(BARE), REFUSAL);
  await payments.enqueue(STATED);
  for await (const delivery of payments.deliveries()) {
    await assert.rejects(delivery.respond([BARE]), REFUSAL);
    await delivery.respond([old.event(PAID, { tenant: 'a' }, 5)]);
    break;
  }
  assert.deepEqual(await centsIn(client), [500, 500]);
});
