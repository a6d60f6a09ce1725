import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { seededRandom } from '../../../src/base/index.ts';
import { HistoryReader } from '../../../src/client/aggregates/history-reader.ts';
import { type Event, type FlotillaClient, FlotillaError } from '../../../src/client/index.ts';
import { RpcProduceLink } from '../../../src/client/produce/produce-link.ts';
import { EventRead } from '../../../src/client/read/event-read.ts';
import type { proto } from '../../../src/codecs/index.ts';
import type { TestCluster } from '../../../src/testing/index.ts';
import { ordinalOf } from '../../support/ids.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { scaled } from '../../support/scale.ts';

const EVENT = { namespace: '/a' };

async function start(context: TestContext, aggregateCacheBytes = 1 << 20) {
  const cluster = await startTestCluster();
  context.after(() => cluster.close());
  const client = cluster.connect({ aggregateCacheBytes });
  const spies = (['readAll', 'readNew'] as const).map((name) => context.mock.method(HistoryReader.prototype, name));
  const counter = (of = '/a', history: 'partial' | 'complete' = 'partial') =>
    client.aggregate(of, 0, (count) => count + 1, { history });
  return {
    cluster,
    client,
    other: cluster.client,
    counter,
    increment: async (of = '/a') => (await counter(of).change(() => [{ namespace: of }]))?.state,
    /** The numbers of full and incremental reads since the last call. */
    reads() {
      const counts = spies.map(({ mock }) => mock.callCount());
      for (const { mock } of spies) mock.resetCalls();
      return counts;
    },
  };
}

test('a command on a cached aggregate appends without a read, and a load reads only new events', async (context) => {
  const { counter, increment, reads } = await start(context);
  assert.deepEqual([await increment(), await increment(), await increment(), reads()], [1, 2, 3, [1, 0]]);
  assert.deepEqual([await counter().read(), reads()], [3, [0, 1]]);
});

test('concurrent commands of one client resolve their conflicts from the cache', async (context) => {
  const { increment, reads } = await start(context);
  await increment();
  reads();
  assert.deepEqual((await Promise.all([increment(), increment(), increment()])).sort(), [2, 3, 4]);
  assert.deepEqual(reads(), [0, 0]);
});

test('after a conflict, a command reads the aggregates that its own client has not changed', async (context) => {
  const { client, other, counter, increment } = await start(context);
  await Promise.all([increment('/a'), increment('/b')]);
  const seen: unknown[] = [];
  await client.change({ a: counter('/a'), b: counter('/b') }, async ({ a, b }) => {
    if (seen.push([a, b]) === 1) await Promise.all([increment('/a'), other.produce({ namespace: '/b' })]);
    return [EVENT];
  });
  assert.deepEqual(seen, [
    [1, 1],
    [2, 2],
  ]);
});

test('cached events equal the stored ones, whatever their data and attributes', async (context) => {
  const { client, other } = await start(context);
  const { id: parentId } = await other.produce({ namespace: '/parent' });
  const events = ['', 'ascii', '\uFEFFgrüß', 'x'.repeat(2000), Uint8Array.of(0xff, 0xe2, 0x82)].flatMap((data) => [
    { namespace: '/a/1', data },
    { namespace: '/a/2', data, parentId, type: 't', tags: ['b', 'a'], contentType: 'text/plain' },
    { namespace: '/a/3', data, metadata: { key: 'value' }, delayMs: 5000 },
  ]);
  const fieldsOf = (event: Event) => [
    event.toJSON(),
    event.text(),
    [...event.data],
    event.tags,
    event.parentId,
    event.type,
  ];
  const aggregate = client.aggregate('/a', [] as unknown[], (seen, event) => [...seen, fieldsOf(event)]);
  await other.append(events);
  const receipt = await aggregate.change(() => events);
  const stored: unknown[] = [];
  for await (const event of other.read({ startAfter: parentId })) stored.push(fieldsOf(event));
  assert.deepEqual(receipt?.state, stored);
  assert.deepEqual(
    await other.aggregate('/a', [] as unknown[], (seen, event) => [...seen, fieldsOf(event)]).read(),
    stored,
  );
});

test('a command that throws or returns no events on stale cached state is run again', async (context) => {
  const { other, counter, increment } = await start(context);
  for (const refuse of [() => [], () => assert.fail('refused')]) {
    const cached = await increment(`/a`);
    for (let load = 0; load < 3; load++) await counter().read();
    await other.produce(EVENT);
    assert.ok(await counter().change((count) => (count === cached ? refuse() : [EVENT])));
  }
});

test('commands read before deciding only while another client keeps changing the aggregate', async (context) => {
  const { other, counter, increment, reads } = await start(context);
  await increment();
  const decide = context.mock.fn(() => [EVENT]);
  for (let round = 0; round < 5; round++) {
    await other.produce(EVENT);
    await counter().change(decide);
  }
  assert.equal(decide.mock.callCount(), 6);
  reads();
  for (let round = 0; round < 10; round++) await increment();
  assert.deepEqual(reads(), [0, 3]);
});

test('the cache evicts the least recently used aggregate, and skips one that is too large', async (context) => {
  const { other, counter, increment, reads } = await start(context, 3000);
  for (const name of ['/a', '/b', '/a', '/c']) await increment(name);
  reads();
  assert.deepEqual([await counter('/a').read(), reads()], [2, [0, 1]]);
  assert.deepEqual([await counter('/b').read(), reads()], [1, [1, 0]]);
  await other.append(Array.from({ length: 50 }, () => ({ namespace: '/large' })));
  assert.deepEqual(
    [await counter('/large').read(), await increment('/large'), await increment('/large')],
    [50, 51, 52],
  );
  assert.deepEqual(reads(), [3, 0]);
});

test('cached events that retention has removed are not used', async (context) => {
  const { cluster, other, counter, increment } = await start(context);
  for (const name of ['/a', '/b', '/a', '/b', '/c']) await increment(name);
  await other.setStream({ maxEvents: 3 });
  await cluster.advanceTime(1000);
  assert.equal(await counter('/b').read(), 1);
  await assert.rejects(
    counter('/c', 'complete').change(() => [EVENT]),
    { code: 'POSITION_REMOVED' },
  );
  assert.equal(await increment(), 2);
});

test('a load that retention overtakes starts again, unless it needs the complete history', async (context) => {
  const { other, counter } = await start(context, 0);
  await other.append([EVENT, EVENT]);
  let failures = 0;
  const { take } = EventRead.prototype;
  context.mock.method(EventRead.prototype, 'take', function (this: EventRead, ...response: Parameters<typeof take>) {
    const events = take.apply(this, response);
    if (events === undefined && failures-- > 0) throw new FlotillaError('POSITION_REMOVED', 'overtaken');
    return events;
  });
  failures = 2;
  assert.equal(await counter().read(), 2);
  failures = 1;
  await assert.rejects(counter('/a', 'complete').read(), { code: 'POSITION_REMOVED' });
  failures = Number.POSITIVE_INFINITY;
  await assert.rejects(counter().read(), { code: 'POSITION_REMOVED' });
});

test('cached events of a deleted stream are not used', async (context) => {
  const { other, client } = await start(context);
  await other.createStream('s');
  await using cached = client.forStream('s');
  const counter = cached.aggregate('/a', 0, (count) => count + 1);
  await cached.aggregate('/b', 0, (count) => count + 1).change(() => [{ namespace: '/b' }]);
  await counter.change(() => [EVENT, EVENT]);
  await other.deleteStream('s');
  await other.createStream('s');
  await using writer = other.forStream('s');
  await writer.append([{ namespace: '/x' }, { namespace: '/x' }, { namespace: '/x' }, EVENT]);
  assert.deepEqual([await counter.read(), await cached.aggregate('/b', 0, (count) => count + 1).read()], [1, 0]);
});

/** An event's id, and the id of the aggregate's last event at the time that the command decided on it. */
interface Link {
  readonly id: string;
  readonly after: string;
}

const chainOf = (client: FlotillaClient, name: string) =>
  client.aggregate<Link>(
    name === 'tagged' ? { tags: [name] } : `/chains/${name}`,
    { id: '', after: '' },
    (_, event) => ({ id: event.id, after: event.text() }),
    { history: 'partial' },
  );

async function persist<Result>(call: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof FlotillaError && (error.retryable || error.uncertain))) throw error;
    }
  }
}

interface Connection {
  onResponse(response: proto.ProduceResponse): void;
  onEnd(failure: undefined): void;
  close(): void;
}

/** Breaks the connection instead of delivering some receipts, so the events are stored but the client does not know. */
function loseReceipts(context: TestContext, random: () => number): { count: number } {
  const prototype = RpcProduceLink.prototype as unknown as Connection;
  const { onResponse } = prototype;
  const lost = { count: 0 };
  context.mock.method(prototype, 'onResponse', function (this: Connection, response: proto.ProduceResponse) {
    if (response.outcome?.$case !== 'receipt' || random() >= 0.1) return onResponse.call(this, response);
    lost.count++;
    this.close();
    this.onEnd(undefined);
  });
  return lost;
}

async function injectFault(cluster: TestCluster, choice: number): Promise<void> {
  if (choice < 0.5) await cluster.restart(cluster.leader() ?? 1);
  else await cluster.advanceTime(1000);
}

for (let seed = 1; seed <= scaled(1, 30); seed++)
  test(`no update is lost or applied twice and no load is stale under faults (seed ${seed})`, async (context) => {
    const lost = loseReceipts(context, seededRandom(seed));
    await using cluster = await startTestCluster({ nodes: 3 });
    await cluster.client.setStream({ maxEvents: 40 });
    const chains = new Map(['a', 'b', 'c', 'tagged'].map((name) => [name, [] as Link[]]));
    const isRemoved = async (id: string) => id < ((await persist(() => cluster.client.stream())).firstId ?? '');
    const faults: Promise<void>[] = [];

    async function work(aggregateCacheBytes: number, worker: number): Promise<void> {
      const client = cluster.connect({ aggregateCacheBytes });
      const random = seededRandom(seed * 10 + worker);
      for (let step = 0; step < 60; step++) {
        // Each client has a favourite aggregate, so that its cache is sometimes current.
        const name = [...chains.keys()][random() < 0.7 ? worker : Math.floor(random() * chains.size)] ?? '';
        const [chain, links = []] = [chainOf(client, name), chains.get(name)];
        if (random() < 0.05) faults.push(injectFault(cluster, random()));
        if (random() < 0.3) {
          const newest =
            links
              .map(({ id }) => id)
              .sort()
              .at(-1) ?? '';
          const { id } = await persist(() => chain.read());
          assert.ok(id >= newest || (id === '' && (await isRemoved(newest))), `${name}: loaded ${id} after ${newest}`);
          continue;
        }
        // Half of the commands rely on the deduplication of resent appends instead of a key.
        const idempotencyKey = random() < 0.5 ? `${worker}/${step}` : undefined;
        let after = '';
        const change = () =>
          chain.change(
            ({ id }) => {
              after = id;
              return [{ namespace: `/chains/${name}`, tags: [name], data: id }];
            },
            { idempotencyKey },
          );
        const receipt = await (idempotencyKey === undefined ? change() : persist(change));
        assert.ok(receipt !== undefined);
        if (receipt.state.id !== '' && !receipt.isDuplicate) assert.deepEqual(receipt.state, { id: receipt.id, after });
        links.push({ id: receipt.id, after: receipt.state.id === '' ? after : receipt.state.after });
      }
    }

    // A failure must not close the cluster under the other workers, whose errors would hide it.
    const workers = [0, 1 << 20, 1 << 20, 8000].map(work);
    await Promise.allSettled(workers);
    await Promise.all([...workers, ...faults]);
    assert.ok(lost.count > 0 && faults.length > 0 && (await isRemoved(chains.get('a')?.[0]?.id ?? '9')));
    assert.equal(ordinalOf((await cluster.client.stream()).nextCounter) - 1, [...chains.values()].flat().length);
    for (const links of chains.values()) {
      links.sort((left, right) => left.id.localeCompare(right.id));
      for (const [at, { id, after }] of links.entries()) {
        const previous = links[at - 1]?.id ?? '';
        // The stream keeps at least 40 events, so only an older predecessor can have been removed.
        const mayBeRemoved = Number(id.slice(0, 20)) - Number(previous.slice(0, 20)) > 40;
        assert.ok(after === previous || (after === '' && mayBeRemoved), `${id} follows ${previous}, not ${after}`);
      }
    }
  });
