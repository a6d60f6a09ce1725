import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';
import { jobs, TestGroup } from './test-group.ts';

const MAILS = { filter: { ...GROUP_SETTINGS.filter, globs: ['/mails/*'] } };

test('the backlog excludes settled events, and only unsettled removed events count as skipped', async () => {
  const group = await TestGroup.create();
  await group.append(jobs(1000));
  await group.work(await group.join(), ({ event }) => event.id.counter === 1);
  const before = await group.stats();
  assert.deepEqual([before.backlog, before.lag, before.backlogComplete], [1, 1000, true]);
  assert.ok(before.backlogAgeMs >= 500 && before.backlogAgeMs < 5000, `${before.backlogAgeMs} ms`);
  await group.retain(5);
  const { backlog, backlogAgeMs, lag, skipped } = await group.stats();
  assert.deepEqual([backlog, backlogAgeMs, lag, skipped, group.state.acknowledged], [0, 0, 0, 1, 999]);
});

test('a removed event that is in flight during an order change counts as skipped if its delivery fails', async () => {
  const group = await TestGroup.create();
  await group.append(jobs(4));
  const consumer = await group.join();
  const ids = consumer.inbox.map(({ id }) => id);
  await group.retain(1);
  await group.update({ order: 'none' });
  await group.settle(consumer, { acknowledged: ids.slice(0, 1) });
  assert.deepEqual([group.state.position, group.state.skipped], [3, 0]);
  await group.settle(consumer, { refused: ids.slice(1, 2).map((id) => ({ id })) });
  assert.equal(group.state.skipped, 1);
  await group.update({ order: 'all' });
  consumer.handle.leave();
  await group.failOver();
  assert.deepEqual(await group.work(await group.join()), [4]);
  assert.deepEqual([group.state.acknowledged, group.state.skipped], [2, 2]);
});

test('the backlog of a group without consumers counts only matching events, after retention and failover', async () => {
  const group = await TestGroup.create(MAILS);
  await group.append(jobs(1000));
  const before = await group.stats();
  assert.deepEqual([before.backlog, before.lag], [0, 1000]);
  await group.append(jobs(10, '/mails'));
  const known = group.stream.consumers.statsOf(group.state);
  assert.deepEqual([known.backlogComplete, known.backlogCountedThrough], [false, 1000]);
  await group.retain(7);
  await group.retain(4);
  await group.failOver();
  const { backlog, lag, skipped } = await group.stats();
  assert.deepEqual([backlog, lag, skipped], [4, 4, 6]);
});

test('an unfinished count includes the jobs in flight', async () => {
  const group = await TestGroup.create(MAILS);
  await group.append(jobs(10, '/mails'));
  await group.join();
  const { backlog, backlogComplete, inFlight } = group.stream.consumers.statsOf(group.state);
  assert.deepEqual([backlog, backlogComplete, inFlight], [10, false, 10]);
});

test('parked and replayed events are counted while their copies are retained', async () => {
  const group = await TestGroup.create({ maxDeliveries: 1 });
  await group.append(jobs(6));
  const member = await group.join();
  await group.work(member, () => true);
  member.handle.leave();
  await group.retain(4);
  assert.equal((await group.stats()).parked, 4);
  await group.run(
    group.stream.consumers.unpark('a', async () => ({ copies: [[9, 11]], count: 3, lost: 0, isReplay: true })),
  );
  await group.retain(3);
  const { parked, backlog } = await group.stats();
  assert.deepEqual([parked, backlog], [1, 2]);
});

test('recounting an unchanged backlog does not read the log', async (context) => {
  const group = await TestGroup.create();
  await group.append(jobs(100));
  await group.stats();
  const { mock } = context.mock.method(group.stream.group, 'read');
  assert.deepEqual([(await group.stats()).backlog, mock.callCount()], [100, 0]);
});
