import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { type ChannelChange, channelCommand } from '../../src/state-machines/stream/index.ts';
import { Subscribers } from '../../src/stream/matching/subscribers.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

const FILTER = { globs: ['/a'], exclude: [], types: [], where: [], ignoreCase: false };
const CREATE: ChannelChange = { action: 'create', name: 'a', filter: FILTER };
const DELETE: ChannelChange = { action: 'delete', name: 'a' };

async function change(cluster: TestCluster, ...changes: readonly ChannelChange[]): Promise<void> {
  const { group } = cluster.stream(1);
  const changed = changes.map((given) => group.execute(channelCommand(group.self, given)));
  await cluster.propagateCommit();
  await Promise.all(changed);
}

async function withChannel(): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  await change(cluster, CREATE);
  return cluster;
}

/** Subscribes to the only channel on a node, with a read that runs until it is aborted. */
function subscribe(cluster: TestCluster, actor: number, signal = new AbortController().signal): PromiseState<never> {
  const { state, subscribers } = cluster.stream(actor);
  const [channel] = state.channels;
  assert.ok(channel !== undefined);
  return trackPromise(subscribers.run(channel, signal, untilAborted));
}

function untilAborted(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const end = (): void => reject(new FlotillaError('CANCELLED', 'the reader is gone'));
    if (signal.aborted) end();
    else signal.addEventListener('abort', end);
  });
}

test('deleting a channel ends its reads on every node, even if it is recreated immediately', async () => {
  const cluster = await withChannel();
  const fates = [1, 2, 3].map((actor) => subscribe(cluster, actor));
  await change(cluster, { ...CREATE, name: 'b' });
  assert.deepEqual(
    fates.map(({ state }) => state),
    ['pending', 'pending', 'pending'],
    'other channels do not affect them',
  );
  await change(cluster, DELETE, CREATE);
  await cluster.settle();
  assert.deepEqual(
    fates.map(({ code }) => code),
    ['NOT_FOUND', 'NOT_FOUND', 'NOT_FOUND'],
  );
});

test('a read fails immediately if its channel was deleted before it started', async () => {
  const cluster = await withChannel();
  const [channel] = cluster.stream(2).state.channels;
  assert.ok(channel !== undefined);
  await change(cluster, DELETE);
  await assert.rejects(cluster.stream(2).subscribers.run(channel, new AbortController().signal, untilAborted), {
    code: 'NOT_FOUND',
  });
});

test('a read cancelled before its channel is deleted fails with CANCELLED', async () => {
  const cluster = await withChannel();
  const leaving = new AbortController();
  const fate = subscribe(cluster, 1, leaving.signal);
  leaving.abort();
  await change(cluster, DELETE);
  assert.equal(fate.code, 'CANCELLED');
});

test('a finished read leaves nothing attached to its signal, which a session reuses', async () => {
  const channel = { name: 'c', madeAt: 1 };
  const subscribers = new Subscribers({ state: { machine: { channels: [channel] } } } as never);
  const reused = new AbortController();
  const linked = await subscribers.run(channel as never, reused.signal, async (signal) => signal);
  reused.abort();
  assert.equal(linked.aborted, false);
});
