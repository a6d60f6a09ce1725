import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../src/base/index.js';
import { multiplexHandlers } from '../../src/grpc/compat/multiplex/multiplex-session.js';
import type { ReadHandlers } from '../../src/grpc/event-handlers.js';
import { RpcClient } from '../../src/rpc/index.js';
import { proto } from '../../src/wire/index.js';
import { startFixture } from '../rpc/rpc-fixture.js';
import { readRequest } from '../support/fakes/read-request.js';
import { until } from '../support/until.js';

const command = (callId: number, action: proto.CallCommand['action']) => ({ callId, action, creditBytes: 0 });
const get = (callId: number, id = '') => command(callId, { $case: 'get', value: { stream: '', id, incarnation: '' } });
const read = (callId: number) => command(callId, { $case: 'read', value: readRequest() });

const LARGE_EVENT = { ...proto.Event.decode(new Uint8Array(0)), data: Buffer.alloc(1024 * 1024) };

/** A server whose reads last until they are cancelled. */
async function start(context: TestContext) {
  const { server, address, internalErrors } = await startFixture(context);
  const reads = new Set<AbortSignal>();
  const large = { fetched: 0 };
  const handlers: ReadHandlers = {
    get: async ({ id }) => {
      if (id === 'crash') assert.fail('a secret');
      if (id === 'large') large.fetched++;
      return { event: id === 'large' ? LARGE_EVENT : undefined };
    },
    read: async (_request, _stream, { signal }) => {
      reads.add(signal);
      await once(signal, 'abort');
      reads.delete(signal);
      signal.throwIfAborted();
    },
  };
  server.add(
    proto.MultiplexServiceDefinition,
    multiplexHandlers(handlers, () => assert.fail('no producers')),
  );
  const client = new RpcClient(proto.MultiplexServiceDefinition, address);
  context.after(() => client.close());
  const stream = client.duplex('multiplex');
  const responses = stream[Symbol.asyncIterator]();
  const exchange = async (...commands: proto.CallCommand[]): Promise<string[]> => {
    await stream.send({ commands });
    const next = await responses.next();
    assert.ok(next.done !== true);
    assert.doesNotMatch(JSON.stringify(next.value.answers.map(({ failure }) => failure)), /secret/);
    return next.value.answers.map(({ callId, failure }) => `${callId} ${failure?.code ?? 'OK'}`);
  };
  return { stream, exchange, reads, internalErrors, large };
}

test('responses from one event loop iteration share a message, and a crash fails only its call', async (context) => {
  const { exchange, internalErrors } = await start(context);
  assert.deepEqual((await exchange(get(1), get(2, 'crash'), get(3))).sort(), ['1 OK', '2 INTERNAL', '3 OK']);
  assert.deepEqual(
    internalErrors.map(({ method }) => method),
    ['/flotilla.v1.EventService/Get'],
  );
});

test('a reused id or too many commands end the stream', async (context) => {
  await assert.rejects((await start(context)).exchange(read(1), get(1)), /call_id: /);
  const commands = Array.from({ length: LIMITS.multiplexCommands + 1 }, (_, n) => get(n + 1));
  await assert.rejects((await start(context)).exchange(...commands), /commands: 65 /);
});

test("calls count against the node's limit until they are cancelled or the stream ends", async (context) => {
  const { stream, exchange, reads } = await start(context);
  // The gRPC stream itself also counts as a call.
  const commands = Array.from({ length: LIMITS.calls - 1 }, (_, n) => read(n + 1));
  while (commands.length > 0) await stream.send({ commands: commands.splice(0, LIMITS.multiplexCommands) });
  assert.deepEqual(await exchange(get(5000)), ['5000 TOO_MANY_REQUESTS']);
  assert.deepEqual(await exchange(command(7, { $case: 'cancel', value: {} })), ['7 CANCELLED']);
  assert.deepEqual(await exchange(get(5001)), ['5001 OK']);
  stream.end();
  await until('all reads are cancelled', () => reads.size === 0);
});

test('large events that cannot be sent yet are read again instead of being queued', async (context) => {
  const { exchange, large } = await start(context);
  const commands = Array.from({ length: 32 }, (_, n) => get(n + 1, 'large'));
  const answers = await exchange(...commands);
  while (answers.length < commands.length) answers.push(...(await exchange()));
  assert.deepEqual(
    answers,
    commands.map(({ callId }) => `${callId} OK`),
  );
  const sentImmediately = LIMITS.unsentBytesPerStream / LARGE_EVENT.data.byteLength;
  assert.equal(large.fetched, 2 * commands.length - sentImmediately);
});
