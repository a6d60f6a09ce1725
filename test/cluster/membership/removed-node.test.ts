import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const REMOVED = /this node was removed from the cluster/;

test(
  'a removed node keeps running while producers, tails and consumers are connected to it',
  withReadyCluster({}, async (cluster) => {
    const leader = await cluster.leader();
    const [node = assert.fail()] = await cluster.followers();
    const client = cluster.client({ hosts: node.address, followLeader: false });
    const ending = new AbortController();
    const { signal } = ending;
    const group = client.group('work');
    await group.create();
    let handled = 0;
    const consumer = group.run(async () => void handled++, { signal, onFailure: () => undefined });
    const tail = client.tail({ signal });
    const events = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/default/events`, {
      headers: { accept: 'text/event-stream' },
      signal,
    });
    assert.equal(events.status, 200);
    await client.produce({ namespace: '/a' });
    await tail.next();
    const sessions = Promise.allSettled([consumer, tail.next(), events.text()]);
    await until('the consumer has received the event', () => handled > 0);

    await cluster.client({ hosts: leader.address }).removeMember(node.actor);
    // The node reports its removal first, and stops serving once its peers reject it.
    const refusal = await until('the node rejects reads', async () => {
      assert.ok(node.running, node.lastLogLines());
      const response = await node.http('/v1/streams/default/events');
      return response !== undefined && REMOVED.test(response.text) && response;
    });
    assert.deepEqual([refusal.status, JSON.parse(refusal.text).code], [503, 'NOT_READY']);
    assert.match((await node.readiness())?.reasons.join() ?? '', REMOVED);
    ending.abort();
    await sessions;
    assert.deepEqual(await node.kill('SIGTERM'), { code: 0, signal: null });
  }),
);
