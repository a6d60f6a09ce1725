import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { SkipCount } from '../../../src/stream/consumers/backlog/skip-count.ts';
import { DeferredKeys } from '../../../src/stream/consumers/reading/deferred-keys.ts';
import type { Delivery } from '../../../src/stream/index.ts';
import { TestGroup } from './test-group.ts';

const isStuck = ({ event }: Delivery): boolean => event.namespace === '/stuck';

/** Returns a consumer group whose memory is too small for the first 40 of its 41 events, which have one key. */
async function crowded(): Promise<TestGroup> {
  const group = await TestGroup.create({ ackTimeoutMs: 600_000 });
  group.stream.consumers['options'].budget.groupMemory.changed(1.5 * LIMITS.groupsBytes);
  await group.append([...new Array(40).fill('/stuck'), '/other'], 20_000);
  return group;
}

/** Leaves the backlog in the log, and no runner. With `maxBytes`, skips are not committed at once. */
async function stuck(maxBytes?: number): Promise<TestGroup> {
  const group = await crowded();
  if (maxBytes !== undefined) await group.run(group.stream.changeSettings({ keepUnfinished: false, maxBytes }));
  await group.work(await group.join(), isStuck);
  assert.deepEqual(group.state.deferred, [['/stuck', 2]]);
  await group.failOver();
  return group;
}

async function assertSkipped(group: TestGroup, expected: number): Promise<void> {
  assert.equal((await group.stats()).skipped, expected);
  await group.failOver();
  assert.equal((await group.stats()).skipped, expected);
}

for (const maxBytes of [2 ** 30, undefined])
  test(`a new leader counts an expired backlog once if the count was ${maxBytes ? 'lost' : 'committed'}`, async () => {
    const group = await stuck(maxBytes);
    await group.retain(21);
    await assertSkipped(group, 20);
    await group.retain(11);
    await assertSkipped(group, 30);
    assert.equal((await group.work(await group.join())).length, 10);
    await assertSkipped(group, 30);
  });

test('a backlog counts if there was no time to read it before it expired', async (context) => {
  const group = await stuck();
  context.mock.method(SkipCount.prototype, 'prepare', async () => undefined);
  await group.retain(11);
  await assertSkipped(group, 30);
});

for (const isHandled of [true, false])
  test(`a reloaded job expires while it runs, and is ${isHandled ? 'handled' : 'lost with its leader'}`, async () => {
    const group = await stuck();
    await group.retain(40);
    const member = await group.join();
    await group.cluster.advance(500);
    await group.retain(39);
    if (isHandled) await group.settle(member, { acknowledged: [member.inbox[0].id] });
    await group.failOver();
    await assertSkipped(group, isHandled ? 1 : 2);
  });

test('a backlog counts if it expires while it is being loaded', async (context) => {
  const group = await stuck();
  await group.retain(40);
  const { reload } = DeferredKeys.prototype;
  const gate = new EventEmitter();
  const opened = once(gate, 'open');
  context.mock.method(DeferredKeys.prototype, 'reload', async function (this: DeferredKeys, ...args) {
    await opened;
    return await reload.apply(this, args);
  });
  const member = await group.join();
  await group.retain(11);
  gate.emit('open');
  assert.equal((await group.work(member)).length, 10);
  await assertSkipped(group, 30);
});

test('a backlog counts if it leaves memory just before it expires', async (context) => {
  const group = await crowded();
  const { prepare } = SkipCount.prototype;
  const gate = new EventEmitter();
  const opened = once(gate, 'open');
  context.mock.method(SkipCount.prototype, 'prepare', async function (this: SkipCount, ...args) {
    await prepare.apply(this, args);
    await opened;
  });
  await group.retain(11);
  await group.work(await group.join(), isStuck);
  gate.emit('open');
  await group.cluster.advance(500);
  await assertSkipped(group, 30);
});

for (const isReadAgain of [true, false])
  test(`an expired job that is carried counts once if it is ${isReadAgain ? '' : 'not '}read again`, async () => {
    const group = await TestGroup.create({ ackTimeoutMs: 600_000 });
    await group.append(['/a', '/b', '/c', '/d', '/e']);
    const member = await group.join(3);
    const [first = 0, second = 0, third = 0] = member.inbox.map(({ id }) => id);
    // Without memory, the new feed reads nothing.
    const { groupMemory } = group.stream.consumers['options'].budget;
    if (!isReadAgain) groupMemory.changed(3 * LIMITS.groupsBytes);
    await group.update({ order: 'none' });
    await group.run(member.handle.settle({ acknowledged: [first], refused: [], extended: [] }));
    await group.append(['/f']);
    await group.retain(1);
    if (!isReadAgain) groupMemory.changed(-3 * LIMITS.groupsBytes);
    await group.settle(member, { acknowledged: [second], refused: [{ id: third, retryMs: 0 }] });
    await group.cluster.advance(2000);
    assert.deepEqual([group.state.acknowledged, group.state.skipped], [2, 3]);
  });
