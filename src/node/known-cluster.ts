import type { Member, Seat, Voucher } from '../base/index.js';
import { ClusterMachine, type ClusterState } from '../machine/cluster/index.js';
import { isAdmitted, type RecoveredGroup } from '../raft-group/index.js';
import type { IndexedMembership } from '../wire/index.js';

/** What a node knows of its cluster's members: by group 0, and until that tells, by what it was told when it joined. */
export class KnownCluster {
  /** Changed by {@link follow} alone. */
  members: readonly Member[];
  vouchers: readonly Voucher[];
  private readonly self: Member;

  constructor(self: Member, told: Pick<KnownCluster, 'members' | 'vouchers'>) {
    this.self = self;
    this.members = told.members;
    this.vouchers = told.vouchers;
  }

  /** Whether the members, as they are known, have this node. */
  get hasSelf(): boolean {
    return this.isAmong(this.members);
  }

  /**
   * Takes over a state of the cluster. Returns all nodes that this one is to be linked with: those that have just left
   * are to hear of it, and those that took this node in stay while it catches up on states from before that.
   */
  follow({ clusterId, members, vouchers }: ClusterState): readonly Member[] {
    // Before the founding record has taken effect the state names no members.
    if (clusterId === '') return this.members;
    const isMember = this.isAmong(members);
    if (isMember || vouchers.length > this.vouchers.length) this.vouchers = vouchers;
    // Where both name an actor, the newer counts: what was known before, while this node catches up.
    const [older, newer] = isMember ? [this.members, members] : [members, this.members];
    const all = [...new Map([...older, ...newer].map((member) => [member.actor, member])).values()];
    this.members = isMember ? members.map(({ actor, instance, address }) => ({ actor, instance, address })) : all;
    return all;
  }

  private isAmong(members: readonly Seat[]): boolean {
    return members.some(({ instance }) => instance === this.self.instance);
  }
}

/**
 * The nodes that had been members before the configuration that is known to be committed. A later one may name more:
 * one of these may lead the cluster by now, and only a leader can tell that it is committed.
 */
export function instancesBefore({ memberships, commitIndex }: RecoveredGroup): string[] {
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
