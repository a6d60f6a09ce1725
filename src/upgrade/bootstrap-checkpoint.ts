import { logIndex, type Member, term } from '../base/index.ts';
import { CLUSTER_GROUP_NAME } from '../cluster/index.ts';
import { type Checkpoint, EMPTY_LOG_TAIL, type Membership } from '../codecs/index.ts';
import { DEFAULT_STREAM } from '../event/index.ts';
import { ClusterMachine, UNPINNED } from '../state-machines/cluster/index.ts';
import { DEFAULT_GROUP, incarnationOf } from '../stream/index.ts';
import { legacyMembersOf } from './legacy-members.ts';

/** The term of the entry that the checkpoint represents. Group 0 of a migrated node starts in it, without a leader. */
export const BOOTSTRAP_TERM = term(1);

/**
 * Returns the initial checkpoint of group 0 in a migrated cluster. It depends only on the arguments, so all members
 * compute the same bytes. `legacy` and `incarnation` are the default stream's membership and incarnation.
 */
export function bootstrapCheckpoint(clusterId: string, legacy: Membership, incarnation: string): Checkpoint {
  const { voters, learners } = legacy;
  const members = legacyMembersOf(legacy);
  // A joint configuration also lists the voters that were being removed.
  const stays = ({ actor }: Member): boolean => voters.includes(actor) || learners.includes(actor);
  const instances = members.filter(stays).map(({ actor, instance }) => ({ actor, instance }));
  const founding = {
    clusterId,
    members: members.map((member) => (stays(member) ? member : { ...member, isLeaving: true as const })),
    streams: [{ name: DEFAULT_STREAM, group: DEFAULT_GROUP, incarnation }],
  };
  const keys = Object.fromEntries(members.map(({ instance }) => [instance, UNPINNED]));
  const machine = ClusterMachine.migrated(founding, keys);
  return {
    incarnation: incarnationOf(clusterId, CLUSTER_GROUP_NAME),
    before: { ...EMPTY_LOG_TAIL, index: machine.appliedIndex, term: BOOTSTRAP_TERM },
    membership: { voters, outgoing: [], learners, members: instances },
    membershipIndex: logIndex(1),
    state: machine.encode(),
  };
}
