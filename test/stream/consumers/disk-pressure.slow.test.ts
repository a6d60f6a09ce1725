import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterSet, FlotillaError, LIMITS, present } from '../../../src/base/index.ts';
import type { DiskPressure } from '../../../src/raft/index.ts';
import { batch } from '../../support/fakes/test-cluster.ts';
import { jobs, TestGroup } from './test-group.ts';

/** The followers change first, or the leader would hand over to one of them. */
async function fill({ cluster }: TestGroup, leader: DiskPressure, followers = leader): Promise<void> {
  if (leader === 'ok') cluster.stream(1).group.onDiskPressure(leader);
  for (const actor of [2, 3]) cluster.stream(actor).group.onDiskPressure(followers);
  await cluster.advance(500);
  cluster.stream(1).group.onDiskPressure(leader);
  await cluster.advance(500);
}

/** A consumer holds the first of three jobs, each of which has one attempt. */
async function started(leader: DiskPressure, followers = leader) {
  const group = await TestGroup.create({ maxDeliveries: 1, ackTimeoutMs: 3000, maxInFlight: 1 });
  await group.append(jobs(3));
  const member = await group.join();
  const { id } = present(member.inbox.shift(), 'a job was delivered');
  await fill(group, leader, followers);
  return { group, member, id };
}

test('a backlog drains while all disks are low', async () => {
  const { group, member, id } = await started('low');
  await group.settle(member, { acknowledged: [id] });
  assert.deepEqual(await group.work(member), [2, 3]);
  await assert.rejects(group.append(jobs(1)), { code: 'DISK_NEARLY_FULL' });
});

for (const [leader, followers] of [
  ['full', 'full'],
  ['full', 'low'],
  ['low', 'full'],
  ['ok', 'full'],
] as const)
  test(`an acknowledgement waits for space if the leader is ${leader} and the followers are ${followers}`, async () => {
    const { group, member, id } = await started(leader, followers);
    const { index } = group.stream.group.tail;
    await assert.rejects(group.settle(member, { acknowledged: [id] }), { code: 'OUTCOME_UNKNOWN' });
    await assert.rejects(group.update({ order: 'all' }), { code: 'DISK_NEARLY_FULL' });
    assert.equal(group.stream.group.tail.index, index);
    await group.set({ maxInFlight: 10 });
    await group.cluster.advance(7000);
    assert.deepEqual(member.inbox, []);
    assert.match((await group.stats()).blockedReason ?? '', /nearly full/);
    await fill(group, 'low');
    assert.deepEqual(await group.work(member), [2, 3]);
    assert.deepEqual([group.state.acknowledged, group.state.redelivered], [3, 0]);
  });

for (const ending of ['fails', 'times out', 'disconnects'])
  test(`a refused response pauses deliveries, and uses no attempt if its consumer ${ending}`, async () => {
    const { group, member, id } = await started('low');
    const response = { acknowledged: [id], batch: { body: batch(1) } };
    await assert.rejects(group.settle(member, response), { code: 'DISK_NEARLY_FULL' });
    if (ending === 'fails') await group.settle(member, { refused: [{ id }] });
    if (ending === 'times out') await group.cluster.advance(7000);
    member.handle.leave();
    await group.cluster.advance(LIMITS.abandonedGroupMs + 100);
    const next = await group.join();
    assert.equal(next.inbox.length, 0);
    await fill(group, 'ok');
    assert.deepEqual(
      next.inbox.map(({ attempt, event }) => [event.namespace, attempt]),
      [['/jobs/0', 1]],
    );
    await group.settle(next, { refused: next.inbox.splice(0) });
    assert.equal(group.state.parked, 1, 'a later failure counts');
  });

test('deliveries continue if the consumer acknowledges without its refused response', async () => {
  const { group, member, id } = await started('low');
  await assert.rejects(group.settle(member, { acknowledged: [id], batch: { body: batch(1) } }));
  await group.settle(member, { acknowledged: [id] });
  assert.deepEqual(await group.work(member), [2, 3]);
});

test('an acknowledgement outlasts an overloaded log', async ({ mock }) => {
  const { group, member, id } = await started('ok');
  const refuse = () => Promise.reject(new FlotillaError('TOO_MANY_REQUESTS', 'overloaded'));
  mock.method(group.stream.group, 'propose', refuse, { times: 2 });
  await Promise.all([group.settle(member, { acknowledged: [id] }), group.cluster.advance(500)]);
  assert.deepEqual(await group.work(member), [2, 3]);
});

for (const isErased of [false, true])
  test(`parking waits for space, and then stores ${isErased ? 'no copy of an erased job' : 'the copy'}`, async () => {
    const { group, member, id } = await started('low');
    await assert.rejects(group.settle(member, { refused: [{ id }] }), { code: 'OUTCOME_UNKNOWN' });
    await group.cluster.advance(7000);
    assert.deepEqual([member.inbox, group.state.position], [[], 0]);
    if (isErased) group.stream.consumers.erase(CounterSet.of([1]));
    await fill(group, 'ok');
    assert.deepEqual(await group.work(member), [2, 3]);
    assert.equal(group.state.parked, isErased ? 0 : 1);
  });

test('the refusal of a nearly full disk names the consumer group that holds retention', async () => {
  const group = await TestGroup.create();
  await group.run(group.stream.changeSettings({ maxEvents: 1 }));
  await group.append(jobs(3));
  await group.cluster.advance(1500);
  await fill(group, 'low');
  const message = /disk.*consumer group "a" keeps 3 events.*event \d+ is unsettled/;
  await assert.rejects(group.append(jobs(1)), { code: 'DISK_NEARLY_FULL', message });
});
