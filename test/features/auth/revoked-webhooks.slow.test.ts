import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import type { ClientOptions, FlotillaClient } from '../../../src/client/index.ts';
import { NODE_NAME } from '../../../src/grpc-transport/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';

const TARGET = 'http://127.0.0.1:9/hook';
const MANAGER = [{ actions: ['manage'] }] as const;

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true });
const { ca, identity } = cluster.key;
const connect = (options: ClientOptions): FlotillaClient => cluster.client({ ca, ...options });

after(() => cluster.close());
await cluster.start();
const admin = connect({ identity });
await admin.createStream('other');
// This waits until the new cluster has activated its version.
await admin.projections();

async function keyWithWebhook(key: string, name: string, stream = 'default'): Promise<string> {
  const { secret } = await admin.access.createKey(key, MANAGER);
  await connect({ apiKey: secret, stream }).webhook(name).create({ url: TARGET });
  return secret;
}

test('only administrators and the creator see who created a webhook', async () => {
  const [own, foreign] = [await keyWithWebhook('shop', 'a'), await keyWithWebhook('rival', 'b')];
  const creatorFor = async (client: FlotillaClient) => (await client.webhook('a').info()).createdBy;
  assert.equal(await creatorFor(admin), 'API key shop');
  assert.equal(await creatorFor(connect({ apiKey: own })), 'API key shop');
  assert.equal(await creatorFor(connect({ apiKey: foreign })), undefined);
  assert.deepEqual(await admin.access.revokeKey('shop', { webhooks: 'list' }), {
    webhooks: [{ stream: 'default', name: 'a', url: TARGET, paused: false }],
    uncheckedStreams: [],
  });
  const { secret } = await admin.access.createKey('shop', MANAGER);
  assert.equal(await creatorFor(admin), 'API key shop (revoked)');
  assert.equal(await creatorFor(connect({ apiKey: secret })), undefined);
  assert.deepEqual((await admin.access.revokeKey('shop', { webhooks: 'pause' })).webhooks, []);
  assert.equal((await admin.webhook('a').info()).paused, false);
});

test('deleting a user pauses the webhooks that the user created or redirected', async () => {
  const password = 'a long password';
  await admin.access.createUser('ann', password, MANAGER);
  const { token } = await admin.access.createToken({ user: 'ann', password });
  await connect({ token, stream: 'other' }).webhook('created').create({ url: TARGET });
  for (const name of ['redirected', 'tuned']) await admin.webhook(name).create({ url: TARGET });
  await connect({ token })
    .webhook('redirected')
    .set({ url: `${TARGET}/2` });
  await connect({ token }).webhook('tuned').set({ url: TARGET, timeoutMs: 1000 });
  await admin.access.setPassword('ann', password);
  assert.deepEqual((await admin.access.deleteUser('ANN')).webhooks, [
    { stream: 'default', name: 'redirected', url: `${TARGET}/2`, paused: true },
    { stream: 'other', name: 'created', url: TARGET, paused: true },
  ]);
  assert.equal((await admin.webhook('redirected').info()).paused, true);
});

test('the CLI and the HTTP API pause the webhooks of a revoked key, unless they are kept', async () => {
  const run = (line: string) =>
    cluster.command(cluster.node(1), [...line.split(' '), '--cluster-key', cluster.key.path]);
  for (const name of ['listed', 'stopped', 'web', 'kept']) await keyWithWebhook(name, name, 'other');
  assert.match((await run('key revoke listed --keep-webhooks')).stdout, /other +listed +running +http:/);
  const { stdout, stderr } = await run('key revoke stopped');
  assert.match(stdout, /other +stopped +paused/);
  assert.match(stderr, /flotilla webhook resume/);
  assert.equal((await admin.forStream('other').webhook('stopped').resume()).paused, false);
  assert.match((await run('webhook show listed --stream other')).stdout, /created by +API key listed \(revoked\)/);

  const headers = {
    authorization: `Bearer ${(await admin.access.createKey('root', [{ actions: ['admin'] }])).secret}`,
  };
  const http = async (method: string, path: string) => {
    const url = `https://127.0.0.1:${cluster.node(1).port + 1000}/v1/${path}`;
    return JSON.parse((await getOverTls(url, [ca], headers, NODE_NAME, { method })).text);
  };
  assert.equal((await http('GET', 'streams/other/webhooks/web')).createdBy, 'API key web');
  assert.deepEqual(await http('DELETE', 'keys/web'), {
    webhooks: [{ stream: 'other', name: 'web', url: TARGET, paused: true }],
  });
  assert.deepEqual(await http('DELETE', 'keys/kept?pauseWebhooks=false'), {
    webhooks: [{ stream: 'other', name: 'kept', url: TARGET, paused: false }],
  });
});

test('a stream that does not answer fails the call after the key is revoked', async (context) => {
  const three = await Cluster.plan({ isEmbedded: true, nodes: 3, isSecure: true });
  context.after(() => three.close());
  await three.start();
  const root = three.client({ ca: three.key.ca, identity: three.key.identity });
  await root.createStream('lonely', { replicas: 1 });
  const own = await root.access.createKey('own', [{ actions: ['admin'] }]);
  await three.client({ ca: three.key.ca, apiKey: own.secret, stream: 'lonely' }).webhook('own').create({ url: TARGET });
  const revoked = await three.client({ ca: three.key.ca, apiKey: own.secret }).access.revokeKey('own');
  assert.deepEqual(revoked.webhooks, [{ stream: 'lonely', name: 'own', url: TARGET, paused: true }]);

  const { secret } = await root.access.createKey('shop', MANAGER);
  await three.client({ ca: three.key.ca, apiKey: secret }).webhook('shop').create({ url: TARGET });
  const [replica] = (await root.forStream('lonely').stream()).replicas;
  assert.ok(replica);
  await three.node(replica.actorId).kill('SIGTERM');
  await three.leader();
  await assert.rejects(root.access.revokeKey('shop'), { code: 'OUTCOME_UNKNOWN', message: /did not answer: lonely\./ });
  assert.deepEqual(await root.access.keys(), []);
  assert.equal((await root.webhook('shop').info()).paused, true);
});
