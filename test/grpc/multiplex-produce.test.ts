import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { ByteBudget } from '../../src/base/index.js';
import { multiplexHandlers } from '../../src/grpc/compat/multiplex/multiplex-session.js';
import { RpcClient } from '../../src/rpc/index.js';
import { encodeMessage, proto } from '../../src/wire/index.js';
import { produceRequest, produceResponse, startFixture } from '../rpc/rpc-fixture.js';

const open = (callId: number): proto.ProduceCommand => ({ callId, action: { $case: 'open', value: {} } });
const end = (callId: number): proto.ProduceCommand => ({ callId, action: { $case: 'end', value: {} } });
const raw = (callId: number, value: Uint8Array): proto.ProduceCommand => ({
  callId,
  action: { $case: 'request', value },
});
const batch = (callId: number, requestId: number, bytes = 0): proto.ProduceCommand =>
  raw(callId, encodeMessage(proto.ProduceRequest, produceRequest(requestId, new Uint8Array(bytes))));

/** The handler waits for `resume` before it responds to a request with this id. */
const SLOW = 99;

function describe({ callId, content }: proto.ProduceAnswer): string {
  if (content?.$case === 'response') return `${callId} response ${content.value.requestId}`;
  return `${callId} ${(content?.$case === 'ended' && content.value.failure?.code) || content?.$case}`;
}

async function start(context: TestContext) {
  const { server, address } = await startFixture(context);
  let resume = (): void => undefined;
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  const seen: { budget?: ByteBudget; sentAfterMs?: number } = {};
  const unused = (): never => assert.fail('no reads');
  const handlers = multiplexHandlers({ get: unused, read: unused }, (call, { sentAfterMs }) => {
    seen.sentAfterMs = sentAfterMs;
    return call.receive(({ requestId }) => {
      const answer = (): Promise<void> | undefined => call.send(produceResponse(Number(requestId)));
      return Number(requestId) === SLOW ? resumed.then(answer) : answer();
    });
  });
  server.add(proto.MultiplexServiceDefinition, {
    ...handlers,
    multiplexProduce: (stream, call, nested) => {
      seen.budget = nested().inbound;
      return handlers.multiplexProduce(stream, call, nested);
    },
  });
  const client = new RpcClient(proto.MultiplexServiceDefinition, address);
  context.after(() => client.close());
  const stream = client.duplex('multiplexProduce');
  const responses = stream[Symbol.asyncIterator]();
  const exchange = async (...commands: proto.ProduceCommand[]): Promise<string[] | undefined> => {
    if (commands.length > 0) await stream.send({ commands });
    const next = await responses.next();
    return next.done === true ? undefined : next.value.answers.map(describe);
  };
  assert.deepEqual(await exchange(open(1), open(2)), ['1 opened', '2 opened']);
  return { stream, exchange, resume, seen };
}

test('a malformed request ends only its call', async (context) => {
  const { exchange } = await start(context);
  assert.deepEqual(await exchange(raw(1, Uint8Array.of(0xff)), batch(1, 1)), ['1 INVALID_ARGUMENT']);
  assert.deepEqual(await exchange(batch(1, 2), batch(2, 1), end(2)), ['2 response 1', '2 ended']);
});

test('queued requests get their responses in order after the client has half-closed', async (context) => {
  const { stream, exchange, resume } = await start(context);
  assert.deepEqual(await exchange(batch(1, SLOW), batch(1, 2), batch(2, 1)), ['2 response 1']);
  stream.end();
  assert.deepEqual(await exchange(), ['2 ended']);
  resume();
  assert.deepEqual(await exchange(), ['1 response 99', '1 response 2', '1 ended']);
  assert.equal(await exchange(), undefined);
});

test('a call that overfills its queue ends after its accepted batch, and releases its memory', async (context) => {
  const { exchange, resume, seen } = await start(context);
  const MiB = 1024 * 1024;
  assert.deepEqual(await exchange(batch(1, SLOW), batch(1, 2, MiB), batch(1, 3, MiB), batch(2, 1)), ['2 response 1']);
  assert.ok((seen.budget?.heldBytes ?? 0) > 2 * MiB);
  assert.deepEqual(await exchange(batch(1, 4), batch(2, 2)), ['2 response 2']);
  assert.equal(seen.budget?.heldBytes, 0);
  resume();
  assert.deepEqual(await exchange(), ['1 response 99', '1 TOO_MANY_REQUESTS']);
});

test('a call with an in-flight batch gets OUTCOME_UNKNOWN before the gRPC stream fails', async (context) => {
  const { exchange } = await start(context);
  assert.deepEqual(await exchange(batch(1, SLOW), open(2)), ['1 OUTCOME_UNKNOWN']);
  await assert.rejects(exchange(), /call_id: /);
});

test("a multiplexed producer's start time is that of its own call, not of the shared gRPC stream", async (context) => {
  const { exchange, seen } = await start(context);
  const beforeMs = performance.now();
  await exchange(open(3));
  assert.ok((seen.sentAfterMs ?? 0) >= beforeMs);
});
