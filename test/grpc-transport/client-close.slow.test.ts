/** Closing a client releases its connection on both sides, in any connection state and whatever the peer does. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { afterEach, beforeEach, test } from 'node:test';
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { proto } from '../../src/codecs/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { failLookups } from '../support/fakes/failing-dns.ts';
import { LinkProxy } from '../support/faults/link-proxy.ts';
import { openResources, untilReleased } from '../support/open-resources.ts';
import { freePort } from '../support/processes/free-ports.ts';
import { until } from '../support/until.ts';
import { startFixture } from './rpc-fixture.ts';

const SERVICE = proto.EventServiceDefinition;
const GET = { stream: 'default', id: '', incarnation: '' };

let before: Record<string, number> = {};
const cleanups: (() => unknown)[] = [];

beforeEach(() => {
  before = openResources();
});

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

/** Starts a server that accepts connections but never responds, like a paused node. */
async function startMute(
  port = 0,
): Promise<{ server: Server; sockets: Set<Socket>; taken: () => number; address: string }> {
  const sockets = new Set<Socket>();
  let taken = 0;
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    taken++;
    sockets.add(socket);
    // Never close this side. Discard incoming data, or the client's close would go unnoticed.
    socket.resume().on('error', () => undefined);
    socket.on('close', () => sockets.delete(socket));
  });
  server.listen(port, '127.0.0.1');
  await once(server, 'listening');
  cleanups.push(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return { server, sockets, taken: () => taken, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

/** Waits until a new client's backoff has grown to the maximum and elapsed, and with it that of any older client. */
async function outlastBackoff(): Promise<void> {
  const rejecting = await startMute();
  rejecting.server.on('connection', (socket) => socket.destroy());
  const client = new RpcClient(SERVICE, rejecting.address);
  const waiting = assert.rejects(client.waitForReady(60_000));
  await until('an open client has reconnected six times', () => rejecting.taken() > 6);
  client.close();
  await waiting;
  rejecting.server.close();
}

test('a client closed in the same iteration as its first call never connects', async () => {
  const mute = await startMute();
  const all = openResources();
  for (let round = 0; round < 20; round++) {
    const client = new RpcClient(SERVICE, mute.address);
    const answer = client.unary('get', GET);
    client.close();
    await assert.rejects(answer, { code: 'UNREACHABLE' });
  }
  await untilReleased(all);
  assert.equal(mute.taken(), 0);
});

test('a client closed while waiting for a connection does not reconnect when the host returns', async () => {
  const port = await freePort();
  const clients = Array.from({ length: 20 }, () => new RpcClient(SERVICE, `127.0.0.1:${port}`));
  const waits = clients.map((client) =>
    assert.rejects(client.waitForReady(60_000), { code: 'UNREACHABLE', message: /has been closed/ }),
  );
  await Promise.all(clients.map((client) => assert.rejects(client.unary('get', GET), { code: 'UNREACHABLE' })));
  // Close some clients during a connection attempt and others during their backoff.
  for (const [position, client] of clients.entries()) {
    if (position % 2 === 0) await pause(10);
    client.close();
  }
  await Promise.all(waits);
  const mute = await startMute(port);
  await outlastBackoff();
  assert.equal(mute.taken(), 0);
  mute.server.close();
  await untilReleased(before);
});

test('close does not wait for a peer that accepts connections but never responds', async () => {
  const mute = await startMute();
  const all = openResources();
  const client = new RpcClient(SERVICE, mute.address);
  const call = assert.rejects(client.unary('get', GET, { timeoutMs: 1000 }));
  await until('the client has connected', () => mute.sockets.size === 1);
  await call;
  client.close();
  // The peer's socket may stay half-open until it writes or receives a reset.
  await until('the peer has seen the close', () =>
    [...mute.sockets].every((socket) => socket.readableEnded || socket.destroyed),
  );
  for (const socket of mute.sockets) socket.destroy();
  await untilReleased(all);
});

test('close does not wait for a peer that has stopped responding', async (context) => {
  const { client: other, address } = await startFixture(context, { get: () => new Promise(() => undefined) });
  other.close();
  const proxy = await LinkProxy.to(Number(address.split(':')[1]));
  cleanups.push(() => proxy.close());
  const all = openResources();
  const client = new RpcClient(SERVICE, `127.0.0.1:${proxy.port}`);
  const call = client.unary('get', GET, { timeoutMs: 2000 });
  await client.waitForReady(1000);
  proxy.cut();
  await assert.rejects(call);
  client.close();
  // The link is cut, so the proxy's two sockets and the server's socket stay open.
  const behind = 3;
  await untilReleased({
    ...all,
    TCPSocketWrap: (all['TCPSocketWrap'] ?? 0) + behind,
    sockets: (all['sockets'] ?? 0) + behind,
  });
});

test('close aborts connection attempts that get no response', async () => {
  const backlog = new Worker(
    `const { parentPort } = require('node:worker_threads');
     const server = require('node:net').createServer();
     server.listen({ port: 0, host: '127.0.0.1', backlog: 1 }, () => {
       const held = new Int32Array(new SharedArrayBuffer(4));
       parentPort.postMessage({ port: server.address().port, held });
       Atomics.wait(held, 0, 0);
     });`,
    { eval: true },
  );
  const [{ port, held: gate }] = (await once(backlog, 'message')) as [{ port: number; held: Int32Array }];
  cleanups.push(async () => {
    Atomics.store(gate, 0, 1);
    Atomics.notify(gate, 0);
    await backlog.terminate();
  });
  const all = openResources();
  // The kernel accepts two or three connections into the backlog and drops the packets of the others.
  const clients = Array.from({ length: 8 }, () => new RpcClient(SERVICE, `127.0.0.1:${port}`));
  const calls = clients.map((client) => client.unary('get', GET, { timeoutMs: 200 }));
  await Promise.allSettled(calls);
  assert.ok((openResources()['ConnectWrap'] ?? 0) > 0, JSON.stringify(openResources()));
  for (const client of clients) client.close();
  await untilReleased(all);
});

test('in-flight calls finish after close, and then all resources are released', async (context) => {
  let answer: (response: proto.GetResponse) => void = () => undefined;
  const answered = new Promise<proto.GetResponse>((resolve) => {
    answer = resolve;
  });
  const { client, server } = await startFixture(context, { get: () => answered });
  const all = openResources();
  const call = client.unary('get', GET);
  await client.waitForReady(1000);
  client.close();
  await turn();
  answer({ event: undefined });
  assert.deepEqual(await call, { event: undefined });
  await untilReleased(all);
  await server.close(0);
});

test('connects by host name, and reports an unresolvable host as UNREACHABLE', async (context) => {
  const { address } = await startFixture(context, { get: () => Promise.resolve({ event: undefined }) });
  const byName = new RpcClient(SERVICE, address.replace('127.0.0.1', 'localhost'));
  assert.deepEqual(await byName.unary('get', GET), { event: undefined });
  byName.close();
  failLookups(context);
  const nowhere = new RpcClient(SERVICE, 'no-such-host.invalid:3000');
  await assert.rejects(nowhere.unary('get', GET), {
    code: 'UNREACHABLE',
    message: /Name resolution failed for no-such-host.invalid/,
  });
  nowhere.close();
});
