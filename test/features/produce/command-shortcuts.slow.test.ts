/** Tests that the work that a command skips or starts early does not change its result. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { findReceipt } from '../../../src/client/produce/find-receipt.ts';
import { RaftGroup } from '../../../src/raft-group/raft-group.ts';
import { ReadIndexes } from '../../../src/raft-group/requests/read-indexes.ts';
import { KeyLookup } from '../../../src/stream/append/key-lookup.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { importUsers, NEEDED, REGISTERED, release, UNTAGGED } from '../migration/fixture.ts';

const ADD = [{ namespace: '/a' }];
const KEYED = { idempotencyKey: 'k' };
const counter = (client: FlotillaClient) => client.aggregate('/a', 0, (count) => count + 1);

test('only a leader that has the events that the client has seen looks up a key alone', async (context) => {
  await using cluster = await startTestCluster({ nodes: 3 });
  const { client } = cluster;
  const atFollower = cluster.connect({ followLeader: false });
  atFollower.context.hosts.failed(atFollower.context.hosts.preferred);
  await counter(atFollower).read();
  const { id, eventId } = await counter(client).change(() => ADD, KEYED);
  const { mock } = context.mock.method(ReadIndexes.prototype, 'confirm');
  const confirmations = async (finding: Promise<{ id: string } | undefined>): Promise<number> => {
    mock.resetCalls();
    assert.equal((await finding)?.id, id);
    return mock.callCount();
  };
  assert.ok((await confirmations(counter(atFollower).change(assert.fail, KEYED))) > 0);
  assert.equal(await confirmations(counter(client).change(assert.fail, KEYED)), 0);
  assert.equal(await confirmations(findReceipt(client.context, 'k', undefined, eventId.counter + 1)), 1);
  assert.equal(await confirmations(client.findReceipt('k')), 1);
});

test('a command gets the first receipt even if a replaced leader has missed its key', async (context) => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const { id } = await counter(client).change(() => ADD, KEYED);
  const { mock } = context.mock.method(KeyLookup.prototype, 'findApplied');
  const decisions = [() => ADD, () => [...ADD, ...ADD], () => [], assert.fail];
  const commands = decisions.map((decide) => () => counter(client).change(decide, KEYED));
  for (const command of [...commands, () => client.aggregate('/a', 0, () => assert.fail()).change(() => ADD, KEYED)]) {
    mock.mockImplementationOnce(() => Promise.resolve(undefined));
    assert.equal((await command())?.id, id);
  }
  assert.equal(await counter(client).read(), 1);
});

test('a retry gets the first receipt even if its key was missed and a tag is now missing', async (context) => {
  await using cluster = await startTestCluster();
  captureWarnings(context);
  await cluster.client.typed(UNTAGGED).migrate();
  const { store, isTaken } = release(cluster.client);
  const register = () => isTaken('ann').change(() => [store.event(REGISTERED, { id: 1 }, { email: 'ann' })], KEYED);
  const { id } = await register();
  await importUsers(cluster.client, 'bob');
  context.mock.method(KeyLookup.prototype, 'findApplied', () => Promise.resolve(undefined), { times: 1 });
  assert.equal((await register())?.id, id);
});

test('a replaced leader does not pass a tag check that can refuse a command', async (context) => {
  await using cluster = await startTestCluster({ nodes: 3 });
  captureWarnings(context);
  await cluster.client.typed(UNTAGGED).migrate();
  const { register } = release(cluster.connect());
  assert.ok(await register('ann'));
  const replaced = cluster.leader();
  await cluster.partition([replaced]);
  await importUsers(cluster.connect(), 'bob');
  // The node has not noticed yet.
  context.mock.getter(RaftGroup.prototype, 'isEstablishedLeader', function (this: RaftGroup) {
    return this.self === replaced || this.role === 'leader';
  });
  await assert.rejects(register('bob'), NEEDED);
});

test('a burst of lookups waits in the client, like one of reads', async (context) => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  await counter(client).change(() => ADD, KEYED);
  const held = Promise.withResolvers<undefined>();
  const { mock } = context.mock.method(KeyLookup.prototype, 'find', () => held.promise);
  const limit = LIMITS.sessionUnansweredCalls;
  const finding = Promise.all(Array.from({ length: 2 * limit }, (_, at) => client.findReceipt(`key ${at}`)));
  // The append follows the lookups in the session.
  await client.append(ADD);
  const started = mock.callCount();
  held.resolve(undefined);
  await finding;
  assert.deepEqual([started, mock.callCount()], [limit, 2 * limit]);
});

test('a first command that appends nothing leaves no call open, which would keep the process alive', async () => {
  await using cluster = await startTestCluster();
  const client = cluster.connect();
  await counter(client).change(() => []);
  await until('all calls have ended', () => [...client.context.pool.sessions].every(({ calls }) => calls.size === 0));
  assert.equal((await counter(client).change(() => ADD))?.state, 1);
});

test('queued commands with different folds and snapshots each decide on their own current state', async () => {
  await using cluster = await startTestCluster();
  const [client, other] = [cluster.connect(), cluster.connect()];
  const scaled = (step: number) =>
    client.aggregate(
      '/a',
      0,
      (sum) => sum + step,
      step === 1 ? {} : { snapshot: { name: `by-${step}`, version: '1', every: step } },
    );
  const run = async (step: number): Promise<void> => {
    for (let at = 0; at < 5; at++) {
      await scaled(step).change((sum) => [{ namespace: '/a', data: { seen: sum / step } }]);
      if (at === 3) await other.produce({ namespace: '/a', data: {} });
    }
  };
  await Promise.all([1, 2, 5, 1, 2, 5].map(run));
  let count = 0;
  for await (const event of client.read()) assert.equal(event.json().seen ?? count, count++);
  assert.equal(count, 36);
});
