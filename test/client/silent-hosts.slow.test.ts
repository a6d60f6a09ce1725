/** Tests hosts that accept connections but never respond, like a firewalled or hung node. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer as createHttp2Server } from 'node:http2';
import { createServer, type Server } from 'node:net';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { FlotillaClient } from '../../src/client/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { cluster, code, only } from '../support/fakes/fake-cluster.ts';

async function addressOf(context: TestContext, server: Server | ReturnType<typeof createHttp2Server>): Promise<string> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  context.after(() => server.close());
  const address = server.address();
  assert.ok(typeof address === 'object' && address !== null);
  return `127.0.0.1:${address.port}`;
}

/** Starts two hosts: one never completes the HTTP/2 handshake, and the other never responds to a call. */
async function silentHosts(context: TestContext): Promise<string[]> {
  return [
    await addressOf(
      context,
      createServer((socket) => socket.resume()),
    ),
    await addressOf(context, createHttp2Server()),
  ];
}

test('calls try the next host if the first ones are unresponsive', async (context) => {
  const { nodes, log } = await cluster(1);
  const hosts = [...(await silentHosts(context)), only(nodes).address];
  only(nodes).onTransfer = () => Promise.resolve({ leaderActorId: 1 });
  const calls: Readonly<Record<string, (client: FlotillaClient) => Promise<unknown>>> = {
    produce: (client) => client.produce({ namespace: '/a' }),
    get: (client) => client.get('1.1'),
    read: (client) => client.read().next(),
    status: (client) => client.status(),
    transferLeadership: (client) => client.transferLeadership(),
  };
  log.append(packBody([{ namespace: '/a', data: Buffer.from('1') }]), 1);
  await Promise.all(
    Object.values(calls).map(async (call) => {
      const client = new FlotillaClient({ hosts });
      context.after(() => client.close());
      await call(client);
    }),
  );
  assert.equal(log.batches.length, 2);
});

test('reads and writes fail with UNREACHABLE if all hosts are unresponsive', async (context) => {
  const hosts = await silentHosts(context);
  const client = new FlotillaClient({ hosts, connectTimeoutMs: 300 });
  context.after(() => client.close());
  const plain = (error: Error): boolean => code('UNREACHABLE')(error) && !/LB pick|Deadline/.test(error.message);
  await Promise.all([
    assert.rejects(client.get('1.1'), plain),
    assert.rejects(client.stream(), plain),
    assert.rejects(client.read().next(), plain),
    assert.rejects(client.namespaces().next(), plain),
    assert.rejects(client.setStream({ maxEvents: 1 }), plain),
    assert.rejects(client.removeMember(1), plain),
  ]);
});

test('a read waits long enough for an election on the first node only', async (context) => {
  const hosts = await Promise.all([1, 2, 3, 4, 5].map(() => addressOf(context, createHttp2Server())));
  const client = new FlotillaClient({ hosts, connectTimeoutMs: 30_000 });
  context.after(() => client.close());
  const waitedMs: number[] = [];
  const enough = new AbortController();
  const onReconnect = ({ message }: Error): void => {
    const [, ms] = /has not answered within (\d+) ms/.exec(message) ?? [];
    // Restart the measurement if a connection attempt timed out on a busy machine.
    if (ms === undefined) waitedMs.length = 0;
    else if (waitedMs.push(Number(ms)) === 2) enough.abort();
  };
  await assert.rejects(client.read({ onReconnect, signal: enough.signal }).next(), code('CANCELLED'));
  const [firstMs = 0, nextMs] = waitedMs;
  assert.ok(firstMs > 1.25 * LIMITS.clientOverdueMs, `${firstMs} ms are too short for an election`);
  assert.equal(nextMs, LIMITS.clientOverdueMs);
});
