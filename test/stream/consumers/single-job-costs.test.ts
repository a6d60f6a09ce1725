/** Counts the work of calls about single jobs, which must depend on neither the backlog nor the size of a batch. */
import assert from 'node:assert/strict';
import { type Mock, type MockTracker, test } from 'node:test';
import { actorId, counter, LIMITS } from '../../../src/base/index.ts';
import { BodyReader, packBody } from '../../../src/codecs/index.ts';
import { OpenEvent } from '../../../src/stream/consumers/base/open-event.ts';
import { Backoffs } from '../../../src/stream/consumers/reading/backoffs.ts';
import type { Delivery } from '../../../src/stream/index.ts';
import { jobs, TestGroup } from './test-group.ts';

const idOf = (at: number) => ({ counter: counter(at), actor: actorId(1) });

function claim(group: TestGroup, held: readonly Delivery[], credit = 0) {
  const claims = held.map((delivery) => delivery.claim ?? '');
  return group.join(credit, 'tracking', { id: 'w', claims, authorize: () => undefined });
}

function countReads(mock: MockTracker, group: TestGroup): Mock<typeof group.stream.group.read>['mock'] {
  return mock.method(group.stream.group, 'read').mock;
}

for (const bytes of [0, 600])
  test(`claims and lookups decode only their own events of a large batch, of ${bytes} bytes each`, async ({ mock }) => {
    const group = await TestGroup.create({ ackTimeoutMs: 60_000 });
    await group.append(jobs(4000), bytes);
    const { inbox } = await claim(group, [], 100);
    await group.failOver();
    await group.finish(group.job(1));
    const [decoded, reads] = [mock.method(BodyReader.prototype, 'eventAt').mock, countReads(mock, group)];
    const { handle } = await claim(group, inbox);
    assert.equal(handle.worker?.deliveryIds.filter((id) => id > 0).length, 100);
    for (let at = 3000; at < 3100; at++) assert.equal((await group.finish(group.job(at)))?.state, 'waiting');
    assert.ok(decoded.callCount() <= 200, `${decoded.callCount()} events were decoded`);
    assert.ok(reads.callCount() <= 10, `the log was read ${reads.callCount()} times`);
  });

test('lookups of due jobs share the work of opening their release', async ({ mock }) => {
  const group = await TestGroup.create();
  const job = { namespace: '/jobs', data: new Uint8Array(100), delayMs: 1000 };
  await group.run(group.stream.submit(packBody(new Array(4000).fill(job))));
  await group.cluster.advance(5000);
  await group.finish(group.job(1));
  const parents = mock.method(BodyReader.prototype, 'parentOf').mock;
  for (let at = 1; at <= 20; at++) assert.equal((await group.finish(group.job(at)))?.state, 'waiting');
  assert.ok(parents.callCount() <= 100, `${parents.callCount()} events were looked at`);
});

test('a job that is claimed many times is read once, and granted once', async ({ mock }) => {
  const group = await TestGroup.create();
  await group.append(jobs(1), 100_000);
  const { inbox } = await claim(group, [], 1);
  await group.failOver();
  const read = mock.method(group.stream.events, 'asAppended').mock;
  const { handle } = await claim(group, new Array(1000).fill(inbox[0]));
  assert.deepEqual([read.callCount(), handle.worker?.deliveryIds.filter((id) => id > 0).length], [1, 1]);
});

test('calls about one job do not look at the other postponed jobs', async ({ mock }) => {
  const group = await TestGroup.create();
  await group.append(jobs(1000));
  const consumer = await group.join();
  await group.work(consumer, () => true);
  const { consumers } = group.stream;
  await group.finish(group.job(1));
  const looks = mock.getter(OpenEvent.prototype, 'jobCounter').mock;
  const lists = mock.method(Backoffs.prototype, 'all').mock;
  assert.equal((await group.finish(group.job(900)))?.state, 'retrying');
  assert.equal(await group.finish(group.cancel(901)), 'cancelled');
  assert.equal(await group.finish(consumers.parkNow('a', [idOf(902)], () => true)), 1);
  assert.equal(await group.finish(consumers.retryNow('a', [idOf(903)], () => true)), 1);
  assert.deepEqual(await group.work(consumer), [903]);
  assert.ok(looks.callCount() < 50, `${looks.callCount()} jobs were looked at`);
  assert.ok(lists.calls.every(({ result = [] }) => result.length <= 1));
  await group.append(['/late']);
  assert.equal((await group.finish(group.job(group.stream.state.lastCounter)))?.state, 'running');
});

test('calls beyond the limit are refused without an effect, and the others end', async (context) => {
  const { singleJobCalls } = LIMITS;
  context.after(() => Object.assign(LIMITS, { singleJobCalls }));
  Object.assign(LIMITS, { singleJobCalls: 8 });
  const group = await TestGroup.create();
  await group.append(jobs(10));
  const cancel = (at: number) =>
    group.stream.consumers.single.cancel('a', idOf(at), () => true).catch(({ code }) => code);
  const results = await group.finish(Promise.all(jobs(10).map((_, at) => cancel(at + 1))));
  assert.deepEqual(results, [...new Array(8).fill('cancelled'), 'TOO_MANY_REQUESTS', 'TOO_MANY_REQUESTS']);
  assert.deepEqual(await group.work(await group.join()).then((done) => done.filter((at) => at <= 10)), [9, 10]);
});
