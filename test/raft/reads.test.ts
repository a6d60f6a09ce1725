import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, term } from '../../src/base/index.ts';
import { type Cluster, SETTINGS } from './cluster.ts';
import { led, quiescedCluster, quiescedNodes } from './quiesced-cluster.ts';

const receivers = ({ inFlight }: Cluster): number[] => inFlight.map(({ to }) => to);

test('a read asks only as many followers as a majority needs', () => {
  const cluster = quiescedCluster([1, 2, 3, 4, 5]);
  cluster.readIndex(1, 7);
  assert.deepEqual(receivers(cluster), [2, 3]);
  cluster.deliver();
  cluster.deliver(2, 1);
  assert.deepEqual(cluster.node(1).reads, []);
  cluster.deliver(3, 1);
  assert.deepEqual(cluster.node(1).reads, [{ requestId: 7, index: 1 }]);
  assert.equal(cluster.node(1).core.nextDeadlineMs, Number.POSITIVE_INFINITY);
});

test('if the chosen follower is late, another confirms the read and takes its place', () => {
  const cluster = quiescedCluster();
  cluster.readIndex(1, 7);
  cluster.drop();
  assert.equal(cluster.node(1).core.nextDeadlineMs, cluster.nowMs + LIMITS.readFallbackMs);
  cluster.tick(LIMITS.readFallbackMs);
  cluster.settle();
  assert.deepEqual(cluster.node(1).reads, [{ requestId: 7, index: 1 }]);
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
  cluster.readIndex(1, 8);
  assert.deepEqual(receivers(cluster), [3]);
});

test('a read does not wait for a follower whose link is closed', () => {
  const cluster = quiescedCluster();
  cluster.cut(2);
  cluster.link(1, 2, 'closed');
  cluster.readIndex(1, 7);
  cluster.settle();
  assert.deepEqual(cluster.node(1).reads, [{ requestId: 7, index: 1 }]);
});

test('a quiesced leader repeats a round that reached nobody', () => {
  const cluster = quiescedCluster();
  cluster.readIndex(1, 7);
  cluster.tick(LIMITS.readFallbackMs);
  cluster.drop();
  cluster.tick(SETTINGS.heartbeatIntervalMs);
  cluster.settle();
  assert.deepEqual(cluster.node(1).reads, [{ requestId: 7, index: 1 }]);
});

test('a Raft group quiesces while reads are in flight', () => {
  const cluster = led();
  cluster.readIndex(1, 7);
  cluster.tick(SETTINGS.heartbeatIntervalMs, 1);
  cluster.readIndex(1, 8);
  cluster.settle();
  assert.equal(cluster.node(1).reads.length, 2);
  assert.deepEqual(quiescedNodes(cluster), [1, 2, 3]);
});

test("a follower's request confirms its own read only if it forms a majority with the leader", () => {
  const responsesAmong = (voters: number[]): number => {
    const cluster = quiescedCluster(voters);
    cluster.readIndex(3, 7);
    cluster.deliver();
    return cluster.sentBy(1, 'read-index-response').length;
  };
  assert.equal(responsesAmong([1, 2, 3]), 1);
  assert.equal(responsesAmong([1, 2, 3, 4]), 0);
});

test("a request confirms neither the leader's reads, nor a read of a learner or of an earlier term", () => {
  const cluster = led([1, 2, 3], { spares: [4] });
  cluster.change(1, ['learner', 4]);
  cluster.readIndex(1, 7);
  cluster.inject(4, 1, { type: 'read-index-request', term: term(1), requestId: 8 });
  cluster.inject(2, 1, { type: 'read-index-request', term: term(0), requestId: 9 });
  assert.deepEqual(cluster.sentBy(1, 'read-index-response'), []);
  cluster.inject(2, 1, { type: 'read-index-request', term: term(1), requestId: 10 });
  assert.deepEqual(cluster.node(1).reads, []);
});
