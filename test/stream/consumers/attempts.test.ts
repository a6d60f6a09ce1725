import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import type { Delivery } from '../../../src/stream/index.ts';
import { batch } from '../../support/fakes/test-cluster.ts';
import { jobs, TestGroup } from './test-group.ts';

const isPoison = ({ event }: Delivery): boolean => ['/jobs/3', '/jobs/4'].includes(event.namespace);
const idsOf = (deliveries: readonly Delivery[]): number[] => deliveries.map(({ id }) => id);

for (const kind of ['tracking', undefined] as const)
  test(`parks only the events that crash a ${kind ?? 'plain'} consumer, even if it restarts late`, async () => {
    const group = await TestGroup.create({ maxDeliveries: 1 });
    await group.append(jobs(50));
    for (let restarts = 0; restarts < 7; restarts++) {
      const member = await group.join(40, kind);
      while (member.inbox.length > 0 && !member.inbox.some(isPoison))
        await group.settle(member, { acknowledged: idsOf(member.inbox.splice(0)) });
      member.handle.leave();
      await group.cluster.advance(LIMITS.abandonedGroupMs + 100);
    }
    assert.deepEqual([group.state.acknowledged, group.state.parked], [48, 2]);
  });

test('parks only the events that crash an HTTP worker', async () => {
  const group = await TestGroup.create({ maxDeliveries: 1, ackTimeoutMs: 500 });
  await group.append(jobs(20));
  const { consumers } = group.stream;
  for (let pulls = 0; pulls < 60; pulls++) {
    const [pulled] = await Promise.all([consumers.pull('a', { limit: 100, waitMs: 50 }), group.cluster.advance(100)]);
    if (!pulled.some(isPoison))
      await group.run((await consumers.pulled('a')).settle({ acknowledged: idsOf(pulled), refused: [], extended: [] }));
  }
  assert.deepEqual([group.state.acknowledged, group.state.parked], [18, 2]);
});

test('only events whose handlers started use up an attempt, and a silent consumer gets no more events', async () => {
  const group = await TestGroup.create({ maxDeliveries: 1, ackTimeoutMs: 500 });
  await group.append(jobs(3));
  const member = await group.join(10, 'tracking');
  const ids = idsOf(member.inbox.splice(0));
  await group.settle(member, { extended: ids.slice(0, 2), held: ids.slice(1, 2) });
  await group.cluster.advance(3000);
  assert.equal(member.inbox.length, 0);
  await group.settle(member, {});
  assert.deepEqual(
    member.inbox.map(({ attempt }) => attempt),
    [2, 1, 1],
  );
});

test('an expired delivery does not fail the rest of a settlement, unless the settlement appends events', async () => {
  const group = await TestGroup.create();
  await group.append(jobs(2));
  const member = await group.join();
  const acknowledged = [7, ...idsOf(member.inbox)];
  await assert.rejects(group.settle(member, { acknowledged, batch: { body: batch() } }), { code: 'DELIVERY_EXPIRED' });
  await group.cluster.propagateCommit();
  assert.deepEqual([group.state.acknowledged, group.stream.state.nextCounter], [0, 3]);
  await assert.rejects(group.settle(member, { acknowledged }), { code: 'DELIVERY_EXPIRED', ids: [7] });
  assert.equal(group.state.acknowledged, 2);
});

test('a shorter timeout applies to new leases only', async () => {
  const group = await TestGroup.create();
  await group.append(['/old']);
  const { inbox } = await group.join(3);
  await group.set({ ackTimeoutMs: 500 });
  await group.append(['/new']);
  await group.cluster.advance(700);
  assert.deepEqual(
    inbox.map(({ event }) => event.namespace),
    ['/old', '/new', '/new'],
  );
});

test('a postponed job keeps its delay if a new leader runs a replay of its key first', async () => {
  const group = await TestGroup.create();
  await group.append(['/key', '/key']);
  const old = await group.join();
  await group.settle(old, { refused: [{ id: old.inbox[0].id, parkedFor: 'later' }] });
  await group.settle(old, { refused: [{ id: old.inbox[1].id, isPostponed: true, retryMs: 10_000 }] });
  await group.finish(group.unpark(true));
  await group.failOver();
  const member = await group.join();
  assert.deepEqual(await group.work(member), [1]);
  await group.cluster.advance(10_000);
  assert.deepEqual(await group.work(member), [2]);
});
