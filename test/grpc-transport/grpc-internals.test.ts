/** Fails if an upgrade of grpc-js changes something that src/grpc-transport/grpc-internals depends on. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:http2';
import { createRequire } from 'node:module';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { Client, credentials, Server, ServerCredentials } from '@grpc/grpc-js';
import { LIMITS } from '../../src/base/index.ts';
import {
  Dialer,
  gateReads,
  http2ServersOf,
  takeStreamListener,
} from '../../src/grpc-transport/grpc-internals/index.ts';
import { InboundStream } from '../../src/grpc-transport/inbound-stream.ts';
import { until } from '../support/until.ts';
import { produceRequest, readResponse, startFixture } from './rpc-fixture.ts';

function sourceOf(file: string): string {
  return readFileSync(createRequire(import.meta.url).resolve(`@grpc/grpc-js/build/src/${file}.js`), 'utf8');
}

test('a server exposes its HTTP/2 server, which has one stream listener', (context) => {
  const server = new Server();
  context.after(() => server.forceShutdown());
  server.createConnectionInjector(ServerCredentials.createInsecure());
  assert.deepEqual(
    http2ServersOf(server).map((each) => takeStreamListener(each).length),
    [2],
  );
});

test('a server announces the HTTP/2 settings written to its private options', async (context) => {
  const session = connect(`http://${(await startFixture(context)).address}`);
  const [settings] = await once(session, 'remoteSettings');
  session.destroy();
  assert.equal(settings.initialWindowSize, LIMITS.streamWindowBytes);
  assert.equal(settings.maxHeaderListSize, LIMITS.metadataBytes);
});

test('a server call uses only the stream members and events that InboundStream provides', () => {
  const source = sourceOf('server-interceptors');
  const namesOf = (pattern: RegExp): string[] => [
    ...new Set([...source.matchAll(pattern)].map(([, name = '']) => name)),
  ];
  const members = namesOf(/\bstream\.(\w+)/g);
  assert.ok(members.includes('respond'));
  assert.deepEqual(
    members.filter((name) => !(name in InboundStream.prototype)),
    [],
  );
  assert.deepEqual(namesOf(/\bstream\.(?:on|once)\('(\w+)'/g).sort(), ['close', 'data', 'end', 'wantTrailers']);
});

test('a response stream fetches one message per _read', async (context) => {
  const { address } = await startFixture(context, {
    read: async (_, stream) => {
      for (let sent = 0; sent < 5; sent++) await stream.send(readResponse(Buffer.alloc(1)));
    },
  });
  const client = new Client(address, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 });
  context.after(() => client.close());
  const same = (bytes: Buffer): Buffer => bytes;
  const stream = client.makeServerStreamRequest('/flotilla.v1.EventService/Read', same, same, Buffer.alloc(0));
  let fetches = 0;
  gateReads(stream, (fetchNext) =>
    setTimeout(() => {
      fetches++;
      fetchNext();
    }, 5),
  );
  const fetchesAtMessage: number[] = [];
  await once(
    stream.on('data', () => fetchesAtMessage.push(fetches)),
    'end',
  );
  assert.deepEqual(fetchesAtMessage, [1, 2, 3, 4, 5]);
});

test('a channel uses our resolver and passes the signal of an address to its socket', async (context) => {
  const server = createServer().listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  const dialer = new Dialer();
  const { target, options } = dialer.channelTo(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  const client = new Client(target, credentials.createInsecure(), { ...options, 'grpc.enable_http_proxy': 0 });
  context.after(() => client.close());
  client.getChannel().getConnectivityState(true);
  const [socket] = (await once(server, 'connection')) as [Socket];
  context.after(() => socket.destroy());
  socket.on('error', () => undefined).resume();
  dialer.destroySockets();
  await until('the socket is closed', () => socket.destroyed);
});

test('the error messages that reveal whether a call was sent are unchanged', () => {
  const expected = [
    ['load-balancer-pick-first', 'No connection established. Last error: '],
    ['load-balancer-pick-first', 'Resolution note:'],
    ['internal-channel', 'Channel has been shut down'],
    ['internal-channel', 'Channel closed before call started'],
    ['load-balancing-call', 'Waiting for LB pick'],
    ['resolving-call', 'waiting for name resolution'],
    ['resolving-call', 'waiting for metadata filters'],
    ['resolving-call', 'Deadline exceeded after '],
    ['client-interceptors', 'Request message serialization failure'],
    ['call', 'Cancelled on client'],
    ['compression-filter', 'larger than'],
    ['stream-decoder', 'larger than'],
    ['transport', 'Failed to connect'],
  ] as const;
  assert.deepEqual(
    expected.filter(([file, text]) => !sourceOf(file).includes(text)),
    [],
  );
});

test('queued requests that reuse one encoding buffer arrive intact', async (context) => {
  const bodies = Array.from({ length: 40 }, (_, n) => Buffer.alloc(400_000 - 1000 * (n % 7), n));
  const intact: boolean[] = [];
  const { client } = await startFixture(context, {
    produce: (stream) =>
      stream.receive(({ requestId, packed }) => {
        intact.push(packed !== undefined && bodies[Number(requestId)]?.equals(packed.body) === true);
      }),
  });
  const call = client.duplex('produce');
  for (const [id, body] of bodies.entries()) void call.send(produceRequest(id, body));
  call.end();
  await call.receive(() => undefined);
  assert.deepEqual(
    intact,
    bodies.map(() => true),
  );
});

test('responses that arrive together with the headers reach `tryPush` too', async (context) => {
  const { client } = await startFixture(context, {
    produce: (stream) => stream.receive(({ requestId }) => stream.send({ requestId, outcome: undefined })),
  });
  const call = client.duplex('produce');
  const seen: unknown[] = [];
  for (const id of [1, 2, 3]) void call.send(produceRequest(id));
  call.end();
  await call.receiveDirectly(
    (stream) => stream?.once('data', () => seen.length === 0 && seen.push('bypassed')),
    ({ requestId }) => seen.push(requestId),
  );
  assert.deepEqual(seen, ['1', '2', '3']);
});

test('a duplex call exposes its HTTP/2 stream, and passes each response to `tryPush`', async (context) => {
  const { client } = await startFixture(context, {
    produce: (stream, call) => {
      call.sendHeaders();
      return stream.receive(({ requestId }) => stream.send({ requestId, outcome: undefined }));
    },
  });
  const call = client.duplex('produce');
  const seen: unknown[] = [];
  await call.receiveDirectly(
    (stream) => {
      // This listener runs after that of grpc-js, whose own path would deliver the response on a later tick.
      stream?.once('data', () => seen.push('data'));
      void call.send(produceRequest(7));
      call.end();
    },
    ({ requestId }) => seen.push(requestId),
  );
  assert.deepEqual(seen, ['7', 'data']);
});
