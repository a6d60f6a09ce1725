import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, SETTINGS } from './cluster.js';
import type { Write } from './core-node.js';

/** Whether a campaign of node 1 is due, once its time has come, and whether one is under way. */
function campaignOf(cluster: Cluster): { isDue: boolean; isUnderWay: boolean } {
  const { core } = cluster.node(1);
  const dueMs = Math.max(cluster.nowMs, core.nextDeadlineMs);
  return { isDue: core.isCampaignDue(dueMs), isUnderWay: core.isCampaigning };
}

test('a campaign is due when a server has missed its leader for long enough, and no sooner', () => {
  const cluster = new Cluster([1, 2, 3]);
  assert.ok(!cluster.node(1).core.isCampaignDue(cluster.node(1).core.nextDeadlineMs - 1));
  assert.deepEqual(campaignOf(cluster), { isDue: true, isUnderWay: false });
});

test('a campaign is under way until the first commit of the term, or until another server leads', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.campaign(1);
  assert.ok(campaignOf(cluster).isUnderWay);
  cluster.win(1);
  assert.deepEqual(campaignOf(cluster), { isDue: false, isUnderWay: true });
  cluster.settle();
  assert.deepEqual(campaignOf(cluster), { isDue: false, isUnderWay: false });

  const beaten = new Cluster([1, 2, 3]);
  beaten.campaign(1);
  beaten.drop();
  beaten.elect(2);
  assert.ok(!campaignOf(beaten).isUnderWay);
});

test('a server that no quorum can hear does not count as campaigning, however often it tries', () => {
  const lost = { isDue: false, isUnderWay: false };
  const cluster = new Cluster([1, 2, 3]);
  cluster.campaign(1);
  cluster.link(1, 2, 'closed');
  assert.ok(campaignOf(cluster).isUnderWay, 'one other is enough');
  cluster.presence(1, 3, 'silent');
  assert.deepEqual(campaignOf(cluster), lost);
  cluster.campaign(1);
  assert.deepEqual(campaignOf(cluster), lost);
  cluster.link(1, 2, 'open');
  assert.deepEqual(campaignOf(cluster), { isDue: true, isUnderWay: true });
});

/** Runs the cluster for a minute, or until it has a leader, on disks that take so long for each write. */
function electOnSlowDisks(cluster: Cluster, writeMs: number): void {
  const begunMs = new Map<Write, number>();
  while (cluster.leaders.length === 0 && cluster.nowMs < 60_000) {
    cluster.tick(10);
    cluster.deliver();
    for (const { self, writeUnderWay: write } of cluster.nodes.values()) {
      if (write === undefined) continue;
      if (!begunMs.has(write)) begunMs.set(write, cluster.nowMs);
      if (cluster.nowMs >= (begunMs.get(write) ?? 0) + writeMs) cluster.persist(self);
    }
  }
}

for (const writeMs of [300, 600, 1200])
  test(`a leader is elected where each write takes ${writeMs} ms, and is missed as soon as any other`, () => {
    const cluster = new Cluster([1, 2, 3]);
    electOnSlowDisks(cluster, writeMs);
    assert.equal(cluster.leaders.length, 1);
    cluster.settle();
    for (const { core } of cluster.nodes.values())
      assert.ok(core.nextDeadlineMs <= cluster.nowMs + 1.25 * SETTINGS.electionTimeoutMs);
  });
