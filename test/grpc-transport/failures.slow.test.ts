import assert from 'node:assert/strict';
import { connect } from 'node:http2';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { Client, credentials, type ServiceError } from '@grpc/grpc-js';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { MESSAGE_BYTES_MAX, RpcClient } from '../../src/grpc-transport/index.ts';
import { RpcServer } from '../../src/grpc-transport/server.ts';
import { failLookups } from '../support/fakes/failing-dns.ts';
import { readRequest } from '../support/fakes/read-request.ts';
import { appendRequest, appendResponse, produceRequest, readResponse, startFixture } from './rpc-fixture.ts';

/** Makes a unary call with raw request bytes. */
function rawUnary(address: string, path: string, bytes: Uint8Array): Promise<ServiceError | Buffer> {
  const client = new Client(address, credentials.createInsecure());
  const same = (value: Buffer): Buffer => value;
  return new Promise((resolve) => {
    client.makeUnaryRequest(path, same, same, Buffer.from(bytes), (error, response) => {
      client.close();
      resolve(error ?? response ?? Buffer.alloc(0));
    });
  });
}

const APPEND_PATH = '/flotilla.v1.EventService/Append';

test("a handler's FlotillaError reaches the caller with its code, message and leader", async (context) => {
  const { client, internalErrors } = await startFixture(context, {
    append: async () => {
      throw new FlotillaError('NO_LEADER', 'keine Führung \u{1F6A2} \uD800', { leader: '10.0.0.1:3000' });
    },
  });
  await assert.rejects(client.unary('append', appendRequest('')), (error) => {
    assert.ok(error instanceof FlotillaError);
    assert.equal(error.code, 'NO_LEADER');
    assert.equal(error.message, 'keine Führung \u{1F6A2} \uFFFD');
    assert.equal(error.leader, '10.0.0.1:3000');
    return true;
  });
  assert.equal(internalErrors.length, 0);
});

test('an unexpected handler error is reported and returned as INTERNAL without details', async (context) => {
  const { client, internalErrors } = await startFixture(context, {
    append: async () => {
      throw new TypeError('internal secret');
    },
    read: async (_request, stream) => {
      await stream.send(readResponse(Buffer.alloc(1)));
      throw new TypeError('internal secret');
    },
  });
  const expected = { code: 'INTERNAL', message: "internal error; see the node's log" };
  await assert.rejects(client.unary('append', appendRequest('')), expected);
  await assert.rejects(
    client.serverStream('read', readRequest()).receive(() => undefined),
    expected,
  );
  assert.deepEqual(
    internalErrors.map(({ method }) => method),
    [APPEND_PATH, '/flotilla.v1.EventService/Read'],
  );
});

test('a response that cannot be encoded is reported and fails with OUTCOME_UNKNOWN', async (context) => {
  const { client, internalErrors } = await startFixture(context, {
    append: async () => ({
      receipt: {
        firstId: '',
        lastId: '',
        count: -1,
        term: 0,
        logIndex: 0,
        replicas: 0,
        isDuplicate: false,
        timestampMs: 0,
        incarnation: '',
        deadLetters: [],
      },
    }),
  });
  await assert.rejects(client.unary('append', appendRequest('')), { code: 'OUTCOME_UNKNOWN' });
  assert.equal(internalErrors.length, 1);
});

test('rejects malformed protobuf with INVALID_ARGUMENT and a reason, and keeps serving', async (context) => {
  const { address, client, internalErrors } = await startFixture(context, {
    append: async () => appendResponse('fine'),
  });
  const bad: readonly [string, number[]][] = [
    ['a truncated field', [0x0a, 0x05, 0x61]],
    ['invalid UTF-8', [0x0a, 0x02, 0xc3, 0x28]],
    ['a tag of zero', [0x00, 0x01, 0x02]],
    ['a nested message longer than its parent', [0x1a, 0x7f, 0x01]],
    ['an unterminated varint', [0x18, ...Array.from({ length: 12 }, () => 0xff)]],
  ];
  for (const [what, bytes] of bad) {
    const error = await rawUnary(address, APPEND_PATH, Buffer.from(bytes));
    assert.ok(error instanceof Error, what);
    assert.equal(error.code, 3, `${what}: ${error.message}`);
    assert.match(error.details, /the message is not well-formed protobuf: ./, what);
    assert.deepEqual(error.metadata.get('flotilla-code'), ['INVALID_ARGUMENT'], what);
  }
  assert.equal((await client.unary('append', appendRequest(''))).receipt?.firstId, 'fine');
  assert.deepEqual(internalErrors, []);
});

/** Sends raw messages on a Produce stream and then ends it. */
async function rawProduce(
  address: string,
  ...messages: readonly (readonly number[])[]
): Promise<{ responses: Buffer[]; failure: ServiceError | undefined }> {
  const client = new Client(address, credentials.createInsecure());
  const same = (value: Buffer): Buffer => value;
  const call = client.makeBidiStreamRequest('/flotilla.v1.EventService/Produce', same, same);
  const responses: Buffer[] = [];
  let failure: ServiceError | undefined;
  call.on('data', (response: Buffer) => responses.push(response));
  call.on('error', (error: ServiceError) => {
    failure = error;
  });
  for (const message of messages) call.write(Buffer.from(message));
  call.end();
  await new Promise((resolve) => call.on('status', resolve));
  client.close();
  return { responses, failure };
}

test('64-bit request ids round-trip unchanged', async (context) => {
  const { address } = await startFixture(context, {
    produce: async (stream) => stream.receive(({ requestId }) => void stream.send({ requestId, outcome: undefined })),
  });
  const ids = [
    [0x08, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10],
    [0x08, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01],
    [0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
  ];
  const { responses, failure } = await rawProduce(address, ...ids);
  assert.equal(failure, undefined);
  assert.deepEqual(responses, ids.map(Buffer.from));
});

test('a malformed stream message is rejected after the responses to earlier ones', async (context) => {
  const { address } = await startFixture(context, {
    produce: async (stream) => stream.receive(({ requestId }) => void stream.send({ requestId, outcome: undefined })),
  });
  const before = Array.from({ length: 100 }, (_, at) => [0x08, at + 1]);
  const { responses, failure } = await rawProduce(address, ...before, [0x12, 0x7f], [0x08, 0x7f]);
  assert.equal(failure?.code, 3, failure?.message);
  assert.deepEqual(failure.metadata.get('flotilla-code'), ['INVALID_ARGUMENT']);
  assert.deepEqual(responses, before.map(Buffer.from));
});

test('both client and server reject an oversized message', async (context) => {
  const { address, client } = await startFixture(context, { append: async () => appendResponse('') });
  await client.unary('append', appendRequest('x'.repeat(MESSAGE_BYTES_MAX - 100)));
  await assert.rejects(client.unary('append', appendRequest('x'.repeat(MESSAGE_BYTES_MAX))), {
    code: 'MESSAGE_TOO_LARGE',
  });
  const error = await rawUnary(address, '/flotilla.v1.EventService/Append', Buffer.alloc(MESSAGE_BYTES_MAX + 1));
  assert.ok(error instanceof Error);
  assert.deepEqual(error.metadata.get('flotilla-code'), ['MESSAGE_TOO_LARGE']);
});

test('an unknown method and an unknown service are UNIMPLEMENTED', async (context) => {
  const { address } = await startFixture(context);
  for (const path of ['/flotilla.v1.EventService/Nothing', '/other.Service/Append']) {
    const error = await rawUnary(address, path, Buffer.alloc(0));
    assert.ok(error instanceof Error && error.code === 12, path);
    assert.deepEqual(error.metadata.get('flotilla-code'), ['FOREIGN_NODE'], path);
  }
  const client = new RpcClient(proto.StreamServiceDefinition, address);
  context.after(() => client.close());
  await assert.rejects(client.unary('getStream', { stream: '' }), {
    code: 'FOREIGN_NODE',
    message: /does not support this call/,
  });
});

test('a call to a closed port fails with UNREACHABLE', async () => {
  const port = await closedPort();
  const client = new RpcClient(proto.EventServiceDefinition, `127.0.0.1:${port}`);
  await assert.rejects(client.unary('append', appendRequest('')), {
    code: 'UNREACHABLE',
    reason: 'CONNECTION_REFUSED',
    message: /ECONNREFUSED/,
  });
  await assert.rejects(client.waitForReady(100), { code: 'UNREACHABLE' });
  client.close();
});

test('a call to a host that never responds fails with UNREACHABLE at the deadline', async (context) => {
  const silent = createServer();
  silent.listen(0, '127.0.0.1');
  await new Promise((resolve) => silent.once('listening', resolve));
  context.after(() => silent.close());
  const address = silent.address();
  assert.ok(address !== null && typeof address === 'object');
  silent.on('connection', (socket) => context.after(() => socket.destroy()));
  const client = new RpcClient(proto.EventServiceDefinition, `127.0.0.1:${address.port}`);
  context.after(() => client.close());
  await assert.rejects(client.unary('append', appendRequest(''), { timeoutMs: 100 }), { code: 'UNREACHABLE' });
});

test('a call to an unknown host fails with UNREACHABLE', async (context) => {
  failLookups(context);
  const client = new RpcClient(proto.EventServiceDefinition, 'no-such-host.invalid:3000');
  context.after(() => client.close());
  await assert.rejects(client.unary('append', appendRequest('')), { code: 'UNREACHABLE' });
});

test('losing the connection during a call fails it with OUTCOME_UNKNOWN', async (context) => {
  const { client, server } = await startFixture(context, {
    append: async () => {
      setImmediate(() => void server.close(0));
      return await new Promise(() => undefined);
    },
  });
  await assert.rejects(client.unary('append', appendRequest('')), { code: 'OUTCOME_UNKNOWN' });
});

test('a client reconnects to a restarted server within a second', async (context) => {
  const first = await startFixture(context, { append: async () => appendResponse('first') });
  await first.client.unary('append', appendRequest(''));
  await first.server.close(0);
  await assert.rejects(first.client.unary('append', appendRequest('')));
  const second = new RpcServer({ onInternalError: () => undefined });
  const missing = (): Promise<never> => Promise.reject(new Error('not in this test'));
  second.add(proto.EventServiceDefinition, {
    append: async () => appendResponse('second'),
    publish: missing,
    produce: missing,
    read: missing,
    get: missing,
    findReceipt: missing,
    openProducer: missing,
  });
  await second.listen('127.0.0.1', Number(first.address.split(':')[1]));
  context.after(() => second.close(0));
  await first.client.waitForReady(1000);
  assert.equal((await first.client.unary('append', appendRequest(''))).receipt?.firstId, 'second');
});

test('listening on a port that is in use fails with a helpful message', async (context) => {
  const { address } = await startFixture(context);
  const second = new RpcServer({ onInternalError: () => undefined });
  await assert.rejects(second.listen('127.0.0.1', Number(address.split(':')[1])), {
    code: 'INVALID_ARGUMENT',
    message: /another process is using the port/,
  });
  await second.close(0);
});

test('a server on localhost is reachable by name and by IP address', async (context) => {
  const server = new RpcServer({ onInternalError: () => undefined });
  const missing = (): Promise<never> => Promise.reject(new Error('not in this test'));
  server.add(proto.EventServiceDefinition, {
    append: async () => appendResponse('here'),
    publish: missing,
    produce: missing,
    read: missing,
    get: missing,
    findReceipt: missing,
    openProducer: missing,
  });
  const port = await server.listen('localhost', 0);
  context.after(() => server.close(0));
  for (const host of ['localhost', '127.0.0.1']) {
    const client = new RpcClient(proto.EventServiceDefinition, `${host}:${port}`);
    assert.equal((await client.unary('append', appendRequest(''))).receipt?.firstId, 'here');
    client.close();
  }
});

test('close lets in-flight calls finish within the grace period', async (context) => {
  const begun = new AbortController();
  let finish: () => void = () => undefined;
  const { client, server } = await startFixture(context, {
    append: async () => {
      begun.abort();
      await new Promise<void>((resolve) => {
        finish = resolve;
      });
      return appendResponse('finished');
    },
  });
  const answer = client.unary('append', appendRequest(''));
  await new Promise((resolve) => begun.signal.addEventListener('abort', resolve));
  const closed = server.close(5000);
  finish();
  assert.equal((await answer).receipt?.firstId, 'finished');
  await closed;
});

test('a client that stops reading applies backpressure to the server', async (context) => {
  const chunk = Buffer.alloc(256 * 1024);
  let sent = 0;
  let lastSentAt = Date.now();
  const { client } = await startFixture(context, {
    read: async (_request, stream) => {
      while (true) {
        await stream.send(readResponse(chunk));
        sent += chunk.byteLength;
        lastSentAt = Date.now();
      }
    },
  });
  const call = client.serverStream('read', readRequest());
  let release: () => void = () => undefined;
  const received = call.receive(
    () =>
      new Promise<void>((resolve) => {
        release = resolve;
      }),
  );
  received.catch(() => undefined);
  // Wait until sending stalls, which means that all windows and buffers are full.
  while (sent === 0 || Date.now() - lastSentAt < 200) await new Promise((resolve) => setTimeout(resolve, 20));
  assert.ok(
    sent < LIMITS.flowControlWindowBytes + 8 * 1024 * 1024,
    `${sent} bytes went to a reader that does not read`,
  );
  assert.ok(sent > LIMITS.flowControlWindowBytes / 2, `only ${sent} bytes fit into the window`);
  release();
  call.cancel();
  await assert.rejects(received, { code: 'CANCELLED' });
});

test('a handler that stops reading applies backpressure to the caller', async (context) => {
  const { client } = await startFixture(context, {
    produce: async (stream) => stream.receive(() => new Promise<void>(() => undefined)),
  });
  const call = client.duplex('produce');
  const body = Buffer.alloc(64 * 1024);
  let sent = 0;
  while (true) {
    const room = call.send(produceRequest(1, body));
    sent += body.byteLength;
    if (room === undefined) continue;
    const blocked = Symbol('blocked');
    if ((await Promise.race([room, new Promise((resolve) => setTimeout(resolve, 200, blocked))])) === blocked) break;
  }
  assert.ok(sent > LIMITS.streamWindowBytes, `the server's window lets only ${sent} bytes through`);
  assert.ok(sent < LIMITS.streamWindowBytes + 4 * 1024 * 1024, `${sent} bytes went to a handler that does not read`);
  call.cancel();
});

test('oversized metadata is rejected before the handler runs', async (context) => {
  let calls = 0;
  const { client } = await startFixture(context, {
    append: async () => {
      calls++;
      return appendResponse('');
    },
  });
  await assert.rejects(
    client.unary('append', appendRequest(''), { metadata: { big: 'x'.repeat(LIMITS.metadataBytes) } }),
  );
  assert.equal(calls, 0);
  await client.unary('append', appendRequest(''));
});

test('a server advertises enlarged flow control windows', async (context) => {
  const { address } = await startFixture(context);
  const session = connect(`http://${address}`);
  context.after(() => session.destroy());
  const settings = await new Promise<{ initialWindowSize?: number; maxConcurrentStreams?: number }>((resolve) =>
    session.once('remoteSettings', resolve),
  );
  assert.equal(settings.initialWindowSize, LIMITS.streamWindowBytes);
  assert.equal(settings.maxConcurrentStreams, LIMITS.concurrentStreamsPerConnection);
  const deadline = Date.now() + 1000;
  while (session.state.remoteWindowSize !== LIMITS.flowControlWindowBytes && Date.now() < deadline)
    await new Promise(setImmediate);
  assert.equal(session.state.remoteWindowSize, LIMITS.flowControlWindowBytes);
});

async function closedPort(): Promise<number> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  await new Promise((resolve) => server.close(resolve));
  assert.ok(address !== null && typeof address === 'object');
  return address.port;
}
