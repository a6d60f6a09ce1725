import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId } from '../../src/base/index.js';
import { Cluster, type ClusterOptions, SETTINGS } from './cluster.js';

const TIMEOUT_MS = SETTINGS.electionTimeoutMs;

/** Node 1 leads with sparse heartbeats, and a round has just been answered. `settings` may be changed later. */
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

/** The types of the messages that are sent within so long. */
function sentWithin(cluster: Cluster, forMs: number): string[] {
  const types: string[] = [];
  cluster.onSent = ({ message }) => types.push(message.type);
  run(cluster, forMs);
  return types;
}

test('a round comes once per election time-out; nobody misses the leader, and the nodes watch each other', () => {
  const { cluster } = sparseCluster();
  const sent = sentWithin(cluster, 10 * TIMEOUT_MS + 900);
  assert.deepEqual(new Set(sent), new Set(['heartbeat', 'heartbeat-result']));
  assert.equal(sent.length, 10 * 4);
  assert.equal(cluster.node(2).core.isLeaderOverdue(cluster.nowMs), false);
  assert.deepEqual(cluster.node(1).core.watchedPeers, [2, 3].map(actorId));
  assert.deepEqual(cluster.node(2).core.watchedPeers, [actorId(1)]);
});

test('while the nodes are heard, a leader outlasts three lost rounds, and not seven', () => {
  const { cluster } = sparseCluster();
  cluster.cut(1);
  assert.ok(!sentWithin(cluster, 3.5 * TIMEOUT_MS).includes('vote-request'));
  assert.deepEqual(cluster.leaders, [1]);
  run(cluster, 3.5 * TIMEOUT_MS);
  assert.deepEqual(cluster.leaders, [2]);
});

test('a leader on a silent node is replaced within an election time-out, and steps down at once', () => {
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

test('a leader that has restarted unnoticed is not waited for', () => {
  const { cluster } = sparseCluster();
  cluster.crashed(1);
  cluster.restart(1);
  run(cluster, TIMEOUT_MS / 2);
  assert.deepEqual(cluster.leaders, [1]);
  assert.equal(cluster.node(1).core.term, 2);
});

test('a follower that has missed the leader in vain hears it at once', () => {
  const { cluster } = sparseCluster();
  cluster.presence(2, 1, 'silent');
  cluster.presence(2, 1, 'present');
  assert.ok(!sentWithin(cluster, 2 * TIMEOUT_MS).includes('vote-request'));
});

test('when few groups are awake again, heartbeats and time-outs are as usual', () => {
  const { cluster, settings } = sparseCluster();
  settings.sparseAbove = 0;
  assert.ok(!sentWithin(cluster, 7 * TIMEOUT_MS).includes('vote-request'));
  assert.equal(sentWithin(cluster, TIMEOUT_MS).length, 10 * 4);
  assert.deepEqual(cluster.node(1).core.watchedPeers, []);
  cluster.cut(1);
  run(cluster, 1.25 * TIMEOUT_MS);
  assert.deepEqual(cluster.leaders, [2]);
});

test('a group with a learner keeps its usual heartbeats', () => {
  const { cluster } = sparseCluster({ spares: [4] });
  cluster.cut(4);
  cluster.change(1, ['learner', 4]);
  run(cluster, TIMEOUT_MS);
  assert.equal(sentWithin(cluster, TIMEOUT_MS).length, 10 * 4);
});

test('a leader that one follower does not hear, and that does not hear the other, gives way soon', () => {
  const { cluster } = sparseCluster();
  cluster.cut(1, 2);
  cluster.cut(3, 1);
  run(cluster, TIMEOUT_MS);
  cluster.presence(2, 1, 'silent');
  cluster.presence(1, 3, 'silent');
  run(cluster, 1.5 * TIMEOUT_MS);
  assert.ok(cluster.leaders.length === 1 && cluster.leaders[0] !== 1, `${cluster.leaders} leads`);
});

test('a leader outlasts a short loss of its links just before a round', () => {
  const { cluster } = sparseCluster();
  run(cluster, 0.9 * TIMEOUT_MS);
  cluster.cut(1);
  for (const follower of [2, 3]) cluster.link(1, follower, 'closed');
  run(cluster, 0.5 * TIMEOUT_MS);
  cluster.heal();
  for (const follower of [2, 3]) cluster.link(1, follower, 'open');
  assert.ok(!sentWithin(cluster, 2 * TIMEOUT_MS).includes('vote-request'));
});

test('a leader that has left is missed as usual where its successor is not told', () => {
  const { cluster } = sparseCluster();
  cluster.onSent = ({ message }) => {
    if (message.type === 'timeout-now') cluster.inFlight.pop();
  };
  cluster.change(1, ['removed', 1]);
  run(cluster, 1.25 * TIMEOUT_MS);
  assert.deepEqual(cluster.leaders, [2]);
});
