/** Tests forged peer messages from a non-member. Set OUTSIDER_ROUNDS=10000 for a longer run. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { seededRandom } from '../../../src/base/index.ts';
import type { proto } from '../../../src/codecs/index.ts';
import { channelSecurity } from '../../../src/grpc-transport/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { Outsider } from '../../support/faults/outsider.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { channelWith } from '../../support/processes/secure-cluster.ts';

const ROUNDS = Number(process.env['OUTSIDER_ROUNDS'] ?? 200);

/**
 * Returns one outsider, or four for a secured cluster: with its key, without TLS, without a key, and with another
 * cluster's key.
 */
async function outsidersOf(cluster: Cluster): Promise<Outsider[]> {
  const { keys } = cluster.node(1);
  const first = await Outsider.meet(
    cluster.nodes.map(({ address }) => address),
    channelWith(keys),
  );
  if (keys.length === 0) return [first];
  const authorities = [cluster.key.ca];
  const { identity } = cluster.newKey('other.key');
  const ways = [undefined, channelSecurity({ authorities }), channelSecurity({ authorities, identity })];
  return [first, ...ways.map((security) => first.connectedBy(security))];
}

for (const isSecure of [false, true])
  test(
    `${ROUNDS} forged peer messages do not affect a cluster ${isSecure ? 'with' : 'without'} a key`,
    withReadyCluster({ isSecure }, async (cluster, context) => {
      const client = cluster.client(isSecure ? { ca: cluster.key.ca, identity: cluster.key.identity } : {});
      const producers = new RecordedProducers(async (event) => sleep(20, await client.produce(event)), { workers: 4 });
      await producers.progress(50);
      const before = await Promise.all(cluster.nodes.map((node) => node.clusterStatus()));
      const outsiders = await outsidersOf(cluster);
      for (const outsider of outsiders) context.after(() => outsider.close());
      const random = seededRandom(7);

      const refusals = new Map<string, number>();
      for (let round = 0; round < ROUNDS; round++) {
        const refusal = await outsiders[round % outsiders.length]?.attack(round % cluster.nodes.length, random);
        if (refusal !== undefined) refusals.set(refusal, (refusals.get(refusal) ?? 0) + 1);
      }
      context.diagnostic(`refusals: ${JSON.stringify(Object.fromEntries(refusals))}`);
      await producers.progress(50);
      await producers.stop();

      assert.equal(cluster.running.length, 3, 'no node has exited');
      const after = await Promise.all(cluster.nodes.map((node) => node.clusterStatus()));
      const terms = (statuses: readonly proto.GetStatusResponse[]): number =>
        Math.max(...statuses.flatMap(({ nodes }) => nodes.map(({ term }) => term)));
      assert.ok(terms(after) <= terms(before) + 5, `term ${terms(before)} has become ${terms(after)}`);
      assert.deepEqual(
        after.map(({ nodes }) => nodes.map(({ actorId: actor }) => actor).sort()),
        before.map(({ nodes }) => nodes.map(({ actorId: actor }) => actor).sort()),
      );
      assert.ok(!cluster.logs().includes('quarantining it and rejoining the cluster'), 'no node quarantined its data');
      producers.verify(await cluster.equalDumps());
    }),
  );
