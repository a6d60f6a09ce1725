/** A node whose disk hangs ends its calls. A generated client sees only their gRPC status. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { Client, credentials, type StatusObject, status } from '@grpc/grpc-js';
import { until } from '../support/until.ts';
import { appendRequest, produceResponse, readResponse, startFixture } from './rpc-fixture.ts';

const REASON = 'the disk of node 1 hangs';
const never = () => new Promise<never>(() => undefined);

function plainCall(context: TestContext, address: string, method: string) {
  const client = new Client(address, credentials.createInsecure());
  context.after(() => client.close());
  const asIs = (bytes: Buffer) => bytes;
  const call = client.makeBidiStreamRequest(`/flotilla.v1.EventService/${method}`, asIs, asIs);
  call.on('error', () => undefined).write(Buffer.alloc(0));
  const ended = new Promise<StatusObject>((resolve) => call.on('status', resolve));
  const outcome = ended.then(({ code, details, metadata }) => [status[code], details, metadata.get('flotilla-code')]);
  return { call, outcome };
}

test('a call without a response yet ends with UNAVAILABLE, and its outcome is unknown', async (context) => {
  const signals: AbortSignal[] = [];
  const { server, address, client } = await startFixture(context, {
    append: (_, { signal }) => {
      signals.push(signal);
      return never();
    },
  });
  const { call, outcome } = plainCall(context, address, 'Append');
  call.end().resume();
  const ours = assert.rejects(client.unary('append', appendRequest('s')), { code: 'OUTCOME_UNKNOWN' });
  await until('both calls have started', () => signals.length === 2);
  server.interruptCalls(REASON, () => true);
  assert.deepEqual(await outcome, ['UNAVAILABLE', REASON, []]);
  await ours;
  await until('the handlers are cancelled', () => signals.every(({ aborted }) => aborted));
});

test('a duplex call ends with UNAVAILABLE, although its handler still responds', async (context) => {
  const { server, address, internalErrors } = await startFixture(context, {
    produce: async (stream, { signal }) => {
      await stream.send(produceResponse(1));
      await once(signal, 'abort');
      await stream.send(produceResponse(2));
    },
  });
  const { call, outcome } = plainCall(context, address, 'Produce');
  let responses = 0;
  call.on('data', () => responses++);
  await until('the call has started', () => responses === 1);
  server.interruptCalls(REASON, () => true);
  server.interruptCalls(REASON, () => true);
  assert.deepEqual(await outcome, ['UNAVAILABLE', REASON, []]);
  assert.deepEqual([responses, internalErrors], [1, []]);
});

test('a slow reader gets UNAVAILABLE after whole messages, and its handler ends at once', async (context) => {
  const state = { isBlocked: false, hasEnded: false };
  const { server, address } = await startFixture(context, {
    read: async (_, stream) => {
      try {
        for (;;) {
          const sending = stream.send(readResponse(new Uint8Array(200_000)));
          state.isBlocked ||= sending !== undefined;
          await sending;
        }
      } finally {
        state.hasEnded = true;
      }
    },
  });
  const { call, outcome } = plainCall(context, address, 'Read');
  call.end();
  await until('the responses are blocked', () => state.isBlocked);
  server.interruptCalls(REASON, () => true);
  await until('the handler has ended', () => state.hasEnded);
  const sizes = new Set<number>();
  call.on('data', (message: Buffer) => sizes.add(message.byteLength));
  assert.deepEqual(await outcome, ['UNAVAILABLE', REASON, []]);
  assert.ok([...sizes].every((size) => size > 200_000));
});

test('a call that outlasts the shutdown of its node ends with UNAVAILABLE', async (context) => {
  const { server, address } = await startFixture(context, {
    produce: async (stream) => {
      await stream.send(produceResponse(1));
      await never();
    },
  });
  const { call, outcome } = plainCall(context, address, 'Produce');
  await once(call, 'data');
  await server.close(0);
  assert.equal((await outcome)[0], 'UNAVAILABLE');
});
