/** Retention, timestamps and log time corrections when clocks are wrong by days. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, LIMITS } from '../../src/base/index.ts';
import { batchesOf, type LogRecord } from '../../src/codecs/index.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MAX_AGE_MS = 60_000;

/** Returns a cluster led by node 1, with ten new events and `maxAgeMs` set. */
async function filled(actors: readonly number[] = [1, 2, 3]): Promise<TestCluster> {
  const cluster = new TestCluster({ founders: actors });
  await cluster.elect(1);
  for (let event = 0; event < 10; event++) await produce(cluster);
  const changed = cluster.stream(1).changeSettings({ maxAgeMs: MAX_AGE_MS });
  await cluster.propagateCommit();
  await changed;
  return cluster;
}

async function produce(cluster: TestCluster, leader = 1): Promise<void> {
  const produced = cluster.stream(leader).submit(batch(1));
  await cluster.propagateCommit();
  await produced;
}

function setClock(cluster: TestCluster, actor: number, offsetMs: number): void {
  cluster.node(actor).clock.utcOffsetMs = offsetMs;
}

async function lastRecord(cluster: TestCluster, kind: LogRecord['kind'], actor = 1): Promise<LogRecord> {
  const records = await cluster.recordsOf(actor, cluster.stream(actor).group.commitIndex);
  return records.findLast((record) => record.kind === kind) ?? assert.fail(`there is no ${kind} record`);
}

const firsts = (cluster: TestCluster): number[] =>
  [...cluster.nodes.keys()].map((actor) => cluster.stream(actor).first.firstCounter);

test('a leader whose clock is 30 days ahead expires nothing early and uses correct timestamps', async () => {
  const cluster = await filled();
  setClock(cluster, 1, 30 * DAY_MS);
  await produce(cluster);
  await cluster.advance(5000);
  assert.deepEqual(firsts(cluster), [1, 1, 1]);
  const record = await lastRecord(cluster, 'events');
  const trueMs = cluster.node(2).clock.utcMs();
  for (const timeMs of [record.timeMs, ...batchesOf(record).map(({ header }) => header.timestampMs)])
    assert.ok(Math.abs(timeMs - trueMs) < 60_000, `${timeMs - trueMs}`);
  await cluster.advance(MAX_AGE_MS + 5000);
  assert.deepEqual(firsts(cluster), [12, 12, 12], 'it expires events by the majority time');
});

test('events appended by a leader whose clock is 30 days behind do not expire early', async () => {
  const cluster = await filled();
  setClock(cluster, 1, -30 * DAY_MS);
  await cluster.advance(MAX_AGE_MS - 10_000);
  await produce(cluster);
  setClock(cluster, 1, 0);
  await cluster.advance(20_000);
  assert.deepEqual(firsts(cluster), [11, 11, 11]);
});

test('nothing expires while the only two clocks are 30 days apart, and log time is reset later', async () => {
  const cluster = await filled();
  cluster.crash(3);
  setClock(cluster, 2, 30 * DAY_MS);
  // Wait until the earlier clock readings of node 3 have expired.
  await cluster.advance(LIMITS.clockReadingMs + 1000);
  await produce(cluster);
  await cluster.advance(5000);
  assert.deepEqual(firsts(cluster), [1, 1]);
  assert.ok(
    cluster.stream(1).state.timeMs > cluster.node(1).clock.utcMs() + 29 * DAY_MS,
    'without agreement, log time uses the later clock',
  );

  cluster.start(3);
  await cluster.propagateCommit();
  await cluster.advance(MAX_AGE_MS - 10_000);
  assert.ok(
    cluster.stream(1).state.timeMs > cluster.node(1).clock.utcMs() + 29 * DAY_MS,
    'log time is not reset immediately',
  );
  await cluster.advance(20_000);
  const setBack = await lastRecord(cluster, 'log-time');
  assert.ok(Math.abs(setBack.timeMs - cluster.node(3).clock.utcMs()) < 30_000);
  await cluster.advance(MAX_AGE_MS + 10_000);
  assert.deepEqual(firsts(cluster), [12, 12, 12], 'nothing stalls');
});

test('a leader holds a batch until it can check its clock against a peer', async () => {
  const cluster = await filled();
  cluster.receivesClockChecks = () => false;
  await cluster.advance(LIMITS.clockReadingMs + 1000);
  const produced = cluster.stream(1).submit(batch(1));
  await cluster.advance(1000);
  assert.equal(cluster.stream(1).state.nextCounter, 11);
  cluster.receivesClockChecks = () => true;
  await cluster.advance(LIMITS.clockPollMs);
  assert.equal((await produced).firstCounter, 11);
});

test('a single node whose clock jumps 30 days ahead and back expires nothing early and recovers', async () => {
  const cluster = await filled([1]);
  setClock(cluster, 1, 30 * DAY_MS);
  await produce(cluster);
  await cluster.advance(MAX_AGE_MS - 10_000);
  assert.deepEqual(firsts(cluster), [1]);
  setClock(cluster, 1, 0);
  await produce(cluster);
  await cluster.advance(10_000);
  assert.deepEqual(firsts(cluster), [1]);
  await cluster.advance(LIMITS.clockTrustMs + MAX_AGE_MS);
  assert.deepEqual(firsts(cluster), [13]);
});

test('clocks that are briefly behind neither reset log time nor expire events early', async () => {
  const cluster = await filled();
  for (const actor of [1, 2, 3]) setClock(cluster, actor, -365 * DAY_MS);
  await cluster.advance(MAX_AGE_MS - 10_000);
  await produce(cluster);
  for (const actor of [1, 2, 3]) setClock(cluster, actor, 0);
  await cluster.advance(5000);
  assert.deepEqual(firsts(cluster), [1, 1, 1]);
});

test('a re-elected leader restarts its measurement of how long log time has been ahead', async () => {
  const cluster = await filled();
  const runWith = async (offsetMs: number, ms: number): Promise<void> => {
    for (const actor of [1, 2, 3]) setClock(cluster, actor, offsetMs);
    await cluster.advance(ms);
  };
  const handOver = async (from: number, to: number): Promise<void> => {
    const handed = cluster.stream(from).group.transferLeadership(1000, actorId(to));
    await cluster.propagateCommit();
    assert.ok(await handed);
  };
  await runWith(-30 * DAY_MS, 25_000);
  await handOver(1, 2);
  await runWith(0, 2 * MAX_AGE_MS);
  await handOver(2, 1);
  await runWith(-30 * DAY_MS, 25_000);
  assert.ok(cluster.stream(1).state.timeMs > cluster.node(1).clock.utcMs() + 29 * DAY_MS);
});

test('a single clock jump of 30 days does not expire producers', async () => {
  const cluster = await filled([1]);
  const opened = cluster.stream(1).openProducer('anna');
  await cluster.propagateCommit();
  const { id } = await opened;
  setClock(cluster, 1, 30 * DAY_MS);
  await produce(cluster);
  assert.equal(cluster.stream(1).state.producers.get(id)?.name, 'anna');
});
