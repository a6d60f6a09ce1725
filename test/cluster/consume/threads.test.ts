import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { FlotillaClient, ReadOptions } from '../../../src/client/index.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import { append, type ClusterNode, newEvent } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const SCANS = 'flotilla_thread_tasks_total{task="scan"}';
const BATCH = Array.from({ length: 1500 }, (_, at) =>
  newEvent({
    namespace: `/orders/${at % 5}`,
    type: 'Placed',
    metadata: new Map(at % 3 === 0 ? [['région', `${at}`]] : []),
    data: at % 100 === 7 ? Buffer.of(255) : Buffer.from(JSON.stringify({ n: at % 10, pad: 'é'.repeat(200) })),
  }),
);

test(
  'every API returns the same events with and without worker threads',
  withCluster({ nodes: 1 }, async (cluster) => {
    const node = await restart(cluster, 0);
    await appendLargeBatch(node);
    await appendLargeBatch(node);
    const expected = new Map<string, unknown>();
    for (const [name, read] of readsOf(node, cluster.client())) expected.set(name, await read());
    assert.deepEqual([await metric(node, SCANS), await metric(node, 'flotilla_threads')], [0, 0]);

    await restart(cluster, 2);
    for (const [name, read] of readsOf(node, cluster.client())) {
      const before = await metric(node, SCANS);
      await until(`a thread serves ${name}`, async () => {
        assert.ok(isDeepStrictEqual(await read(), expected.get(name)), `${name} differs`);
        return (await metric(node, SCANS)) > before;
      });
    }
    await appendLargeBatch(node);
    const data = (await node.dump()).map((event) => event.data);
    assert.deepEqual(data.slice(2 * BATCH.length), data.slice(0, BATCH.length));
    assert.equal(await metric(node, 'flotilla_thread_tasks_total{task="decode"}'), 1);
    assert.equal(await metric(node, 'flotilla_thread_failures_total'), 0);
    assert.equal((await node.kill('SIGTERM')).code, 0);
  }),
);

function readsOf(node: ClusterNode, client: FlotillaClient): [string, () => Promise<unknown>][] {
  const http = (query: string, accept: string) => async () => {
    const url = `http://127.0.0.1:${node.port + 1000}/v1/streams/default/events?limit=1000&${query}`;
    const text = await (await fetch(url, { headers: { accept } })).text();
    assert.equal(text.match(/"Placed"/g)?.length, 1000);
    return text;
  };
  const read = (options: ReadOptions) => async () => {
    const events: string[] = [];
    for await (const event of client.read({ where: ['data.n < 5'], ...options })) events.push(JSON.stringify(event));
    assert.equal(events.length, options.limit ?? 1500);
    return events;
  };
  return Object.entries({
    'plain gRPC': () => node.dump(),
    'the client': read({}),
    'the client, backwards': read({ backwards: true, limit: 900 }),
    'a JSON page': http('startAfter=1000.1', 'application/json'),
    'a JSON page, backwards': http('backwards=true&where=data.n<5', 'application/json'),
    'a JSON page with a total': http('total=true&where=data.n<5', 'application/json'),
    NDJSON: http('where=data.n>1', 'application/x-ndjson'),
    CloudEvents: http('type=Placed', 'application/cloudevents-batch+json'),
    SSE: http('onGap=continue', 'text/event-stream'),
  });
}

async function restart(cluster: Cluster, threads: number): Promise<ClusterNode> {
  const node = cluster.node(1);
  if (node.running) await node.kill('SIGTERM');
  node.environment = { FLOTILLA_SERVER_THREADS: String(threads) };
  node.start();
  await cluster.ready();
  return node;
}

async function appendLargeBatch(node: ClusterNode): Promise<void> {
  const connection = node.connect();
  await append(connection, BATCH).finally(() => connection.close());
}

async function metric(node: ClusterNode, name: string): Promise<number> {
  const lines = (await node.http('/metrics'))?.text.split('\n');
  return Number(lines?.find((line) => line.startsWith(`${name} `))?.slice(name.length));
}
