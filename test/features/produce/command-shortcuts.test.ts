/** Tests that the work that a command skips or starts early does not change its result. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.js';
import { findReceipt } from '../../../src/client/produce/find-receipt.js';
import { ReadIndexes } from '../../../src/raft-group/requests/read-indexes.js';
import { KeyLookup } from '../../../src/stream/key-lookup.js';
import { startTestCluster } from '../../support/in-memory.js';
import { until } from '../../support/until.js';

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
