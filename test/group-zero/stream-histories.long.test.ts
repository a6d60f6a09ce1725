/** Placement, moves and the life cycle of streams in simulated clusters, and planted bugs that the checks must find. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { type ActorId, LIMITS } from '../../src/base/index.ts';
import { Replication } from '../../src/cluster/index.ts';
import { MembershipReconciler } from '../../src/cluster/membership-reconciler.ts';
import { RaftGroup } from '../../src/raft-group/raft-group.ts';
import { ClusterAdmission } from '../../src/state-machines/cluster/cluster-kind.ts';
import type { ClusterState } from '../../src/state-machines/cluster/index.ts';
import { scaled } from '../support/scale.ts';
import { StreamHistory, smallHistory } from './stream-history.ts';

const SEEDS = Number(process.env['GROUP_ZERO_SEEDS'] ?? scaled(8, 60));
const SEEDS_FOR_A_BUG = 100;

test(`${SEEDS} histories of stream creation, moves and deletion keep their invariants`, async (context) => {
  const total = { created: 0, deleted: 0, appended: 0, faults: 0 };
  for (let seed = 1; seed <= SEEDS; seed++) {
    const counts = await smallHistory(seed).catch((cause) => Promise.reject(new Error(`seed ${seed}`, { cause })));
    for (const what of ['created', 'deleted', 'appended', 'faults'] as const) total[what] += counts[what];
  }
  context.diagnostic(JSON.stringify(total));
  assert.ok(total.deleted > 3 * SEEDS && total.faults > 2 * SEEDS && total.appended > 100 * SEEDS);
});

function requireEvenShares({ members, streams }: ClusterState): void {
  const placements = streams.flatMap(({ placement }) => placement ?? []);
  const there = members.filter(({ isAway }) => isAway !== true);
  const shares: Record<string, ActorId[]> = {
    replicas: placements.flatMap(({ replicas }) => replicas),
    leaders: placements.map(({ leader }) => leader),
  };
  for (const [what, actors] of Object.entries(shares)) {
    const counts = there.map(({ actor }) => actors.filter((each) => each === actor).length);
    assert.equal(
      counts.reduce((sum, count) => sum + count),
      actors.length,
      `${what} on a removed member`,
    );
    assert.ok(Math.max(...counts) <= (1.3 * actors.length) / there.length, `${what}: ${counts}`);
  }
}

test('streams are balanced over nine nodes despite faults, and after two nodes are gone', async () => {
  const history = new StreamHistory(1, { nodes: 9, streams: scaled(90, 300) });
  await history.begin();
  for (let actor = 4; actor <= 9; actor++) await history.join(actor);
  await history.agree();
  requireEvenShares(history.state);
  await history.leave(2);
  await history.agree();
  history.lose(5);
  await history.work(LIMITS.leaderReturnMs);
  await history.agree();
  requireEvenShares(history.state);
});

interface Planted {
  /** The methods to replace, which may be private. */
  readonly mistakes: readonly (readonly [prototype: object, method: string, instead: () => unknown])[];
  readonly showsAs: RegExp;
}

const PLANTED: Readonly<Record<string, Planted>> = {
  'a stream is created twice because the leader does not wait for the previous record': {
    mistakes: [[ClusterAdmission.prototype, 'appended', () => undefined]],
    showsAs: /a name has two streams/,
  },
  'a deleted stream reappears because a node creates replicas from an unconfirmed catalogue': {
    mistakes: [[RaftGroup.prototype, 'confirmReadIndex', async () => 0]],
    showsAs: /a deleted stream has reappeared/,
  },
  'a move removes the old replica before the new one is a voter': {
    mistakes: [[MembershipReconciler.prototype, 'mayLeave', () => true]],
    showsAs: /a stream has too few voters/,
  },
  'a node deletes its replica as soon as the catalogue moves it, while it is still a voter': {
    mistakes: [
      [Replication.prototype, 'isReplicaInUse', () => false],
      [Replication.prototype, 'isDispensable', async () => true],
    ],
    showsAs: /a voter has removed its replica/,
  },
};

async function firstSeedThatShows({ mock }: TestContext, { mistakes, showsAs }: Planted): Promise<number> {
  for (const [prototype, method, instead] of mistakes)
    mock.method(prototype as Record<string, typeof instead>, method, instead);
  for (let seed = 1; seed <= SEEDS_FOR_A_BUG; seed++)
    if (showsAs.test(await smallHistory(seed).then(() => '', String))) return seed;
  assert.fail(`not found in ${SEEDS_FOR_A_BUG} seeds`);
}

for (const [name, planted] of Object.entries(PLANTED))
  test(`detects a planted bug: ${name}`, async (context) => {
    const seed = await firstSeedThatShows(context, planted);
    context.diagnostic(`found with seed ${seed}`);
    context.mock.restoreAll();
    await smallHistory(seed);
  });
