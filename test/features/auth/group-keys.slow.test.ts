import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Worker } from '../../../src/client/consumers/worker.ts';
import type { FlotillaClient, Grant } from '../../../src/client/index.ts';
import { NODE_NAME } from '../../../src/grpc-transport/index.ts';
import { FUTURE_ID, firstBatchId } from '../../support/ids.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';
import { until } from '../../support/until.ts';

const DENIED = { code: 'PERMISSION_DENIED' };
const namesOf = (items: readonly { name: string }[]): string[] => items.map(({ name }) => name);

let cluster: Cluster;
let admin: FlotillaClient;
let keys = 0;

function http(actor: number, secret: string, path: string, body?: object) {
  const headers = { authorization: `Bearer ${secret}`, 'content-type': 'application/json' };
  const url = `https://127.0.0.1:${cluster.node(actor).port + 1000}/v1/${path}`;
  return getOverTls(url, [cluster.key.ca], headers, NODE_NAME, body && { method: 'POST', body: JSON.stringify(body) });
}

async function clientWith(secret: string): Promise<FlotillaClient> {
  for (const actor of [1, 2])
    await until('the key is known', async () => (await http(actor, secret, 'identity')).status === 200);
  return cluster.client({ ca: cluster.key.ca, apiKey: secret, stream: 'jobs' });
}

async function keyWith(...grants: Grant[]) {
  const { secret } = await admin.access.createKey(`key-${++keys}`, grants);
  return { secret, client: await clientWith(secret) };
}

/** Skips the call that creates the consumer group, which would be denied before the join. */
function join(client: FlotillaClient, name: string): Promise<void> {
  const options = { handler: () => undefined, concurrency: 1, prefetch: 0 };
  return new Worker({ context: client['context'], name }, options).run();
}

describe('a permission that names consumer groups', () => {
  before(async () => {
    cluster = await Cluster.plan({ isEmbedded: true, nodes: 2, isSecure: true });
    await cluster.start();
    admin = cluster.client({ ca: cluster.key.ca, identity: cluster.key.identity, stream: 'jobs' });
    // The other node relays every call.
    await admin.createStream('jobs', { replicas: 1 });
    await admin.produce({ namespace: '/orders/1' });
    for (const name of ['billing', 'other']) await admin.group(name, { glob: '/orders/*' }).create();
    await admin.channel('billing').create();
  });
  after(() => cluster.close());

  it('lets a worker create its group, consume and respond', async () => {
    const run = (line: string) =>
      cluster.command(cluster.node(1), [...line.split(' '), '--cluster-key', cluster.key.path]);
    const { stdout } = await run('key create worker --allow consume,append --on jobs --group Mail,post');
    assert.match((await run('key show worker')).stdout, /on jobs in groups Mail, post/);
    const deliveries = (await clientWith(stdout.trim())).group('mail', { glob: '/**/*' }).deliveries();
    const receipt = await (await deliveries.next()).value?.respond([{ namespace: '/sent' }]);
    await deliveries.return();
    assert.deepEqual([receipt?.count, receipt?.replicas], [1, 1]);
  });

  it('tells a waiter nothing about hidden jobs, and returns only the events that it may read', async () => {
    const group = admin.group('tenant', { glob: ['/ann/*', '/bob/*'], order: 'none' });
    await group.create();
    const ids: string[] = [];
    for (const name of ['/ann/job', '/bob/finished', '/bob/parked'])
      ids.push((await admin.produce({ namespace: name })).id);
    for await (const job of group.deliveries()) {
      if (job.event.id === ids[2]) await job.park('secret');
      else await job.respond([{ namespace: '/ann/results/1' }, { namespace: '/bob/results/1' }]);
      if (job.event.id === ids[2]) break;
    }
    ids.push((await admin.produce({ namespace: '/bob/waiting' })).id);
    const { client, secret } = await keyWith({ actions: ['read'], namespaces: ['/ann/**'] });
    const refusalOf = (name: string, id: string): Promise<unknown> =>
      client
        .group(name)
        .waitFor(id)
        .catch(({ code, message }) => [code, message.replace(/\d{25}/, 'ID').replace(name, 'NAME')]);
    assert.deepEqual(await refusalOf('tenant', ids[1]), await refusalOf('missing', ids[1]));

    await group.set({ glob: '/ann/*' });
    const unknown = await refusalOf('tenant', FUTURE_ID);
    assert.match(String(unknown), /^NOT_FOUND/);
    for (const id of ids.slice(1)) {
      assert.deepEqual(await refusalOf('tenant', id), unknown);
      for (const actor of [1, 2])
        assert.equal((await http(actor, secret, `streams/jobs/groups/tenant/jobs/${id}/result`)).status, 404);
    }
    const readable = await client.group('tenant').waitFor(ids[0]);
    assert.deepEqual(
      readable.map(({ namespace }) => namespace),
      ['/ann/results/1'],
    );
    const ofGroup = (await keyWith({ actions: ['read'], groups: ['tenant'] })).client;
    assert.deepEqual(await ofGroup.group('tenant').waitFor(ids[0]), []);
    await assert.rejects(ofGroup.group('other').waitFor(ids[0]), DENIED);
    await group.delete();
  });

  it('allows calls on its consumer groups and denies all others', async () => {
    const { client } = await keyWith({ actions: ['consumer', 'manage'], groups: ['own', 'billing'] });
    for (const call of ['create', 'info', 'pause', 'resume', 'delete'] as const) {
      await client.group('own')[call]();
      for (const name of ['other', 'missing']) await assert.rejects(client.group(name)[call](), DENIED);
    }
    for (const call of [
      () => client.group('other').set({ maxDeliveries: 2 }),
      () => client.group('other').reset('end'),
      () => Array.fromAsync(client.read()),
      () => Array.fromAsync(client.read({ channel: 'billing' })),
      () => Array.fromAsync(client.namespaces()),
      () => Array.fromAsync(client.scheduled()),
      () => client.get(firstBatchId(1)),
      () => client.channel('billing').delete(),
      () => client.webhooks(),
      () => client.setStream({ maxEvents: 1 }),
      () => client.deleteStream('jobs'),
      () => client.createStream('own'),
      () => client.access.createKey('wider', [{ actions: ['read'] }]),
    ])
      await assert.rejects(call(), DENIED, String(call));
  });

  it('applies over HTTP and to relayed calls, with separate namespaces per group', async () => {
    const root = await keyWith({ actions: ['admin'] });
    const permissions = [
      { actions: ['read', 'consume', 'manage'], groups: ['billing'] },
      { actions: ['read'], namespaces: ['/parcels/**'], groups: ['other'] },
    ];
    const created = JSON.parse((await http(1, root.secret, 'keys', { name: 'web', permissions })).text);
    const stored = permissions.map((permission) => ({ streams: [], namespaces: [], ...permission }));
    assert.deepEqual([created.permissions, (await admin.access.key('web')).permissions], [stored, stored]);
    await clientWith(created.secret);
    for (const actor of [1, 2]) {
      const ask = (path: string, body?: object) => http(actor, created.secret, `streams/jobs/groups${path}`, body);
      const statuses = async (path: string, body?: object) => [
        (await ask(`/billing${path}`, body)).status,
        (await ask(`/other${path}`, body)).status,
      ];
      assert.deepEqual(namesOf(JSON.parse((await ask('')).text).groups), ['billing']);
      for (const path of ['', '/parked']) assert.deepEqual(await statuses(path), [200, 404], path);
      for (const path of ['/pull', '/parked/replay']) assert.deepEqual(await statuses(path, {}), [200, 403], path);
    }
  });

  it('does not cover a webhook, which only a manager of the whole stream can change', async () => {
    await admin.webhook('shipping').create({ url: 'http://127.0.0.1:9/', glob: '/parcels/*', start: 'end' });
    const actions = ['consumer', 'manage'] as const;
    const named: Grant = { actions, groups: ['shipping'] };
    const namespaced: Grant = { actions, namespaces: ['/parcels/**'] };
    for (const grants of [
      [named],
      [namespaced],
      [{ ...named, ...namespaced }],
      [named, namespaced],
      [named, { actions: ['consumer'] }],
    ] as Grant[][]) {
      const { client, secret } = await keyWith(...grants);
      const group = client.group('Shipping');
      const changes = [
        ...(['pause', 'resume', 'delete', 'replayParked', 'dropParked'] as const).map((call) => () => group[call]()),
        () => group.reset('beginning'),
        () => group.set({ maxDeliveries: 1 }),
        () => client.webhook('shipping').pause(),
      ];
      for (const call of changes) await assert.rejects(call(), DENIED, `${JSON.stringify(grants)} ${call}`);
      if (grants.some(({ groups }) => groups === undefined)) {
        assert.equal((await group.info()).name, 'shipping');
        continue;
      }
      for (const call of [
        () => group.info(),
        () => group.create(),
        () => Array.fromAsync(group.parked()),
        () => join(client, 'shipping'),
      ])
        await assert.rejects(call(), DENIED, String(call));
      assert.deepEqual(await client.groups(), []);
      for (const actor of [1, 2])
        for (const path of ['pause', 'pull', 'parked/replay'])
          assert.equal((await http(actor, secret, `streams/jobs/groups/shipping/${path}`, {})).status, 403, path);
    }
    assert.equal((await admin.webhook('shipping').info()).paused, false);
    await (await keyWith({ actions: ['manage'], streams: ['jobs'] })).client.group('shipping').delete();
  });

  it('does not allow joining another consumer group', async () => {
    const { client } = await keyWith({ actions: ['consume'], groups: ['billing'] });
    await assert.rejects(join(client, 'other'), { ...DENIED, message: /outside its consumer groups \(billing\)/ });
  });

  it('can be narrowed by a token, but not widened', async () => {
    const { client } = await keyWith({ actions: ['read'], groups: ['billing', 'other'] });
    const tokenFor = (groups: string[]) => client.access.createToken({ permissions: [{ actions: ['read'], groups }] });
    await assert.rejects(client.access.createToken({ permissions: [{ actions: ['read'] }] }), DENIED);
    await assert.rejects(tokenFor(['billing', 'third']), DENIED);
    const narrow = await clientWith((await tokenFor(['billing'])).token);
    const derived = await clientWith((await narrow.access.createToken()).token);
    assert.deepEqual(namesOf(await derived.groups()), ['billing']);
  });

  it('is rejected if the group names are invalid or would have no effect', async () => {
    const grants: Grant[] = [
      { actions: ['admin'], groups: ['a'] },
      { actions: ['append'], groups: ['a'] },
      { actions: ['read'], groups: [''] },
      { actions: ['read'], groups: ['a*'] },
      { actions: ['read'], groups: [...'abcdefghijklmnopq'] },
    ];
    for (const grant of grants) await assert.rejects(keyWith(grant), { code: 'INVALID_ARGUMENT', message: /\.groups/ });
  });

  it('reveals and cancels no job of another consumer group or namespace', async () => {
    const [mine, secret] = [await admin.produce({ namespace: '/ann/1' }), await admin.produce({ namespace: '/bob/1' })];
    await admin.group('wide', { glob: ['/ann/*', '/bob/*'], start: 'beginning' }).create();
    await admin.group('narrowed', { glob: ['/ann/*', '/bob/*'] }).create();
    for await (const delivery of admin.group('narrowed').deliveries()) {
      await delivery.park('later');
      if (delivery.event.id === secret.id) break;
    }
    await admin.group('narrowed').set({ glob: '/ann/*' });
    const failureOf = (call: Promise<unknown>, id: string) =>
      call.then(assert.fail, ({ code, message }) => `${code} ${message.replace(id, 'ID')}`);

    const byNamespace = await keyWith({ actions: ['read', 'manage'], namespaces: ['/ann/**'] });
    const byGroup = await keyWith({ actions: ['read', 'manage'], groups: ['narrowed'] });
    const { client: producer, secret: appendKey } = await keyWith({ actions: ['read', 'append'] });
    for (const call of ['job', 'cancel']) {
      const group = byNamespace.client.group('narrowed');
      assert.equal(
        await failureOf(group[call](secret.id), secret.id),
        await failureOf(group[call](FUTURE_ID), FUTURE_ID),
      );
      await assert.rejects(byNamespace.client.group('wide')[call](mine.id), { message: /"wide" not found/ });
      await assert.rejects(byGroup.client.group('wide')[call](mine.id), DENIED);
    }
    await assert.rejects(producer.group('wide').cancel(mine.id), DENIED);
    const groupsOf = async (key: string, id: string) =>
      JSON.parse((await http(1, key, `streams/jobs/events/${id}/jobs`)).text).jobs.map(({ group }) => group);
    assert.deepEqual(await groupsOf(byNamespace.secret, secret.id), []);
    assert.deepEqual(await groupsOf(byGroup.secret, mine.id), ['narrowed']);
    assert.ok((await groupsOf(appendKey, secret.id)).includes('wide'));
    assert.equal(await byNamespace.client.group('narrowed').cancel(mine.id), 'cancelled');
    assert.deepEqual(
      [(await admin.group('narrowed').job(secret.id)).state, (await admin.group('wide').job(mine.id)).state],
      ['parked', 'waiting'],
    );

    const { secret: worker } = await keyWith(
      { actions: ['consume'], groups: ['wide'] },
      { actions: ['append'], namespaces: ['/ann/**'] },
    );
    const ack = async (body: object) => JSON.parse((await http(2, worker, 'streams/jobs/groups/wide/ack', body)).text);
    const pulled = await http(2, worker, 'streams/jobs/groups/wide/pull', { limit: 1, waitMs: 9000 });
    const acknowledge = [JSON.parse(pulled.text).deliveries[0].deliveryId];
    assert.equal((await ack({ acknowledge, events: [{ namespace: '/bob/x/y' }] })).code, 'PERMISSION_DENIED');
    assert.equal((await ack({ acknowledge, events: [{ namespace: '/ann/x/y' }] })).count, 1);
  });
});
