import type { Stream } from '../stream/index.ts';
import type { MemoryHost } from './memory-host.ts';
import type { MemoryNetwork } from './memory-network.ts';

type Replica = Pick<
  Stream['group'],
  'id' | 'role' | 'term' | 'tail' | 'leader' | 'isEstablishedLeader' | 'membership'
> & { readonly members: { readonly isOut: boolean } };

/** Whether all elections and catch-ups that the current partitions allow are complete. */
export function isStable(network: MemoryNetwork): boolean {
  return network.hosts.every((host) => host.node === undefined || isHostStable(host, network.sideOf(host)));
}

export function hasMajority({ membership: { voters } }: Replica, side: readonly MemoryHost[]): boolean {
  return 2 * side.filter(({ actor }) => voters.includes(actor)).length > voters.length;
}

function isHostStable(host: MemoryHost, side: readonly MemoryHost[]): boolean {
  const member = host.node?.member;
  if (member === undefined) return false;
  const { replication, links, members } = member;
  if (isRemoved(host, side)) return true;
  const peers = side.filter((other) => other !== host && members.some(({ actor }) => actor === other.actor));
  if (!peers.every(({ actor }) => links.canForwardTo(actor) && links.states().get(actor) === 'open')) return false;
  if (hasMajority(replication.cluster.group, side) && host.node?.isReady !== true) return false;
  return replicasOn(host).every((group) => isReplicaStable(group, side));
}

function isRemoved(host: MemoryHost, side: readonly MemoryHost[]): boolean {
  if (host.node?.member?.replication.cluster.group.members.isStopped === true) return true;
  return side.some(({ node }) => node?.member?.members.every(({ actor }) => actor !== host.actor));
}

function isReplicaStable(group: Replica, side: readonly MemoryHost[]): boolean {
  if (group.members.isOut) return true;
  if (!hasMajority(group, side)) return group.role !== 'leader';
  const leader = replicasOn(side.find(({ actor }) => actor === group.leader)).find(({ id }) => id === group.id);
  return leader?.isEstablishedLeader === true && leader.term === group.tail.term;
}

function replicasOn(host: MemoryHost | undefined): Replica[] {
  const cluster = host?.node?.member?.replication.cluster;
  return host && cluster ? [cluster.group, ...host.streams.map(({ group }) => group)] : [];
}
