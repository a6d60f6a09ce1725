import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster } from './cluster.js';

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
