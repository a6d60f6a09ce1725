/**
 * Tests aborted produce calls: they report whether their events may have been appended, and do not block other calls.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { clientOf, cluster, code, only } from '../../support/fakes/fake-cluster.ts';
import type { Verdict } from '../../support/fakes/fake-node.ts';

test('aborting a sent call reports OUTCOME_UNKNOWN, and other calls still get their receipts', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  const verdict = Promise.withResolvers<Verdict>();
  only(nodes).onBatch = (_, position) => (position === 0 ? verdict.promise : 'append');
  const stop = new AbortController();
  const stopped = client.produce({ namespace: '/a', data: 'stopped' }, { signal: stop.signal });
  const beside = client.produce({ namespace: '/a', data: 'beside' });
  await once(only(nodes).arrivals, 'batch');
  stop.abort();
  await assert.rejects(stopped, code('OUTCOME_UNKNOWN'));
  const behind = client.produce({ namespace: '/a', data: 'behind' });
  verdict.resolve('append');
  await Promise.all([beside, behind]);
  assert.deepEqual(log.texts(), ['stopped', 'beside', 'behind']);
});

test('an aborted call is left out when its rejected batch is retried', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  const verdict = Promise.withResolvers<Verdict>();
  only(nodes).onBatch = (_, position) => (position === 0 ? verdict.promise : 'append');
  const stop = new AbortController();
  const stopped = client.produce({ namespace: '/a', data: 'stopped' }, { signal: stop.signal });
  const beside = client.produce({ namespace: '/a', data: 'beside' });
  await once(only(nodes).arrivals, 'batch');
  stop.abort();
  await assert.rejects(stopped, code('OUTCOME_UNKNOWN'));
  verdict.resolve({ failure: { code: 'NO_LEADER' } });
  await beside;
  assert.deepEqual(log.texts(), ['beside']);
});

test('a call that is aborted before it is sent is not appended', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  const verdict = Promise.withResolvers<Verdict>();
  only(nodes).onBatch = () => verdict.promise;
  const sent: Promise<unknown>[] = [];
  for (let batch = 0; batch < LIMITS.clientBatchesInFlight; batch++) {
    sent.push(client.produce({ namespace: '/a', data: 'sent' }));
    await once(only(nodes).arrivals, 'batch');
  }
  const stop = new AbortController();
  const calls = Array.from({ length: 2000 }, () =>
    client.produce({ namespace: '/a', data: 'stopped' }, { signal: stop.signal }),
  );

  stop.abort();
  for (const call of await Promise.allSettled(calls))
    assert.ok(call.status === 'rejected' && code('CANCELLED')(call.reason));
  verdict.resolve('append');
  await Promise.all(sent);
  await client.produce({ namespace: '/a', data: 'last' });
  assert.deepEqual(new Set(log.texts()), new Set(['sent', 'last']));
});

test('a call that follows an aborted one does not overtake earlier calls', async () => {
  const { nodes, log } = await cluster(1);
  const client = clientOf(nodes);
  const verdict = Promise.withResolvers<Verdict>();
  only(nodes).onBatch = (_, position) => [verdict.promise, 'ignore' as const][position] ?? 'append';
  const first = client.produce({ namespace: '/a', data: 'first' });
  await once(only(nodes).arrivals, 'batch');
  const stop = new AbortController();
  const stopped = client.produce({ namespace: '/a', data: 'stopped' }, { signal: stop.signal });
  await once(only(nodes).arrivals, 'batch');
  stop.abort();
  await assert.rejects(stopped, code('OUTCOME_UNKNOWN'));
  const last = client.produce({ namespace: '/a', data: 'last' });
  await new Promise(setImmediate);
  verdict.resolve({ failure: { code: 'PRODUCER_EXPIRED' } });
  await Promise.all([first, last]);
  assert.deepEqual(log.texts(), ['first', 'last']);
});
