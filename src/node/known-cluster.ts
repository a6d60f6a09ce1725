import type { Member, NodeInstance, Voucher } from '../base/index.ts';
import type { IndexedMembership } from '../codecs/index.ts';
import { isAdmitted, type RecoveredGroup } from '../raft-group/index.ts';
import { ClusterMachine, type ClusterState } from '../state-machines/cluster/index.ts';

/** This node's view of the members. It comes from group 0 or, until that has caught up, from the join response. */
export class KnownCluster {
  /** Only {@link follow} changes it. */
  members: readonly Member[];
  vouchers: readonly Voucher[];
  private readonly self: Member;

  constructor(self: Member, initial: Pick<KnownCluster, 'members' | 'vouchers'>) {
    this.self = self;
    this.members = initial.members;
    this.vouchers = initial.vouchers;
  }

  /** Whether this node is among the known members. */
  get hasSelf(): boolean {
    return this.isAmong(this.members);
  }

  /**
   * Applies a cluster state and returns the nodes to keep links to. These include members that just left, so that they
   * learn of their removal, and the members from the join response while this node replays older states.
   */
  follow({ clusterId, members, vouchers }: ClusterState): readonly Member[] {
    // The state has no members until the founding record is applied.
    if (clusterId === '') return this.members;
    const isMember = this.isAmong(members);
    if (isMember || vouchers.length > this.vouchers.length) this.vouchers = vouchers;
    // If an actor is in both lists, the newer entry wins. While this node catches up, its own list is newer than the
    // replayed state.
    const [older, newer] = isMember ? [this.members, members] : [members, this.members];
    const all = [...new Map([...older, ...newer].map((member) => [member.actor, member])).values()];
    this.members = isMember ? members.map(({ actor, instance, address }) => ({ actor, instance, address })) : all;
    return all;
  }

  private isAmong(members: readonly NodeInstance[]): boolean {
    return members.some(({ instance }) => instance === this.self.instance);
  }
}

/**
 * Returns the instances that were removed as of the last configuration known to be committed. Instances that a later
 * configuration removes are excluded, because only a leader knows whether that configuration is committed, and one of
 * them may be that leader.
 */
export function removedInstances({ memberships, commitIndex }: RecoveredGroup): string[] {
  const instancesOf = ({ membership }: IndexedMembership): string[] =>
    membership.members.map(({ instance }) => instance);
  const committed = memberships.filter(({ index }) => index <= commitIndex);
  const since = new Set(memberships.slice(committed.length - 1).flatMap(instancesOf));
  return committed.flatMap(instancesOf).filter((instance) => !since.has(instance));
}

/** The cluster state at startup. Like `Cluster.state`, it is empty until a replacement replica has been admitted. */
export function storedState(recovered: RecoveredGroup): ClusterState {
  return (isAdmitted(recovered) ? ClusterMachine.decode(recovered.state) : ClusterMachine.initial()).state;
}
