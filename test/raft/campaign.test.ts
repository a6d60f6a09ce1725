import assert from 'node:assert/strict';
import { test } from 'node:test';
import { term } from '../../src/base/index.ts';
import { Cluster, SETTINGS } from './cluster.ts';
import type { Write } from './core-node.ts';

/** Returns whether node 1 would campaign at its next deadline, and whether it is campaigning now. */
function campaignOf(cluster: Cluster): { isDue: boolean; isUnderWay: boolean } {
  const { core } = cluster.node(1);
  const dueMs = Math.max(cluster.nowMs, core.nextDeadlineMs);
  return { isDue: core.isCampaignDue(dueMs), isUnderWay: core.isCampaigning };
}

test('a campaign is due at the election timeout and not before', () => {
  const cluster = new Cluster([1, 2, 3]);
  assert.ok(!cluster.node(1).core.isCampaignDue(cluster.node(1).core.nextDeadlineMs - 1));
  assert.deepEqual(campaignOf(cluster), { isDue: true, isUnderWay: false });
});

test('a campaign lasts until the first commit of the term, or until another server becomes leader', () => {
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

test('a server that cannot reach a quorum does not count as campaigning', () => {
  const lost = { isDue: false, isUnderWay: false };
  const cluster = new Cluster([1, 2, 3]);
  cluster.campaign(1);
  cluster.link(1, 2, 'closed');
  assert.ok(campaignOf(cluster).isUnderWay, 'one other vote is enough');
  cluster.presence(1, 3, 'silent');
  assert.deepEqual(campaignOf(cluster), lost);
  cluster.campaign(1);
  assert.deepEqual(campaignOf(cluster), lost);
  cluster.link(1, 2, 'open');
  assert.deepEqual(campaignOf(cluster), { isDue: true, isUnderWay: true });
});

/** Runs the cluster for `forMs`. Each write takes `writeMs(actor)` to complete. */
function runOnSlowDisks(cluster: Cluster, forMs: number, writeMs: (actor: number) => number): void {
  const begunMs = new Map<Write, number>();
  for (const endMs = cluster.nowMs + forMs; cluster.nowMs < endMs;) {
    cluster.tick(10);
    cluster.deliver();
    for (const { self, writeUnderWay: write } of cluster.nodes.values()) {
      if (write === undefined) continue;
      if (!begunMs.has(write)) begunMs.set(write, cluster.nowMs);
      if (cluster.nowMs >= (begunMs.get(write) ?? 0) + writeMs(self)) cluster.persist(self);
    }
  }
}

function termsOf(cluster: Cluster): number[] {
  return [...cluster.nodes.values()].map(({ core }) => core.term);
}

for (const writeMs of [300, 600, 1200, 5000])
  for (const [which, ofFirstMs] of [
    ['each disk takes', writeMs],
    ["the voters' disks take", 0],
  ] as const)
    test(`the first election succeeds if ${which} ${writeMs} ms per write`, () => {
      const cluster = new Cluster([1, 2, 3]);
      const writeMsOf = (actor: number): number => (actor === 1 ? ofFirstMs : writeMs);
      runOnSlowDisks(cluster, ofFirstMs + writeMs + 500, writeMsOf);
      assert.deepEqual(cluster.leaders, [1]);
      runOnSlowDisks(cluster, 20_000, writeMsOf);
      assert.deepEqual(termsOf(cluster), [1, 1, 1]);
      for (const { core } of cluster.nodes.values())
        assert.ok(
          core.nextDeadlineMs <= cluster.nowMs + 1.25 * SETTINGS.electionTimeoutMs,
          'the election timeout is back to normal',
        );
    });

test('duplicate votes do not re-elect a former leader in the same term', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  cluster.cut(1);
  while (cluster.node(1).core.role !== 'pre-candidate') cluster.tick(100, 1);
  for (const from of [2, 3])
    cluster.inject(from, 1, { type: 'vote-response', term: term(1), granted: true, preVote: false });
  assert.deepEqual(cluster.leaders, []);
});
