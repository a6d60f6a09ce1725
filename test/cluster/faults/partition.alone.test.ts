import assert from 'node:assert/strict';
import { describe, type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { proto } from '../../../src/codecs/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

/**
 * The duration of a one-way partition, which spans several election timeouts. The tests hold for any duration. Use
 * PARTITION_SECONDS=60 for a release.
 */
const CUT_MS = Number(process.env['PARTITION_SECONDS'] ?? 4) * 1000;
/** Keeps the load moderate, because a node that is starved of CPU would look partitioned. */
const WRITE_PERIOD_MS = 5;
const WORKERS = 4;

/** A node's role and term, as reported by that node during the partition. */
interface Observation {
  readonly atMs: number;
  readonly actor: number;
  readonly role: proto.NodeRole;
  readonly term: number;
}

describe('a one-way partition of a follower causes no election and does not stop writes', () => {
  for (const direction of ['cannot send', 'cannot receive'] as const)
    test(
      `a follower that ${direction} does not disrupt the leader, and catches up afterwards`,
      withReadyCluster({ proxies: true }, async (cluster, context) => {
        const leader = await cluster.leader();
        const cut = cluster.nodes.find((node) => node !== leader);
        assert.ok(cut !== undefined);
        const before = await leader.status();
        const { sightings, afterwards } = await writeThroughCut(cluster, context, cut, direction);
        const terms = new Set(sightings.map(({ term }) => term));
        assert.deepEqual([...terms], [Number(before?.term)], 'the term is unchanged');
        const leaders = new Set(
          sightings.filter(({ role }) => role === proto.NodeRole.LEADER).map(({ actor }) => actor),
        );
        assert.deepEqual([...leaders], [leader.actor]);
        assert.deepEqual(
          afterwards,
          { leader: leader.actor, term: Number(before?.term) },
          'healing causes no election',
        );
      }),
    );
});

/**
 * A leader that cannot send must be replaced. A leader that cannot receive commits nothing, and steps down within an
 * election timeout (CheckQuorum) or on its successor's first message. Either way, leadership changes once and then
 * stays stable.
 */
describe('a one-way partition of the leader causes exactly one leader change', () => {
  for (const direction of ['cannot send', 'cannot receive'] as const)
    test(
      `a leader that ${direction} is replaced once and does not disrupt its successor`,
      withReadyCluster({ proxies: true }, async (cluster, context) => {
        const former = await cluster.leader();
        const before = Number((await former.status())?.term);
        const { sightings, afterwards } = await writeThroughCut(cluster, context, former, direction);
        const first = sightings.find(({ role, term }) => role === proto.NodeRole.LEADER && term > before);
        assert.ok(first !== undefined, 'another leader was elected');
        assert.notEqual(first.actor, former.actor);
        for (const { atMs, actor, role, term } of sightings.filter(({ atMs }) => atMs > first.atMs)) {
          assert.ok(
            term <= first.term,
            `node ${actor} was in term ${term} at ${atMs} ms; the leader of term ${first.term} was elected before`,
          );
          if (term === first.term)
            assert.equal(role === proto.NodeRole.LEADER, actor === first.actor, `node ${actor} at ${atMs} ms`);
        }
        assert.notEqual(
          sightings.filter(({ actor }) => actor === former.actor).at(-1)?.role,
          proto.NodeRole.LEADER,
          'the former leader has stepped down',
        );
        assert.deepEqual(afterwards, { leader: first.actor, term: first.term }, 'healing causes no election');
      }),
    );
});

interface PartitionHistory {
  /** The observations during the partition, in order. */
  readonly sightings: readonly Observation[];
  /** The leader and term after the partition has healed and the node has caught up. */
  readonly afterwards: { readonly leader: number; readonly term: number };
}

/** Partitions a node in one direction under load, records each node's status, then heals the network. */
async function writeThroughCut(
  cluster: Cluster,
  context: TestContext,
  cut: ClusterNode,
  direction: 'cannot send' | 'cannot receive',
): Promise<PartitionHistory> {
  const client = cluster.client();
  let lastMs = performance.now();
  let longestMs = 0;
  const producers = new RecordedProducers(
    async (event) => {
      const receipt = await client.produce(event);
      longestMs = Math.max(longestMs, performance.now() - lastMs);
      lastMs = performance.now();
      await sleep(WRITE_PERIOD_MS);
      return receipt;
    },
    { workers: WORKERS },
  );
  await producers.progress(50);
  longestMs = 0;
  const cutMs = performance.now();
  if (direction === 'cannot send') cluster.network.silence(cut.actor);
  else cluster.network.deafen(cut.actor);
  const sightings: Observation[] = [];
  await until(
    'the partition has lasted long enough',
    async () => {
      sightings.push(...(await observe(cluster, cutMs)));
      return performance.now() - cutMs >= CUT_MS;
    },
    { timeoutMs: CUT_MS + 60_000 },
  );
  await producers.progress(20);
  const behind = await cut.status();
  cluster.network.heal();
  await until('the partitioned node has caught up', async () => {
    const [own, leaders] = [await cut.status(), await (await cluster.leader()).status()];
    return (
      own !== undefined &&
      leaders !== undefined &&
      own.term === leaders.term &&
      own.commitIndex > (behind?.commitIndex ?? 0)
    );
  });
  await producers.progress(20);
  await producers.stop();
  const leader = await cluster.leader();
  const afterwards = { leader: leader.actor, term: Number((await leader.status())?.term) };
  // Runs last because comparing this much data blocks this process, which also runs the proxies.
  producers.verify(await cluster.equalDumps());
  assert.equal(producers.refused.size + producers.unknown.size, 0, 'the client retries automatically');
  context.diagnostic(
    `${producers.acknowledged.size} events acknowledged; longest time between two acknowledgements ` +
      `${Math.round(longestMs)} ms; ` +
      `terms ${[...new Set(sightings.map(({ term }) => term))].join(', ')}`,
  );
  return { sightings, afterwards };
}

async function observe(cluster: Cluster, sinceMs: number): Promise<Observation[]> {
  const rows = await Promise.all(cluster.nodes.map((node) => node.status()));
  const atMs = Math.round(performance.now() - sinceMs);
  return rows.flatMap((row) =>
    row === undefined ? [] : [{ atMs, actor: row.actorId, role: row.role, term: Number(row.term) }],
  );
}
