import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BASELINE } from '../../src/operations/index.ts';
import { NO_BOUND, type SettingsChanges } from '../../src/state-machines/stream/index.ts';
import { trackPromise } from '../support/fakes/group-parts.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';

/** Returns a cluster led by node 1, with ten events in ten records. */
async function filled(settings?: SettingsChanges): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  for (let event = 0; event < 10; event++) await produce(cluster);
  if (settings !== undefined) await set(cluster, settings);
  return cluster;
}

async function produce(cluster: TestCluster, count = 1): Promise<void> {
  const produced = cluster.stream(1).submit(batch(count));
  await cluster.propagateCommit();
  await produced;
}

async function set(cluster: TestCluster, settings: SettingsChanges): Promise<void> {
  const changed = cluster.stream(1).changeSettings(settings);
  await cluster.propagateCommit();
  await changed;
}

/** Returns the counter of the first retained event on each node. */
const firsts = (cluster: TestCluster): number[] => [1, 2, 3].map((actor) => cluster.stream(actor).first.firstCounter);

test('retention settings are replicated to all nodes', async () => {
  const cluster = await filled({ maxEvents: 100 });
  for (const actor of [1, 2, 3])
    assert.deepEqual(cluster.stream(actor).state.settings, { maxEvents: 100, jobRules: 9 });
  await cluster.advance(2000);
  assert.deepEqual(firsts(cluster), [1, 1, 1]);
});

test('concurrent changes to different settings both take effect', async () => {
  const cluster = await filled({ maxEvents: 100 });
  const stream = cluster.stream(1);
  const both = [
    stream.changeSettings({ maxBytes: 5000 }),
    stream.changeSettings({ maxEvents: NO_BOUND, maxAgeMs: 60_000 }),
  ];
  await cluster.propagateCommit();
  await Promise.all(both);
  for (const actor of [1, 2, 3])
    assert.deepEqual(cluster.stream(actor).state.settings, { maxBytes: 5000, maxAgeMs: 60_000, jobRules: 9 });
});

test('maxEvents keeps exactly the latest events on all nodes and deletes older ones', async () => {
  const cluster = await filled({ maxEvents: 4 });
  await cluster.advance(1100);
  assert.deepEqual(firsts(cluster), [7, 7, 7]);
  await produce(cluster, 3);
  await cluster.advance(1100);
  // The limit falls on a batch boundary: the batch of three is kept, plus one event before it.
  assert.deepEqual(firsts(cluster), [10, 10, 10]);
  for (const actor of [1, 2, 3]) assert.equal(cluster.stream(actor).group.begin.nextCounter, 10);
});

test('maxEvents can move the start of the stream into the middle of a batch', async () => {
  const cluster = await filled();
  await produce(cluster, 6);
  await set(cluster, { maxEvents: 2 });
  await cluster.advance(1100);
  assert.deepEqual(firsts(cluster), [15, 15, 15]);
  assert.equal(cluster.stream(2).group.begin.nextCounter, 11, 'the record that holds the batch stays');
});

test('maxBytes keeps the latest records that fit', async () => {
  const cluster = await filled();
  const records = await cluster.recordsOf(1, cluster.stream(1).group.commitIndex);
  const bytes = records.filter(({ kind }) => kind === 'events').map((record) => record.bytes.byteLength);
  await set(cluster, { maxBytes: bytes.slice(-3).reduce((sum, each) => sum + each, 0) });
  await cluster.advance(1100);
  assert.deepEqual(firsts(cluster), [8, 8, 8]);
  await cluster.advance(5000);
  assert.deepEqual(firsts(cluster), [8, 8, 8], 'retention records do not count');
});

test('maxAgeMs expires all events of an idle stream', async () => {
  const cluster = await filled({ maxAgeMs: 30_000 });
  await cluster.advance(3000);
  assert.deepEqual(firsts(cluster), [1, 1, 1]);
  const { tail } = cluster.stream(1).group;
  assert.equal(tail.index, cluster.stream(1).group.commitIndex);
  await cluster.advance(29_000);
  assert.deepEqual(firsts(cluster), [11, 11, 11]);
  await produce(cluster);
  assert.deepEqual(await cluster.eventsOf(2), ['11.1'], 'counters continue');
});

test('a confirmed read waits until the new start of the stream is applied locally', async () => {
  const cluster = await filled();
  // Node 3 learns that the new start is committed before it has persisted it.
  const { storage } = cluster.node(3);
  storage.held = true;
  await set(cluster, { maxEvents: 4 });
  await cluster.advance(1100);
  assert.equal(cluster.stream(3).group.commitIndex, cluster.stream(1).group.commitIndex);
  assert.deepEqual(firsts(cluster), [7, 7, 1]);
  const confirmed = trackPromise(cluster.stream(3).group.confirmReadIndex());
  await cluster.settle();
  assert.equal(confirmed.state, 'pending');
  storage.release();
  await cluster.settle();
  assert.equal(confirmed.state, 'resolved');
  assert.deepEqual(firsts(cluster), [7, 7, 7]);
});

test('retention proposes nothing if there is nothing to remove', async () => {
  const cluster = await filled({ maxEvents: 10, maxBytes: 1_000_000, maxAgeMs: 1_000_000 });
  const { index } = cluster.stream(1).group.tail;
  await cluster.advance(5000);
  assert.equal(cluster.stream(1).group.tail.index, index);
});

test('a follower rejects a settings change with NOT_LEADER', async () => {
  const cluster = await filled();
  const refused = trackPromise(cluster.stream(2).changeSettings({ maxEvents: 1 }));
  await cluster.settle();
  assert.equal(refused.code, 'NOT_LEADER');
});

test('a restarted node recovers the settings and the start of the stream', async () => {
  const cluster = await filled({ maxEvents: 4 });
  await cluster.advance(1100);
  cluster.crash(3);
  cluster.start(3);
  await cluster.propagateCommit();
  await cluster.advance(200);
  assert.deepEqual(cluster.stream(3).state.settings, { maxEvents: 4, jobRules: 9 });
  assert.deepEqual(firsts(cluster), [7, 7, 7]);
});

test('a preview counts old events while a single node does not trust its clock yet', async () => {
  const cluster = new TestCluster({ founders: [1] });
  await cluster.elect(1);
  await produce(cluster, 3);
  await cluster.advance(50_000);
  cluster.crash(1);
  cluster.start(1);
  await cluster.elect(1);
  const stream = cluster.stream(1);
  assert.equal(stream.group.time.reachedMs(30_000), undefined);
  const preview = stream.retention.preview({ maxAgeMs: 30_000 });
  await cluster.settle();
  assert.equal((await preview).deletedEvents, 3);
});

test('retention deletes nothing before the baseline version is active', async () => {
  const cluster = await filled({ maxAgeMs: 60_000 });
  const restartWith = async (highest: number) => {
    for (const actor of [1, 2, 3]) cluster.crash(actor, 'refused');
    for (const actor of [1, 2, 3]) cluster.start(actor, { versions: { lowest: 1, highest } });
    await cluster.elect(1);
    await cluster.advance(120_000);
  };
  await restartWith(BASELINE.version - 1);
  assert.deepEqual(firsts(cluster), [1, 1, 1]);
  await restartWith(BASELINE.version);
  assert.deepEqual(firsts(cluster), [11, 11, 11]);
});
