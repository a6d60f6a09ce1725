import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withReadyCluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';

/** Repeats the request while the cluster is electing a leader. Sends a POST if there is a body. */
async function request(node: ClusterNode, path: string, body?: unknown, headers: Record<string, string> = {}) {
  const url = `http://127.0.0.1:${node.port + 1000}/v1/streams/default/${path}`;
  const post = {
    method: 'POST',
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json', ...headers },
  };
  const text = await until(`node ${node.actor} serves ${path}`, async () => {
    const response = await fetch(url, body === undefined ? {} : post);
    const received = await response.text();
    assert.ok(response.ok || response.status > 500, `${response.status} ${received}`);
    return response.ok && received;
  });
  return JSON.parse(text);
}

test(
  'every node accepts HTTP appends, deduplicates them, and serves reads and consumer groups',
  withReadyCluster({}, async (cluster) => {
    const group = cluster.client().group('jobs', { ackTimeoutMs: 600_000 });
    await group.create();
    const jobs = ['a', 'b', 'c'];
    for (const [at, data] of jobs.entries()) {
      for (const node of [cluster.node(at + 1), cluster.node(1)])
        await request(node, 'events', { namespace: '/jobs', data }, { 'idempotency-key': data });
    }
    for (const node of cluster.nodes) {
      const { events } = await request(node, 'events');
      assert.deepEqual(
        events.map(({ data }: { data: string }) => data),
        jobs,
      );
    }
    const pulled = new Set<string>();
    let turn = 0;
    await until('all jobs are acknowledged', async () => {
      const node = cluster.node((turn++ % 3) + 1);
      const { deliveries } = await request(node, 'groups/jobs/pull', { limit: 1, waitMs: 100 });
      for (const { deliveryId, event } of deliveries) {
        pulled.add(event.data);
        await request(node, 'groups/jobs/ack', { acknowledge: [deliveryId] });
      }
      return (await group.info()).lag === 0;
    });
    assert.deepEqual([...pulled], jobs);
  }),
);
