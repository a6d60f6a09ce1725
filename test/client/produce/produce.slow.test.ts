import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { FlotillaClient, type Receipt } from '../../../src/client/index.ts';
import { openBody } from '../../../src/codecs/index.ts';
import { clientOf, cluster, code, only } from '../../support/fakes/fake-cluster.ts';
import type { Verdict } from '../../support/fakes/fake-node.ts';
import { until } from '../../support/until.ts';

test('produce resolves with a receipt that contains the id, the log position and the incarnation', async () => {
  const { nodes, log } = await cluster(1);
  const receipt = await clientOf(nodes).produce({ namespace: '/food/breakfast/eggs', data: 'I made some eggs' });
  assert.equal(receipt.id, '0000000000000000000100001');
  assert.deepEqual(receipt.ids(), ['0000000000000000000100001']);
  assert.equal(receipt.firstId, receipt.lastId);
  assert.deepEqual([receipt.count, receipt.term, receipt.logIndex, receipt.incarnation], [1, 1, 1, log.incarnation]);
  assert.deepEqual(log.texts(), ['I made some eggs']);
});

test('a serialized or logged receipt shows its ids', async () => {
  const { nodes } = await cluster(1);
  const receipt = await clientOf(nodes).append([{ namespace: '/a' }, { namespace: '/b' }]);
  const { id, firstId, lastId, count, first } = JSON.parse(JSON.stringify(receipt));
  assert.deepEqual([id, firstId, lastId], ['0000000000000000000100001', id, '0000000000000000000200001']);
  assert.deepEqual([count, first], [2, { counter: 1, actor: 1 }]);
  assert.match(inspect(receipt), /lastId: '0000000000000000000200001'/);
});

test('calls from one event loop iteration share a batch, and each gets its own ids', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  const receipts = await Promise.all([
    client.produce({ namespace: '/a', data: '1' }),
    client.append([
      { namespace: '/a', data: '2' },
      { namespace: '/b', data: '3' },
    ]),
    client.produce({ namespace: '/c' }),
  ]);
  assert.equal(only(nodes).received.length, 1);
  assert.deepEqual(
    receipts.map((receipt) => receipt.ids()),
    [
      ['0000000000000000000100001'],
      ['0000000000000000000200001', '0000000000000000000300001'],
      ['0000000000000000000400001'],
    ],
  );
  assert.deepEqual(log.texts(), ['1', '2', '3', '']);
});

test('events produced while the window is full are combined into the next batch', async () => {
  const { nodes, log } = await cluster(1);
  const node = only(nodes);
  const client = clientOf(nodes);
  const hold = Promise.withResolvers<Verdict>();
  const windowFull = Promise.withResolvers<void>();
  node.onBatch = (_packed, position) => {
    if (position === LIMITS.clientBatchesInFlight - 1) windowFull.resolve();
    return position < LIMITS.clientBatchesInFlight ? hold.promise : 'append';
  };
  const calls: Promise<unknown>[] = [];
  for (let call = 0; call < LIMITS.clientBatchesInFlight; call++) {
    calls.push(client.produce({ namespace: '/a', data: `first ${call}` }));
    // Makes each call in a separate event loop iteration.
    await new Promise((resolve) => setImmediate(resolve));
    while (node.received.length <= call) await new Promise((resolve) => setImmediate(resolve));
  }
  await windowFull.promise;
  for (let call = 0; call < 100; call++) {
    calls.push(client.produce({ namespace: '/a', data: `then ${call}` }));
    await new Promise((resolve) => setImmediate(resolve));
  }
  assert.equal(node.received.length, LIMITS.clientBatchesInFlight);
  hold.resolve('append');
  await Promise.all(calls);
  assert.equal(node.received.length, LIMITS.clientBatchesInFlight + 1);
  assert.equal(node.received.at(-1)?.count, 100);
  assert.equal(log.texts().at(-1), 'then 99');
});

test('a batch is closed at the size limit, and an append is never split', async () => {
  const { nodes } = await cluster(1);
  const client = clientOf(nodes);
  const data = new Uint8Array(100 * 1024);
  const event = { namespace: '/big', data };
  await Promise.all([
    client.produce(event),
    client.produce(event),
    client.produce(event),
    client.append(Array.from({ length: 9 }, () => event)),
  ]);
  assert.deepEqual(
    only(nodes).received.map((batch) => batch.count),
    [2, 1, 9],
  );
});

test('a rejected batch is retried before later batches, preserving order', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  only(nodes).onBatch = (_packed, position) =>
    position % 5 === 2 && position < 20 ? { failure: { code: 'NO_LEADER' } } : 'append';
  const calls: Promise<Receipt>[] = [];
  for (let call = 0; call < 200; call++) {
    calls.push(client.produce({ namespace: '/a', data: String(call) }));
    await new Promise((resolve) => setImmediate(resolve));
  }
  const receipts = await Promise.all(calls);
  assert.ok(only(nodes).received.length > 10);
  assert.deepEqual(
    log.texts(),
    Array.from({ length: 200 }, (_, call) => String(call)),
  );
  assert.deepEqual(
    receipts.map((receipt) => receipt.eventId.counter),
    Array.from({ length: 200 }, (_, call) => call + 1),
  );
});

test('fails over when its node dies and resends unacknowledged batches without duplicates', async () => {
  const { nodes, log } = await cluster(3);
  const client = clientOf(nodes);
  const [first] = nodes;
  assert.ok(first !== undefined);
  first.onBatch = (_packed, position) => (position < 2 ? 'append' : position === 2 ? 'append-silently' : 'kill');
  for (let call = 0; call < 2; call++) await client.produce({ namespace: '/a', data: String(call) });
  const silent = client.produce({ namespace: '/a', data: '2' });
  while (first.received.length < 3) await new Promise((resolve) => setImmediate(resolve));
  const killed = client.produce({ namespace: '/a', data: '3' });
  const receipts = await Promise.all([silent, killed, client.produce({ namespace: '/a', data: '4' })]);
  assert.deepEqual(
    receipts.map(({ eventId }) => `${eventId.counter}.${eventId.actor}`),
    ['3.1', '4.2', '5.2'],
  );
  assert.deepEqual(log.texts(), ['0', '1', '2', '3', '4']);
});

test('a permanent rejection of one call does not fail the other calls in its batch', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  only(nodes).onBatch = (packed) =>
    Buffer.from(packed.body).includes('bad') ? { failure: { code: 'MESSAGE_TOO_LARGE' } } : 'append';
  const [good, bad, fine] = await Promise.allSettled([
    client.produce({ namespace: '/a', data: 'good' }),
    client.produce({ namespace: '/a', data: 'bad' }),
    client.produce({ namespace: '/a', data: 'fine' }),
  ]);
  assert.equal(good?.status, 'fulfilled');
  assert.equal(fine?.status, 'fulfilled');
  assert.ok(bad?.status === 'rejected' && code('MESSAGE_TOO_LARGE')(bad.reason));
  assert.deepEqual(log.texts(), ['good', 'fine']);
});

test('fails only the call with the rejected event, and resends the other calls in batches', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  only(nodes).onBatch = ({ body }) => {
    const events = openBody(body);
    for (let at = 0; at < events.count; at++)
      if (Buffer.from(events.dataOf(at)).toString() === 'bad')
        return { failure: { code: 'SCHEMA_VIOLATION', message: `events[${at}].data must be good` } };
    return 'append';
  };
  const isBad = (call: number): boolean => call % 100 === 50;
  const results = await Promise.allSettled(
    Array.from({ length: 500 }, (_, call) => {
      const data = isBad(call) ? 'bad' : String(call);
      return client.append([
        { namespace: '/a', data: `first ${call}` },
        { namespace: '/a', data },
      ]);
    }),
  );
  assert.deepEqual(
    results.map(({ status }) => status === 'rejected'),
    results.map((_, call) => isBad(call)),
  );
  assert.equal(log.texts().length, 2 * 495);
  // One initial batch, then four per invalid call: the earlier calls, the call itself, and the later calls twice.
  assert.ok(only(nodes).received.length <= 1 + 5 * 4, `${only(nodes).received.length} batches`);
});

test('calls fail with the code of an error that ends the produce stream', async () => {
  const { nodes } = await cluster(1);
  only(nodes).onBatch = () => ({ end: new FlotillaError('NOT_FOUND', 'stream "x": not found') });
  await assert.rejects(clientOf(nodes).produce({ namespace: '/a' }), code('NOT_FOUND'));
});

test('a timeout reports UNREACHABLE or NO_LEADER if nothing was appended, otherwise OUTCOME_UNKNOWN', async () => {
  const { nodes } = await cluster(1);
  const node = only(nodes);
  const client = clientOf(nodes, { timeoutMs: 1000 });
  node.onBatch = () => ({ failure: { code: 'NO_LEADER', message: 'no majority' } });
  await assert.rejects(client.produce({ namespace: '/a' }), code('NO_LEADER'));
  node.onBatch = () => 'ignore';
  await assert.rejects(client.produce({ namespace: '/a' }), code('OUTCOME_UNKNOWN'));
  await node.kill();
  await assert.rejects(
    client.produce({ namespace: '/a' }),
    (error) => code('UNREACHABLE')(error) || code('OUTCOME_UNKNOWN')(error),
  );
  await assert.rejects(client.produce({ namespace: '/a' }), code('UNREACHABLE'));
});

test('fails with UNREACHABLE after the connect timeout if no node is listening', { timeout: 60_000 }, async () => {
  const { nodes } = await cluster(1);
  await only(nodes).kill();
  // The test would time out long before the call's deadline.
  const client = clientOf(nodes, { connectTimeoutMs: 200, timeoutMs: 600_000 });
  await assert.rejects(client.produce({ namespace: '/a' }), code('UNREACHABLE'));
});

test('switches to the leader after in-flight batches complete, unless the leader is unreachable', async () => {
  const { nodes, log } = await cluster(2);
  const [first, second] = nodes;
  assert.ok(first !== undefined && second !== undefined);
  first.leader = { actorId: 2, address: second.address, members: [] };
  const client = clientOf([first]);
  await client.produce({ namespace: '/a', data: '0' });
  for (let call = 1; second.received.length === 0; call++)
    await client.produce({ namespace: '/a', data: String(call) });
  assert.equal(new Set(log.texts()).size, log.texts().length);

  first.leader = { actorId: 9, address: '127.0.0.1:1', members: [] };
  const received = first.received.length;
  const other = clientOf([first]);
  for (let call = 0; call < 20; call++) await other.produce({ namespace: '/b' });
  assert.equal(first.received.length, received + 20);
});

test('waits for a leader announcement after NO_LEADER, then connects to that leader', async () => {
  const { nodes } = await cluster(2);
  const [first, second] = nodes;
  assert.ok(first !== undefined && second !== undefined);
  first.onBatch = () => ({ failure: { code: 'NO_LEADER' } });
  const call = clientOf([first]).produce({ namespace: '/a' });
  await until('the client has connected to the announced leader', () => {
    first.announce({ actorId: 2, address: second.address, members: [] });
    return second.received.length > 0;
  });
  assert.equal((await call).eventId.actor, 2);
});

test('retries a leader that is transferring leadership if it announces no successor', async () => {
  const { nodes } = await cluster(1);
  const node = only(nodes);
  node.onBatch = (_packed, position) =>
    position < 2 ? { failure: { code: 'NOT_LEADER', leader: node.address } } : 'append';
  assert.equal((await clientOf(nodes).produce({ namespace: '/a' })).eventId.actor, 1);
  assert.equal(node.received.length, 3);
});

test('with followLeader false, stays on its node as long as the node responds', async () => {
  const { nodes } = await cluster(2);
  const [first, second] = nodes;
  assert.ok(first !== undefined && second !== undefined);
  first.leader = { actorId: 2, address: second.address, members: [] };
  let refusals = 0;
  first.onBatch = () => (refusals++ < 5 ? { failure: { code: 'NO_LEADER', leader: second.address } } : 'append');
  const client = clientOf(nodes, { followLeader: false });
  for (let call = 0; call < 10; call++) assert.equal((await client.produce({ namespace: '/a' })).eventId.actor, 1);
  assert.equal(second.received.length, 0);
});

test('discovers members from the current node and fails over to them when it dies', async () => {
  const { nodes } = await cluster(2);
  const [first, second] = nodes;
  assert.ok(first !== undefined && second !== undefined);
  first.nodes = [{ address: first.address }, { address: second.address }];
  const client = clientOf([first]);
  await client.produce({ namespace: '/a' });
  assert.equal((await client.status()).length, 2);
  await first.kill();
  assert.equal((await client.produce({ namespace: '/a' })).eventId.actor, 2);
});

test('discovers members from a node that rejects every batch', async () => {
  const { nodes } = await cluster(2);
  const [first, second] = nodes;
  assert.ok(first !== undefined && second !== undefined);
  first.nodes = [{ address: first.address }, { address: second.address }];
  first.onBatch = () => ({ failure: { code: 'NO_LEADER' } });
  assert.equal((await clientOf([first]).produce({ namespace: '/a' })).eventId.actor, 2);
});

test('signals backpressure through writable and drained() when the buffer is full', async () => {
  const { nodes } = await cluster(1);
  const hold = Promise.withResolvers<Verdict>();
  only(nodes).onBatch = () => hold.promise;
  const client = clientOf(nodes);
  assert.equal(client.drained(), undefined);
  const calls: Promise<unknown>[] = [];
  while (client.writable) calls.push(client.produce({ namespace: '/a', data: new Uint8Array(1024 * 1024) }));
  assert.equal(calls.length, LIMITS.clientBufferBytes / (1024 * 1024));
  const drained = client.drained();
  assert.ok(drained !== undefined);
  const stop = new AbortController();
  const stopped = assert.rejects(Promise.resolve(client.drained({ signal: stop.signal })), code('CANCELLED'));
  stop.abort();
  await stopped;
  hold.resolve('append');
  await drained;
  assert.equal(client.writable, true);
  await Promise.all(calls);
});

test('rejects invalid events before sending them, and names the field', async () => {
  const { nodes } = await cluster(1);
  const client = clientOf(nodes);
  const refused = (message: RegExp) => (error: unknown) =>
    code('INVALID_ARGUMENT')(error) && error instanceof Error && message.test(error.message);
  await assert.rejects(client.produce({ namespace: ' ' }), refused(/event\.namespace/));
  await assert.rejects(client.produce({ namespace: '/$parked/x' }), refused(/event\.namespace/));
  await assert.rejects(
    client.append([{ namespace: '/a' }, { namespace: '/a', parentId: '4.' }]),
    refused(/events\[1\]\.parentId/),
  );
  await assert.rejects(client.produce({ namespace: '/a', data: '\ud800' }), refused(/lone surrogate/));
  await assert.rejects(client.append([]), refused(/at least one/));
  const untyped = client as unknown as {
    produce(event: unknown): Promise<unknown>;
    append(events: unknown): Promise<unknown>;
  };
  for (const input of [undefined, null, 'text'])
    await assert.rejects(untyped.produce(input), refused(/^event: must be an object/));
  await assert.rejects(
    untyped.produce({ namespace: '/a', metadata: null }),
    refused(/^event\.metadata: must be an object/),
  );
  await assert.rejects(
    untyped.produce({ namespace: '/a', parentId: 4 }),
    refused(/^event\.parentId: must be a string/),
  );
  await assert.rejects(untyped.append(undefined), refused(/^events: must be an array/));
  await assert.rejects(untyped.append([{ namespace: '/a' }, undefined]), refused(/^events\[1\]: must be an object/));
  await assert.rejects(
    client.produce({ namespace: '/a', data: new Uint8Array(LIMITS.eventDataBytesMax + 1) }),
    code('MESSAGE_TOO_LARGE'),
  );
  assert.throws(() => new FlotillaClient({ hosts: 'localhost:70000' }), refused(/port/));
  assert.throws(() => new FlotillaClient({ stream: 'no such/name' }), refused(/stream/));
  assert.equal(only(nodes).received.length, 0);
  // Below the absolute maximum, the node enforces the event size limit.
  await client.produce({ namespace: '/a', data: new Uint8Array(LIMITS.eventDataBytes + 1) });
});

test('close waits for pending events and rejects later calls', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  const calls = [client.produce({ namespace: '/a', data: '1' }), client.produce({ namespace: '/a', data: '2' })];
  await client.close();
  await Promise.all(calls);
  assert.deepEqual(log.texts(), ['1', '2']);
  await assert.rejects(client.produce({ namespace: '/a' }), code('CANCELLED'));
});

test('fails over to members announced on the produce stream if its node dies immediately', async () => {
  const { nodes } = await cluster(2);
  const [first, second] = nodes;
  assert.ok(first !== undefined && second !== undefined);
  // The node's member list is empty, so only the produce stream announces the members.
  first.leader = { actorId: 1, address: first.address, members: [first.address, second.address] };
  const client = clientOf([first]);
  await client.produce({ namespace: '/a' });
  await first.kill();
  assert.equal((await client.produce({ namespace: '/a' })).eventId.actor, 2);
});
