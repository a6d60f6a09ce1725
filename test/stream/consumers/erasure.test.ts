import assert from 'node:assert/strict';
import { test } from 'node:test';
import { consecutive, LIMITS, logIndex } from '../../../src/base/index.ts';
import { type LogRecord, sha256Hex } from '../../../src/codecs/index.ts';
import { StreamMachine } from '../../../src/state-machines/stream/index.ts';
import { EventSet } from '../../../src/stream/consumers/base/tally.ts';
import type { Delivery } from '../../../src/stream/index.ts';
import { TestGroup } from './test-group.ts';

const isStuck = ({ event }: Delivery): boolean => event.namespace.startsWith('/stuck');

async function purgedLog({ stream }: TestGroup): Promise<LogRecord[]> {
  const records: LogRecord[] = [];
  const { appliedIndex } = stream.state;
  while (records.length < appliedIndex)
    records.push(...(await stream.group.read(logIndex(records.length + 1), appliedIndex, LIMITS.readChunkBytes)));
  return records;
}

test("an erasure removes a deferred namespace's cursor, and the other cursors survive a failover", async () => {
  const group = await TestGroup.create();
  group.stream.consumers['options'].budget.groupMemory.changed(LIMITS.groupsBytes);
  for (const namespace of ['/stuck/ann', '/stuck/bob']) await group.append(new Array(150).fill(namespace), 8000);
  await group.append(['/job']);
  assert.deepEqual(await group.work(await group.join(), isStuck, 5000), [301]);
  assert.deepEqual(group.state.deferred?.map(([name]) => name).sort(), ['/stuck/ann', '/stuck/bob']);

  await group.erase('/stuck/ann');
  await group.failOver();
  assert.equal((await group.stats()).backlog, 150);
  const member = await group.join();
  await group.cluster.advance(5000);
  assert.deepEqual(await group.work(member), consecutive(151, 150));
  assert.deepEqual([group.state.deferred, (await group.stats()).lag], [undefined, 0]);

  const replayed = StreamMachine.initial();
  for (const record of await purgedLog(group)) {
    replayed.apply(record, sha256Hex);
    assert.ok(!Buffer.concat([record.bytes, replayed.encode()]).includes('/stuck/ann'), `record ${record.index}`);
  }
  assert.deepEqual(Buffer.from(replayed.encode()), Buffer.from(group.stream.state.encode()));
});

test('an erasure clears the last errors of other events, which may quote it', async () => {
  const group = await TestGroup.create();
  await group.append(['/order', '/ann']);
  const member = await group.join();
  const refused = member.inbox.splice(0).map(({ id }) => ({ id, retryMs: 600_000, error: 'Ann has no address' }));
  await group.settle(member, { refused });
  const errors = async () =>
    (await group.run(group.stream.consumers.jobs('a', 10, () => true))).map(({ lastError }) => lastError);
  assert.deepEqual(await errors(), ['Ann has no address', 'Ann has no address']);
  await group.erase('/ann');
  assert.deepEqual(await errors(), ['']);
});

test('after an erasure, a backlog is recounted only near the erased events', async (context) => {
  const { readChunkBytes } = LIMITS;
  context.after(() => Object.assign(LIMITS, { readChunkBytes }));
  Object.assign(LIMITS, { readChunkBytes: 1 });
  const group = await TestGroup.create();
  for (let order = 0; order < 20; order++) await group.append([`/orders/${order}`, '/other']);
  assert.equal((await group.stats()).backlog, 40);
  await group.erase('/orders/7');
  const counted = context.mock.method(EventSet.prototype, 'has').mock;
  assert.deepEqual([(await group.stats()).backlog, counted.callCount()], [39, 1]);
});
