import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { logBeginCommand } from '../../../src/state-machines/stream/index.ts';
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

/** Leaves the backlog in the log, and no runner. */
async function stuck(): Promise<TestGroup> {
  const group = await crowded();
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

test('a new leader counts an expired backlog once', async () => {
  const group = await stuck();
  await group.retain(21);
  await assertSkipped(group, 20);
  await group.retain(11);
  await assertSkipped(group, 30);
  assert.equal((await group.work(await group.join())).length, 10);
  await assertSkipped(group, 30);
});

test('a backlog counts if it cannot be read before it expires', async (context) => {
  const group = await stuck();
  const { countingReads } = group.stream.consumers['options'].budget;
  const run = context.mock.method(countingReads, 'run', () => Promise.reject(new FlotillaError('NOT_READY', 'no')));
  await group.retain(11);
  run.mock.restore();
  await assertSkipped(group, 30);
});

test('a removal of 0.8.0 that nobody has counted is counted once', async () => {
  const group = await stuck();
  await group.append(['/a', '/b', '/c']);
  const { stream } = group;
  await group.run(stream.group.execute(logBeginCommand(stream.group.self, { firstCounter: 43, index: 1 })));
  // The cursor does not reveal that event 41 has another key.
  await assertSkipped(group, 42);
  assert.deepEqual(await group.work(await group.join()), [43, 44]);
  await assertSkipped(group, 42);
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

test('a job that is counted as lost does not start before its removal', async (context) => {
  const group = await TestGroup.create({ ackTimeoutMs: 600_000 });
  await group.append(['/a', '/b', '/c', '/d']);
  const member = await group.join(1);
  const { countingReads } = group.stream.consumers['options'].budget;
  const gate = Promise.withResolvers<void>();
  const run = countingReads.run.bind(countingReads);
  context.mock.method(countingReads, 'run', (read) => gate.promise.then(() => run(read)));
  await group.retain(1);
  await group.settle(member, { acknowledged: [member.inbox.pop().id] });
  gate.resolve();
  assert.deepEqual(await group.work(member), [4]);
  await assertSkipped(group, 2);
});

test('counting losses at max-bytes removes no further events', async () => {
  const group = await TestGroup.create();
  for (let at = 0; at < 40; at++) await group.append(['/a']);
  await group.run(group.stream.changeSettings({ keepUnfinished: false, maxBytes: 2000 }));
  await group.cluster.advance(3000);
  const { firstCounter } = group.stream.first;
  await group.cluster.advance(30_000);
  assert.ok(firstCounter > 1 && firstCounter < 40);
  assert.deepEqual([group.stream.first.firstCounter, group.state.skipped], [firstCounter, firstCounter - 1]);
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
