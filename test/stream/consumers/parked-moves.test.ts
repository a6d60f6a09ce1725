import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.ts';
import { jobs, TestGroup } from './test-group.ts';

async function parkAll(group: TestGroup): Promise<void> {
  const member = await group.join();
  while (member.inbox.length > 0) {
    const refused = member.inbox.splice(0).map(({ id }) => ({ id, parkedFor: 'invalid' }));
    await group.finish(member.handle.settle({ acknowledged: [], extended: [], refused }));
  }
  await group.run(Promise.resolve(member.handle.leave(true)));
}

/** Parks four jobs, of which two fit in a batch, and starts a move whose commits fail from the given one on. */
async function interrupted(failing: number): Promise<TestGroup> {
  const group = await TestGroup.create({ order: 'all' });
  await group.run(group.stream.changeSettings({ maxEvents: 1000 }));
  for (const namespace of jobs(4)) await group.append([namespace], 400_000);
  await parkAll(group);
  const { consumers } = group.stream;
  const append = consumers['append'];
  let commits = 0;
  Reflect.set(consumers, 'append', (...entry: Parameters<typeof append>) =>
    ++commits < failing ? append(...entry) : Promise.reject(new FlotillaError('NOT_READY', 'the write failed')),
  );
  await assert.rejects(group.finish(consumers.moves.move('a')), { code: 'NOT_READY' });
  Reflect.set(consumers, 'append', append);
  assert.notEqual(group.state.movingThrough, undefined);
  return group;
}

async function replayed(group: TestGroup): Promise<number[]> {
  assert.equal(group.state.movingThrough, undefined);
  const counters = await group.finish(group.unpark(true));
  assert.equal(group.state.parked, 0);
  return counters;
}

for (const failing of [2, 3]) {
  test(`the next leader completes a move that ended at commit ${failing}`, async () => {
    const group = await interrupted(failing);
    await group.failOver();
    await group.cluster.advance(1500);
    assert.deepEqual(await replayed(group), [1, 2, 3, 4]);
    assert.deepEqual(await group.work(await group.join()), [1, 2, 3, 4]);
  });

  test(`a move that ended at commit ${failing} is completed after the limits are removed`, async () => {
    const group = await interrupted(failing);
    await group.run(group.stream.changeSettings({ maxEvents: -1, keepUnfinished: false }));
    await group.cluster.advance(1500);
    assert.deepEqual(await replayed(group), [1, 2, 3, 4]);
  });
}

test('a job that is parked during an interrupted move follows all moved ones', async () => {
  const group = await interrupted(2);
  await group.append(['/jobs/last']);
  const last = group.stream.state.lastCounter;
  await parkAll(group);
  await group.cluster.advance(1500);
  assert.deepEqual(await replayed(group), [1, 2, 3, 4, last]);
});
