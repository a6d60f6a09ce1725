import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { appendJobs, parkedReasons, reaches } from './jobs.ts';

interface Message {
  readonly op?: string;
  readonly code?: string;
  readonly expired?: readonly number[];
  readonly deliveries?: readonly { readonly deliveryId: number }[];
}

/** Acknowledges, retries and releases one delivery each, and also acknowledges an expired one. */
function settlementsFor({ deliveries = [] }: Message): object {
  const [done, failed, released] = deliveries.map(({ deliveryId }) => deliveryId);
  return { acknowledge: [7, done], retry: [{ deliveryId: failed, error: 'declined' }], release: [released] };
}

test(
  'each settlement over HTTP and WebSockets has its own result, even through a follower',
  withEmbeddedCluster({}, async (cluster, context) => {
    const client = cluster.client();
    await appendJobs(client, 3);
    const groups = ['http', 'socket'].map((name) => client.group(name, { maxDeliveries: 1 }));
    for (const group of groups) await group.create();
    const [follower] = await cluster.followers();
    const base = `127.0.0.1:${(follower?.port ?? 0) + 1000}/v1/streams/default`;
    const post = async (path: string, body: object): Promise<Message> => {
      const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
      return (await (await fetch(`http://${base}/groups/http/${path}`, request)).json()) as Message;
    };
    const results = [await post('ack', settlementsFor(await post('pull', { waitMs: 10_000 })))];

    const socket = new WebSocket(`ws://${base}/socket`);
    context.after(() => socket.terminate());
    const messages: Message[] = [];
    const message = (kind: string): Promise<Message> => until(kind, () => messages.find(({ op }) => op === kind));
    await once(
      socket.on('message', (text) => messages.push(JSON.parse(String(text)))),
      'open',
    );
    socket.send(JSON.stringify({ op: 'subscribe', id: 's', group: 'socket' }));
    socket.send(JSON.stringify({ op: 'ack', id: 's', stop: true, ...settlementsFor(await message('deliveries')) }));
    results.push(await message('error'));

    for (const { code, expired } of results) assert.deepEqual([code, expired], ['DELIVERY_EXPIRED', [7]]);
    for (const group of groups) {
      await reaches(group, { acknowledged: 1, parked: 1, backlog: 1, inFlight: 0, redelivered: 0 });
      assert.match((await parkedReasons(group))['/jobs/1'] ?? '', /last error: declined$/);
    }
    const leader = await cluster.leader();
    const sample = 'flotilla_consumer_group_backlog_events{stream="default",group="http"} 1\n';
    await until('the backlog is exported', async () => (await leader.http('/metrics'))?.text.includes(sample));
    assert.match((await cluster.command(leader, ['group', 'show', 'http'])).stdout, /^backlog:? +1$/m);
  }),
);
