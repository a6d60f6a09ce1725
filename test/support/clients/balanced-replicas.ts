import type { FlotillaClient } from '../../../src/client/index.ts';
import type { Cluster } from '../processes/cluster.ts';
import { until } from '../until.ts';

/** Waits until replicas are balanced and each running node stores as many as the catalogue assigns to it. */
export async function waitForBalancedReplicas(cluster: Cluster, client: FlotillaClient): Promise<void> {
  let held: number[] = [];
  const stored = (): string => cluster.running.map((node) => `${node.actor}: ${node.storedGroups().join()}`).join('; ');
  await until(
    'each node has its share on its disk',
    async () => {
      const streams = await client.streams();
      held = cluster.running.map(({ actor }) => streams.filter(({ actorIds }) => actorIds.includes(actor)).length);
      // Moves that were delayed by a restarting member start once it reconnects.
      if (Math.max(...held) - Math.min(...held) > 1) return false;
      // Every node also stores group 0.
      return cluster.running.every((node, position) => node.storedGroups().length === (held[position] ?? 0) + 1);
    },
    { state: () => `${held.join()} replicas in the catalogue; on disk ${stored()}` },
  );
}
