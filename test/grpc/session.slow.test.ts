import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { decodeMessage, proto } from '../../src/codecs/index.ts';
import { type CarriedHandlers, sessionHandlers } from '../../src/grpc/session/server-session.ts';
import { CARRIED, frameOf, MESSAGE_BYTES_MAX, RpcClient, serialise } from '../../src/grpc-transport/index.ts';
import { produceRequest, startFixture } from '../grpc-transport/rpc-fixture.ts';
import { until } from '../support/until.ts';

const { FrameKind } = proto;
const MiB = 1024 * 1024;
const eventOf = (bytes: number) => ({ ...proto.Event.decode(new Uint8Array(0)), data: Buffer.alloc(bytes) });

function open(id: number, name: keyof typeof CARRIED, kind = FrameKind.MESSAGE, creditBytes = 0): proto.SessionFrame {
  return { ...frameOf(id, kind, undefined, creditBytes), method: CARRIED[name].id };
}

function get(callId: number, id = ''): proto.SessionFrame {
  return { ...open(callId, 'get'), payload: serialise(proto.GetRequest, { stream: '', id, incarnation: '' }) };
}

function describe({ callId, kind, payload }: proto.SessionFrame): string {
  return `${callId} ${kind === FrameKind.ABORT ? decodeMessage(proto.Failure, payload).code : kind}`;
}

const ok = (id: number): string => `${id} ${FrameKind.MESSAGE}`;

/** A server whose reads last until they are cancelled, and whose gets return as many bytes as their id says. */
async function start(context: TestContext, handlers: Partial<CarriedHandlers> = {}) {
  const { server, address, internalErrors } = await startFixture(context);
  const reads = new Set<AbortSignal>();
  server.add(
    proto.SessionServiceDefinition,
    sessionHandlers({
      get: async ({ id }) => (id === 'crash' ? assert.fail('a secret') : { event: eventOf(Number(id)) }),
      read: async (_request, _stream, { signal }) => {
        reads.add(signal);
        await once(signal, 'abort');
        reads.delete(signal);
      },
      ...handlers,
    }),
  );
  const client = new RpcClient(proto.SessionServiceDefinition, address);
  context.after(() => client.close());
  return { server, address, reads, internalErrors, another: () => sessionOf(client), ...sessionOf(client) };
}

function sessionOf(client: RpcClient<typeof proto.SessionServiceDefinition>) {
  const stream = client.duplex('session');
  const responses = stream[Symbol.asyncIterator]();
  const next = async (): Promise<string[]> => {
    const frames = (await responses.next()).value?.frames;
    // The first response has no frames.
    return frames?.length === 0 ? await next() : (frames?.map(describe) ?? []);
  };
  const exchange = async (...frames: proto.SessionFrame[]): Promise<string[]> => {
    await stream.send({ frames });
    return await next();
  };
  return { stream, next, exchange };
}

test('responses share a message, and a crash or a malformed request fails only its call', async (context) => {
  const { exchange, internalErrors } = await start(context);
  const responses = await exchange(get(1), get(2, 'crash'), { ...get(3), payload: Buffer.from([0x0a, 9]) }, get(4));
  assert.deepEqual(responses.sort(), [ok(1), '2 INTERNAL', '3 INVALID_ARGUMENT', ok(4)]);
  assert.deepEqual(
    internalErrors.map(({ method }) => method),
    [CARRIED.get.path],
  );
});

const VIOLATIONS: Record<string, [proto.SessionFrame[], RegExp]> = {
  'an id that is in use': [[open(1, 'read'), get(1)], /^call_id: 1 is in use/],
  'a message with too many frames': [
    Array.from({ length: LIMITS.sessionFrames + 1 }, (_, n) => get(n + 1)),
    /^frames: 65 /,
  ],
  'an unknown method': [[{ ...get(1), method: 99 as number }], /^method: /],
  'an unknown kind': [[{ ...get(1), kind: 99 as number }], /^kind: 99 /],
  'a payload without a kind': [[{ ...get(1, '1'), kind: FrameKind.UNSPECIFIED }], /^payload: /],
  'a request before its call': [[frameOf(1, FrameKind.MESSAGE)], /^call_id: 1 has not started/],
  'a second request of a read': [[open(1, 'read'), frameOf(1, FrameKind.MESSAGE)], /^call_id: 1 has sent its last/],
  'a request after END': [
    [open(1, 'produce', FrameKind.END), frameOf(1, FrameKind.PART)],
    /^call_id: 1 has sent its last/,
  ],
};

for (const [title, [frames, message]] of Object.entries(VIOLATIONS))
  test(`${title} ends only its session`, async (context) => {
    const { stream, another, internalErrors } = await start(context, {
      produce: (call) => call.receive(() => undefined),
    });
    const other = another();
    await stream.send({ frames });
    stream.end();
    await assert.rejects(
      stream.receive(() => undefined),
      { code: 'INVALID_ARGUMENT', message },
    );
    assert.deepEqual(await other.exchange(get(1)), [ok(1)]);
    assert.deepEqual(internalErrors, []);
  });

test('an incomplete request fails its call, and late frames and early cancellations are ignored', async (context) => {
  const { exchange } = await start(context);
  assert.deepEqual(await exchange(open(1, 'get', FrameKind.PART), frameOf(1, FrameKind.END)), ['1 INVALID_ARGUMENT']);
  assert.deepEqual(await exchange(frameOf(1, FrameKind.MESSAGE), frameOf(9, FrameKind.ABORT), get(3)), [ok(3)]);
  assert.deepEqual(await exchange(frameOf(3, FrameKind.END), get(2)), [ok(2)]);
});

test('a message that cannot be decoded ends only its session', async (context) => {
  const { address, exchange } = await start(context);
  const { methods, ...service } = proto.SessionServiceDefinition;
  // The field `stream` has the number of `frames`, so its text is read as a truncated frame.
  const session = { ...methods.session, requestType: proto.GetRequest };
  const client = new RpcClient({ ...service, methods: { session } }, address);
  context.after(() => client.close());
  const stream = client.duplex('session');
  await stream.send({ stream: '\x1a\x09', id: '', incarnation: '' });
  await assert.rejects(
    stream.receive(() => undefined),
    { code: 'INVALID_ARGUMENT' },
  );
  assert.deepEqual(await exchange(get(1)), [ok(1)]);
});

test("calls count against the node's limit until they are cancelled or the session ends", async (context) => {
  const { stream, exchange, reads } = await start(context);
  // The session itself also counts as a call.
  const frames = Array.from({ length: LIMITS.calls - 1 }, (_, n) => open(n + 1, 'read'));
  while (frames.length > 0) await stream.send({ frames: frames.splice(0, LIMITS.sessionFrames) });
  assert.deepEqual(await exchange(get(5000)), ['5000 TOO_MANY_REQUESTS']);
  await stream.send({ frames: [frameOf(7, FrameKind.ABORT)] });
  await until('the read has ended', () => reads.size === LIMITS.calls - 2);
  assert.deepEqual(await exchange(get(5001)), [ok(5001)]);
  stream.cancel();
  await until('all reads have ended', () => reads.size === 0);
});

test('a small response overtakes a large one', async (context) => {
  const { exchange, next } = await start(context);
  const frames = await exchange(get(1, String(8 * MiB)), get(2));
  while (!frames.includes(ok(1))) frames.push(...(await next()));
  assert.ok(frames.slice(0, 4).includes(ok(2)), frames.join());
});

test('a read pauses when its credit is used up', async (context) => {
  const { exchange } = await start(context, {
    read: async (_, stream) => {
      for (;;) await stream.send({ content: { $case: 'events', value: { events: [eventOf(1000)] } } });
    },
  });
  assert.deepEqual(await exchange(open(1, 'read', FrameKind.MESSAGE, 2000)), [ok(1), ok(1)]);
  assert.deepEqual(await exchange(get(2)), [ok(2)]);
  assert.deepEqual(await exchange(frameOf(1, FrameKind.UNSPECIFIED, undefined, 1000)), [ok(1)]);
});

test('a request in parts has the size limit of a message', async (context) => {
  const { stream, exchange, next } = await start(context);
  const { payload } = get(1, '10');
  const first = { ...open(1, 'get', FrameKind.PART), payload: payload.subarray(0, 1) };
  assert.deepEqual(await exchange(first, frameOf(1, FrameKind.MESSAGE, payload.subarray(1))), [ok(1)]);
  await stream.send({ frames: [open(2, 'get', FrameKind.PART)] });
  const part = frameOf(2, FrameKind.PART, Buffer.alloc(MiB));
  for (let bytes = 0; bytes <= MESSAGE_BYTES_MAX; bytes += MiB) await stream.send({ frames: [part] });
  assert.deepEqual(await next(), ['2 MESSAGE_TOO_LARGE']);
  assert.deepEqual(await exchange(get(3)), [ok(3)]);
});

/** Starts a producer whose handler is busy with its first request until `resume` is called. */
async function startBusyProducer(context: TestContext) {
  const gate = new EventEmitter();
  const resumed = once(gate, 'open');
  const seen: string[] = [];
  const session = await start(context, {
    produce: (stream) =>
      stream.receive(async ({ requestId }) => {
        seen.push(requestId);
        await resumed;
      }),
  });
  await session.exchange(open(1, 'produce', FrameKind.UNSPECIFIED));
  const batch = (id: number, bytes = 0): proto.SessionFrame =>
    frameOf(1, FrameKind.MESSAGE, serialise(proto.ProduceRequest, produceRequest(id, new Uint8Array(bytes))));
  return { ...session, seen, batch, resume: () => gate.emit('open') };
}

test('the queued requests of a call are handled in order after its last one has arrived', async (context) => {
  const { exchange, next, seen, batch, resume } = await startBusyProducer(context);
  assert.deepEqual(await exchange(batch(1), batch(2), batch(3), frameOf(1, FrameKind.END), get(2)), [ok(2)]);
  assert.deepEqual(seen, ['1']);
  resume();
  assert.deepEqual(await next(), [`1 ${FrameKind.END}`]);
  assert.deepEqual(seen, ['1', '2', '3']);
});

test('a call that overfills its queue ends after its accepted request', async (context) => {
  const { stream, exchange, next, seen, batch, resume } = await startBusyProducer(context);
  for (let id = 1; id <= 80; id++) await stream.send({ frames: [batch(id, 32 * 1024)] });
  assert.deepEqual(await exchange(get(2)), [ok(2)]);
  resume();
  assert.deepEqual(await next(), ['1 TOO_MANY_REQUESTS']);
  assert.deepEqual(seen, ['1']);
});

test('a failing session first reports that a running change has an unknown outcome', async (context) => {
  const { exchange, next } = await start(context, { produce: () => new Promise(() => undefined) });
  await exchange(open(1, 'produce', FrameKind.UNSPECIFIED));
  assert.deepEqual(await exchange(get(1)), ['1 OUTCOME_UNKNOWN']);
  await assert.rejects(next(), { code: 'INVALID_ARGUMENT' });
});

test('a stopping server ends a session after its last call', async (context) => {
  const { server, exchange } = await start(context);
  assert.deepEqual(await exchange(open(1, 'read'), get(2)), [ok(2)]);
  const closed = server.close(3_600_000);
  assert.deepEqual(await exchange(get(3)), [ok(3)]);
  await assert.rejects(exchange(frameOf(1, FrameKind.ABORT)), { code: 'SHUTTING_DOWN' });
  await closed;
});
