import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, LIMITS, present, VERSION_10 } from '../../../src/base/index.ts';
import { ClientClock } from '../../../src/client/connection/clock.ts';
import { ConnectionPool } from '../../../src/client/connection/connection-pool.ts';
import { Hosts } from '../../../src/client/connection/hosts.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type CarriedHandlers, sessionHandlers } from '../../../src/grpc/session/server-session.ts';
import { ClusterPin, TokenSource } from '../../../src/grpc-transport/index.ts';
import { RpcServer } from '../../../src/grpc-transport/server.ts';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.ts';
import { LinkProxy } from '../../support/faults/link-proxy.ts';

const GET = { stream: '', id: '', incarnation: '' };

/** Returns a function that moves the monotonic clock forward. */
function skipping(context: TestContext): (ms: number) => void {
  const now = performance.now.bind(performance);
  let skippedMs = 0;
  context.mock.method(performance, 'now', () => now() + skippedMs);
  return (ms) => {
    skippedMs += ms;
  };
}

async function serve(context: TestContext, handlers: Partial<CarriedHandlers>): Promise<string> {
  const server = new RpcServer({ clusterId: () => 'c'.repeat(32), onInternalError: () => undefined });
  const listMembers = async () => ({ members: [], highestVersion: VERSION_10, activeVersion: VERSION_10 });
  server.add(proto.SessionServiceDefinition, sessionHandlers({ listMembers, ...handlers }));
  // A session uses the decoders of the plain calls.
  const unused = new Proxy({}, { get: () => () => Promise.reject(new FlotillaError('NOT_FOUND', 'not in this test')) });
  for (const service of [proto.EventServiceDefinition, proto.ClusterServiceDefinition])
    server.add(service, unused as never);
  context.after(() => server.close(0));
  return `127.0.0.1:${await server.listen('127.0.0.1', 0)}`;
}

test('behind a load balancer, a producer leaves a node that stays without a leader', async (context) => {
  const { nodes } = await cluster(2);
  const [isolated, healthy] = [only(nodes), present(nodes[1], 'node')];
  const balancer = await LinkProxy.to(isolated.port);
  context.after(() => balancer.close());
  const skip = skipping(context);
  isolated.onBatch = () => {
    balancer.targetPort = healthy.port;
    skip(4000);
    return { failure: { code: 'NO_LEADER' } };
  };
  await clientOf([], { hosts: [`127.0.0.1:${balancer.port}`], timeoutMs: 30_000 }).produce({ namespace: '/a' });
  assert.equal(healthy.received.length, 1);
});

test('a session is replaced after lasting refusals or silence, but not after occasional ones', async (context) => {
  const address = await serve(context, {
    consume: () => Promise.reject(new FlotillaError('NO_LEADER', 'isolated')),
    get: () => new Promise(() => undefined),
  });
  const pool = new ConnectionPool({ hosts: new Hosts(address), clock: new ClientClock(), cluster: new ClusterPin() });
  const skip = skipping(context);
  const session = () => pool.session(address);
  for (const fail of [
    () => new Promise((onEnd) => pool.consume(address, 60_000, { onResponse: () => undefined, onEnd })),
    () => assert.rejects(session().unaryOf(proto.EventServiceDefinition, 'get', GET, { timeoutMs: 1 })),
  ]) {
    const first = session();
    await first.unaryOf(proto.ClusterServiceDefinition, 'listMembers', {});
    const kept: boolean[] = [];
    for (const pauseMs of [0, 2 * LIMITS.sessionIdleMs, 4000]) {
      skip(pauseMs);
      await fail();
      kept.push(first.acceptsCalls);
    }
    assert.deepEqual(kept, [true, true, false]);
  }
});

test('new calls use a renewed token at once if it has other permissions', async (context) => {
  context.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  const tokenOf = (may: string, hours: number): string => {
    const claims = JSON.stringify({ sub: 'key:k', may, exp: Date.now() / 1000 + 3600 * hours });
    return `a.${Buffer.from(claims).toString('base64url')}.b`;
  };
  const tokens = [tokenOf('little', 1), tokenOf('little', 2), tokenOf('more', 3)];
  const used: number[] = [];
  const address = await serve(context, {
    get: async (_, call) => {
      used.push(tokens.findIndex((token) => call.metadata('authorization') === `Bearer ${token}`));
      throw new FlotillaError('NOT_FOUND', 'no events');
    },
  });
  let issued = 0;
  const source = new TokenSource(() => tokens[issued++] ?? '', 60_000);
  const pool = new ConnectionPool({
    hosts: new Hosts(address),
    clock: new ClientClock(),
    cluster: new ClusterPin(undefined, source),
  });
  for (const _ of tokens) {
    await source.get();
    const session = pool.session(address);
    await assert.rejects(session.unaryOf(proto.EventServiceDefinition, 'get', GET), { code: 'NOT_FOUND' });
    context.mock.timers.tick(3_601_000);
  }
  assert.deepEqual(used, [0, 0, 2]);
});
