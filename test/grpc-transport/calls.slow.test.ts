import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { readRequest } from '../support/fakes/read-request.ts';
import {
  appendRequest,
  appendResponse,
  produceRequest,
  produceResponse,
  readResponse,
  startFixture,
} from './rpc-fixture.ts';

test('a unary call delivers its request and returns the response', async (context) => {
  const { client } = await startFixture(context, {
    append: async (request) => appendResponse(`for ${request.stream}`),
  });
  const response = await client.unary('append', appendRequest('ünïcode'));
  assert.equal(response.receipt?.firstId, 'for ünïcode');
  assert.equal(response.receipt?.logIndex, 2);
});

test('the metadata of a unary call reaches the handler', async (context) => {
  const { client } = await startFixture(context, {
    append: async (_request, call) =>
      appendResponse(`${call.metadata('flotilla-actor')} ${call.metadata('absent')} ${call.peer.split(':')[0]}`),
  });
  const response = await client.unary('append', appendRequest(''), { metadata: { 'flotilla-actor': '7' } });
  assert.equal(response.receipt?.firstId, '7 undefined 127.0.0.1');
});

test('a server stream delivers all messages in order and then ends', async (context) => {
  const { client } = await startFixture(context, {
    read: async (request, stream) => {
      for (let n = 0; n < request.limit; n++) await stream.send(readResponse(Buffer.from([n % 256])));
    },
  });
  const seen: number[] = [];
  for await (const { content } of client.serverStream('read', readRequest({ limit: 1000 }))) {
    assert.equal(content?.$case, 'batches');
    seen.push(content.value.batches[0]?.[0] ?? -1);
  }
  assert.deepEqual(
    seen,
    Array.from({ length: 1000 }, (_, n) => n % 256),
  );
});

test('a failing server stream delivers its earlier messages before the error', async (context) => {
  const { client } = await startFixture(context, {
    read: async (_request, stream) => {
      for (let n = 0; n < 5; n++) await stream.send(readResponse(Buffer.from([n])));
      throw new FlotillaError('POSITION_REMOVED', 'the first there is: 7');
    },
  });
  let count = 0;
  const stream = client.serverStream('read', readRequest());
  await assert.rejects(
    stream.receive(() => {
      count++;
    }),
    { code: 'POSITION_REMOVED', message: 'the first there is: 7' },
  );
  assert.equal(count, 5);
  assert.equal((await stream.ended)?.code, 'POSITION_REMOVED');
});

test('a duplex call preserves message order in both directions', async (context) => {
  const { client } = await startFixture(context, {
    produce: async (stream) => {
      await stream.receive((request) => stream.send(produceResponse(Number(request.requestId))));
    },
  });
  const count = 5000;
  const call = client.duplex('produce');
  const seen: number[] = [];
  const received = call.receive((response) => {
    seen.push(Number(response.requestId));
  });
  for (let id = 1; id <= count; id++) await call.send(produceRequest(id));
  call.end();
  await received;
  assert.equal(await call.ended, undefined);
  assert.deepEqual(
    seen,
    Array.from({ length: count }, (_, index) => index + 1),
  );
});

test("a duplex call's responses can be read with for await", async (context) => {
  const { client } = await startFixture(context, {
    produce: async (stream) => {
      await stream.receive((request) => stream.send(produceResponse(Number(request.requestId) * 2)));
    },
  });
  const call = client.duplex('produce');
  for (const id of [1, 2, 3]) await call.send(produceRequest(id));
  call.end();
  const seen: number[] = [];
  for await (const response of call) seen.push(Number(response.requestId));
  assert.deepEqual(seen, [2, 4, 6]);
});

test("a duplex call's headers arrive before any message is sent", async (context) => {
  const { client } = await startFixture(context, {
    produce: async (stream, call) => {
      call.sendHeaders({ 'flotilla-test': 'yes' });
      await stream.receive(() => undefined);
    },
  });
  const call = client.duplex('produce');
  const value = await new Promise((resolve) => call.onHeaders((header) => resolve(header('flotilla-test'))));
  assert.equal(value, 'yes');
  call.end();
  await call.receive(() => undefined);
});

test('an error thrown by the message handler ends the duplex call', async (context) => {
  const { client } = await startFixture(context, {
    produce: async (stream) => {
      await stream.receive((request) => {
        if (request.requestId === '2') throw new FlotillaError('INVALID_ARGUMENT', 'two is no number');
      });
    },
  });
  const call = client.duplex('produce');
  for (const id of [1, 2, 3]) await call.send(produceRequest(id));
  await assert.rejects(
    call.receive(() => undefined),
    { code: 'INVALID_ARGUMENT', message: 'two is no number' },
  );
  await assert.rejects(async () => await call.send(produceRequest(4)), { code: 'INVALID_ARGUMENT' });
});

test("aborting the caller's signal aborts the handler's signal", async (context) => {
  const gone = Promise.withResolvers<string>();
  const { client } = await startFixture(context, {
    append: async (_request, call) => {
      started.abort();
      await once(call.signal, 'abort');
      gone.resolve(String(call.signal.reason));
      throw new FlotillaError('CANCELLED', 'stopped');
    },
  });
  const started = new AbortController();
  const controller = new AbortController();
  const answer = client.unary('append', appendRequest(''), { signal: controller.signal });
  answer.catch(() => undefined);
  await once(started.signal, 'abort');
  controller.abort();
  await assert.rejects(answer, { code: 'CANCELLED' });
  assert.match(await gone.promise, /the caller disconnected/);
});

test('a call with an aborted signal fails immediately', async (context) => {
  const { client } = await startFixture(context, { append: async () => appendResponse('') });
  await assert.rejects(client.unary('append', appendRequest(''), { signal: AbortSignal.abort() }), {
    code: 'CANCELLED',
  });
});

test("breaking out of the response loop cancels the handler's stream", async (context) => {
  const ended = Promise.withResolvers<unknown>();
  const { client } = await startFixture(context, {
    read: async (_request, stream) => {
      try {
        while (true) await (stream.send(readResponse(Buffer.alloc(1000))) ?? new Promise(setImmediate));
      } catch (error) {
        ended.resolve(error);
        throw error;
      }
    },
  });
  for await (const _response of client.serverStream('read', readRequest())) break;
  const error = await ended.promise;
  assert.ok(error instanceof FlotillaError && error.code === 'CANCELLED', String(error));
});

test("normal completion does not abort the handler's signal", async (context) => {
  let signal: AbortSignal | undefined;
  const { client } = await startFixture(context, {
    append: async (_request, call) => {
      signal = call.signal;
      return appendResponse('');
    },
  });
  await client.unary('append', appendRequest(''));
  await client.unary('append', appendRequest(''));
  assert.equal(signal?.aborted, false);
});

test("the caller's deadline also aborts the handler", async (context) => {
  const aborted = Promise.withResolvers<void>();
  const { client } = await startFixture(context, {
    append: async (_request, call) => {
      await once(call.signal, 'abort');
      aborted.resolve();
      return appendResponse('');
    },
  });
  await client.waitForReady(2000);
  await assert.rejects(client.unary('append', appendRequest(''), { timeoutMs: 50 }), { code: 'DEADLINE_EXCEEDED' });
  await aborted.promise;
});

test('a closed client rejects calls with UNREACHABLE', async (context) => {
  const { address } = await startFixture(context);
  const client = new RpcClient(proto.EventServiceDefinition, address);
  client.close();
  await assert.rejects(client.unary('append', appendRequest('')), { code: 'UNREACHABLE' });
});
