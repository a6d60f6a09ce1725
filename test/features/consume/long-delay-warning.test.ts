import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { Cluster } from '../../support/processes/cluster.js';

const HOUR_MS = 3_600_000;

test('HTTP and WebSockets warn of a delay beyond max-age, on the leader and through a follower', async (context) => {
  const cluster = await Cluster.plan({ isEmbedded: true, nodes: 2 });
  context.after(() => cluster.close());
  await cluster.start();
  const client = cluster.client();
  await client.setStream({ maxAgeMs: 2 * HOUR_MS });
  await client.append([...'abc'].map((key) => ({ namespace: `/${key}` })));
  for (const { port } of cluster.nodes) {
    const [base, group] = [`127.0.0.1:${port + 1000}/v1/streams/default`, `g${port}`];
    await client.group(group).create();
    const post = (action: string, body: object): Promise<Response> =>
      fetch(`http://${base}/groups/${group}/${action}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(body),
      });
    for (const hours of [1, 3]) {
      const [{ deliveryId }] = (await (await post('pull', { limit: 1, waitMs: 20_000 })).json()).deliveries;
      const { status, headers } = await post('ack', { postpone: [{ deliveryId, afterMs: hours * HOUR_MS }] });
      assert.deepEqual([status, /max-age/.test(headers.get('warning') ?? '')], [200, hours === 3]);
    }
    const socket = new WebSocket(`ws://${base}/socket`);
    await once(socket, 'open');
    socket.send(JSON.stringify({ op: 'subscribe', id: 'a', group }));
    for await (const [text] of on(socket, 'message')) {
      const { op, deliveries, warning } = JSON.parse(String(text));
      if (op === 'deliveries') {
        const retry = [{ deliveryId: deliveries[0].deliveryId, afterMs: 3 * HOUR_MS }];
        socket.send(JSON.stringify({ op: 'ack', id: 'a', ref: '1', retry }));
      } else if (op !== 'subscribed') {
        socket.terminate();
        assert.match(warning, /max-age/);
        break;
      }
    }
  }
});
