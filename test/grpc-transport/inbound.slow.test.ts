import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type ClientHttp2Session, type ClientHttp2Stream, connect, type IncomingHttpHeaders } from 'node:http2';
import { type TestContext, test } from 'node:test';
import { deflateSync, gzipSync } from 'node:zlib';
import { LIMITS, unrestricted } from '../../src/base/index.ts';
import { encodeMessage, proto } from '../../src/codecs/index.ts';
import { MESSAGE_BYTES_MAX } from '../../src/grpc-transport/index.ts';
import { ServerCertificates } from '../../src/grpc-transport/server.ts';
import { CertificateAuthority, ClusterKey } from '../../src/security/index.ts';
import { appendRequest, appendResponse, framed, produceRequest, startFixture } from './rpc-fixture.ts';

const APPEND = '/flotilla.v1.EventService/Append';
const PRODUCE = '/flotilla.v1.EventService/Produce';

async function session(context: TestContext, address: string, ca?: string): Promise<ClientHttp2Session> {
  const opened = ca === undefined ? connect(`http://${address}`) : connect(`https://${address}`, { ca });
  context.after(() => opened.destroy());
  await once(opened, 'connect');
  return opened;
}

function open(
  over: ClientHttp2Session,
  path: string,
  headers: Readonly<Record<string, string>> = {},
): ClientHttp2Stream {
  const stream = over.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...headers,
  });
  stream.on('error', () => undefined);
  return stream;
}

/** Waits for a call to end and returns its gRPC status and Flotilla error code. */
async function ending(stream: ClientHttp2Stream): Promise<readonly [status: string, code: string | undefined]> {
  const told: IncomingHttpHeaders = {};
  stream.on('response', (headers) => Object.assign(told, headers));
  stream.on('trailers', (headers) => Object.assign(told, headers));
  stream.resume();
  // The stream may stay open if the caller has not half-closed it, so also listen for 'end'.
  await new Promise((resolve) => stream.on('end', resolve).on('close', resolve));
  const code = told['flotilla-code'];
  return [String(told['grpc-status']), code === undefined ? undefined : String(code)];
}

const request = encodeMessage(proto.AppendRequest, appendRequest('here'));

test('inflates gzip and deflate requests, and rejects invalid or oversized ones', async (context) => {
  const { address } = await startFixture(context, { append: async ({ stream }) => appendResponse(stream) });
  const over = await session(context, address);
  const call = (headers: Record<string, string>, message: Buffer): Promise<readonly [string, string | undefined]> => {
    const stream = open(over, APPEND, headers);
    stream.end(message);
    return ending(stream);
  };
  assert.deepEqual(await call({ 'grpc-encoding': 'gzip' }, framed(gzipSync(request), true)), ['0', undefined]);
  assert.deepEqual(await call({ 'grpc-encoding': 'deflate' }, framed(deflateSync(request), true)), ['0', undefined]);
  assert.deepEqual(await call({ 'grpc-encoding': 'gzip' }, framed(request)), ['0', undefined]);
  assert.deepEqual(await call({ 'grpc-encoding': 'gzip' }, framed(request, true)), ['3', 'INVALID_ARGUMENT']);
  assert.deepEqual(await call({}, framed(gzipSync(request), true)), ['3', 'INVALID_ARGUMENT']);
  assert.deepEqual(await call({ 'grpc-encoding': 'br' }, framed(request)), ['12', 'INVALID_ARGUMENT']);
  const bomb = gzipSync(Buffer.alloc(LIMITS.inflatedBytes + 1));
  assert.deepEqual(await call({ 'grpc-encoding': 'gzip' }, framed(bomb, true)), ['8', 'MESSAGE_TOO_LARGE']);
});

test('the health service accepts a compressed request and rejects an oversized one', async (context) => {
  const { address, server } = await startFixture(context);
  server.setServing(true);
  const over = await session(context, address);
  const check = (message: Buffer): Promise<readonly [string, string | undefined]> => {
    const stream = open(over, '/grpc.health.v1.Health/Check', { 'grpc-encoding': 'gzip' });
    stream.end(message);
    return ending(stream);
  };
  const name = Buffer.from('flotilla.v1.EventService');
  const asked = Buffer.concat([Buffer.from([0x0a, name.byteLength]), name]);
  assert.deepEqual(await check(framed(gzipSync(asked), true)), ['0', undefined]);
  assert.deepEqual(await check(framed(asked)), ['0', undefined]);
  assert.deepEqual(await check(framed(gzipSync(Buffer.alloc(LIMITS.inflatedBytes + 1)), true)), [
    '8',
    'MESSAGE_TOO_LARGE',
  ]);
  assert.deepEqual(await check(framed(Buffer.alloc(LIMITS.standardRequestBytes + 1))), ['8', 'MESSAGE_TOO_LARGE']);
});

test('rejects a unary call with no message, two messages or a truncated one', async (context) => {
  const { address } = await startFixture(context, { append: async ({ stream }) => appendResponse(stream) });
  const over = await session(context, address);
  for (const sent of [
    Buffer.alloc(0),
    Buffer.concat([framed(request), framed(request)]),
    framed(request, false, request.byteLength + 1),
  ]) {
    const stream = open(over, APPEND);
    stream.end(sent);
    assert.deepEqual(await ending(stream), ['3', 'INVALID_ARGUMENT']);
  }
});

test('unfinished requests are limited per connection and do not block complete ones', async (context) => {
  const { address } = await startFixture(context, {
    append: async ({ stream }) => appendResponse(stream),
    produce: async (stream) => stream.receive(() => undefined),
  });
  const flood = await session(context, address);
  const part = Buffer.alloc(1024 * 1024);
  const count = 3 * (LIMITS.inboundBytesPerConnection / part.byteLength);
  const outcomes: Promise<readonly [string, string | undefined]>[] = [];
  for (let at = 0; at < count; at++) {
    // Some requests send a whole message but never end. The others never finish their message.
    const whole = at % 2 === 0;
    const stream = open(flood, at % 4 < 2 ? APPEND : PRODUCE);
    stream.write(framed(part, false, whole && at % 4 < 2 ? part.byteLength : part.byteLength + 1));
    outcomes.push(ending(stream));
    const answered = open(flood, APPEND);
    answered.end(framed(request));
    assert.deepEqual(await ending(answered), ['0', undefined], `with ${at} unfinished requests`);
  }
  // The oldest requests were evicted.
  for (const outcome of outcomes.slice(0, count / 2)) assert.deepEqual(await outcome, ['8', 'TOO_MANY_REQUESTS']);
});

/** Starts a TLS server that authenticates each caller as the name in its authorization header. */
async function startSecured(
  context: TestContext,
  open: readonly 'append'[] = [],
): Promise<{ readonly ca: string; readonly address: string }> {
  const authority = new CertificateAuthority(ClusterKey.generate().authorityKey);
  const ca = authority.certificate;
  const { address } = await startFixture(
    context,
    { append: async ({ stream }) => appendResponse(stream) },
    {
      open,
      security: {
        certificates: new ServerCertificates([ca], authority.issueIdentity('a node', ['127.0.0.1'])),
        authenticate: ({ authorization: name = '' }) => ({
          ...unrestricted(name),
          account: { kind: 'key', name, fingerprint: '' },
        }),
      },
    },
  );
  return { ca, address };
}

test('unauthenticated calls are limited in size, number and duration', async (context) => {
  const { ca, address } = await startSecured(context, ['append']);
  const over = await session(context, address, ca);
  const large = open(over, APPEND);
  large.write(framed(Buffer.alloc(0), false, LIMITS.standardRequestBytes + 1));
  assert.deepEqual(await ending(large), ['8', 'MESSAGE_TOO_LARGE']);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const begun = Array.from({ length: LIMITS.unauthenticatedCallsPerAddress }, () => open(over, APPEND));
  const oneMore = open(over, APPEND);
  assert.deepEqual(await ending(oneMore), ['8', 'TOO_MANY_REQUESTS']);
  const named = open(over, APPEND, { authorization: 'shop' });
  named.end(framed(request));
  assert.deepEqual(await ending(named), ['0', undefined]);
  context.mock.timers.tick(LIMITS.logInMs);
  await Promise.all(begun.map((stream) => ending(stream)));
});

test("a flooding principal cannot evict another's request from the same address", async (context) => {
  const { ca, address } = await startSecured(context);
  const slow = open(await session(context, address, ca), APPEND, { authorization: 'shop' });
  const message = framed(request);
  slow.write(message.subarray(0, -1));
  const part = Buffer.alloc(1024 * 1024);
  const outcomes: Promise<unknown>[] = [];
  for (const flood of [await session(context, address, ca), await session(context, address, ca)])
    for (let at = 0; at < 30; at++) {
      const stream = open(flood, APPEND, { authorization: 'flood' });
      stream.write(framed(part, false, part.byteLength + 1));
      outcomes.push(ending(stream));
    }
  assert.deepEqual(await Promise.race(outcomes), ['8', 'TOO_MANY_REQUESTS']);
  slow.end(message.subarray(-1));
  assert.deepEqual(await ending(slow), ['0', undefined]);
});

test('an oversized message ends its stream after earlier messages are handled', async (context) => {
  const seen: string[] = [];
  const { address } = await startFixture(context, {
    produce: async (stream) => stream.receive(({ requestId }) => void seen.push(requestId)),
  });
  const stream = open(await session(context, address), PRODUCE);
  stream.write(framed(Buffer.from([0x08, 0x01])));
  stream.write(framed(Buffer.alloc(1001), false, MESSAGE_BYTES_MAX + 1));
  stream.end();
  assert.deepEqual(await ending(stream), ['8', 'MESSAGE_TOO_LARGE']);
  assert.deepEqual(seen, ['1']);
});

test('reassembles arbitrarily fragmented messages while the handler is busy', async (context) => {
  const seen: string[] = [];
  const sizes = [0, 1, 100, 3000, 20_000, 100_000];
  const { address } = await startFixture(context, {
    produce: (stream) =>
      stream.receive(async ({ requestId, packed }) => {
        const { body } = packed ?? { body: new Uint8Array(0) };
        seen.push(`${requestId}: ${body.byteLength} of ${[...new Set(body)].join()}`);
        await new Promise((resolve) => setImmediate(resolve));
      }),
  });
  const messages = sizes.map((size, at) =>
    framed(encodeMessage(proto.ProduceRequest, produceRequest(at + 1, Buffer.alloc(size, at + 1)))),
  );
  const wanted = sizes.map((size, at) => `${at + 1}: ${size} of ${size === 0 ? '' : at + 1}`);
  const all = Buffer.concat([framed(new Uint8Array(0)), ...messages]);
  for (const pieceBytes of [1, 3, 4, 5, 7, 1000, all.byteLength]) {
    seen.length = 0;
    const stream = open(await session(context, address), PRODUCE);
    // Send at most 600 pieces and then the rest at once, because tiny frames are slow.
    let at = 0;
    for (; at < Math.min(all.byteLength, 600 * pieceBytes); at += pieceBytes)
      stream.write(all.subarray(at, at + pieceBytes));
    stream.end(all.subarray(at));
    assert.deepEqual(await ending(stream), ['0', undefined], `pieces of ${pieceBytes} bytes`);
    assert.deepEqual(seen, ['0: 0 of ', ...wanted], `pieces of ${pieceBytes} bytes`);
  }
});
