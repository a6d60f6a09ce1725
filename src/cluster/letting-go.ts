import { type Seat, sameSeat } from '../base/index.js';
import { isJoint } from '../raft/index.js';
import type { Clock } from '../raft-group/index.js';
import type { StreamGroup } from '../stream/index.js';
import type { Membership } from '../wire/index.js';
import { isTrueInTime } from './reconciling-loop.js';

type Replica = Pick<StreamGroup, 'self' | 'membership' | 'members' | 'confirmReadIndex'>;

/** Whether one of these groups may still need a node to decide, as far as this node knows. */
export function isNamedIn(groups: readonly Replica[], seat: Seat): boolean {
  const names = (membership: Membership): boolean =>
    isJoint(membership) || membership.members.some((member) => sameSeat(member, seat));
  // A configuration without it may stand in a log and not be committed yet.
  return groups.some(({ membership, members }) => names(membership) || names(members.committed));
}

/**
 * Whether none of these groups needs a node any more, as a majority of each confirms: one that this node lags behind in
 * may have taken it in just now. This node must be in all of them, for a group that has let it go tells it nothing.
 */
export async function haveLetGo(groups: readonly Replica[], seat: Seat, clock: Clock): Promise<boolean> {
  const isIn = ({ self, membership }: Replica): boolean => membership.members.some(({ actor }) => actor === self);
  const seemsSo = (): boolean => groups.every(isIn) && !isNamedIn(groups, seat);
  // The question wakes all of the groups, and a move may take hours.
  if (!seemsSo()) return false;
  return await isTrueInTime(clock, async () => {
    await Promise.all(groups.map((group) => group.confirmReadIndex()));
    return seemsSo();
  });
}
