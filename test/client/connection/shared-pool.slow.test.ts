import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { LIMITS, present, VERSION_10 } from '../../../src/base/index.ts';
import { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { sessionHandlers } from '../../../src/grpc/session/server-session.ts';
import { startFixture } from '../../grpc-transport/rpc-fixture.ts';
import { clientOf, cluster, code, only } from '../../support/fakes/fake-cluster.ts';
import { openResources, untilReleased } from '../../support/open-resources.ts';
import { until } from '../../support/until.ts';

const EVENT = { namespace: '/a' };
const ID = '0000000000000000000100001';

function clientsOf(context: TestContext, root: FlotillaClient, count: number): FlotillaClient[] {
  const clients = Array.from({ length: count }, (_, n) => root.forStream(`s${n}`));
  context.after(() => Promise.all(clients.map((client) => client.close())));
  return clients;
}

test('clients of 20 streams share one connection', async (context) => {
  const node = only((await cluster(1)).nodes);
  const clients = clientsOf(context, clientOf([node]), 20);
  await Promise.all(
    clients.map(async (client, n) => {
      const { id } = await client.produce({ namespace: `/${n}` });
      assert.equal((await client.get(id)).namespace, `/${n}`);
    }),
  );
  assert.equal(node.connections, 1);
});

test('batches that lose their shared connection are appended once', async (context) => {
  const { log, nodes } = await cluster(2);
  only(nodes).onBatch = (_, position) => (position < 4 ? 'append-silently' : 'kill');
  const receipts = await Promise.all(clientsOf(context, clientOf(nodes), 5).map((client) => client.produce(EVENT)));
  assert.equal(new Set(receipts.map(({ id }) => id)).size, 5);
  assert.equal(log.batches.length, 5);
});

test('closing a client cancels only its own calls, and closing the last one releases the connections', async () => {
  const { nodes } = await cluster(1);
  const before = openResources();
  const root = clientOf(nodes);
  const other = root.forStream('other');
  const [rootTail, otherTail] = [root.tail(), other.tail()];
  await Promise.all([root.produce(EVENT), rootTail.next(), otherTail.next()]);
  await Promise.all([assert.rejects(rootTail.next(), code('CANCELLED')), root.close(), root.close()]);
  await assert.rejects(root.get(ID), code('CANCELLED'));
  await assert.rejects(root.status(), code('CANCELLED'));
  assert.throws(() => root.forStream('late'), code('CANCELLED'));
  const last = other.forStream('last');
  const { id } = await other.produce(EVENT);
  assert.equal((await otherTail.next()).value?.id, id);
  await Promise.all([last.produce(EVENT), last.close(), other.close()]);
  await untilReleased(before);
});

test('forStream rejects an invalid name', async () => {
  await using client = new FlotillaClient({ hosts: '127.0.0.1:1' });
  for (const name of ['a b', undefined, 7, { stream: 'a' }])
    assert.throws(() => client.forStream(name as string), { code: 'INVALID_ARGUMENT', message: /^stream: / });
});

/** Starts a node that does not respond for the stream `slow` until `resume` is called. */
async function startWithSlowStream(context: TestContext) {
  const { server, address } = await startFixture(context, {}, { clusterId: () => 'c'.repeat(32) });
  let resume = (): void => undefined;
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  const seen = { slowGets: 0, slowSequences: [] as number[], requestsPerMessage: [] as number[] };
  const get = async ({ stream }: proto.GetRequest): Promise<proto.GetResponse> => {
    if (stream === 'slow' && ++seen.slowGets > 0) await resumed;
    return { event: { ...proto.Event.decode(new Uint8Array(0)), id: ID, namespace: `/${stream}` } };
  };
  const receipt = {
    firstId: ID,
    lastId: ID,
    count: 1,
    term: 1,
    logIndex: 1,
    incarnation: '',
    deadLetters: [],
    replicas: 1,
    isDuplicate: false,
    timestampMs: 0,
  };
  const handlers = sessionHandlers({
    get,
    listMembers: async () => ({ members: [], highestVersion: VERSION_10, activeVersion: VERSION_10 }),
    produce: (call) =>
      call.receive(async ({ stream, requestId, producer }) => {
        if (stream === 'slow' && seen.slowSequences.push(producer?.sequence ?? 0) > 0) await resumed;
        await call.send({ requestId, outcome: { $case: 'receipt', value: receipt } });
      }),
  });
  server.add(proto.SessionServiceDefinition, {
    session: (stream, ...rest) => {
      const receive: typeof stream.receive = (onMessage) =>
        stream.receive((message) => {
          seen.requestsPerMessage.push(message.frames.filter(({ kind }) => kind === proto.FrameKind.MESSAGE).length);
          return onMessage(message);
        });
      return handlers.session({ ...stream, receive }, ...rest);
    },
  });
  const root = new FlotillaClient({ hosts: address, stream: 'slow' });
  context.after(() => root.close());
  return { root, resume, seen };
}

test('appends from one event loop iteration share a message', async (context) => {
  const { root, seen } = await startWithSlowStream(context);
  const clients = clientsOf(context, root, 30);
  for (let round = 0; round < 2; round++) await Promise.all(clients.map((client) => client.produce(EVENT)));
  assert.equal(seen.requestsPerMessage.at(-1), 30);
});

test('a blocked stream does not delay other streams, and keeps its batches in order', async (context) => {
  const { root, resume, seen } = await startWithSlowStream(context);
  await using fast = root.forStream('fast');
  const large = { namespace: '/a', data: randomBytes(400 * 1024) };
  const slow = Promise.all(Array.from({ length: 30 }, () => root.produce(large)));
  for (let round = 0; round < 30; round++) await fast.produce(large);
  assert.deepEqual(seen.slowSequences, [1]);
  resume();
  await slow;
  assert.deepEqual(
    seen.slowSequences,
    Array.from({ length: 30 }, (_, n) => n + 1),
  );
});

test('pending gets on one stream do not block gets on another', async (context) => {
  const { root, resume, seen } = await startWithSlowStream(context);
  await using fast = root.forStream('fast');
  await fast.get(ID);
  // With timeouts disabled, only the reserved capacity lets the other stream's gets through.
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const slow = Promise.all(Array.from({ length: 600 }, () => root.get(ID)));
  const events = await Promise.all(Array.from({ length: 40 }, () => fast.get(ID)));
  assert.ok(events.every(({ namespace }) => namespace === '/fast'));
  while (seen.slowGets < LIMITS.sessionUnansweredCalls - 40) await fast.get(ID);
  resume();
  assert.ok((await slow).every(({ namespace }) => namespace === '/slow'));
  context.mock.timers.reset();
});

for (const [streams, counts] of [
  [2, [1, 1, 1, 1]],
  [LIMITS.sessionCrowdedCalls, [1, 3]],
] as const)
  test(`with ${streams} busy streams, four appends are sent in ${counts.length} batches`, async (context) => {
    const node = only((await cluster(1)).nodes);
    const hold = Promise.withResolvers<'append'>();
    node.onBatch = () => hold.promise;
    const clients = clientsOf(context, clientOf([node]), streams);
    const receipts = clients.map((client) => client.produce(EVENT));
    await until('all streams are busy', () => node.received.length === streams);
    for (let n = 0; n < 3; n++) {
      receipts.push(present(clients[0], 'a client').produce(EVENT));
      await nextTurn();
    }
    hold.resolve('append');
    await Promise.all(receipts);
    assert.deepEqual(
      node.received.slice(streams - 1).map(({ count }) => count),
      counts,
    );
  });
