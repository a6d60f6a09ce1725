import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { producerIdOf } from '../../../src/event/index.ts';
import { channelSecurity, RpcClient } from '../../../src/grpc-transport/index.ts';
import { hashOfKey } from '../../../src/service/produce/hashed-key.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { newEvent } from '../../support/processes/cluster-node.ts';
import { start } from '../upgrade/releases.ts';

test(
  "a follower does not return a receipt outside the caller's namespaces, even if a leader of 0.8.0 finds one",
  withCluster({ isSecure: true }, async (cluster) => {
    await start(cluster, '38104ce');
    const [follower] = await cluster.followers();
    await follower.kill();
    await start(cluster, 'current', [follower]);

    const { ca, identity } = cluster.key;
    const within = (...namespaces) => [{ actions: ['append'], namespaces }];
    const { secret } = await cluster.client({ ca, identity }).access.createKey('shop', within('/a/**', '/b/**'));
    const shop = cluster.client({ ca, apiKey: secret });
    await shop.append([{ namespace: '/a/cart' }], { idempotencyKey: 'pay:1' });

    const { token } = await shop.access.createToken({ permissions: within('/b/**') });
    const security = channelSecurity({ authorities: [ca], apiKey: token });
    using forger = new RpcClient(proto.EventServiceDefinition, follower.address, { security });
    const producerId = producerIdOf(hashOfKey({ principal: 'API key shop', permissions: [] }, 'pay:1'));
    const request = {
      stream: 'default',
      events: [newEvent({ namespace: '/b/cart' })],
      producer: { producerId, epoch: 1, sequence: 1, incarnation: '', firstSentMsAgo: 0, bornAfter: 0 },
      conditions: [],
      idempotencyKey: '',
    };
    await assert.rejects(forger.unary('append', request), { code: 'SEQUENCE_REUSED' });
  }),
);
