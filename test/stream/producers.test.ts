/** Responses to producers depend only on committed records, under any leader, and no batch is stored twice. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex } from '../../src/base/index.ts';
import type { ProducerStamp } from '../../src/event/index.ts';
import type { OpenedProducer } from '../../src/stream/index.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';

async function elected(leader = 1): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(leader);
  return cluster;
}

async function opened(cluster: TestCluster, at = 1, name = 'n'): Promise<OpenedProducer> {
  const fate = trackPromise(cluster.stream(at).openProducer(name));
  await cluster.propagateCommit();
  assert.ok(fate.value !== undefined, fate.code);
  return fate.value;
}

const stampOf = ({ id, epoch }: OpenedProducer, sequence: number): ProducerStamp => ({ producer: id, epoch, sequence });

type AppendState = PromiseState<{ firstCounter: number; actor: number }>;

async function submitted(
  cluster: TestCluster,
  at: number,
  stamp: ProducerStamp,
  body = batch(stamp.sequence),
): Promise<AppendState> {
  const fate = trackPromise(cluster.stream(at).submit(body, { stamp }));
  await cluster.propagateCommit();
  return fate;
}

const outcomeOf = ({ value, code }: AppendState): string =>
  value === undefined ? (code ?? 'pending') : `${value.firstCounter}.${value.actor}`;

test('a batch retried through any node keeps its ids and is stored once', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  assert.equal(outcomeOf(await submitted(cluster, 2, stampOf(producer, 1))), '1.2');
  assert.equal(outcomeOf(await submitted(cluster, 1, stampOf(producer, 2))), '2.1');
  for (const at of [1, 2, 3])
    assert.equal(outcomeOf(await submitted(cluster, at, stampOf(producer, 1))), '1.2', `at ${at}`);
  assert.deepEqual(await cluster.eventsOf(3), ['1.2', '2.1', '3.1']);
});

test('an anonymous producer is created by its first batch, through any node, and can pipeline', async () => {
  const cluster = new TestCluster();
  await cluster.elect(1);
  const stamp = (sequence: number): ProducerStamp => ({ producer: 77, epoch: 1, sequence, bornAfter: logIndex(0) });
  const first = [1, 2, 3].map((sequence) =>
    trackPromise(cluster.stream(2).submit(batch(sequence), { stamp: stamp(sequence) })),
  );
  await cluster.propagateCommit();
  assert.deepEqual(first.map(outcomeOf), ['1.2', '2.2', '4.2']);
  for (const at of [1, 2, 3]) assert.equal(outcomeOf(await submitted(cluster, at, stamp(2))), '2.2', `at ${at}`);
  cluster.cut(1);
  await cluster.elect(3);
  assert.equal(outcomeOf(await submitted(cluster, 2, stamp(1))), '1.2');
  assert.equal(outcomeOf(await submitted(cluster, 3, stamp(4), batch(1))), '7.3');
  assert.equal(outcomeOf(await submitted(cluster, 3, { ...stamp(2), producer: 78 })), 'PRODUCER_EXPIRED');
});

test('deduplication survives a leader change and a restart of all nodes', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  await submitted(cluster, 1, stampOf(producer, 1));
  cluster.cut(1);
  await cluster.elect(2);
  assert.equal(outcomeOf(await submitted(cluster, 3, stampOf(producer, 1))), '1.1');
  assert.equal(outcomeOf(await submitted(cluster, 3, stampOf(producer, 2))), '2.3');
  cluster.heal();
  for (const actor of [1, 2, 3]) cluster.crash(actor);
  for (const actor of [1, 2, 3]) cluster.start(actor);
  await cluster.elect(3);
  assert.equal(outcomeOf(await submitted(cluster, 1, stampOf(producer, 2))), '2.3');
  assert.deepEqual(await cluster.eventsOf(1), ['1.1', '2.3', '3.3']);
});

test('rejects a reused sequence, a sequence gap, an unknown producer and an unknown epoch', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  await submitted(cluster, 1, stampOf(producer, 1));
  assert.equal(outcomeOf(await submitted(cluster, 2, stampOf(producer, 1), batch(1, 9))), 'SEQUENCE_REUSED');
  assert.equal(outcomeOf(await submitted(cluster, 2, stampOf(producer, 1), batch(2))), 'SEQUENCE_REUSED');
  assert.equal(outcomeOf(await submitted(cluster, 2, stampOf(producer, 3))), 'SEQUENCE_GAP');
  assert.equal(
    outcomeOf(await submitted(cluster, 2, { ...stampOf(producer, 2), producer: producer.id + 1 })),
    'PRODUCER_EXPIRED',
  );
  assert.equal(outcomeOf(await submitted(cluster, 2, { ...stampOf(producer, 2), epoch: 3 })), 'INVALID_ARGUMENT');
  assert.deepEqual(await cluster.eventsOf(1), ['1.1']);
  assert.equal(outcomeOf(await submitted(cluster, 2, stampOf(producer, 2))), '2.2');
});

test('a stale leader does not report an expired producer or a gap based on its outdated log', async () => {
  const cluster = await elected();
  const before = await opened(cluster);
  cluster.cut(1);
  // Keep node 1's timers suspended, so that it still considers itself leader.
  for (let passed = 0; passed < 3000 && cluster.stream(2).group.role !== 'leader'; passed += 10)
    await cluster.advance(10, 2, 3);
  const opening = trackPromise(cluster.stream(2).openProducer('other'));
  const committed = trackPromise(cluster.stream(2).submit(batch(), { stamp: stampOf(before, 1) }));
  await cluster.advance(20, 2, 3);
  assert.deepEqual([outcomeOf(committed), cluster.stream(1).group.role], ['1.2', 'leader']);
  const later = opening.value;
  assert.ok(later !== undefined);
  const [unknown, gap] = [stampOf(later, 1), stampOf(before, 2)].map((stamp) =>
    trackPromise(cluster.stream(1).submit(batch(), { stamp })),
  );
  assert.ok(unknown !== undefined && gap !== undefined);
  await cluster.settle();
  assert.deepEqual([unknown, gap].map(outcomeOf), ['pending', 'pending']);
  cluster.heal();
  await cluster.advance(500);
  assert.deepEqual([unknown, gap].map(outcomeOf), ['NOT_LEADER', 'NOT_LEADER']);
  assert.equal(outcomeOf(await submitted(cluster, 1, stampOf(later, 1))), '2.1');
});

test('retrying a batch older than the deduplication window fails with PRODUCER_EXPIRED', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  for (let sequence = 1; sequence <= LIMITS.producerBatches + 1; sequence++)
    await submitted(cluster, 1, stampOf(producer, sequence), batch(1));
  assert.equal(outcomeOf(await submitted(cluster, 1, stampOf(producer, 1), batch(1))), 'PRODUCER_EXPIRED');
  assert.equal(outcomeOf(await submitted(cluster, 1, stampOf(producer, 2), batch(1))), '2.1');
});

test('batches from one event loop iteration share a log entry, and duplicates get the original ids', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  const before = cluster.stream(1).group.tail.index;
  const attempts = [1, 2, 2, 3, 1].map((sequence) =>
    trackPromise(cluster.stream(1).submit(batch(), { stamp: stampOf(producer, sequence) })),
  );
  await cluster.settle();
  assert.deepEqual(attempts.map(outcomeOf), ['1.1', '2.1', '2.1', '3.1', '1.1']);
  assert.equal(cluster.stream(1).group.tail.index, before + 1);
  assert.deepEqual(await cluster.eventsOf(1), ['1.1', '2.1', '3.1']);
});

test('a retry or a conflicting batch waits until the batch with that sequence is committed', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  cluster.cut(1);
  const first = trackPromise(cluster.stream(1).submit(batch(), { stamp: stampOf(producer, 1) }));
  await cluster.settle();
  const again = trackPromise(cluster.stream(1).submit(batch(), { stamp: stampOf(producer, 1) }));
  const others = trackPromise(cluster.stream(1).submit(batch(2), { stamp: stampOf(producer, 1) }));
  await cluster.settle();
  assert.deepEqual([first, again, others].map(outcomeOf), ['pending', 'pending', 'pending']);
  cluster.heal();
  await cluster.advance(200);
  assert.deepEqual([first, again, others].map(outcomeOf), ['1.1', '1.1', 'SEQUENCE_REUSED']);
});

test('if a batch is never committed, batches waiting for it fail and its sequence stays free', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  cluster.cut(1);
  const first = trackPromise(cluster.stream(1).submit(batch(), { stamp: stampOf(producer, 1) }));
  await cluster.settle();
  const others = trackPromise(cluster.stream(1).submit(batch(2), { stamp: stampOf(producer, 1) }));
  await cluster.settle();
  await cluster.elect(2);
  cluster.heal();
  await cluster.advance(200);
  assert.equal(outcomeOf(others), 'NOT_LEADER');
  assert.equal(outcomeOf(await submitted(cluster, 2, stampOf(producer, 1), batch(2))), '1.2');
  assert.equal(outcomeOf(first), 'NOT_LEADER');
  assert.equal(outcomeOf(await submitted(cluster, 3, stampOf(producer, 1), batch(1))), 'SEQUENCE_REUSED');
  assert.deepEqual(await cluster.eventsOf(1), ['1.2', '2.2']);
});

test('a new leader applies earlier entries before it checks sequences, and keeps batches in order', async () => {
  const cluster = await elected();
  const producer = await opened(cluster);
  // The followers store the batch but do not know whether it is committed.
  const first = trackPromise(cluster.stream(1).submit(batch(), { stamp: stampOf(producer, 1) }));
  cluster.loses = ({ to }) => to === 1;
  await cluster.settle();
  cluster.loses = () => false;
  cluster.cut(1);
  cluster.node(2).storage.held = true;
  const stream = cluster.stream(2);
  const vote = cluster.elect(2);
  cluster.node(2).storage.held = false;
  await vote;
  const again = [1, 2, 3].map((sequence) =>
    trackPromise(stream.submit(batch(), { stamp: stampOf(producer, sequence) })),
  );
  await cluster.settle();
  assert.deepEqual(again.map(outcomeOf), ['1.1', '2.2', '3.2']);
  cluster.heal();
  await cluster.advance(200);
  assert.equal(outcomeOf(first), '1.1');
  assert.deepEqual(await cluster.eventsOf(3), ['1.1', '2.2', '3.2']);
});

test('reopening a producer name returns its last sequence and fences the previous epoch', async () => {
  const cluster = await elected();
  const before = await opened(cluster, 1, 'importer');
  await submitted(cluster, 2, stampOf(before, 1));
  const opening = trackPromise(cluster.stream(1).openProducer('importer'));
  const late = trackPromise(cluster.stream(1).submit(batch(2), { stamp: stampOf(before, 2) }));
  await cluster.settle();
  assert.deepEqual(opening.value, { id: before.id, epoch: 3, sequence: 1 });
  assert.equal(outcomeOf(late), 'PRODUCER_FENCED');
  assert.equal(outcomeOf(await submitted(cluster, 3, stampOf(before, 1))), 'PRODUCER_FENCED');
  assert.ok(opening.value !== undefined);
  assert.equal(outcomeOf(await submitted(cluster, 3, stampOf(opening.value, 1))), '1.2');
  assert.equal(outcomeOf(await submitted(cluster, 3, stampOf(opening.value, 2))), '2.3');
});

test('of two concurrent opens of a producer name, the later one wins', async () => {
  const cluster = await elected();
  const [one, other] = [
    trackPromise(cluster.stream(1).openProducer('x')),
    trackPromise(cluster.stream(1).openProducer('x')),
  ];
  await cluster.settle();
  assert.equal(one.code, 'PRODUCER_FENCED');
  assert.deepEqual([other.value?.epoch, other.value?.sequence], [3, 0]);
});

test('opening a producer fails with DISK_NEARLY_FULL if a majority of disks is full', async () => {
  const cluster = await elected();
  for (const actor of [2, 3]) cluster.stream(actor).group.onDiskPressure('full');
  await cluster.advance(500);
  const before = cluster.stream(1).group.tail.index;
  const late = trackPromise(cluster.stream(1).openProducer('other'));
  await cluster.settle();
  assert.deepEqual([late.code, cluster.stream(1).group.tail.index], ['DISK_NEARLY_FULL', before]);
});

test('only the leader opens producers', async () => {
  const cluster = await elected();
  const misled = trackPromise(cluster.stream(2).openProducer('other'));
  await cluster.settle();
  assert.equal(misled.code, 'NOT_LEADER');
});

test('opening a producer advances log time, so that it does not expire at once on an idle stream', async () => {
  const cluster = await elected();
  assert.equal(cluster.stream(1).state.timeMs, 0);
  const beginMs = cluster.node(1).clock.utcMs();
  const { id } = await opened(cluster);
  assert.equal(cluster.stream(1).state.timeMs, beginMs);
  assert.equal(cluster.stream(1).state.producers.get(id)?.usedMs, beginMs);
});
