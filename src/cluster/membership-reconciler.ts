import { type ActorId, type GroupId, LIMITS, type Seat, sameSeat } from '../base/index.js';
import { type ClusterState, isHeldBy, streamOf } from '../machine/cluster/index.js';
import { changeConfiguration, isJoint, isMember, isQuorum } from '../raft/index.js';
import type { Clock, Logger } from '../raft-group/index.js';
import type { StreamGroup } from '../stream/index.js';
import type { Membership } from '../wire/index.js';
import { CLUSTER_GROUP } from './cluster.js';
import { isTrueInTime, LeaderLoop, type StepOutcome } from './reconciling-loop.js';

/** The fewest voters that outlive the loss of one. */
const FAULT_TOLERANT_VOTERS = 3;

export interface MembershipReconcilerOptions {
  readonly group: Pick<StreamGroup, 'id' | 'self' | 'role' | 'membership' | 'members' | 'roleChanged' | 'handOver'>;
  readonly cluster: {
    readonly state: ClusterState;
    readonly group: Pick<StreamGroup, 'members' | 'confirmReadIndex'>;
  };
  /** Whether this node's link to this very node is open. */
  readonly isLinked: (seat: Seat) => boolean;
  /** Shared by the groups of this node. */
  readonly copying: Copying;
  /** Whether the groups that a node leaves before this one have let it go; absent: there are none. */
  readonly isLetGo?: (seat: Seat) => Promise<boolean>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A stream, as its leader copies it. */
interface Copy {
  /** The members that are to get a replica, or have one that does not vote yet, and can be reached. */
  readonly targets: readonly ActorId[];
  /** Those of them that take nothing, as with a full disk. */
  readonly stalledTargets: readonly ActorId[];
}

/**
 * Streams that this node, as their leader, copies to new replicas: so many at a time, and the others wait. Copies to a
 * stalled member do not count, and no further one to it is begun.
 */
export class Copying {
  private readonly admitted = new Set<Copy>();

  admits(copy: Copy): boolean {
    for (const each of this.admitted) if (each.targets.length === 0) this.admitted.delete(each);
    const admitted = [...this.admitted];
    const stalled = admitted.flatMap(({ stalledTargets }) => stalledTargets);
    const proceeds = ({ targets }: Copy): boolean => targets.some((actor) => !stalled.includes(actor));
    if (admitted.filter(proceeds).length < LIMITS.streamsCopied && proceeds(copy)) this.admitted.add(copy);
    return this.admitted.has(copy);
  }
}

/**
 * Brings the configuration of one group, while this node leads it, in line with the members of the cluster: a node that
 * was taken in becomes a learner, which consensus makes a voter once it has caught up, and a node that leaves goes. A
 * replica of a stream that moves goes only when those that are to stay vote: there are never fewer than before.
 */
export class MembershipReconciler extends LeaderLoop implements Copy {
  private readonly options: MembershipReconcilerOptions;

  constructor(options: MembershipReconcilerOptions) {
    super(options);
    this.options = options;
  }

  protected override async step(): Promise<StepOutcome> {
    const { group, cluster, copying, clock } = this.options;
    if (group.members.ids.replaced.length > 0) return await this.removeReplaced();
    for (const actor of group.members.ids.takeUnlisted()) await this.readmitLeaving(actor);
    if (this.changes.length === 0) return 'nothing';
    if (await this.tryHandOver()) return 'later';
    if (this.targets.length > 0 && !copying.admits(this)) return 'later';
    // This node may lag behind in what it knows of the cluster: it must not take out a member that it has not heard of.
    // The wait has a bound, because group 0 may stop sending to this node after it has answered.
    if (!(await isTrueInTime(clock, () => cluster.group.confirmReadIndex().then(() => true)))) return 'later';
    const letGo = await this.seatsLetGo();
    const { changes } = this;
    if (changes.length === 0 || group.members.ids.replaced.length > 0) return 'done';
    const next = changes.find(
      (change) =>
        (change.to !== 'removed' || letGo.some((seat) => sameSeat(seat, change.seat))) && this.isPossible(change),
    );
    if (next === undefined) return 'later';
    const { seat, to } = next;
    await group.members.change(
      [{ actor: seat.actor, to }],
      to === 'removed' ? [] : [group.members.ids.currentOn(seat)],
    );
    return 'done';
  }

  /** A quarantined replica never responds again, so its removal cannot cost a majority and waits for nothing. */
  private async removeReplaced(): Promise<StepOutcome> {
    const { members } = this.options.group;
    await members.change(members.ids.replaced.map(({ actor }) => ({ actor, to: 'removed' })));
    return 'done';
  }

  /** A departing member that lost its replica of group 0 needs a new one to hand its streams over. */
  private async readmitLeaving(actor: ActorId): Promise<void> {
    const { group, cluster, isLetGo } = this.options;
    const member = cluster.state.members.find((each) => each.actor === actor && each.isLeaving === true);
    if (member === undefined || isLetGo === undefined || (await isLetGo(member))) return;
    if (isMember(group.membership, actor)) return;
    await group.members.change([{ actor, to: 'learner' }], [group.members.ids.currentOn(member)]);
  }

  get targets(): readonly ActorId[] {
    const { group, isLinked } = this.options;
    if (this.ended.aborted || group.role !== 'leader') return [];
    const { voters } = group.membership;
    return this.places.filter((seat) => !voters.includes(seat.actor) && isLinked(seat)).map(({ actor }) => actor);
  }

  get stalledTargets(): readonly ActorId[] {
    return this.targets.filter((actor) => this.options.group.members.isStalled(actor));
  }

  /**
   * A stream may take in a node that group 0 lets go at the same time. That node can't ask group 0 anything any more,
   * so another leader has to take it out. False where this node is not such a one, or has no successor.
   */
  private async tryHandOver(): Promise<boolean> {
    const { group, cluster, isLinked } = this.options;
    const leaving = cluster.state.members.filter(({ isLeaving }) => isLeaving).map(({ actor }) => actor);
    if (!leaving.includes(group.self) || cluster.group.members.takesPart) return false;
    const staying = group.membership.voters.filter((actor) => !leaving.includes(actor));
    const successor = group.members.successorsAmong(staying).find(isLinked);
    if (successor === undefined) return false;
    await group.handOver(LIMITS.transferMs, successor.actor);
    return true;
  }

  /** Of the nodes that are to go, those that no other group needs here. */
  private async seatsLetGo(): Promise<readonly Seat[]> {
    const { isLetGo } = this.options;
    const seats = this.changes.filter(({ to }) => to === 'removed').map(({ seat }) => seat);
    if (isLetGo === undefined) return seats;
    const answers = await Promise.all(seats.map(isLetGo));
    return seats.filter((_, at) => answers[at]);
  }

  /** Where the stream's replicas are to be; none for a group that is on every member. */
  private get places(): readonly Seat[] {
    const { group, cluster } = this.options;
    const { placement } = streamOf(cluster.state, group.id) ?? {};
    return placement === undefined
      ? []
      : cluster.state.members.filter(({ actor }) => placement.replicas.includes(actor));
  }

  private get changes(): readonly SeatChange[] {
    const { group, cluster } = this.options;
    return changesOf(group.membership, cluster.state, group.id);
  }

  /** Until the change is committed, a majority of those before it and of those after it must be there. */
  private isPossible({ seat, to }: SeatChange): boolean {
    const { group, isLinked } = this.options;
    const { membership, self } = group;
    if (to === 'removed' ? !this.mayLeave(seat) : !this.mayJoin(seat)) return false;
    const isThere = (actor: ActorId): boolean =>
      actor === self || membership.members.some((each) => each.actor === actor && isLinked(each));
    return isQuorum(changeConfiguration(membership, [{ actor: seat.actor, to }]), isThere);
  }

  /**
   * A node joins the group of the cluster before the others, and leaves it after them: the leader of any group has to
   * know who the members are.
   */
  private mayJoin(seat: Seat): boolean {
    const { cluster, group } = this.options;
    return group.id === CLUSTER_GROUP || cluster.group.members.committed.members.some((each) => sameSeat(each, seat));
  }

  private mayLeave(seat: Seat): boolean {
    const { group, cluster } = this.options;
    const { voters } = group.membership;
    // The last voter stays until another one has caught up.
    if (voters.every((actor) => actor === seat.actor)) return false;
    // One whose place another node has taken will never speak again.
    const isThere = cluster.state.members.some((member) => sameSeat(member, seat));
    if (isThere && this.successorsOf(seat).some(({ actor }) => !voters.includes(actor))) return false;
    // This node itself goes by another leader: it might never hear that a group which it has left has committed that.
    return group.id !== CLUSTER_GROUP || seat.actor !== group.self;
  }

  /**
   * The members that have to vote before a node goes. A group that is on every member waits only where it would not
   * outlive the loss of a node in between, and only for members that can catch up.
   */
  private successorsOf(leaving: Seat): readonly Seat[] {
    const { group, cluster, isLinked } = this.options;
    const { places } = this;
    if (places.length > 0) return places;
    const { voters } = group.membership;
    const isUp = (seat: Seat): boolean => seat.actor === group.self || isLinked(seat);
    if (voters.length > FAULT_TOLERANT_VOTERS || !voters.includes(leaving.actor) || !isUp(leaving)) return [];
    return cluster.state.members.filter(
      (member) => member.isLeaving !== true && isUp(member) && !group.members.isStalled(member.actor),
    );
  }
}

/** What a node is to be in a group's configuration from now on. */
export interface SeatChange {
  readonly seat: Seat;
  readonly to: 'learner' | 'removed';
}

/**
 * The changes that bring a configuration in line with the cluster's members, those first that can wait least: a node
 * whose seat was given to another one will never speak again. One at a time is made; none between two configurations.
 */
export function changesOf(membership: Membership, state: ClusterState, group: GroupId): SeatChange[] {
  const { clusterId, members } = state;
  // Before the founding record has taken effect the state names no members.
  if (clusterId === '' || isJoint(membership)) return [];
  const stream = streamOf(state, group);
  // Nothing is known of it yet, or it was deleted and is about to end here.
  if (stream === undefined && group !== CLUSTER_GROUP) return [];
  const wanted = members.filter(
    ({ actor, isLeaving }) => isLeaving !== true && (stream === undefined || isHeldBy(stream, actor)),
  );
  const removed = membership.members
    .filter((seat) => !wanted.some((member) => sameSeat(member, seat)))
    .map((seat) => ({ seat, to: 'removed' }) as const);
  const isReplaced = ({ seat }: SeatChange): boolean => !members.some((member) => sameSeat(member, seat));
  const hasCapacity = membership.learners.length < LIMITS.learners;
  const added = wanted
    .filter(({ actor }) => hasCapacity && !membership.members.some((seat) => seat.actor === actor))
    .map(({ actor, instance }) => ({ seat: { actor, instance }, to: 'learner' }) as const);
  return [...removed.filter(isReplaced), ...removed.filter((change) => !isReplaced(change)), ...added];
}
