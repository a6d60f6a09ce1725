import { type NodeInstance, sameInstance } from '../base/index.ts';
import type { Membership } from '../codecs/index.ts';
import { isJoint } from '../raft/index.ts';
import type { Clock } from '../raft-group/index.ts';
import type { StreamGroup } from '../stream/index.ts';
import { isTrueInTime } from './reconciling-loop.ts';

type Replica = Pick<StreamGroup, 'self' | 'membership' | 'members' | 'confirmReadIndex'>;

/** Whether any of these Raft groups may still need a node for its quorum, according to the local replicas. */
export function isListedIn(groups: readonly Replica[], node: NodeInstance): boolean {
  const names = (membership: Membership): boolean =>
    isJoint(membership) || membership.members.some((member) => sameInstance(member, node));
  // Also check the committed configuration, because the removal may not be committed yet.
  return groups.some(({ membership, members }) => names(membership) || names(members.committed));
}

/**
 * Whether all of these Raft groups have removed a node, as confirmed by a majority of each. A lagging local replica
 * could miss that the node was just added. This node must be a member of all of them, or it would get no updates.
 */
export async function isRemovalCommitted(
  groups: readonly Replica[],
  node: NodeInstance,
  clock: Clock,
): Promise<boolean> {
  const isIn = ({ self, membership }: Replica): boolean => membership.members.some(({ actor }) => actor === self);
  const isRemovedLocally = (): boolean => groups.every(isIn) && !isListedIn(groups, node);
  // Check locally first, because the confirmation wakes every group and a move may take hours.
  if (!isRemovedLocally()) return false;
  return await isTrueInTime(clock, async () => {
    await Promise.all(groups.map((group) => group.confirmReadIndex()));
    return isRemovedLocally();
  });
}
