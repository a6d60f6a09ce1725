import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

async function connect({ port }: { readonly port: number }): Promise<WebSocket> {
  const socket = new WebSocket(`ws://127.0.0.1:${port + 1000}/v1/streams/default/socket`);
  await once(socket, 'open');
  return socket;
}

test(
  'every node stores the events and responses that precede a close, and closes with 1001 when it stops',
  withEmbeddedCluster({}, async (cluster) => {
    const client = cluster.client();
    const countOf = async (glob: string): Promise<number> => (await Array.fromAsync(client.read({ glob }))).length;
    for (const node of cluster.nodes) {
      const [jobs, results] = [`/jobs/${node.actor}`, `/results/${node.actor}`];
      const publisher = await connect(node);
      for (let at = 0; at < 20; at++)
        publisher.send(
          JSON.stringify({ op: 'publish', events: [{ namespace: `${jobs}/${at}`, data: 'x'.repeat(10_000) }] }),
        );
      publisher.close(1000);
      await until('the events are stored', async () => (await countOf(`${jobs}/*`)) === 20);

      const group = `on-${node.actor}`;
      await client.group(group, { glob: `${jobs}/*` }).create();
      const worker = await connect(node);
      const held: { deliveryId: number }[] = [];
      worker.on('message', (text) => held.push(...(JSON.parse(String(text)).deliveries ?? [])));
      worker.send(JSON.stringify({ op: 'subscribe', id: 'g', group }));
      await until('the jobs are delivered', () => held.length === 20);
      for (const { deliveryId } of held)
        worker.send(
          JSON.stringify({ op: 'ack', id: 'g', acknowledge: [deliveryId], events: [{ namespace: results }] }),
        );
      worker.close(1000);
      await until('the responses are stored', async () => (await countOf(results)) === 20);
    }
    const closed = once(await connect(cluster.node(1)), 'close');
    await cluster.node(1).kill('SIGTERM');
    assert.equal((await closed)[0], 1001);
  }),
);
