import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId, LIMITS, logIndex, seededRandom, term } from '../../src/base/index.ts';
import { STREAM_KIND } from '../../src/state-machines/stream/index.ts';
import { RecordingObserver, trackPromise } from '../support/fakes/group-parts.ts';
import { emptyGroupDisk } from '../support/fakes/memory-storage.ts';
import { batch, SETTINGS, TestCluster, type TestClusterOptions } from '../support/fakes/test-cluster.ts';

const GROUPS = 20;

/** Returns a cluster in which every Raft group has a leader and has quiesced. */
async function quiesced(streams = GROUPS, options: TestClusterOptions = { random: seededRandom(1) }) {
  const cluster = new TestCluster({ streams, quiescence: true, ...options });
  await cluster.advanceUntil('every group has a leader', 5000, () => cluster.allHaveLeaders);
  await cluster.advanceUntil('every group has quiesced', 1000, () => cluster.allQuiesced);
  return cluster;
}

test('each Raft group elects a leader and commits writes independently', async () => {
  const cluster = await quiesced();
  const fates = cluster.streams.map((group) => trackPromise(cluster.stream(1 + (group % 3), group).submit(batch())));
  await cluster.settle();
  await cluster.advance(100);
  assert.deepEqual(
    fates.map(({ value }) => value?.firstCounter),
    cluster.streams.map(() => 1),
  );
  for (const group of cluster.streams) assert.equal(cluster.stream(1, group).group.commitIndex, 2);
});

test('drops and counts messages for an unknown Raft group, and rejects its batches with NOT_LEADER', async () => {
  const cluster = await quiesced(2);
  const { groups, streams, unknownGroups } = cluster.node(1);
  groups.onMessage(actorId(2), groupId(99), { type: 'timeout-now', term: term(1) }, []);
  assert.deepEqual(unknownGroups, [99]);
  await assert.rejects(streams.onForward(actorId(2), groupId(99), { body: batch() }), { code: 'NOT_LEADER' });
});

test('a node whose Raft groups have all quiesced runs one timer and sends only node heartbeats', async () => {
  const cluster = await quiesced();
  cluster.said = [];
  await cluster.advance(10_000);
  assert.ok(cluster.allQuiesced);
  for (const { clock } of cluster.nodes.values()) assert.equal(clock.timers, 1);
  assert.deepEqual(
    cluster.said.filter(({ message }) => message !== undefined),
    [],
    'no Raft messages are sent',
  );
  const perSecond = cluster.said.length / 10;
  const pairs = 6;
  assert.ok(
    perSecond <= pairs * Math.ceil(3000 / SETTINGS.electionTimeoutMs),
    `${perSecond} node heartbeats per second`,
  );
});

test('node heartbeats are sent only between the leaders and followers of quiesced Raft groups', async () => {
  // One node leads both the stream and group 0.
  const cluster = await quiesced(1, {});
  const [leader] = cluster.leaders();
  cluster.said = [];
  await cluster.advance(1000);
  assert.ok(cluster.said.length > 0);
  for (const { from, to } of cluster.said)
    assert.ok(from === leader || to === leader, `${from} to ${to}, and ${leader} leads`);
});

test('awake Raft groups send their heartbeats at the same time', async () => {
  const cluster = new TestCluster({ streams: GROUPS, random: seededRandom(1) });
  await cluster.advanceUntil('every group has a leader', 5000, () => cluster.allHaveLeaders);
  await cluster.advance(200);
  const moments = new Set<number>();
  for (let passed = 0; passed < 100; passed += 10) {
    cluster.said = [];
    await cluster.advance(10);
    if (cluster.said.some(({ message }) => message?.type === 'heartbeat')) moments.add(passed);
  }
  assert.equal(moments.size, 1, [...moments].join(', '));
});

test('a node with many awake Raft groups sends heartbeats less often without triggering elections', async () => {
  const perSecondWith = async (streams: number): Promise<number> => {
    const cluster = new TestCluster({ streams, random: seededRandom(1) });
    await cluster.advanceUntil('every group has a leader', 5000, () => cluster.allHaveLeaders);
    await cluster.advance(1000);
    cluster.said = [];
    await cluster.advance(2000);
    const types = cluster.said.map(({ message }) => message?.type);
    assert.ok(!types.includes('vote-request'));
    // Divide by two followers, two seconds, and the number of Raft groups including group 0.
    return types.filter((type) => type === 'heartbeat').length / (2 * 2 * (streams + 1));
  };
  assert.equal(await perSecondWith(GROUPS), 1000 / SETTINGS.heartbeatIntervalMs);
  assert.equal(await perSecondWith(2 * LIMITS.awakeGroups), 1000 / SETTINGS.electionTimeoutMs);
});

test('an isolated node with many awake Raft groups is replaced as leader in about two election timeouts', async () => {
  const cluster = new TestCluster({ streams: 2 * LIMITS.awakeGroups, random: seededRandom(1) });
  await cluster.advanceUntil('every group has a leader', 5000, () => cluster.allHaveLeaders);
  await cluster.advance(3000);
  const lost = cluster.leaders()[0] ?? 1;
  cluster.cut(lost);
  const leads = (actor: number, group: number): boolean => cluster.stream(actor, group).group.role === 'leader';
  await cluster.advance(SETTINGS.electionTimeoutMs + 2 * SETTINGS.heartbeatIntervalMs);
  assert.ok(!cluster.streams.some((group) => leads(lost, group)));
  await cluster.advance(SETTINGS.electionTimeoutMs);
  assert.ok(cluster.streams.every((group) => [1, 2, 3].some((actor) => leads(actor, group))));
});

test('all Raft groups led by a killed node elect a new leader within 200 ms', async (context) => {
  const cluster = await quiesced();
  await cluster.advance(60_000);
  const lost = cluster.leaders()[0] ?? 1;
  cluster.crash(lost, 'refused');
  const tookMs = await cluster.advanceUntil('every group has a leader', 2000, () => cluster.allHaveLeaders);
  context.diagnostic(`${tookMs} ms`);
  assert.ok(tookMs <= 200, `${tookMs} ms`);
});

test('all Raft groups elect a leader after a cluster start, even if slow disks delay the votes', async () => {
  const cluster = new TestCluster({ streams: 200, random: seededRandom(1) });
  for (const { storage } of cluster.nodes.values()) storage.held = true;
  let passedMs = 0;
  for (; !cluster.allHaveLeaders; passedMs += 10) {
    assert.ok(
      passedMs < 30_000,
      `${cluster.leaders().filter((leader) => leader !== undefined).length} groups have a leader`,
    );
    await cluster.advance(10);
    // Each disk completes two writes every 10 ms.
    for (const { storage } of cluster.nodes.values())
      for (let writes = 0; writes < 2 && storage.waiting.length > 0; writes++) storage.completeNext();
  }
});

test('a leader that disappears silently is replaced within about two election timeouts', async (context) => {
  const cluster = await quiesced();
  await cluster.advance(60_000);
  const lost = cluster.leaders()[0] ?? 1;
  cluster.crash(lost, 'none');
  const tookMs = await cluster.advanceUntil('every group has a leader', 4000, () => cluster.allHaveLeaders);
  context.diagnostic(`${tookMs} ms`);
  assert.ok(tookMs >= SETTINGS.electionTimeoutMs / 2 && tookMs <= 2.2 * SETTINGS.electionTimeoutMs, `${tookMs} ms`);
});

test('an isolated leader of a quiesced Raft group steps down after about one election timeout', async () => {
  const cluster = await quiesced();
  const lost = cluster.leaders()[0] ?? actorId(1);
  const group = cluster.leaders().indexOf(lost) + 1;
  cluster.cut(lost);
  await cluster.advance(SETTINGS.electionTimeoutMs + 2 * SETTINGS.heartbeatIntervalMs);
  assert.notEqual(cluster.stream(lost, group).group.role, 'leader');
  await assert.rejects(cluster.stream(lost, group).submit(batch()), { code: 'NO_LEADER' });
});

test('a restarted node catches up with quiesced Raft groups and quiesces without a leader change', async () => {
  const cluster = await quiesced();
  const leaders = cluster.leaders();
  const away = [1, 2, 3].find((actor) => leaders[0] !== actor) ?? 1;
  cluster.crash(away, 'refused');
  await cluster.advanceUntil('every group has a leader', 2000, () => cluster.allHaveLeaders);
  const group = 1;
  const written = trackPromise(cluster.stream(Number(leaders[0]), group).submit(batch()));
  await cluster.settle();
  assert.equal(written.state, 'resolved');
  const before = cluster.leaders();
  cluster.start(away);
  await cluster.advanceUntil('every group has quiesced', 3000, () => cluster.allQuiesced);
  assert.deepEqual(cluster.leaders(), before);
  assert.equal(
    cluster.stream(away, group).group.tail.index,
    cluster.stream(Number(leaders[0]), group).group.tail.index,
  );
});

test('a confirmed read of a quiesced Raft group waits for a heartbeat round', async () => {
  const cluster = await quiesced();
  const leader = Number(cluster.leaders()[0]);
  cluster.said = [];
  const read = trackPromise(cluster.stream(leader, 1).group.confirmReadIndex());
  assert.equal(read.state, 'pending');
  await cluster.settle();
  assert.deepEqual(read.value, logIndex(1));
  assert.ok(cluster.said.some(({ message }) => message?.type === 'heartbeat-result'));
});

test('a stopping node transfers all its leaderships concurrently', async () => {
  const cluster = await quiesced();
  const leaving = cluster.leaders()[0] ?? actorId(1);
  const over = trackPromise(
    Promise.all([...cluster.node(leaving).groups.all].map((group) => group.transferLeadership(1000))),
  );
  await cluster.settle();
  assert.equal(over.state, 'resolved', 'without any time passing');
  await cluster.advance(20);
  assert.ok(cluster.leaders().every((leader) => leader !== undefined && leader !== leaving));
});

test('stopping the host cancels all timers', async () => {
  const cluster = await quiesced(3);
  const { groups, clock } = cluster.node(1);
  groups.stop();
  assert.equal(clock.timers, 0);
});

test('a Raft group added at run time elects a leader and commits over the existing links', async () => {
  const cluster = new TestCluster({ quiescence: true });
  await cluster.advanceUntil('the group has a leader', 5000, () => cluster.allHaveLeaders);
  const streams = [...cluster.nodes.values()].map(({ streams, storage }) => {
    storage.add(groupId(2), emptyGroupDisk(cluster.stream(1).group.membership, STREAM_KIND));
    return streams.add({ group: groupId(2), observer: new RecordingObserver() });
  });
  await cluster.advanceUntil('the new group has a leader', 5000, () =>
    streams.some(({ group }) => group.role === 'leader'),
  );
  const leader = streams.find(({ group }) => group.role === 'leader');
  const written = trackPromise(leader?.submit(batch()) ?? Promise.reject(new Error('no leader')));
  await cluster.settle();
  assert.equal(written.state, 'resolved');
  for (const { fatal } of cluster.nodes.values()) assert.deepEqual(fatal, []);
});
