/** Tests what the holder of a restricted API key can and cannot do. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Action, FlotillaError } from '../../../src/base/index.ts';
import type { Grant } from '../../../src/client/index.ts';
import { failureToProto, proto } from '../../../src/codecs/index.ts';
import { channelSecurity, RpcClient } from '../../../src/grpc-transport/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { newEvent } from '../../support/processes/cluster-node.ts';

test('a restricted API key stays within its permissions', async (context) => {
  const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true });
  context.after(() => cluster.close());
  await cluster.start();
  const node = cluster.node(1);
  const { ca, identity } = cluster.key;
  const admin = cluster.client({ ca, identity });
  await admin.createStream('jobs');
  const jobs = cluster.client({ ca, identity, stream: 'jobs' });
  const keyWith = async (name: string, ...permissions: readonly Grant[]): Promise<string> =>
    (await admin.access.createKey(name, permissions)).secret;
  const on = (stream: string, ...actions: readonly Action[]): Grant => ({
    actions,
    streams: [stream],
  });

  await context.test('cannot discover other streams by producing to them', async () => {
    const apiKey = await keyWith('prober', on('default', 'append'));
    for (const stream of ['jobs', 'none'])
      await assert.rejects(cluster.client({ ca, apiKey, stream }).produce({ namespace: '/a' }), {
        code: 'PERMISSION_DENIED',
      });
  });

  await context.test('is limited by --stream, as are users and tokens', async () => {
    const run = (line: string) => cluster.command(node, [...line.split(' '), '--cluster-key', cluster.key.path]);
    const created = await run('key create by-stream --allow producer --stream jobs');
    await run('--stream jobs user create ann --password long-enough --allow producer');
    assert.deepEqual((await admin.access.user('ann')).permissions, [{ ...on('jobs', 'append'), namespaces: [] }]);
    const wide = await keyWith('wide', on('jobs', 'append'), on('default', 'append'));
    const token = await run(`token create --api-key ${wide} --allow append --stream jobs`);
    for (const credential of [{ apiKey: created.stdout.trim() }, { token: token.stdout.trim() }]) {
      await cluster.client({ ca, ...credential, stream: 'jobs' }).publish([{ namespace: '/a' }]);
      await assert.rejects(cluster.client({ ca, ...credential }).produce({ namespace: '/a' }), {
        code: 'PERMISSION_DENIED',
      });
    }
    assert.match((await run(`token create --api-key ${wide} --stream jobs`)).stderr, /--allow.*missing/);
    assert.match((await run('key create two --allow read --stream a --stream b')).stderr, /repeat --on/);
  });

  await context.test('reads and lists only the namespace that it is limited to', async () => {
    await admin.append([{ namespace: '/orders/1' }, { namespace: '/orders/10' }]);
    const apiKey = await keyWith('one-order', { ...on('default', 'read'), namespaces: ['/orders/1'] });
    const client = cluster.client({ ca, apiKey });
    const seen: string[] = [];
    for await (const { namespace } of client.read()) seen.push(namespace);
    for await (const { namespace } of client.namespaces()) seen.push(namespace);
    assert.deepEqual(seen, ['/orders/1', '/orders/1']);
  });

  await context.test('is also rate limited for non-durable events', async () => {
    const { secret } = await admin.access.createKey('slow', [on('default', 'append')], { rateLimits: ['append=1/h'] });
    const client = cluster.client({ ca, apiKey: secret });
    await client.publish([{ namespace: '/a' }]);
    await assert.rejects(client.publish([{ namespace: '/a' }]), { code: 'TOO_MANY_REQUESTS' });
  });

  await context.test(
    "needs append on the group's stream to respond, even if the request omits the stream name",
    async () => {
      await jobs.produce({ namespace: '/job' });
      await jobs.group('workers').create();
      const apiKey = await keyWith('worker', on('jobs', 'consume'), on('default', 'append'));
      const client = new RpcClient(proto.GroupServiceDefinition, node.address, {
        security: channelSecurity({ authorities: [ca], apiKey }),
      });
      const call = client.duplex('consume');
      const join = {
        stream: 'jobs',
        group: 'workers',
        leaderOnly: false,
        tracksLeases: false,
        followsChanges: false,
        consumerName: '',
        packed: false,
        incarnation: '',
      };
      const append = { stream: '', events: [newEvent({ namespace: '/answer' })], conditions: [] };
      const outcome = new Promise((resolve, reject) => {
        const onResponse = ({ response }: proto.ConsumeResponse): void => {
          if (response?.$case === 'settled') resolve(response.value.outcome);
          if (response?.$case !== 'deliveries') return;
          const [{ deliveryId = 0 } = {}] = response.value.deliveries;
          const answers = [{ deliveryId, more: 0, outcome: { $case: 'done', value: true } as const }];
          const value = {
            cancelCredit: false,
            wantsClaims: false,
            requestId: '1',
            answers,
            append: {
              ...append,
              packed: undefined,
              producer: undefined,
              idempotencyKey: '',
              contentDigest: undefined,
              job: undefined,
            },
          };
          void call.send({ request: { $case: 'settlement', value }, credit: 0 });
        };
        call.receive(onResponse).catch(reject);
      });
      void call.send({ request: { $case: 'join', value: join }, credit: 1 });
      assert.deepEqual(await outcome, {
        $case: 'failure',
        value: failureToProto(
          new FlotillaError('PERMISSION_DENIED', 'API key worker lacks the append permission in stream "jobs"'),
        ),
      });
      client.close();
    },
  );
});
