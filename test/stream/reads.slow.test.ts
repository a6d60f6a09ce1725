import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, LIMITS, type LogIndex, logIndex } from '../../src/base/index.ts';
import { batchesOf, eventsOf, packBody } from '../../src/codecs/index.ts';
import { Deadlines } from '../../src/raft-group/index.ts';
import { ReadIndexes } from '../../src/raft-group/requests/read-indexes.ts';
import { IndexWaiters, RoleWaiters } from '../../src/raft-group/requests/waiters.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';
import { batch, SETTINGS, TestCluster } from '../support/fakes/test-cluster.ts';

async function elected(leader = 1): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(leader);
  return cluster;
}

const handled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('confirmReadIndex covers writes that were acknowledged through another node', async () => {
  const cluster = await elected();
  for (const actor of [1, 2, 3]) {
    const receipt = trackPromise(cluster.stream(actor).submit(batch()));
    await cluster.settle();
    assert.equal(receipt.state, 'resolved');
    for (const reader of [1, 2, 3]) {
      const confirmed = trackPromise(cluster.stream(reader).group.confirmReadIndex());
      await cluster.settle();
      assert.ok(
        (confirmed.value ?? 0) >= (receipt.value?.index ?? Number.POSITIVE_INFINITY),
        `produced through ${actor}, read at ${reader}`,
      );
      assert.ok(cluster.stream(reader).group.commitIndex >= (confirmed.value ?? Number.POSITIVE_INFINITY));
    }
  }
});

test('confirmReadIndex waits until the index is committed locally', async () => {
  const cluster = await elected();
  // Node 3 receives no appends or commit index, but does get its read index response.
  cluster.loses = ({ to, message }) => to === 3 && (message?.type === 'append' || message?.type === 'heartbeat');
  trackPromise(cluster.stream(1).submit(batch()));
  await cluster.settle();
  const behind = cluster.stream(3).group.commitIndex;
  assert.ok(behind < cluster.stream(1).group.commitIndex);
  const confirmed = trackPromise(cluster.stream(3).group.confirmReadIndex());
  await cluster.settle();
  assert.equal(cluster.stream(3).group.commitIndex, behind);
  assert.equal(confirmed.state, 'pending');
  cluster.loses = () => false;
  await cluster.advance(3000);
  assert.equal(confirmed.value, behind + 1);
});

test('confirmReadIndex retries with the new leader after a leader change', async () => {
  const cluster = await elected();
  cluster.cut(1);
  const own = trackPromise(cluster.stream(1).group.confirmReadIndex());
  await cluster.settle();
  await cluster.elect(2);
  const receipt = trackPromise(cluster.stream(2).submit(batch()));
  await cluster.settle();
  assert.equal(own.state, 'pending', 'the deposed leader confirms nothing');
  cluster.heal();
  await cluster.advance(600);
  assert.ok((own.value ?? 0) >= (receipt.value?.index ?? Number.POSITIVE_INFINITY));
});

test('confirmReadIndex fails with NO_LEADER if no majority responds in time', async () => {
  const cluster = await elected();
  cluster.crash(2);
  cluster.crash(3);
  const fate = trackPromise(cluster.stream(1).group.confirmReadIndex());
  await cluster.advance(LIMITS.readIndexTimeoutMs - 100);
  assert.equal(fate.state, 'pending');
  await cluster.advance(500);
  assert.equal(fate.code, 'NO_LEADER');
});

test('waitCommitted resolves at the commit, and rejects if its signal is aborted', async () => {
  const cluster = await elected();
  const next = logIndex(cluster.stream(2).group.commitIndex + 1);
  const leaves = new AbortController();
  const left = trackPromise(cluster.stream(2).group.waitCommitted(next, leaves.signal));
  const gone = trackPromise(cluster.stream(2).group.waitCommitted(next, AbortSignal.abort()));
  const stays = trackPromise(cluster.stream(2).group.waitCommitted(next));
  const known = trackPromise(cluster.stream(2).group.waitCommitted(logIndex(1)));
  leaves.abort();
  await cluster.settle();
  assert.deepEqual([left.code, gone.code, stays.state, known.state], ['CANCELLED', 'CANCELLED', 'pending', 'resolved']);
  trackPromise(cluster.stream(1).submit(batch()));
  await cluster.propagateCommit();
  assert.equal(stays.state, 'resolved');
});

test('a tail fails with NO_LEADER if its node has no leader for longer than an election takes', async () => {
  const cluster = await elected();
  const { group, commitWaiters } = cluster.stream(2);
  const { signal } = new AbortController();
  const next = (): PromiseState<void> => trackPromise(commitWaiters.reached(logIndex(group.commitIndex + 1), signal));
  const tail = next();
  cluster.cut(2);
  await cluster.advanceUntil('it has no leader', 3000, () => group.leader === undefined);
  await cluster.advance(SETTINGS.electionTimeoutMs / 4 - 50);
  assert.equal(tail.state, 'pending');
  await cluster.advance(200);
  assert.equal(tail.code, 'NO_LEADER');
  const another = next();
  await cluster.settle();
  assert.equal(another.code, 'NO_LEADER');
  cluster.heal();
  await cluster.advanceUntil('it follows again', 3000, () => group.leader !== undefined);
  const goesOn = next();
  trackPromise(cluster.stream(1).submit(batch()));
  await cluster.propagateCommit();
  assert.equal(goesOn.state, 'resolved');
});

test('a tail fails with NO_LEADER if its node can receive from the leader but not send to it', async () => {
  const cluster = await elected();
  const { group, commitWaiters } = cluster.stream(2);
  const next = (): PromiseState<void> =>
    trackPromise(commitWaiters.reached(logIndex(group.commitIndex + 1), new AbortController().signal));
  const tail = next();
  group.onLink(actorId(1), 'closed');
  await cluster.advance(SETTINGS.electionTimeoutMs + 100);
  assert.deepEqual([tail.code, group.leader], ['NO_LEADER', 1]);
  group.onLink(actorId(1), 'open');
  await cluster.settle();
  assert.equal(next().state, 'pending');
});

test('waiters are removed when their signal is aborted', async () => {
  const waiters = new IndexWaiters(logIndex(0));
  const roles = new RoleWaiters();
  const leaves = new AbortController();
  const fates = [
    trackPromise(waiters.reached(logIndex(5), leaves.signal)),
    trackPromise(roles.changed(leaves.signal)),
    trackPromise(roles.changed()),
  ];
  assert.equal(waiters.size + roles.size, 3);
  leaves.abort();
  await handled();
  assert.equal(waiters.size + roles.size, 1);
  assert.deepEqual(
    fates.map(({ state, code }) => code ?? state),
    ['CANCELLED', 'resolved', 'pending'],
  );
  roles.wake();
  await handled();
  assert.equal(fates[2]?.state, 'resolved');
  assert.equal(waiters.size + roles.size, 0);
});

// Read index requests, of which only one is in flight at a time

interface ReadIndexFixture {
  readonly clock: ManualClock;
  readonly asked: number[];
  readonly reads: ReadIndexes;
  readonly pass: (ms: number) => Promise<void>;
}

function readIndexFixture(firstRequestId = 0): ReadIndexFixture {
  const clock = new ManualClock();
  const asked: number[] = [];
  const core = { readIndex: (requestId: number) => asked.push(requestId) > 0 };
  const inbox = {
    post: (take?: () => void): boolean => {
      take?.();
      return true;
    },
  };
  const reads = new ReadIndexes(
    { clock, deadlines: new Deadlines(clock, Number.POSITIVE_INFINITY), core, inbox },
    firstRequestId,
  );
  const pass = async (ms: number): Promise<void> => {
    clock.stall(ms);
    clock.runTimers();
    await handled();
  };
  return { clock, asked, reads, pass };
}

test('reads that arrive while a read index request is in flight share the next request', async () => {
  const { asked, reads } = readIndexFixture();
  const first = trackPromise(reads.confirm());
  const rest = [1, 2, 3].map(() => trackPromise(reads.confirm()));
  reads.settled(asked[0] ?? 0, logIndex(5));
  await handled();
  assert.equal(first.value, 5);
  assert.deepEqual(
    rest.map(({ state }) => state),
    ['pending', 'pending', 'pending'],
    'the response covers only earlier reads',
  );
  assert.equal(asked.length, 2);
  reads.settled(asked[1] ?? 0, logIndex(6));
  await handled();
  assert.deepEqual(
    rest.map(({ value }) => value),
    [6, 6, 6],
  );
});

test('retries a read index request and accepts a late response to an earlier attempt', async () => {
  const { asked, reads, pass } = readIndexFixture();
  const fate = trackPromise(reads.confirm());
  for (let again = 0; again < 3; again++) await pass(200);
  assert.equal(asked.length, 4);
  reads.settled(asked[1] ?? 0, logIndex(9));
  await handled();
  assert.equal(fate.value, 9, 'otherwise a leader with 300 ms of latency could never confirm a read');
});

test('a response to an earlier read index request does not confirm a later read', async () => {
  const { asked, reads, pass } = readIndexFixture();
  trackPromise(reads.confirm());
  await pass(200);
  reads.settled(asked[0] ?? 0, logIndex(5));
  const later = trackPromise(reads.confirm());
  reads.settled(asked[1] ?? 0, logIndex(5));
  await handled();
  assert.equal(later.state, 'pending');
  reads.settled(asked[2] ?? 0, logIndex(7));
  await handled();
  assert.equal(later.value, 7);
});

test('ignores read index responses to requests from before a restart', async () => {
  const { asked, reads } = readIndexFixture(7000);
  const fate = trackPromise(reads.confirm());
  for (const requestId of [0, 1, 2, 6999]) reads.settled(requestId, logIndex(5));
  await handled();
  assert.equal(fate.state, 'pending');
  assert.ok((asked[0] ?? 0) >= 7000);
});

test('a response without a confirmed index does not confirm a read', async () => {
  const { asked, reads, pass } = readIndexFixture();
  const fate = trackPromise(reads.confirm());
  const none: LogIndex = logIndex(0);
  reads.settled(asked[0] ?? 0, none);
  await pass(LIMITS.readIndexTimeoutMs);
  assert.equal(fate.code, 'NO_LEADER');
});

test('limits pending confirmed reads and rejects them when the node stops', async () => {
  const { clock, reads } = readIndexFixture();
  trackPromise(reads.confirm());
  const waiting = Array.from({ length: LIMITS.pendingReadIndexes }, () => trackPromise(reads.confirm()));
  const refused = trackPromise(reads.confirm());
  await handled();
  assert.equal(refused.code, 'TOO_MANY_REQUESTS');
  reads.stop();
  const late = trackPromise(reads.confirm());
  await handled();
  assert.deepEqual(new Set(waiting.map(({ code }) => code)), new Set(['SHUTTING_DOWN']));
  assert.equal(late.code, 'SHUTTING_DOWN');
  assert.equal(clock.timers, 0);
});

test('a restarted leader serves committed records, not the stale ones still on its disk', async () => {
  const cluster = new TestCluster();
  await cluster.advance(2000, 1);
  const submit = (actor: number, text: string) =>
    trackPromise(cluster.stream(actor).submit(packBody([{ namespace: '/a', data: Buffer.from(text) }])));
  submit(1, 'kept');
  await cluster.settle();
  await cluster.advance(200);
  cluster.cut(1);
  submit(1, 'stale');
  await cluster.settle();
  cluster.crash(1);
  for (const survivor of [2, 3]) cluster.stream(survivor).group.onLink(actorId(1), 'refused');
  await cluster.advance(4000);
  const leader = [2, 3].find((actor) => cluster.stream(actor).group.role === 'leader');
  assert.ok(leader !== undefined);
  submit(leader, 'new');
  await cluster.settle();
  cluster.start(1);
  // Delay the write that replaces the stale records.
  cluster.node(1).storage.held = true;
  cluster.heal();
  await cluster.settle();
  await cluster.advance(300);
  const { commitIndex } = cluster.stream(1).group;
  assert.equal(
    commitIndex,
    cluster.stream(leader).group.commitIndex,
    'it learns the commit index before its write completes',
  );
  const texts = (await cluster.recordsOf(1, commitIndex))
    .filter(({ kind }) => kind === 'events')
    .flatMap(batchesOf)
    .flatMap((batch) => eventsOf(batch, 'all').map(({ data }) => Buffer.from(data).toString()));
  assert.deepEqual(texts, ['kept', 'new']);
});
