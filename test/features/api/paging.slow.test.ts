import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LOOPBACK_WEBHOOKS } from '../../../scripts/compat/node-surface.ts';
import type { PageOptions } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { RpcClient } from '../../../src/grpc-transport/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

type Named = readonly { readonly name: string }[];

const namesOf = (items: Named): string => items.map(({ name }) => name).join();

const PAGES = [
  [{ limit: 2, after: '' }, 'Z,a', 'a'],
  [{ limit: 1, after: 'a' }, 'default', ''],
  [{ limit: 1, after: 'absent' }, 'default', ''],
  [{ limit: 5, after: 'default' }, '', ''],
] as const;

test(
  'gRPC, HTTP, the client and the CLI return the same pages',
  withEmbeddedCluster({ nodes: 1, args: [...LOOPBACK_WEBHOOKS] }, async (cluster, context) => {
    const [node, client] = [cluster.node(1), cluster.client()];
    for (const name of ['default', 'Z', 'a']) {
      if (name !== 'default') await client.createStream(name);
      await client.channel(name).create();
      // A webhook is also a consumer group. The stream is empty, so nothing is sent.
      await client.webhook(name).create({ url: `http://${node.address}/` });
      await client.access.createKey(name, [{ actions: ['read'] }]);
      await client.access.createUser(name, 'long enough', [{ actions: ['read'] }]);
    }
    const rpc = new RpcClient(proto.AccessServiceDefinition, node.address);
    context.after(() => rpc.close());
    for (const [page, names, next] of PAGES) {
      const request = { stream: '', ...page };
      const responses = await Promise.all([
        rpc.unary('listApiKeys', page),
        rpc.unary('listUsers', page),
        rpc.unaryOf(proto.StreamServiceDefinition, 'listStreams', page),
        rpc.unaryOf(proto.GroupServiceDefinition, 'listGroups', request),
        rpc.unaryOf(proto.WebhookServiceDefinition, 'listWebhooks', request),
        rpc.unaryOf(proto.ChannelServiceDefinition, 'listChannels', request),
      ]);
      for (const { next: actual, ...list } of responses)
        assert.deepEqual([namesOf(Object.values<Named>(list).flat()), actual], [names, next]);
      for (const list of ['streams', 'groups', 'webhooks', 'channels'] as const)
        assert.equal(namesOf(await client[list](page)), names);
      for (const list of ['keys', 'users'] as const) assert.equal(namesOf(await client.access[list](page)), names);
      const overHttp = JSON.parse((await node.http(`/v1/keys?limit=${page.limit}&after=${page.after}`))?.text ?? '');
      assert.deepEqual([namesOf(overHttp.keys), 'next' in overHttp], [names, next !== '']);
    }
    assert.equal(namesOf(await client.access.keys()), 'default,Z,a');
    assert.equal(namesOf(await client.access.keys({ limit: 2 ** 32 })), 'Z,a,default');
    const { stdout } = await cluster.command(node, 'group list --limit 1 --after Z --json'.split(' '));
    assert.equal(namesOf(JSON.parse(stdout)), 'a');
    for (const options of [{ limit: -1 }, { limit: 1.5 }, { after: 1 }, { pageSize: 1 }])
      await assert.rejects(client.groups(options as PageOptions), { code: 'INVALID_ARGUMENT' });
  }),
);
