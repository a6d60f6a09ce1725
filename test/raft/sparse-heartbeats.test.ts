import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId } from '../../src/base/index.ts';
import { Cluster, type ClusterOptions, SETTINGS } from './cluster.ts';

const TIMEOUT_MS = SETTINGS.electionTimeoutMs;

/** Returns a cluster led by node 1, just after a sparse heartbeat round. Tests may change `settings` later. */
function sparseCluster(options: ClusterOptions = {}) {
  const settings = { ...SETTINGS, sparseAbove: -1 };
  const cluster = new Cluster([1, 2, 3], { ...options, settings });
  cluster.elect(1);
  run(cluster, TIMEOUT_MS - (cluster.nowMs % TIMEOUT_MS));
  return { cluster, settings };
}

function run(cluster: Cluster, forMs: number): void {
  for (const endMs = cluster.nowMs + forMs; cluster.nowMs < endMs; cluster.settle())
    cluster.tick(Math.min(10, endMs - cluster.nowMs));
}

/** Runs the cluster for `forMs` and returns the types of the messages sent. */
function sentWithin(cluster: Cluster, forMs: number): string[] {
  const types: string[] = [];
  cluster.onSent = ({ message }) => types.push(message.type);
  run(cluster, forMs);
  return types;
}

test("a leader sends one heartbeat round per election timeout and monitors its peers' nodes", () => {
  const { cluster } = sparseCluster();
  const sent = sentWithin(cluster, 10 * TIMEOUT_MS + 900);
  assert.deepEqual(new Set(sent), new Set(['heartbeat', 'heartbeat-result']));
  assert.equal(sent.length, 10 * 4);
  assert.equal(cluster.node(2).core.isLeaderOverdue(cluster.nowMs), false);
  assert.deepEqual(cluster.node(1).core.watchedPeers, [2, 3].map(actorId));
  assert.deepEqual(cluster.node(2).core.watchedPeers, [actorId(1)]);
});

test('a leader on a live node survives three lost heartbeat rounds but not seven', () => {
  const { cluster } = sparseCluster();
  cluster.cut(1);
  assert.ok(!sentWithin(cluster, 3.5 * TIMEOUT_MS).includes('vote-request'));
  assert.deepEqual(cluster.leaders, [1]);
  run(cluster, 3.5 * TIMEOUT_MS);
  assert.deepEqual(cluster.leaders, [2]);
});

test('a leader on a silent node steps down immediately and is replaced within an election timeout', () => {
  const { cluster } = sparseCluster();
  cluster.cut(1);
  for (const follower of [2, 3]) {
    cluster.presence(follower, 1, 'silent');
    cluster.presence(1, follower, 'silent');
  }
  run(cluster, SETTINGS.heartbeatIntervalMs);
  assert.ok(!cluster.leaders.includes(1));
  run(cluster, TIMEOUT_MS - SETTINGS.heartbeatIntervalMs);
  assert.deepEqual(cluster.leaders, [2]);
});

test('followers do not wait for a leader that restarted unnoticed', () => {
  const { cluster } = sparseCluster();
  cluster.crashed(1);
  cluster.restart(1);
  run(cluster, TIMEOUT_MS / 2);
  assert.deepEqual(cluster.leaders, [1]);
  assert.equal(cluster.node(1).core.term, 2);
});

test("a follower that wrongly suspected the leader's node does not campaign", () => {
  const { cluster } = sparseCluster();
  cluster.presence(2, 1, 'silent');
  cluster.presence(2, 1, 'present');
  assert.ok(!sentWithin(cluster, 2 * TIMEOUT_MS).includes('vote-request'));
});

test('normal heartbeats and timeouts resume once few Raft groups are awake', () => {
  const { cluster, settings } = sparseCluster();
  settings.sparseAbove = 0;
  assert.ok(!sentWithin(cluster, 7 * TIMEOUT_MS).includes('vote-request'));
  assert.equal(sentWithin(cluster, TIMEOUT_MS).length, 10 * 4);
  assert.deepEqual(cluster.node(1).core.watchedPeers, []);
  cluster.cut(1);
  run(cluster, 1.25 * TIMEOUT_MS);
  assert.deepEqual(cluster.leaders, [2]);
});

test('a Raft group with a learner keeps the normal heartbeat interval', () => {
  const { cluster } = sparseCluster({ spares: [4] });
  cluster.cut(4);
  cluster.change(1, ['learner', 4]);
  run(cluster, TIMEOUT_MS);
  assert.equal(sentWithin(cluster, TIMEOUT_MS).length, 10 * 4);
});

test('a leader that cannot send to one follower or receive from the other is replaced quickly', () => {
  const { cluster } = sparseCluster();
  cluster.cut(1, 2);
  cluster.cut(3, 1);
  run(cluster, TIMEOUT_MS);
  cluster.presence(2, 1, 'silent');
  cluster.presence(1, 3, 'silent');
  run(cluster, 1.5 * TIMEOUT_MS);
  assert.ok(cluster.leaders.length === 1 && cluster.leaders[0] !== 1, `${cluster.leaders} leads`);
});

test('a leader survives a brief link failure just before a heartbeat round', () => {
  const { cluster } = sparseCluster();
  run(cluster, 0.9 * TIMEOUT_MS);
  cluster.cut(1);
  for (const follower of [2, 3]) cluster.link(1, follower, 'closed');
  run(cluster, 0.5 * TIMEOUT_MS);
  cluster.heal();
  for (const follower of [2, 3]) cluster.link(1, follower, 'open');
  assert.ok(!sentWithin(cluster, 2 * TIMEOUT_MS).includes('vote-request'));
});

test("the normal election timeout applies if a removed leader's timeout-now message is lost", () => {
  const { cluster } = sparseCluster();
  cluster.onSent = ({ message }) => {
    if (message.type === 'timeout-now') cluster.inFlight.pop();
  };
  cluster.change(1, ['removed', 1]);
  run(cluster, 1.25 * TIMEOUT_MS);
  assert.deepEqual(cluster.leaders, [2]);
});
