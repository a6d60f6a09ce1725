import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { LIMITS, logIndex } from '../../src/base/index.ts';
import { trackPromise } from '../support/fakes/group-parts.ts';
import { batch, GROUP, TestCluster } from '../support/fakes/test-cluster.ts';

async function elected(leader = 1, actors = [1, 2, 3]): Promise<TestCluster> {
  const cluster = new TestCluster({ founders: actors });
  await cluster.elect(leader);
  return cluster;
}

test('commits produced batches as identical records on all nodes', async () => {
  const cluster = await elected();
  const receipts = [1, 2, 3].map((count) => trackPromise(cluster.stream(1).submit(batch(count))));
  await cluster.propagateCommit();
  assert.deepEqual(
    receipts.map(({ value }) => value?.firstCounter),
    [1, 2, 4],
  );
  const expected = await cluster.recordsOf(1, cluster.stream(1).group.commitIndex);
  for (const actor of [2, 3]) {
    assert.equal(cluster.stream(actor).group.commitIndex, cluster.stream(1).group.commitIndex);
    assert.deepEqual(await cluster.recordsOf(actor, cluster.stream(actor).group.commitIndex), expected);
    assert.deepEqual(cluster.node(actor).storage.disks.get(GROUP)?.records, expected);
  }
  assert.equal(cluster.node(1).observed.commits, 3);
});

test('batches submitted in one event loop iteration share a log entry', async () => {
  const cluster = await elected();
  const before = cluster.stream(1).group.tail.index;
  for (let position = 0; position < 50; position++) trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  assert.equal(cluster.stream(1).group.tail.index, before + 1);
});

test('batches that exceed the entry size limit go into the next entry', async () => {
  const cluster = await elected();
  const before = cluster.stream(1).group.tail.index;
  const half = Math.ceil(LIMITS.entryBytes / 2);
  for (let position = 0; position < 3; position++) trackPromise(cluster.stream(1).submit(batch(1, half)));
  trackPromise(cluster.stream(1).submit(batch(1, 2 * LIMITS.entryBytes)));
  await cluster.propagateCommit();
  assert.equal(cluster.stream(1).group.tail.index, before + 4);
  assert.equal(cluster.stream(3).group.commitIndex, before + 4);
});

test("a forwarded batch gets the receiving node's actor id and is acknowledged once readable there", async () => {
  const cluster = await elected();
  const receipt = trackPromise(cluster.stream(3).submit(batch(2)));
  await cluster.settle();
  const own = trackPromise(cluster.stream(1).submit(batch(1)));
  await cluster.propagateCommit();
  assert.equal(own.state, 'resolved');
  assert.equal(receipt.state, 'resolved');
  assert.ok(cluster.stream(3).group.commitIndex >= (receipt.value?.index ?? Number.POSITIVE_INFINITY));
  assert.deepEqual(await cluster.eventsOf(2), ['1.3', '2.3', '3.1']);
});

test('a forwarded batch is not acknowledged until the receiving node learns of the commit', async () => {
  const cluster = await elected();
  const receipt = trackPromise(cluster.stream(3).submit(batch()));
  await cluster.settle();
  assert.equal(receipt.state, 'resolved');
  cluster.node(3).storage.held = true;
  const second = trackPromise(cluster.stream(3).submit(batch()));
  cluster.holds = ({ to }) => to === 3;
  await cluster.settle();
  assert.equal(cluster.stream(1).group.commitIndex, cluster.stream(1).group.tail.index);
  assert.equal(second.state, 'pending', 'committed by 1 and 2, not yet known to 3');
  cluster.node(3).storage.release();
  cluster.deliver();
  await cluster.advance(200);
  assert.equal(second.state, 'resolved');
});

test('ids have no gaps across leader changes', async () => {
  const cluster = await elected();
  for (const leader of [1, 2, 3, 1]) {
    if (cluster.stream(leader).group.role !== 'leader') {
      const current = [1, 2, 3].find((actor) => cluster.stream(actor).group.role === 'leader') ?? 1;
      cluster.cut(current);
      await cluster.advance(1500, current);
      await cluster.elect(leader);
      cluster.heal();
      await cluster.advance(300);
    }
    for (const actor of [1, 2, 3]) {
      const receipt = trackPromise(cluster.stream(actor).submit(batch(2)));
      await cluster.settle();
      assert.equal(receipt.state, 'resolved', `through ${actor} under leader ${leader}: ${receipt.code}`);
    }
  }
  await cluster.advance(300);
  const counters = (await cluster.eventsOf(2)).map((id) => Number(id.split('.')[0]));
  assert.deepEqual(
    counters,
    Array.from({ length: 24 }, (_, position) => position + 1),
  );
  for (const actor of [1, 3]) assert.deepEqual(await cluster.eventsOf(actor), await cluster.eventsOf(2));
});

test('nothing is acknowledged before it is durable on a majority', async () => {
  const cluster = await elected();
  for (const actor of [1, 2, 3]) cluster.node(actor).storage.held = true;
  const receipt = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  assert.equal(receipt.state, 'pending');
  cluster.node(1).storage.completeNext();
  await cluster.settle();
  assert.equal(receipt.state, 'pending', 'only the leader has it on disk');
  cluster.node(2).storage.completeNext();
  await cluster.settle();
  assert.equal(receipt.state, 'resolved');
});

test('a failed write stops the replica, reports one fatal error and acknowledges nothing', async () => {
  const cluster = await elected();
  for (const actor of [1, 2, 3]) cluster.node(actor).storage.held = true;
  const proposed = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  const waiting = trackPromise(cluster.stream(1).submit(batch()));
  const failure = new Error('input/output error');
  cluster.node(1).storage.fail(failure);
  await turn();
  await cluster.settle();
  assert.deepEqual(cluster.node(1).fatal, [failure]);
  assert.equal(proposed.code, 'OUTCOME_UNKNOWN');
  assert.equal(waiting.code, 'SHUTTING_DOWN', 'it was never in the log');
  cluster.said = [];
  cluster
    .stream(1)
    .group.onMessage(
      cluster.node(2).actor,
      { type: 'heartbeat-result', term: cluster.stream(1).group.term, round: 1, quiesced: false },
      [],
    );
  await cluster.advance(3000, 1);
  assert.deepEqual(
    cluster.said.filter(({ from }) => from === 1),
    [],
    'no more messages are sent',
  );
  assert.equal(cluster.node(1).fatal.length, 1);
  assert.equal(cluster.node(1).clock.timers, 0);
});

test('a follower with a failed write acknowledges nothing', async () => {
  const cluster = await elected();
  cluster.node(2).storage.held = true;
  cluster.cut(3);
  const receipt = trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  cluster.node(2).storage.fail(new Error('no space left on device'));
  await cluster.settle();
  assert.equal(cluster.node(2).fatal.length, 1);
  assert.equal(receipt.state, 'pending');
});

test("a restarted follower catches up from the leader's storage if the records are no longer cached", async () => {
  const cluster = new TestCluster({ cacheBytes: 2000 });
  await cluster.elect(1);
  cluster.crash(3);
  for (let position = 0; position < 40; position++) {
    trackPromise(cluster.stream(1).submit(batch(3, 100)));
    await cluster.settle();
  }
  assert.ok(cluster.node(1).groups.cachedBytes <= 2000);
  cluster.start(3);
  await cluster.advance(300);
  assert.ok(cluster.node(1).storage.readRequests > 0);
  assert.equal(cluster.stream(3).group.commitIndex, cluster.stream(1).group.commitIndex);
  assert.deepEqual(await cluster.eventsOf(3), await cluster.eventsOf(1));
});

test('the leader does not keep rereading its disk for an unreachable follower', async () => {
  const cluster = new TestCluster({ cacheBytes: 2000 });
  await cluster.elect(1);
  cluster.crash(3);
  for (let position = 0; position < 40; position++) {
    trackPromise(cluster.stream(1).submit(batch(3, 100)));
    await cluster.settle();
  }
  // Let the index read these records first, so that its reads are not counted.
  await cluster.advance(1);
  const before = cluster.node(1).storage.readRequests;
  await cluster.advance(100);
  assert.ok(cluster.node(1).storage.readRequests - before <= 3);
});

test("a deposed leader adopts the new leader's log while its own write is still in flight", async () => {
  const cluster = await elected();
  const { storage, fatal } = cluster.node(1);
  storage.held = true;
  cluster.cut(1);
  trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  assert.equal(storage.waiting.length, 1);
  await cluster.elect(2);
  trackPromise(cluster.stream(2).submit(batch()));
  await cluster.settle();
  cluster.heal();
  await cluster.advance(200);
  // The old and the new leader's entries are queued for the disk in that order, and the new ones are already committed.
  while (storage.waiting.length > 0) {
    storage.completeNext();
    await cluster.settle();
  }
  assert.deepEqual(fatal, []);
  storage.release();
  await cluster.advance(200);
  assert.deepEqual(await cluster.eventsOf(1), ['1.2']);
  assert.deepEqual(storage.disks.get(GROUP)?.records, cluster.node(2).storage.disks.get(GROUP)?.records);
});

test('acknowledged events survive a simultaneous crash of all nodes', async () => {
  const cluster = await elected();
  const receipt = trackPromise(cluster.stream(2).submit(batch(5)));
  await cluster.settle();
  assert.equal(receipt.state, 'resolved');
  for (const actor of [1, 2, 3]) cluster.node(actor).storage.held = true;
  const lost = trackPromise(cluster.stream(1).submit(batch(1)));
  await cluster.settle();
  for (const actor of [1, 2, 3]) cluster.crash(actor);
  for (const actor of [1, 2, 3]) cluster.start(actor);
  await cluster.elect(2);
  await cluster.advance(200);
  assert.equal(lost.state, 'pending');
  for (const actor of [1, 2, 3]) assert.deepEqual(await cluster.eventsOf(actor), ['1.2', '2.2', '3.2', '4.2', '5.2']);
});

test('a single-node cluster commits without peers', async () => {
  const cluster = await elected(1, [1]);
  const receipt = trackPromise(cluster.stream(1).submit(batch(3)));
  await cluster.settle();
  assert.equal(receipt.state, 'resolved');
  assert.deepEqual(await cluster.eventsOf(1), ['1.1', '2.1', '3.1']);
});

test('a leadership transfer resolves once another node is leader', async () => {
  const cluster = await elected();
  const done = trackPromise(cluster.stream(1).group.transferLeadership(5000));
  await cluster.settle();
  assert.equal(done.state, 'resolved');
  assert.equal([2, 3].filter((actor) => cluster.stream(actor).group.role === 'leader').length, 1);
});

test('a leadership transfer resolves at its timeout, or immediately if there is no other node', async () => {
  const cluster = await elected();
  cluster.cut(1);
  const done = trackPromise(cluster.stream(1).group.transferLeadership(50));
  await cluster.settle();
  assert.equal(done.state, 'pending');
  await cluster.advance(60, 1);
  assert.equal(done.state, 'resolved');
  const alone = await elected(1, [1]);
  await alone.stream(1).group.transferLeadership(50);
  assert.equal(alone.stream(1).group.role, 'leader');
});

/** Stalls node 2 for three seconds while messages to it pile up. */
async function withStalledFollower(): Promise<TestCluster> {
  const cluster = await elected();
  await cluster.advance(300);
  cluster.holds = ({ to }) => to === 2;
  await cluster.advance(3000, 1, 3);
  return cluster;
}

test('after a stall, a follower processes queued heartbeats before it checks its election timeout', async () => {
  const cluster = await withStalledFollower();
  const { clock, observed } = cluster.node(2);
  const { campaigns } = observed;
  cluster.deliver();
  clock.ignore(false);
  await cluster.settle();
  assert.equal(observed.campaigns, campaigns);
  assert.equal(cluster.stream(2).group.leader, 1);
});

test('after a stall, a follower with no queued heartbeats campaigns', async () => {
  const cluster = await withStalledFollower();
  const { clock, observed } = cluster.node(2);
  const { campaigns } = observed;
  clock.ignore(false);
  await cluster.settle();
  assert.equal(observed.campaigns, campaigns + 1);
});

test('a read returns only committed records', async () => {
  const cluster = await elected();
  trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  for (const actor of [2, 3]) cluster.node(actor).storage.held = true;
  trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  const stream = cluster.stream(1);
  assert.equal(stream.group.tail.index, stream.group.commitIndex + 1);
  const records = await stream.group.read(logIndex(1), logIndex(99), 1_000_000);
  assert.equal(records.at(-1)?.index, stream.group.commitIndex);
});

test('stopping a node settles all pending calls and rejects new ones', async () => {
  const cluster = await elected();
  for (const actor of [2, 3]) cluster.node(actor).storage.held = true;
  const { groups, storage } = cluster.node(1);
  const stream = cluster.stream(1);
  storage.held = true;
  const proposed = trackPromise(stream.submit(batch()));
  await cluster.settle();
  const fates = {
    proposed,
    committed: trackPromise(stream.group.waitCommitted(logIndex(99))),
    role: trackPromise(stream.group.roleChanged()),
    read: trackPromise(stream.group.confirmReadIndex()),
  };
  groups.stop();
  const late = {
    submitted: trackPromise(stream.submit(batch())),
    forwarded: trackPromise(stream.proposeFor(cluster.node(2).actor, batch())),
    read: trackPromise(stream.group.confirmReadIndex()),
  };
  await cluster.settle();
  assert.equal(fates.proposed.code, 'OUTCOME_UNKNOWN');
  assert.equal(fates.committed.code, 'SHUTTING_DOWN');
  assert.equal(fates.role.state, 'resolved');
  assert.equal(fates.read.code, 'SHUTTING_DOWN');
  assert.deepEqual(
    [late.submitted.code, late.forwarded.code, late.read.code],
    ['SHUTTING_DOWN', 'SHUTTING_DOWN', 'SHUTTING_DOWN'],
  );
  assert.equal(cluster.node(1).fatal.length, 0);
  assert.equal(cluster.node(1).clock.timers, 0);
});

test('the leader does not read its disk to probe a linked node that never responds', async () => {
  const cluster = new TestCluster({ cacheBytes: 2000 });
  await cluster.elect(1);
  cluster.crash(3);
  for (let position = 0; position < 40; position++) {
    trackPromise(cluster.stream(1).submit(batch(3, 100)));
    await cluster.settle();
  }
  await cluster.advance(2000);
  const { readRequests } = cluster.node(1).storage;
  cluster.loses = ({ to }) => to === 3;
  cluster.start(3);
  await cluster.advance(2000, 1, 2);
  assert.equal(cluster.node(1).storage.readRequests, readRequests);
  cluster.loses = () => false;
  await cluster.advance(2000);
  assert.deepEqual(await cluster.eventsOf(3), await cluster.eventsOf(1));
});
