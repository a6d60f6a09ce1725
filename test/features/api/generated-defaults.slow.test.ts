/** A generated client that sets no optional field gets the checks that every other client gets. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { channelSecurity } from '../../../src/grpc-transport/index.ts';
import { conditionMessage, eventMessage, generatedClient } from '../../support/clients/generated-client.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const TARGET = 'http://127.0.0.1:9/hook';
const { AccessServiceDefinition: ACCESS, EventServiceDefinition: EVENTS } = proto;

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true });
after(() => cluster.close());
await cluster.start();
const { ca, identity } = cluster.key;
const admin = cluster.client({ ca, identity });
const security = channelSecurity({ authorities: [ca], identity });
const call = generatedClient(cluster.node(1).address, { security });

test('removing an account pauses its webhooks, unless they are kept', async () => {
  let count = 0;
  for (const [fields, paused] of [
    [{}, true],
    [{ keepWebhooks: true }, false],
  ])
    for (const method of ['revokeApiKey', 'deleteUser']) {
      const name = `account${count++}`;
      const grants = [{ actions: ['manage'] }];
      const password = 'a long password';
      if (method === 'deleteUser') await admin.access.createUser(name, password, grants);
      const login =
        method === 'deleteUser'
          ? { token: (await admin.access.createToken({ user: name, password })).token }
          : { apiKey: (await admin.access.createKey(name, grants)).secret };
      await cluster
        .client({ ca, ...login })
        .webhook(name)
        .create({ url: TARGET, glob: '/none' });
      await call(ACCESS, method, { name, ...fields });
      assert.equal((await admin.webhook(name).info()).paused, paused, `${method} ${JSON.stringify(fields)}`);
    }
});

test('a new webhook sends old events only on request, and has unique ids', async () => {
  const settings = { ...proto.WebhookSettings.decode(new Uint8Array(0)), url: TARGET };
  await admin.createStream('orders');
  const orders = cluster.client({ ca, identity, stream: 'orders' });
  const create = async (name, fields = {}) => {
    await call(proto.WebhookServiceDefinition, 'createWebhook', { stream: 'orders', name, settings, ...fields });
    const { lag, uniqueIds } = await orders.webhook(name).info();
    return { sendsOld: lag > 0, uniqueIds };
  };
  assert.deepEqual(await create('first'), { sendsOld: false, uniqueIds: true });
  await orders.produce({ namespace: '/orders/1' });
  const refusal = { code: 'INVALID_ARGUMENT', message: /start: is required.*send_backlog/ };
  await assert.rejects(create('a'), refusal);
  await assert.rejects(create('a', { start: { start: undefined, incarnation: '' } }), refusal);
  const start = { start: { $case: 'end', value: true }, incarnation: '' };
  assert.deepEqual(await create('b', { start }), { sendsOld: false, uniqueIds: true });
  assert.deepEqual(await create('c', { sendBacklog: true }), { sendsOld: true, uniqueIds: true });
  assert.ok((await orders.webhook('e').create({ url: TARGET, start: 'beginning' })).lag > 0);
});

test('a claim or a new projection is refused once retention has removed events, unless it allows that', async () => {
  await admin.createStream('users');
  const users = cluster.client({ ca, identity, stream: 'users' });
  const claim = (namespace, fields = {}) =>
    call(EVENTS, 'append', {
      stream: 'users',
      events: [eventMessage({ namespace })],
      conditions: [conditionMessage({ globs: [namespace], ...fields })],
    });
  const project = (name, fields = {}) =>
    call(proto.ProjectionServiceDefinition, 'acquireProjection', {
      stream: 'users',
      name,
      create: true,
      instance: 'a',
      leaseMs: 1000,
      ...fields,
    });
  await claim('/users/ann');
  await assert.rejects(claim('/users/ann'), { code: 'CONDITION_FAILED' });
  const { id } = await users.produce({ namespace: '/other' });
  await users.setStream({ maxEvents: 1, history: 'complete' });
  await until('the claim is removed', async () => (await users.stream()).firstId === id);
  await users.setStream({ maxEvents: null });
  const removed = { code: 'POSITION_REMOVED' };
  for (const use of [claim, project]) {
    const named = (name) => (use === claim ? `/users/${name}` : name);
    await assert.rejects(use(named('ann')), removed);
    await use(named('bob'), { allowPartial: true });
  }
  await claim('/users/di', { after: id });
  await users.produce({ namespace: '/users/ed' }, { expectNone: '/users/ed', history: 'partial' });
  await users.setStream({ history: 'partial' });
  await claim('/users/ann');
  await project('ann');
});
