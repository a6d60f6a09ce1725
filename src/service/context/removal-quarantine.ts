import { type ActorId, FlotillaError } from '../../base/index.ts';
import { type ClusterState, isHeldBy, mayListMember } from '../../state-machines/cluster/index.ts';

/** The nodes on which each Raft group's replica is quarantined. */
export type QuarantinedOn = ReadonlyMap<number, readonly ActorId[]>;

/**
 * Throws QUORUM_AT_RISK if a stream of the leaving member has no majority because of quarantined replicas. Such a
 * stream could not commit the removal, and may need that member's vote to admit the replacement replicas.
 */
export function requireIntactMajorities(
  { members, streams }: ClusterState,
  leaving: ActorId,
  unreachable: readonly ActorId[],
  quarantinedOn: QuarantinedOn,
): void {
  for (const entry of streams) {
    const quarantined = quarantinedOn.get(entry.group);
    if (quarantined === undefined || !mayListMember(entry, leaving)) continue;
    const holders = members.filter(({ actor }) => isHeldBy(entry, actor));
    const intact = holders.filter(({ actor }) => !unreachable.includes(actor) && !quarantined.includes(actor));
    if (2 * intact.length > holders.length) continue;
    throw new FlotillaError(
      'QUORUM_AT_RISK',
      `stream "${entry.name}" still needs actor ${leaving}: it has no majority, and its replica is quarantined on ` +
        `actor ${quarantined.join(' and actor ')}. Nothing was changed: start any stopped members and wait for the ` +
        'replacement, or salvage the stream',
    );
  }
}
