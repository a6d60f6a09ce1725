import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { CallScheduler } from '../../src/async/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { RawConnection, readCall } from '../hostile/frames.ts';
import { until } from '../support/until.ts';
import { framed, produceRequest, readResponse, startFixture } from './rpc-fixture.ts';

/** Exceeds the time budget for calls in one event loop iteration. */
const LONG_MS = 8;

function workFor(ms: number): void {
  for (const endMs = performance.now() + ms; performance.now() < endMs;);
}

test('runs slow work in order and yields to the event loop in between', async () => {
  const scheduler = new CallScheduler();
  const connection = {};
  const seen: string[] = [];
  for (const step of ['first', 'second', 'third']) {
    scheduler.run(connection, () => {
      seen.push(step);
      workFor(LONG_MS);
    });
  }
  assert.deepEqual(seen, ['first']);
  while (seen.length < 6) {
    seen.push('others');
    await turn();
  }
  assert.deepEqual(
    seen.filter((each) => each !== 'others'),
    ['first', 'second', 'third'],
  );
  assert.notEqual(seen.indexOf('third') - seen.indexOf('second'), 1, 'other work runs in between');
});

test('schedules connections round-robin, so a busy one does not starve another', async () => {
  const scheduler = new CallScheduler();
  const [busy, other] = [{}, {}];
  const seen: string[] = [];
  scheduler.run(busy, () => workFor(LONG_MS));
  for (let call = 0; call < 1000; call++) scheduler.run(busy, () => seen.push('busy'));
  scheduler.run(other, () => seen.push('other'));
  while (seen.length < 1001) await turn();
  assert.equal(seen.indexOf('other'), 1);
});

test('keeps serving after many queued calls are cancelled', async (context) => {
  const { address, client } = await startFixture(context, {
    append: async () => {
      workFor(LONG_MS);
      return { receipt: undefined };
    },
  });
  const session = connect(`http://${address}`);
  context.after(() => session.destroy());
  for (let call = 0; call < 200; call++) {
    const stream = session.request({
      ':method': 'POST',
      ':path': '/flotilla.v1.EventService/Append',
      'content-type': 'application/grpc',
    });
    stream.on('error', () => undefined);
    stream.close(call % 14);
  }
  const request = {
    stream: '',
    events: [],
    packed: undefined,
    producer: undefined,
    idempotencyKey: '',
    contentDigest: undefined,
    job: undefined,
    conditions: [],
  };
  assert.deepEqual(await client.unary('append', request), { receipt: undefined });
});

test('handles the messages of one packet in order, yielding to the event loop between them', async (context) => {
  const seen: string[] = [];
  const { address } = await startFixture(context, {
    produce: async (stream) => {
      await stream.receive(({ requestId }) => {
        seen.push(requestId);
        setImmediate(() => seen.push('others'));
        workFor(LONG_MS);
      });
      seen.push('end');
    },
  });
  const session = connect(`http://${address}`);
  context.after(() => session.destroy());
  const ids = ['1', '2', '3', '4', '5', '6'];
  const stream = session.request({
    ':method': 'POST',
    ':path': '/flotilla.v1.EventService/Produce',
    'content-type': 'application/grpc',
  });
  stream.end(Buffer.concat(ids.map((id) => framed(proto.ProduceRequest.encode(produceRequest(Number(id))).finish()))));
  await once(stream.resume(), 'close');
  assert.deepEqual(
    seen.filter((each) => each !== 'others'),
    [...ids, 'end'],
  );
  assert.ok(seen.indexOf('others') < seen.indexOf('3'), `other work runs in between: ${seen}`);
});

for (const stalls of [false, true])
  test(`ends a broken connection's calls gradually if its ${stalls ? 'socket' : 'window'} is full`, async (context) => {
    const seen: string[] = [];
    const calls = 12;
    let begun = 0;
    const { address } = await startFixture(context, {
      read: async (_request, stream, { signal }) => {
        for (let sent = 0; sent < 3; sent++) void stream.send(readResponse(new Uint8Array(stalls ? 700_000 : 100_000)));
        begun++;
        await once(signal, 'abort');
        seen.push('ended');
        setImmediate(() => seen.push('others'));
        workFor(LONG_MS);
      },
    });
    const over = new AbortController();
    context.after(() => over.abort());
    const connection = new RawConnection({ port: Number(address.split(':')[1]), signal: over.signal });
    await connection.greet(stalls);
    for (let call = 0; call < calls; call++) await connection.send(readCall(2 * call + 1, {}));
    await until('all have sent', () => begun === calls);
    over.abort();
    await until('all have ended', () => seen.length === 2 * calls);
    assert.ok(seen.indexOf('others') < calls / 2, `other work runs in between: ${seen}`);
  });
