import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Event } from '../../../src/client/index.ts';
import { packBody } from '../../../src/codecs/index.ts';
import { clientOf, cluster, code, only } from '../../support/fakes/fake-cluster.ts';

async function start({ events = 3, bytes = 1 } = {}) {
  const { log, nodes } = await cluster(1);
  const node = only(nodes);
  for (let n = 0; n < events; n++) log.append(packBody([{ namespace: `/a/${n}`, data: Buffer.alloc(bytes) }]), 1);
  return { node, client: clientOf(nodes) };
}

async function countersOf(events: AsyncIterable<Event>): Promise<number[]> {
  const counters: number[] = [];
  for await (const { counter } of events) counters.push(counter);
  return counters;
}

test('gets, reads and tails share connections', async () => {
  const { node, client } = await start();
  const round = async (n: number): Promise<void> => {
    assert.equal((await client.get(`${n + 1}.1`)).namespace, `/a/${n}`);
    await assert.rejects(client.get('9.1'), code('NOT_FOUND'));
    assert.deepEqual(await countersOf(client.read({ glob: `/a/${n}` })), [n + 1]);
    assert.deepEqual(await countersOf(client.tail({ limit: 2 })), [1, 2]);
  };
  await Promise.all(Array.from({ length: 12 }, (_, n) => round(n % 3)));
  await round(0);
  assert.equal(node.connections, 2);
});

test("every get returns its own result when concurrency exceeds the node's limit", async () => {
  const { client } = await start();
  const counters = Array.from({ length: 5000 }, (_, n) => (n % 3) + 1);
  const events = await Promise.all(counters.map((counter) => client.get(`${counter}.1`)));
  assert.deepEqual(
    events.map(({ counter }) => counter),
    counters,
  );
});

test('stalled readers pause at their flow control window, block no other call, and can resume', async () => {
  const events = 128;
  const { node, client } = await start({ events, bytes: 64 * 1024 });
  node.batchesPerMessage = 1;
  const stalled = [client.read({ glob: '/a/*' }), client.tail({ limit: events })];
  for (const reader of stalled) await reader.next();
  assert.equal((await countersOf(client.read({ glob: '/a/*' }))).length, events);
  assert.equal((await countersOf(client.read())).length, events);
  assert.ok(node.sentMessages - 2 * events <= 64, 'the two windows hold 4 MiB');
  assert.equal((await client.get((await client.produce({ namespace: '/b' })).id)).namespace, '/b');
  const rest = Array.from({ length: events - 1 }, (_, n) => n + 2);
  for (const reader of stalled) assert.deepEqual(await countersOf(reader), rest);
});

test('aborting one get does not affect the others', async () => {
  const { node, client } = await start();
  const stop = new AbortController();
  node.onGet = () => stop.abort();
  const other = client.get('1.1');
  await assert.rejects(client.get('2.1', { signal: stop.signal }), code('CANCELLED'));
  assert.equal((await other).counter, 1);
});
