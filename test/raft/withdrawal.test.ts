import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, SETTINGS } from './cluster.ts';

function run(cluster: Cluster, durationMs: number): void {
  cluster.settle();
  for (let passedMs = 0; passedMs < durationMs; passedMs += 20) {
    cluster.tick(20);
    cluster.settle();
  }
}

for (const quiescence of [false, true]) {
  const state = quiescence ? 'quiesced' : 'awake';
  const led = (): Cluster => {
    const cluster = new Cluster([1, 2, 3], { settings: { ...SETTINGS, quiescence } });
    cluster.elect(1);
    run(cluster, 500);
    return cluster;
  };

  test(`${state}: a withdrawn leader is replaced within an election timeout, and stays silent until it returns`, () => {
    const cluster = led();
    const { term } = cluster.node(1).core;
    cluster.withdraw(1, [2, 3]);
    run(cluster, SETTINGS.electionTimeoutMs / 2);
    const [successor] = cluster.leaders;
    assert.ok(successor === 2 || successor === 3);

    let sent = 0;
    cluster.onSent = ({ from }) => void (from === 1 && sent++);
    const index = cluster.propose(successor, 'a');
    run(cluster, 10 * SETTINGS.electionTimeoutMs);
    assert.equal(cluster.node(successor).core.commitIndex, index);
    assert.deepEqual([sent, cluster.node(1).core.term, cluster.logOf(1)], [0, term, '1:no-op']);

    cluster.withdraw(1, []);
    run(cluster, 2 * SETTINGS.electionTimeoutMs);
    assert.deepEqual(cluster.leaders, [successor]);
    assert.equal(cluster.logOf(1), cluster.logOf(successor));
  });

  test(`${state}: a withdrawn follower is not chosen as the successor, and returns without an election`, () => {
    const cluster = led();
    cluster.withdraw(2, [1, 3]);
    run(cluster, 20);
    cluster.transfer(1);
    run(cluster, 200);
    assert.deepEqual(cluster.leaders, [3]);
    const { term } = cluster.node(3).core;
    cluster.withdraw(2, []);
    run(cluster, 2 * SETTINGS.electionTimeoutMs);
    assert.deepEqual([cluster.node(2).core.leader, cluster.node(2).core.term], [3, term]);
  });

  test(`${state}: a leader stays if the healthy voters are no quorum`, () => {
    const cluster = led();
    cluster.withdraw(1, [2, 4, 5]);
    run(cluster, 2 * SETTINGS.electionTimeoutMs);
    assert.deepEqual(cluster.leaders, [1]);
  });
}
