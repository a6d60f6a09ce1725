/** Tests the client's implicit, unnamed producer: its stamps and its handling of responses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clientOf, cluster, code, only } from '../../support/fakes/fake-cluster.ts';
import type { Verdict } from '../../support/fakes/fake-node.ts';

test('a producer registers with its first batch, and a retry includes the time since the first attempt', async () => {
  const { nodes } = await cluster(1);
  const node = only(nodes);
  node.onBatch = (_packed, position) => (position < 2 ? { failure: { code: 'OUTCOME_UNKNOWN' } } : 'append');
  const client = clientOf(nodes);
  await client.produce({ namespace: '/a' });
  await client.produce({ namespace: '/a' });
  const stamps = node.received.map(({ stamp }) => stamp);
  assert.equal(new Set(stamps.map(({ producerId }) => producerId)).size, 1);
  assert.deepEqual(
    stamps.map(({ epoch, sequence, firstSentMsAgo }) => [epoch, sequence, firstSentMsAgo > 0]),
    [
      [1, 1, false],
      [1, 1, true],
      [1, 1, true],
      [1, 2, false],
    ],
  );
  const other = clientOf(nodes);
  await other.produce({ namespace: '/a' });
  assert.notEqual(node.received.at(-1)?.stamp.producerId, stamps[0]?.producerId);
});

test('a batch that arrives out of sequence is retried after its predecessor', async () => {
  const { nodes, log } = await cluster(1);
  const node = only(nodes);
  const client = clientOf(nodes);
  // The first batch never reaches the leader. The node reports that only after the second has been rejected.
  const hold = Promise.withResolvers<Verdict>();
  node.onBatch = (_packed, position) => (position === 0 ? hold.promise : 'append');
  const first = client.produce({ namespace: '/a', data: '1' });
  while (node.received.length < 1) await new Promise((resolve) => setImmediate(resolve));
  const second = client.produce({ namespace: '/a', data: '2' });
  while (node.received.length < 2) await new Promise((resolve) => setImmediate(resolve));
  hold.resolve({ failure: { code: 'NOT_LEADER' } });
  await Promise.all([first, second]);
  assert.deepEqual(log.texts(), ['1', '2']);
});

test('an expired producer continues with a new id, and only in-doubt batches fail with OUTCOME_UNKNOWN', async () => {
  const { nodes, log } = await cluster(1);
  const node = only(nodes);
  const client = clientOf(nodes);
  await client.produce({ namespace: '/a', data: '1' });
  log.forget();
  await client.produce({ namespace: '/a', data: '2' });
  assert.deepEqual(log.texts(), ['1', '2']);
  node.onBatch = () => 'append-silently';
  const doubtful = client.produce({ namespace: '/a', data: '3' });
  while (node.received.length < 4) await new Promise((resolve) => setImmediate(resolve));
  log.forget();
  node.onBatch = () => 'append';
  const { port } = node;
  await node.kill();
  await node.start(port);
  await assert.rejects(doubtful, code('OUTCOME_UNKNOWN'));
  await client.produce({ namespace: '/a', data: '4' });
  assert.deepEqual(log.texts(), ['1', '2', '3', '4']);
});
