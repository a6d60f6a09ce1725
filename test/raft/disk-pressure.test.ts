import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, SETTINGS } from './cluster.ts';

/** Returns a three-node cluster led by node 1. */
function led(quiescence = false): Cluster {
  const cluster = new Cluster([1, 2, 3], { settings: { ...SETTINGS, quiescence } });
  cluster.elect(1);
  return cluster;
}

const refusal = (cluster: Cluster, actor: number) => cluster.node(actor).core.eventRejection();

/** Runs heartbeat rounds and settles the cluster after each. */
function beat(cluster: Cluster, rounds = 2): void {
  for (let round = 0; round < rounds; round++) {
    cluster.tick(100);
    cluster.settle();
  }
}

test('a follower with a full disk accepts no events, and the others commit without it', () => {
  const cluster = led();
  cluster.diskPressure(3, 'full');
  cluster.propose(1, 'a');
  cluster.settle();
  cluster.propose(1, 'b');
  cluster.settle();
  assert.equal(cluster.logOf(3), '1:no-op');
  assert.equal(cluster.node(1).core.commitIndex, 3);
  assert.equal(refusal(cluster, 1), undefined);
});

test('a follower with a full disk gets no appends until it recovers, and then catches up', () => {
  const cluster = led();
  cluster.diskPressure(3, 'full');
  cluster.propose(1, 'a');
  cluster.settle();
  let appends = 0;
  cluster.onSent = ({ to, message }) => {
    if (to === 3 && message.type === 'append') appends++;
  };
  for (let second = 0; second < 30; second++) {
    cluster.propose(1, `${second}`);
    beat(cluster, 10);
  }
  assert.equal(appends, 0, 'no busy loop, and no repetition after a time-out');
  cluster.diskPressure(3, 'ok');
  beat(cluster);
  assert.equal(cluster.logOf(3), cluster.logOf(1));
});

test('a follower that restarts with a full disk learns again that it is falling behind', () => {
  const cluster = led();
  cluster.diskPressure(3, 'full');
  cluster.propose(1, 'a');
  cluster.settle();
  cluster.crashed(3);
  cluster.restart(3);
  beat(cluster);
  assert.equal(cluster.logOf(3), '1:no-op');
  assert.equal(cluster.node(3).core.isBlockedByDisk, true);
});

test('a follower with a full disk still accepts entries without events', () => {
  const cluster = led();
  cluster.diskPressure(2, 'full');
  cluster.diskPressure(3, 'full');
  beat(cluster);
  cluster.diskPressure(1, 'full');
  beat(cluster);
  assert.notEqual(cluster.change(1, ['removed', 3]), undefined);
  cluster.settle();
  assert.deepEqual(cluster.node(1).core.configuration.voters, [1, 2]);
});

test('the leader rejects events while a majority of disks is full, until one recovers', () => {
  const cluster = led();
  cluster.diskPressure(2, 'full');
  cluster.diskPressure(3, 'full');
  beat(cluster);
  assert.equal(refusal(cluster, 1), 'majority');
  cluster.diskPressure(3, 'low');
  beat(cluster);
  assert.equal(refusal(cluster, 1), undefined, 'a low follower still accepts events');
});

test('a leader that is low on space transfers leadership to a server with enough space', () => {
  const cluster = led();
  cluster.diskPressure(1, 'low');
  cluster.diskPressure(2, 'low');
  beat(cluster, 3);
  assert.deepEqual(cluster.leaders, [3]);
  assert.equal(refusal(cluster, 3), undefined);
});

test('if all disks are low, the leader stays, rejects events and still confirms reads', () => {
  const cluster = led();
  cluster.diskPressure(2, 'full');
  cluster.diskPressure(3, 'low');
  beat(cluster);
  cluster.diskPressure(1, 'full');
  beat(cluster, 5);
  assert.deepEqual(cluster.leaders, [1]);
  assert.equal(refusal(cluster, 1), 'own disk');
  assert.equal(cluster.readIndex(1, 7), true);
  cluster.settle();
  assert.deepEqual(cluster.node(1).reads.at(-1), { requestId: 7, index: 1 });
});

test('a new leader is elected and commits its no-op even if all disks are full', () => {
  const cluster = led();
  cluster.propose(1, 'a');
  cluster.settle();
  cluster.diskPressure(1, 'full');
  cluster.diskPressure(2, 'full');
  cluster.diskPressure(3, 'full');
  cluster.crashed(1);
  cluster.elect(2);
  assert.equal(cluster.node(2).core.commitIndex, 3);
  assert.equal(cluster.logOf(3), '1:no-op 1:a 2:no-op');
});

test('a server that is low on space campaigns later than the others', () => {
  const cluster = new Cluster([1, 2]);
  cluster.diskPressure(1, 'low');
  cluster.crashed(1);
  cluster.restart(1);
  assert.ok(cluster.node(1).core.nextDeadlineMs > cluster.node(2).core.nextDeadlineMs + SETTINGS.electionTimeoutMs / 2);
});

test('a quiesced leader wakes and transfers leadership when its disk runs low', () => {
  const cluster = led(true);
  beat(cluster, 5);
  assert.ok(cluster.node(1).core.isQuiesced);
  cluster.diskPressure(1, 'low');
  assert.ok(!cluster.node(1).core.isQuiesced);
  beat(cluster, 2);
  assert.equal(cluster.leaders.includes(1), false);
});

test('a quiesced leader that runs low on space yields leadership without waiting for a heartbeat', () => {
  const cluster = led(true);
  beat(cluster, 5);
  cluster.diskPressure(1, 'low');
  assert.equal(refusal(cluster, 1), 'yielding', 'the followers have space and are up to date');
});

test('a quiesced follower with a full disk rejects the append that wakes it', () => {
  const cluster = led(true);
  beat(cluster, 5);
  cluster.diskPressure(3, 'full');
  assert.ok(cluster.node(3).core.isQuiesced, 'disk pressure alone does not wake it');
  cluster.propose(1, 'a');
  cluster.settle();
  assert.equal(cluster.logOf(3), '1:no-op');
  assert.equal(cluster.node(1).core.commitIndex, 2);
});

test('no record may use the reserve if the only reachable follower is full', () => {
  const cluster = led();
  cluster.diskPressure(2, 'full');
  cluster.diskPressure(3, 'low');
  beat(cluster);
  cluster.diskPressure(1, 'low');
  const { core } = cluster.node(1);
  const refusals = () => [core.eventRejection('progress'), core.eventRejection('cleanup')];
  assert.deepEqual(refusals(), [undefined, undefined]);
  cluster.crashed(3);
  beat(cluster, 15);
  assert.deepEqual(refusals(), ['majority', 'majority']);
});
