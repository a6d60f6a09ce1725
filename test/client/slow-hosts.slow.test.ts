/** Tests a client's first call to nodes that respond more slowly than the failover timeout. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaClient } from '../../src/client/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { cluster, only } from '../support/fakes/fake-cluster.ts';
import { LinkProxy } from '../support/faults/link-proxy.ts';

type Call = (client: FlotillaClient) => Promise<unknown>;

const CALLS: Readonly<Record<string, Call>> = {
  read: (client) => client.read().next(),
  get: (client) => client.get('1.1'),
  status: (client) => client.status(),
  produce: (client) => client.produce({ namespace: '/a' }),
  transferLeadership: (client) => client.transferLeadership(),
};

async function proxiesTo(context: TestContext, count: number, slow: (proxy: LinkProxy) => void): Promise<string[]> {
  const { nodes, log } = await cluster(1);
  only(nodes).onTransfer = () => Promise.resolve({ leaderActorId: 1 });
  log.append(packBody([{ namespace: '/a', data: Buffer.from('1') }]), 1);
  const port = Number(only(nodes).address.split(':').at(-1));
  const proxies = await Promise.all(Array.from({ length: count }, () => LinkProxy.to(port)));
  for (const proxy of proxies) {
    slow(proxy);
    context.after(() => proxy.close());
  }
  return proxies.map((proxy) => `127.0.0.1:${proxy.port}`);
}

test('every kind of first call reaches slow hosts within connectTimeoutMs', async (context) => {
  // Trying twelve hosts one by one exceeds the connect timeout, and each is slower than the failover timeout.
  const hosts = await proxiesTo(context, 12, (proxy) => proxy.delay(1500, 'back'));
  const outcomes = Object.entries(CALLS).map(async ([name, call]) => {
    const client = new FlotillaClient({ hosts, connectTimeoutMs: 9000, timeoutMs: 60_000 });
    context.after(() => client.close());
    return await call(client).then(
      () => [],
      (error: unknown) => [`${name}: ${error}`],
    );
  });
  assert.deepEqual((await Promise.all(outcomes)).flat(), []);
});

test('the first call of any kind to an unresponsive host fails after connectTimeoutMs', async (context) => {
  const hosts = await proxiesTo(context, 1, (proxy) => proxy.cut());
  const publish: Call = (client) => client.publish([{ namespace: '/a' }]);
  await Promise.all(
    [...Object.values(CALLS), publish].map(async (call) => {
      const client = new FlotillaClient({ hosts, connectTimeoutMs: 1700, timeoutMs: 20_000 });
      context.after(() => client.close());
      await assert.rejects(call(client), { code: 'UNREACHABLE', message: /within 1700 ms/ });
    }),
  );
});
