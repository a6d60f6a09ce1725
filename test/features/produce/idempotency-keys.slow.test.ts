import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { ordinalOf } from '../../support/ids.ts';
import { textsOf, withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const order = (data: string) => [{ namespace: '/orders/1', data }];
const REUSED = { code: 'SEQUENCE_REUSED', reason: 'IDEMPOTENCY_KEY_REUSED' };

test(
  'of concurrent appends with one key through any node, one is stored and all get its receipt',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    // Node 1 becomes a follower, and forwards the appends of the clients that stay with it.
    await cluster.kill(1);
    await cluster.restart(1);
    const clients = [true, false, false].map((followLeader) => cluster.connect({ followLeader }));
    const options = { idempotencyKey: 'a', expectNone: '/orders/1' };
    assert.equal(await cluster.client.findReceipt('a'), undefined);
    const receipts = await Promise.all([...clients, ...clients].map((client) => client.append(order('one'), options)));
    assert.equal(receipts.filter(({ isDuplicate }) => !isDuplicate).length, 1);
    for (const receipt of receipts) assert.deepEqual(receipt, receipts[0]);
    const first = receipts.find(({ isDuplicate }) => !isDuplicate);
    assert.equal(first?.timestampMs, (await cluster.client.get(first?.id ?? '')).timestampMs);
    for (const client of clients) {
      assert.deepEqual(await client.findReceipt('a'), first);
      await assert.rejects(client.append(order('other'), options), REUSED);
    }
    await cluster.kill(cluster.leader() ?? 0);
    assert.equal((await cluster.connect().append(order('one'), options)).id, first?.id);
    assert.deepEqual(await textsOf(cluster.client.read()), ['one']);
  }),
);

test(
  'a rejected append leaves its key unused, and retries may differ in metadata order and trace context',
  withTestCluster({}, async ({ client }) => {
    await client.append(order('first'));
    const idempotencyKey = 'ä'.repeat(LIMITS.idempotencyKeyLength);
    await assert.rejects(client.append(order('x'), { idempotencyKey, expectNone: '/orders/1' }), {
      code: 'CONDITION_FAILED',
    });
    const append = (metadata: Record<string, string>) =>
      client.append([{ namespace: '/a', metadata }], { idempotencyKey });
    const { id } = await append({ a: '1', b: '2', traceparent: 'one' });
    assert.equal((await append({ traceparent: 'two', b: '2', a: '1' })).id, id);
    await assert.rejects(append({ a: '1', b: '3' }), REUSED);
    for (const invalid of ['', `${idempotencyKey}a`, '\ud800', 7 as never])
      await assert.rejects(client.append(order('x'), { idempotencyKey: invalid }), {
        code: 'INVALID_ARGUMENT',
        message: /idempotencyKey/,
      });
  }),
);

test(
  'a named producer keeps its order around deduplicated calls, which use no sequence number',
  withTestCluster({}, async (cluster) => {
    await cluster.client.append(order('0'), { idempotencyKey: 'a' });
    const producer = await cluster.connect().openProducer('importer');
    const results = await Promise.allSettled([
      producer.append(order('1'), { idempotencyKey: 'b' }),
      producer.append(order('0'), { idempotencyKey: 'a' }),
      producer.append(order('2')),
      producer.append(order('x'), { idempotencyKey: 'a' }),
      producer.append(order('3')),
    ]);
    const outcomes = results.map((result) =>
      result.status === 'fulfilled' ? ordinalOf(result.value) : result.reason.code,
    );
    assert.deepEqual(outcomes, [2, 1, 3, 'SEQUENCE_REUSED', 4]);
    assert.equal(producer.lastSequence, 3);
  }),
);

test(
  'unnamed producers keep separate sequence numbers',
  withTestCluster({}, async ({ client }) => {
    const producers = [await client.openProducer(), await client.openProducer()];
    await Promise.all([...producers, ...producers].map((producer) => producer.append(order('same'))));
    for (const { name, lastSequence } of producers) assert.deepEqual([name, lastSequence], ['', 2]);
    assert.equal((await client.stream()).events, 4);
  }),
);

test(
  'an idempotency key is remembered after its events are removed and after a restart',
  withTestCluster({}, async (cluster) => {
    await cluster.client.createStream('short', { maxEvents: 2 });
    const client = cluster.connect({ stream: 'short' });
    const { id } = await client.append(order('gone'), { idempotencyKey: 'a' });
    for (const data of ['1', '2', '3']) await client.append(order(data));
    await cluster.advanceTime(86_400_000);
    await until('retention removes the event', async () => !(await textsOf(client.read())).includes('gone'));
    await cluster.kill(1);
    await cluster.restart(1);
    assert.equal((await client.append(order('gone'), { idempotencyKey: 'a' })).id, id);
    assert.equal(await cluster.client.findReceipt('a'), undefined, 'each stream has separate keys');
  }),
);

test(
  'a response with a used key appends nothing, but acknowledges its delivery',
  withTestCluster({}, async ({ client }) => {
    const { id: parentId } = await client.append(order('job'));
    const response = [{ namespace: '/invoices/1', data: 'invoice', parentId }];
    const { id } = await client.append(response, { idempotencyKey: 'a' });
    const group = client.group('billing', { glob: '/orders/*' });
    for await (const delivery of group.deliveries()) {
      await assert.rejects(delivery.respond(order('other'), { idempotencyKey: 'a' }), REUSED);
      const receipt = await delivery.respond(response, { idempotencyKey: 'a' });
      assert.deepEqual([receipt.id, receipt.isDuplicate], [id, true]);
      break;
    }
    assert.equal((await group.info()).acknowledged, 1);
    assert.deepEqual(await textsOf(client.read()), ['job', 'invoice']);
  }),
);

test(
  'idempotency keys are shared between the HTTP API and the client',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const event = { namespace: '/orders/1', data: { total: 1 } };
    const { id } = await cluster.client().append([event], { idempotencyKey: 'a' });
    const post = (body: object) =>
      fetch(`http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/events`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'idempotency-key': 'a' },
        body: JSON.stringify(body),
      });
    const repeated = await post(event);
    assert.deepEqual([repeated.status, ((await repeated.json()) as { firstId: string }).firstId], [201, id]);
    assert.match(await (await post({ namespace: '/other' })).text(), /SEQUENCE_REUSED/);
  }),
);
