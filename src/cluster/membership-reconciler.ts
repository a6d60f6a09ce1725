import { type ActorId, type GroupId, LIMITS, type NodeInstance, sameInstance } from '../base/index.ts';
import type { Membership } from '../codecs/index.ts';
import { changeConfiguration, isJoint, isMember, isQuorum } from '../raft/index.ts';
import type { Clock, Logger } from '../raft-group/index.ts';
import { type ClusterState, isHeldBy, streamOf } from '../state-machines/cluster/index.ts';
import type { StreamGroup } from '../stream/index.ts';
import type { ChangeLimiter } from './change-limiter.ts';
import { CLUSTER_GROUP } from './cluster.ts';
import type { Copy, CopyLimiter } from './copy-limiter.ts';
import { isTrueInTime, LeaderLoop, type StepOutcome } from './reconciling-loop.ts';

/** The smallest number of voters that tolerates the loss of one voter. */
const FAULT_TOLERANT_VOTERS = 3;

export interface MembershipReconcilerOptions {
  readonly group: Pick<
    StreamGroup,
    'id' | 'self' | 'role' | 'membership' | 'members' | 'roleChanged' | 'transferLeadership'
  >;
  readonly cluster: {
    readonly state: ClusterState;
    readonly group: Pick<StreamGroup, 'members' | 'confirmReadIndex'>;
  };
  /** Whether the link to this exact instance is open. */
  readonly isLinked: (node: NodeInstance) => boolean;
  /** Shared by all Raft groups of this node. */
  readonly copyLimiter: CopyLimiter;
  /** Absent for group 0 and the stream `default`, which a node needs in order to become ready. */
  readonly changeLimiter?: ChangeLimiter | undefined;
  /**
   * Whether a node has been removed from all Raft groups that it must leave before it leaves this one. Absent if there
   * are no such Raft groups.
   */
  readonly isRemovalComplete?: (node: NodeInstance) => Promise<boolean>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Runs on the leader of one Raft group, and makes its configuration match the cluster state. A new member is added as a
 * learner and promoted once it has caught up, and a leaving member is removed. When a stream moves, the old replica is
 * removed only after the new replicas are voters, so the replica count never drops.
 */
export class MembershipReconciler extends LeaderLoop implements Copy {
  private readonly options: MembershipReconcilerOptions;

  constructor(options: MembershipReconcilerOptions) {
    super(options);
    this.options = options;
  }

  protected override async step(): Promise<StepOutcome> {
    const { group, cluster, copyLimiter, changeLimiter, clock } = this.options;
    if (group.members.ids.replaced.length > 0) return await this.removeReplaced();
    for (const actor of group.members.ids.takeUnlisted()) await this.readmitLeaving(actor);
    if (this.changes.length === 0) return 'nothing';
    if (await this.tryTransferLeadership()) return 'later';
    if (this.targets.length > 0 && !copyLimiter.admits(this, clock.nowMs())) return 'later';
    if (changeLimiter !== undefined && (changeLimiter.isFull || this.awaitsSuccessor)) return 'later';
    // Catch up with group 0 first, so that a stale cluster state cannot cause a new member to be removed. The wait has
    // a timeout, because group 0 may stop replicating to this node after it has responded.
    if (!(await isTrueInTime(clock, () => cluster.group.confirmReadIndex().then(() => true)))) return 'later';
    const removable = await this.removableNodes();
    const { changes } = this;
    if (changes.length === 0 || group.members.ids.replaced.length > 0) return 'done';
    const next = changes.find(
      (change) =>
        (change.to !== 'removed' || removable.some((node) => sameInstance(node, change.node))) &&
        this.isPossible(change),
    );
    if (next === undefined || changeLimiter?.isFull) return 'later';
    const { node, to } = next;
    const change = group.members.change(
      [{ actor: node.actor, to }],
      to === 'removed' ? [] : [group.members.ids.currentOn(node)],
    );
    await (changeLimiter?.track(group, change) ?? change);
    return 'done';
  }

  /**
   * Removes the replicas that were quarantined and replaced. They never respond again, so removing them cannot cost a
   * majority and does not have to wait.
   */
  private async removeReplaced(): Promise<StepOutcome> {
    const { members } = this.options.group;
    await members.change(members.ids.replaced.map(({ actor }) => ({ actor, to: 'removed' })));
    return 'done';
  }

  /**
   * Adds a leaving member to group 0 again if it has lost its replica, because it needs one to transfer its streams.
   */
  private async readmitLeaving(actor: ActorId): Promise<void> {
    const { group, cluster, isRemovalComplete } = this.options;
    const member = cluster.state.members.find((each) => each.actor === actor && each.isLeaving === true);
    if (member === undefined || isRemovalComplete === undefined || (await isRemovalComplete(member))) return;
    if (isMember(group.membership, actor)) return;
    await group.members.change([{ actor, to: 'learner' }], [group.members.ids.currentOn(member)]);
  }

  /**
   * Whether the only change is to remove a node whose successor is still joining group 0. The stream cannot add the
   * successor before that, and its writes would only delay the join.
   */
  private get awaitsSuccessor(): boolean {
    const { cluster, isLinked } = this.options;
    const joining = cluster.state.members.filter(
      (member) => !member.isLeaving && isLinked(member) && !this.mayJoin(member),
    );
    return this.changes.every(({ node }) =>
      joining.some(({ actor, instance }) => actor === node.actor && instance !== node.instance),
    );
  }

  get id(): GroupId {
    return this.options.group.id;
  }

  get targets(): readonly ActorId[] {
    const { group, isLinked } = this.options;
    if (this.ended.aborted || group.role !== 'leader') return [];
    const { voters } = group.membership;
    return this.places.filter((node) => !voters.includes(node.actor) && isLinked(node)).map(({ actor }) => actor);
  }

  get stalledTargets(): readonly ActorId[] {
    return this.targets.filter((actor) => this.options.group.members.isStalled(actor));
  }

  /**
   * Transfers leadership if this node is leaving and has lost contact with group 0, which happens if a stream added it
   * while group 0 removed it. Another leader must then remove it. Returns false if no transfer was attempted.
   */
  private async tryTransferLeadership(): Promise<boolean> {
    const { group, cluster, isLinked } = this.options;
    const leaving = cluster.state.members.filter(({ isLeaving }) => isLeaving).map(({ actor }) => actor);
    if (!leaving.includes(group.self) || cluster.group.members.isParticipating) return false;
    const staying = group.membership.voters.filter((actor) => !leaving.includes(actor));
    const successor = group.members.successorsAmong(staying).find(isLinked);
    if (successor === undefined) return false;
    await group.transferLeadership(LIMITS.transferMs, successor.actor);
    return true;
  }

  /** Returns the nodes that are to be removed, except those that must first leave other Raft groups. */
  private async removableNodes(): Promise<readonly NodeInstance[]> {
    const { isRemovalComplete } = this.options;
    const nodes = this.changes.filter(({ to }) => to === 'removed').map(({ node }) => node);
    if (isRemovalComplete === undefined) return nodes;
    const answers = await Promise.all(nodes.map(isRemovalComplete));
    return nodes.filter((_, at) => answers[at]);
  }

  /** The members on which the stream is placed. Empty for a Raft group that is on every member. */
  private get places(): readonly NodeInstance[] {
    const { group, cluster } = this.options;
    const { placement } = streamOf(cluster.state, group.id) ?? {};
    return placement === undefined
      ? []
      : cluster.state.members.filter(({ actor }) => placement.replicas.includes(actor));
  }

  private get changes(): readonly ConfigurationChange[] {
    const { group, cluster } = this.options;
    return changesOf(group.membership, cluster.state, group.id);
  }

  /** Whether the change is allowed now. Majorities of both the old and new voters must be reachable to commit it. */
  private isPossible({ node, to }: ConfigurationChange): boolean {
    const { group, isLinked } = this.options;
    const { membership, self } = group;
    if (to === 'removed' ? !this.mayLeave(node) : !this.mayJoin(node)) return false;
    const isReachable = (actor: ActorId): boolean =>
      actor === self || membership.members.some((each) => each.actor === actor && isLinked(each));
    return isQuorum(changeConfiguration(membership, [{ actor: node.actor, to }]), isReachable);
  }

  /**
   * A node joins group 0 before any other Raft group and leaves it last, because the leader of any group needs the
   * cluster state.
   */
  private mayJoin(node: NodeInstance): boolean {
    const { cluster, group } = this.options;
    return (
      group.id === CLUSTER_GROUP || cluster.group.members.committed.members.some((each) => sameInstance(each, node))
    );
  }

  private mayLeave(node: NodeInstance): boolean {
    const { group, cluster } = this.options;
    const { voters } = group.membership;
    // The last voter stays until another one has caught up.
    if (voters.every((actor) => actor === node.actor)) return false;
    // A node that has been replaced never returns, so its removal does not wait for successors.
    const isMember = cluster.state.members.some((member) => sameInstance(member, node));
    if (isMember && this.successorsOf(node).some(({ actor }) => !voters.includes(actor))) return false;
    // Another leader must remove this node from group 0, since it might never learn that its removal committed.
    return group.id !== CLUSTER_GROUP || node.actor !== group.self;
  }

  /**
   * Returns the members that must be voters before a node is removed. A Raft group that is on every member waits only
   * if it would otherwise lose fault tolerance, and only for members that can catch up.
   */
  private successorsOf(leaving: NodeInstance): readonly NodeInstance[] {
    const { group, cluster, isLinked } = this.options;
    const { places } = this;
    if (places.length > 0) return places;
    const { voters } = group.membership;
    const isUp = (node: NodeInstance): boolean => node.actor === group.self || isLinked(node);
    if (voters.length > FAULT_TOLERANT_VOTERS || !voters.includes(leaving.actor) || !isUp(leaving)) return [];
    return cluster.state.members.filter(
      (member) => member.isLeaving !== true && isUp(member) && !group.members.isStalled(member.actor),
    );
  }
}

/** A node's new role in a Raft configuration. */
export interface ConfigurationChange {
  readonly node: NodeInstance;
  readonly to: 'learner' | 'removed';
}

/**
 * Returns the changes that make a configuration match the cluster state, most urgent first: replaced nodes never
 * return, so their removal comes first. Changes are applied one at a time, and none during a joint configuration.
 */
export function changesOf(membership: Membership, state: ClusterState, group: GroupId): ConfigurationChange[] {
  const { clusterId, members } = state;
  // The state has no members until the founding record is applied.
  if (clusterId === '' || isJoint(membership)) return [];
  const stream = streamOf(state, group);
  // The stream is not known here yet, or it was deleted and its replica is about to be removed.
  if (stream === undefined && group !== CLUSTER_GROUP) return [];
  const wanted = members.filter(
    ({ actor, isLeaving }) => isLeaving !== true && (stream === undefined || isHeldBy(stream, actor)),
  );
  const removed = membership.members
    .filter((node) => !wanted.some((member) => sameInstance(member, node)))
    .map((node) => ({ node, to: 'removed' }) as const);
  const isReplaced = ({ node }: ConfigurationChange): boolean => !members.some((member) => sameInstance(member, node));
  const hasCapacity = membership.learners.length < LIMITS.learners;
  const added = wanted
    .filter(({ actor }) => hasCapacity && !membership.members.some((node) => node.actor === actor))
    .map(({ actor, instance }) => ({ node: { actor, instance }, to: 'learner' }) as const);
  return [...removed.filter(isReplaced), ...removed.filter((change) => !isReplaced(change)), ...added];
}
