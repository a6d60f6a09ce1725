import type { ActorId } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import type { ObservedGroup } from '../checks/observed-group.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';

/** The hosts whose disk the cluster can currently afford to lose. There are none while a node is down. */
export function spareableHosts(cluster: SimulatedCluster, staying: ActorId[]): SimulatedHost[] {
  const hosts = [...cluster.hosts.values()];
  if (hosts.some(({ stream }) => stream === undefined)) return [];
  const groups = [cluster.streamGroup, cluster.clusterGroup];
  return hosts.filter(({ actor }) => groups.every((group) => canSpare(cluster, group, actor, staying)));
}

/** Whether the other replicas are a quorum without `actor` in every configuration that may be in effect. */
export function canSpare(
  cluster: SimulatedCluster,
  observed: ObservedGroup,
  actor: ActorId,
  staying: ActorId[],
): boolean {
  // Members leave one at a time and in any order, so the corrupted node may be the last to leave.
  const others = staying.filter((each) => each !== actor);
  const spares = (half: readonly ActorId[]): boolean =>
    half.length === 0 || half.filter((each) => others.includes(each)).length >= 2;
  const committed = lastConfigurationIn(observed.history.records);
  return [...cluster.hosts.keys()].every((each) => {
    const { group, records, configurationBefore } = observed.replicaOf(each);
    const { voters, outgoing } = group?.membership ?? configurationBefore;
    return lastConfigurationIn(records) < committed || (spares(voters) && spares(outgoing));
  });
}

function lastConfigurationIn(records: readonly LogRecord[]): number {
  return records.findLast(({ kind }) => kind === 'configuration')?.index ?? 0;
}
