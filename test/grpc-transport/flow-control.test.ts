import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client, credentials, status as GrpcStatus, type ServiceError } from '@grpc/grpc-js';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { ResponseSender, UnsentResponses } from '../../src/grpc-transport/flow-control.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { readRequest } from '../support/fakes/read-request.ts';
import { until } from '../support/until.ts';
import { readResponse, startFixture } from './rpc-fixture.ts';

/** A fake call whose writes complete only when the test calls `take`. */
class Call {
  readonly written: number[] = [];
  private readonly callbacks: (() => void)[] = [];
  private readonly leaving = new AbortController();
  readonly sender: ResponseSender<number>;

  constructor(unsent: UnsentResponses) {
    this.sender = new ResponseSender<number>({
      sink: {
        write: (message, written) => {
          assert.ok(message instanceof Uint8Array, 'written messages are encoded');
          this.written.push(message.byteLength);
          this.callbacks.push(written);
        },
      },
      // Each message is a number that gives its encoded length.
      encode: (length) => new Uint8Array(length),
      unsent,
      call: this.leaving,
      reset: () => this.leave(),
    });
  }

  /** Sends messages until backpressure applies, and returns the promise to wait for. */
  fill(bytes: number): Promise<void> {
    for (;;) {
      const pending = this.sender.send(bytes);
      if (pending !== undefined) return pending;
    }
  }

  take(): void {
    this.callbacks.shift()?.();
  }

  leave(): void {
    this.leaving.abort();
    this.sender.break(new FlotillaError('CANCELLED', 'the caller went away'));
  }

  get bytes(): number {
    return this.written.reduce((sum, each) => sum + each, 0);
  }
}

const MiB = 1024 * 1024;
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

async function isPending(promise: Promise<void>): Promise<boolean> {
  const pending = Symbol('pending');
  await settled();
  return (await Promise.race([promise.then(() => undefined), Promise.resolve(pending)])) === pending;
}

test('a call blocks at its byte or message limit and resumes as writes complete', async () => {
  const unsent = new UnsentResponses(LIMITS.unsentBytes);
  const large = new Call(unsent);
  const waiting = large.fill(1 * MiB);
  assert.equal(large.bytes, LIMITS.unsentBytesPerStream);
  large.take();
  await waiting;
  const small = new Call(unsent);
  void small.fill(10);
  assert.equal(small.written.length, LIMITS.unsentMessagesPerStream);
  const lone = new Call(unsent);
  const taken = lone.fill(LIMITS.eventDataBytesMax);
  assert.equal(lone.written.length, 1, 'one response may exceed the limit');
  assert.equal(await isPending(taken), true);
  lone.take();
  await taken;
});

test('stalled calls together exceed the shared limit by at most one response', async () => {
  for (const bytes of [128 * 1024, 4 * MiB, LIMITS.eventDataBytesMax]) {
    const unsent = new UnsentResponses(LIMITS.unsentBytes);
    const calls = Array.from({ length: 300 }, () => new Call(unsent));
    for (const call of calls) void call.fill(bytes).catch(() => undefined);
    await settled();
    const held = calls.reduce((sum, call) => sum + call.bytes, 0);
    assert.ok(held <= LIMITS.unsentBytes + bytes, `${held / MiB} MiB of responses of ${bytes} bytes`);
    for (const call of calls) call.leave();
    await settled();
    assert.equal(unsent.holders, 0);
    const next = new Call(unsent);
    void next.fill(1 * MiB);
    assert.equal(next.bytes, LIMITS.unsentBytesPerStream, 'released capacity is available immediately');
    next.leave();
  }
});

test('released capacity resumes only as many waiting calls as fit', async () => {
  const unsent = new UnsentResponses(LIMITS.unsentBytes);
  const holder = new Call(unsent);
  holder.sender.send(LIMITS.unsentBytes)?.catch(() => undefined);
  const calls = Array.from({ length: 300 }, () => new Call(unsent));
  for (const call of calls) void call.fill(1 * MiB).catch(() => undefined);
  holder.leave();
  const held = (): number => calls.reduce((sum, call) => sum + call.bytes, 0);
  await until('the next calls have resumed', () => held() >= LIMITS.unsentBytes);
  await settled();
  assert.ok(held() <= LIMITS.unsentBytes + 1 * MiB, `${held() / MiB} MiB`);
  for (const call of calls) call.leave();
  assert.equal(unsent.holders, 0);
});

test('a child budget limits its calls and leaves the rest of the parent budget to others', async () => {
  const whole = new UnsentResponses(64 * MiB);
  const part = new UnsentResponses(48 * MiB, whole);
  const calls = Array.from({ length: 100 }, () => new Call(part));
  for (const call of calls) void call.fill(1 * MiB).catch(() => undefined);
  await settled();
  const held = calls.reduce((sum, call) => sum + call.bytes, 0);
  assert.ok(held <= 49 * MiB, `${held / MiB} MiB`);
  const other = new Call(whole);
  void other.fill(100 * 1024);
  assert.ok(other.bytes > 0, 'a call outside the child budget is not blocked');
  for (const call of [...calls, other]) call.leave();
  assert.deepEqual([part.holders, whole.holders], [0, 0]);
});

test('a waiting call resumes when capacity is released, and rejects if it is cancelled', async () => {
  const unsent = new UnsentResponses(LIMITS.unsentBytes);
  const first = new Call(unsent);
  const held = [first.sender.send(LIMITS.unsentBytes)];
  const second = new Call(unsent);
  const waiting = second.sender.send(10);
  const third = new Call(unsent);
  const broken = third.sender.send(10);
  assert.ok(waiting !== undefined && broken !== undefined);
  assert.equal(second.written.length, 0, 'it is not even encoded');
  third.leave();
  await assert.rejects(broken, { code: 'CANCELLED' });
  assert.equal(await isPending(waiting), true);
  first.leave();
  await waiting;
  assert.deepEqual(second.written, [10]);
  await assert.rejects(Promise.all(held), { code: 'CANCELLED' });
  second.leave();
});

test('a finished call releases its unsent bytes exactly once', () => {
  const unsent = new UnsentResponses(LIMITS.unsentBytes);
  const call = new Call(unsent);
  call.sender.send(10);
  call.sender.send(20);
  call.sender.release();
  call.take();
  call.take();
  call.sender.release();
  assert.equal(unsent.holders, 0);
  const other = new Call(unsent);
  void other.fill(1 * MiB);
  assert.equal(other.bytes, LIMITS.unsentBytesPerStream);
});

test('a server ends a stalled call if other calls are waiting for its memory', async (context) => {
  const large = new Uint8Array(15 * MiB);
  const { address } = await startFixture(context, {
    read: async (_request, stream) => {
      for (let sent = 0; sent < 3; sent++) await stream.send(readResponse(large));
    },
  });
  const stalled = Array.from(
    { length: 6 },
    () => new Client(address, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 }),
  );
  const client = new RpcClient(proto.EventServiceDefinition, address);
  context.after(() => {
    for (const each of [client, ...stalled]) each.close();
  });
  const ends = stalled.map((each) => {
    const call = each.makeServerStreamRequest(
      '/flotilla.v1.EventService/Read',
      (bytes: Buffer) => bytes,
      (bytes: Buffer) => bytes,
      Buffer.alloc(0),
    );
    // The responses are never read, but the error is still emitted.
    return new Promise<ServiceError>((resolve) => call.on('error', resolve));
  });
  let messages = 0;
  for await (const { content } of client.serverStream('read', readRequest({}), { timeoutMs: 30_000 }))
    if (content !== undefined) messages++;
  assert.equal(messages, 3, 'a reading client is served');
  assert.equal((await Promise.race(ends)).code, GrpcStatus.RESOURCE_EXHAUSTED);
});
