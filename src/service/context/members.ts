import {
  type ActorId,
  actorId,
  FlotillaError,
  invalidArgument,
  LIMITS,
  type Member,
  type NodeInstance,
  type Voucher,
  type VoucherClaim,
} from '../../base/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Membership } from '../../codecs/index.ts';
import { type Configuration, changeConfiguration, isJoint, isQuorum } from '../../raft/index.ts';
import type { HostedGroup } from '../../raft-group/index.ts';
import {
  type CatalogueEntry,
  type ClusterState,
  isDrained,
  mayListMember,
  streamOf,
} from '../../state-machines/cluster/index.ts';
import type { Stream } from '../../stream/index.ts';
import { type QuarantinedOn, requireIntactMajorities } from './removal-quarantine.ts';

/** The node state that membership changes need. */
export interface MembersView {
  readonly self: Member;
  /** 32 hexadecimal digits, or empty while the cluster is still forming. */
  readonly clusterId: string;
  /** Undefined while the cluster is still forming. */
  readonly cluster: Cluster | undefined;
  /** The `default` stream, or undefined while the cluster is still forming. */
  readonly stream: Stream | undefined;
  /** This node's Raft groups, including the metadata group. */
  readonly groups: readonly Pick<HostedGroup, 'id' | 'membership'>[];
  /** Whether this node has an open link to that exact node instance. */
  readonly isLinked: (entry: NodeInstance) => boolean;
  readonly addressOf: (actor: ActorId | undefined) => string | undefined;
  /** Signs a voucher for a member that this node adds. */
  readonly vouch: (claim: VoucherClaim) => Voucher;
}

export type VersionView = () => Pick<MembersView, 'cluster'>;

/**
 * Adds a node as a learner, to be promoted to voter in each Raft group once it has caught up. Idempotent for an
 * existing member.
 *
 * A node that resyncs after corruption replaces its previous instance, which is removed because it can never return.
 * `predecessor` is that instance, if the joiner has proved to be its successor.
 *
 * Rejects like `Cluster.addMember`, and with FOREIGN_NODE if the actor id belongs to another data directory.
 */
export async function addMember(view: MembersView, joiner: Member, predecessor?: string): Promise<ClusterState> {
  const cluster = leading(view.cluster, view);
  const { state, group } = cluster;
  const holder = state.members.find(({ actor }) => actor === joiner.actor);
  if (holder?.instance === joiner.instance) return state;
  if (holder !== undefined && holder.instance === predecessor) requireDispensable(view, holder);
  const catchingUp = state.members.filter(({ actor }) => !group.membership.voters.includes(actor));
  if (catchingUp.length >= LIMITS.learners)
    throw new FlotillaError(
      'MEMBERSHIP_CHANGING',
      `${LIMITS.learners} nodes that have joined are still catching up; try again`,
    );
  const index = Math.max(group.tail.index, state.vouchers.at(-1)?.index ?? 0) + 1;
  const unreachable = cluster.unreachableBy(view.isLinked).filter((actor) => actor !== joiner.actor);
  return await cluster.addMember(joiner, view.vouch({ ...joiner, index }), { predecessor, unreachable });
}

/**
 * Checks that a corrupted member can be replaced. Its lost votes and acknowledgements are harmless, because the other
 * members commit its removal without it. That takes majorities of both the old and the new configuration, and any such
 * quorum has every committed entry.
 */
function requireDispensable(view: MembersView, predecessor: Member): void {
  const { actor } = predecessor;
  if (view.isLinked(predecessor))
    throw new FlotillaError(
      'NOT_READY',
      `the previous instance of actor ${actor} is still connected; nothing was changed: try again`,
    );
  for (const { membership } of groupsOfAllMembers(view)) requireQuorum(membership, membership, view, actor);
  requireQuorumWithout(view, actor);
}

/** Whether a majority of a stream's current voters responds, even though its assigned replicas are unreachable. */
type HasMajority = (stream: string) => Promise<boolean>;

/**
 * Removes a member and resolves with the remaining voters once no Raft group needs it. Rejects with QUORUM_AT_RISK if
 * the other members would have no quorum without it.
 */
export async function removeMember(
  view: MembersView,
  id: number,
  hasMajority: HasMajority = async () => false,
  findQuarantined: () => Promise<QuarantinedOn> = async () => new Map(),
): Promise<readonly ActorId[]> {
  const actor = asActor(id);
  const cluster = leading(view.cluster, view);
  const member = await findMember(cluster, actor);
  const quarantined = await findQuarantined();
  const stuck = await stuckStreams(view, actor, hasMajority);
  requireQuorumWithout(view, actor);
  requireNoneStuck(stuck, actor);
  const unreachable = cluster.unreachableBy(view.isLinked);
  requireIntactMajorities(cluster.state, actor, unreachable, quarantined);
  await cluster.remove({ actor, instance: member.instance }, { unreachable });
  return cluster.group.members.committed.voters;
}

/** Throws INVALID_ARGUMENT if no member has this actor id. */
export async function findMember(cluster: Cluster, actor: ActorId): Promise<Member> {
  const find = (): Member | undefined => cluster.state.members.find((each) => each.actor === actor);
  // Clients do not retry this error, so first confirm with a majority that this node's state is current.
  const member = find() ?? (await cluster.group.confirmReadIndex().then(find));
  if (member === undefined) throw invalidArgument(`actor ${actor} is not a member`);
  return member;
}

/** Transfers leadership to `id`, or to any voter if it is 0. Returns the new leader, if known. */
export async function transferLeadership(view: MembersView, id: number): Promise<ActorId | undefined> {
  const stream = leading(view.stream, view);
  const to = id === 0 ? undefined : asActor(id);
  if (to === view.self.actor) return to;
  if (to !== undefined && view.cluster !== undefined && isDrained(view.cluster.state, to))
    throw invalidArgument(
      `actor_id: actor ${to} is drained: \`flotilla cluster drain ${to} --end\` lets it lead again`,
    );
  if (to !== undefined && !stream.group.membership.voters.includes(to)) {
    // Confirm before rejecting, because a newer leader may have added voters that this node does not know about.
    await stream.group.confirmReadIndex();
    throw invalidArgument(`actor_id: actor ${to} is not a voter of this cluster`);
  }
  if (await transferAndWait(stream.group, LIMITS.transferMs, to)) {
    // Also transfer leadership of the metadata group, on a best-effort basis.
    if (view.cluster?.group.role === 'leader') await transferAndWait(view.cluster.group, LIMITS.transferMs, to);
    return stream.group.leader;
  }
  throw new FlotillaError(
    'QUORUM_AT_RISK',
    to === undefined
      ? 'there is no other voter that could lead; nothing was changed'
      : `actor ${to} has not taken over; this node still leads`,
  );
}

/**
 * Transfers leadership and waits to learn the new leader, so that producers can be redirected to it. Returns false if
 * this node is still the leader.
 */
export async function transferAndWait(
  group: Pick<HostedGroup, 'transferLeadership' | 'leader' | 'roleChanged'>,
  timeoutMs: number,
  to?: ActorId,
): Promise<boolean> {
  const isOver = await group.transferLeadership(timeoutMs, to);
  if (isOver && group.leader === undefined) await group.roleChanged(AbortSignal.timeout(timeoutMs));
  return isOver;
}

/** Throws NOT_READY while the cluster is still forming. */
export function requireCluster({ cluster }: Pick<MembersView, 'cluster'>): Cluster {
  if (cluster !== undefined) return cluster;
  throw new FlotillaError('NOT_READY', 'the cluster is still forming; nothing was changed');
}

/** Returns the given cluster or stream if this node leads its Raft group, and throws otherwise. */
function leading<Led extends { readonly group: Pick<HostedGroup, 'role' | 'leader'> }>(
  led: Led | undefined,
  { addressOf }: MembersView,
): Led {
  if (led === undefined) throw new FlotillaError('NOT_READY', 'the cluster is still forming; nothing was changed');
  if (led.group.role === 'leader') return led;
  const leader = addressOf(led.group.leader);
  if (leader === undefined) throw new FlotillaError('NO_LEADER', 'no leader is known; nothing was changed: try again');
  throw new FlotillaError('NOT_LEADER', 'this node is not the leader; nothing was changed: ask the leader', { leader });
}

function groupsOfAllMembers(view: MembersView): MembersView['groups'] {
  const { state } = requireCluster(view);
  return view.groups.filter(({ id }) => streamOf(state, id)?.placement === undefined);
}

/**
 * Returns the streams that may block a removal. A stream needs a quorum to move a replica or confirm a move, and the
 * leaving member counts toward it if it is running.
 *
 * The catalogue does not record whether a move has finished, so streams without a reachable majority of assigned
 * replicas are queried. The state machine's `isLost` cannot query them and assumes that former members still vote,
 * which is too weak a basis for an irreversible removal.
 */
async function stuckStreams(view: MembersView, leaving: ActorId, hasMajority: HasMajority): Promise<CatalogueEntry[]> {
  const cluster = requireCluster(view);
  const unreachable = cluster.unreachableBy(view.isLinked);
  const doubted = cluster.state.streams.filter((entry) => {
    if (entry.placement === undefined || !mayListMember(entry, leaving)) return false;
    const { replicas } = entry.placement;
    return 2 * replicas.filter((actor) => !unreachable.includes(actor)).length <= replicas.length;
  });
  // Stop at the first failure, which is enough to reject the removal. Each further query could time out.
  for (const [at, { name }] of doubted.entries()) if (!(await hasMajority(name))) return doubted.slice(at);
  return [];
}

function requireNoneStuck(stuck: readonly CatalogueEntry[], leaving: ActorId): void {
  const [first] = stuck;
  if (first === undefined) return;
  throw new FlotillaError(
    'QUORUM_AT_RISK',
    `stream "${first.name}"${stuck.length > 1 ? ` and ${stuck.length - 1} more` : ''} may still need actor ` +
      `${leaving}: too few replicas can be reached. Nothing was changed: bring them back, or delete the stream`,
  );
}

/** Checks that every cluster-wide Raft group that includes the member keeps a quorum without it. */
function requireQuorumWithout(view: MembersView, actor: ActorId): void {
  for (const { membership } of groupsOfAllMembers(view)) {
    if (!membership.members.some((entry) => entry.actor === actor)) continue;
    const { voters, learners } = membership;
    if (isJoint(membership) || (voters.length === 1 && voters.includes(actor) && learners.length > 0))
      throw new FlotillaError(
        'MEMBERSHIP_CHANGING',
        'another membership change is in progress; nothing was changed: try again',
      );
    requireQuorum(changeConfiguration(membership, [{ actor, to: 'removed' }]), membership, view, actor);
  }
}

/** Requires a reachable majority of voters in both the old and the new configuration. */
function requireQuorum(next: Configuration, membership: Membership, view: MembersView, leaving: ActorId): void {
  const { self, isLinked } = view;
  const isReachable = (actor: ActorId): boolean =>
    actor === self.actor || membership.members.some((entry) => entry.actor === actor && isLinked(entry));
  if (isQuorum(next, isReachable)) return;
  // The old configuration may need the leaving member itself for a majority.
  const voters = [...new Set([...next.voters, ...next.outgoing])].sort((a, b) => a - b);
  const away = voters.filter((actor) => !isReachable(actor));
  const remedy = away.some((actor) => actor !== leaving) ? 'bring them back, or remove them first' : 'bring it back';
  throw new FlotillaError(
    'QUORUM_AT_RISK',
    `removing actor ${leaving} would leave no majority: of the voters (${voters.join(', ')}), ` +
      `${away.map((each) => `actor ${each}`).join(', ')} can't be reached. Nothing was changed: ${remedy}`,
  );
}

export function asActor(id: number): ActorId {
  if (Number.isInteger(id) && id >= 1 && id <= LIMITS.actorIdMax) return actorId(id);
  throw invalidArgument(`actor_id: ${id} is not a valid actor id; use 1 to ${LIMITS.actorIdMax}`);
}
