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
} from '../../base/index.js';
import type { Cluster } from '../../cluster/index.js';
import {
  type CatalogueEntry,
  type ClusterState,
  isDrained,
  mayListMember,
  streamOf,
} from '../../machine/cluster/index.js';
import { type Configuration, changeConfiguration, isJoint, isQuorum } from '../../raft/index.js';
import type { HostedGroup } from '../../raft-group/index.js';
import type { Stream } from '../../stream/index.js';
import type { Membership } from '../../wire/index.js';
import { type QuarantinedOn, requireIntactMajorities } from './removal-quarantine.js';

/** What is needed to change a cluster's members. */
export interface MembersView {
  readonly self: Member;
  /** 32 hexadecimal digits; empty while the cluster is still forming. */
  readonly clusterId: string;
  /** Undefined while the cluster is still forming. */
  readonly cluster: Cluster | undefined;
  /** The stream `default`; undefined while the cluster is still forming. */
  readonly stream: Stream | undefined;
  /** The groups of this node, that of the cluster included. */
  readonly groups: readonly Pick<HostedGroup, 'id' | 'membership'>[];
  /** Whether this node's link to this very node is open. */
  readonly isLinked: (seat: NodeInstance) => boolean;
  readonly addressOf: (actor: ActorId | undefined) => string | undefined;
  /** Signs for a member that this node takes in. */
  readonly vouch: (claim: VoucherClaim) => Voucher;
}

/**
 * Takes a node in: as a learner of each group, which is made a voter when it has caught up. A node that is a member
 * already is told so again. One that comes anew because its data was damaged takes the seat of its predecessor, which
 * is removed: it will never speak again. `predecessor`: that one's instance, where the joiner has proved to be its
 * successor. Rejects as `Cluster.takeIn` does, and with FOREIGN_NODE where its actor id belongs to another data
 * directory.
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
  return await cluster.takeIn(joiner, view.vouch({ ...joiner, index }), { predecessor, unreachable });
}

/**
 * The data of a member was damaged. The votes and acknowledgements that it has forgotten do no harm: the others decide
 * on its removal without it, by a majority of those before the change and of those after it, and any such majority
 * holds whatever was ever committed.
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

/** Whether a majority of a stream answers, although the members that are to have it don't. */
type HasMajority = (stream: string) => Promise<boolean>;

/**
 * Takes a member out; resolves with the voters that are left when no group needs it any more. Rejects with
 * QUORUM_AT_RISK where the others could not go on without it.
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

/** Throws INVALID_ARGUMENT where there is none of that actor id. */
export async function findMember(cluster: Cluster, actor: ActorId): Promise<Member> {
  const find = (): Member | undefined => cluster.state.members.find((each) => each.actor === actor);
  // That there is none is final, so it is said only where a majority confirms that this node is not behind.
  const member = find() ?? (await cluster.group.confirmReadIndex().then(find));
  if (member === undefined) throw invalidArgument(`actor ${actor} is not a member`);
  return member;
}

/** Hands leadership to `id`, 0 for anybody; resolves with the leader then, where that is known. */
export async function transferLeadership(view: MembersView, id: number): Promise<ActorId | undefined> {
  const stream = leading(view.stream, view);
  const to = id === 0 ? undefined : asActor(id);
  if (to === view.self.actor) return to;
  if (to !== undefined && view.cluster !== undefined && isDrained(view.cluster.state, to))
    throw invalidArgument(
      `actor_id: actor ${to} is drained: \`flotilla cluster drain ${to} --end\` lets it lead again`,
    );
  if (to !== undefined && !stream.group.membership.voters.includes(to)) {
    // The same: another node may lead by now, of whose voters this one has not heard.
    await stream.group.confirmReadIndex();
    throw invalidArgument(`actor_id: actor ${to} is not a voter of this cluster`);
  }
  if (await transferAndWait(stream.group, LIMITS.transferMs, to)) {
    // What else this node does for the cluster goes with it, as far as that other node can take it.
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
 * Resolves when this node has seen its successor stand, so that it can tell its producers; false where it still leads.
 */
export async function transferAndWait(
  group: Pick<HostedGroup, 'handOver' | 'leader' | 'roleChanged'>,
  timeoutMs: number,
  to?: ActorId,
): Promise<boolean> {
  const isOver = await group.handOver(timeoutMs, to);
  if (isOver && group.leader === undefined) await group.roleChanged(AbortSignal.timeout(timeoutMs));
  return isOver;
}

/** Throws NOT_READY while the cluster is still forming. */
export function requireCluster({ cluster }: Pick<MembersView, 'cluster'>): Cluster {
  if (cluster !== undefined) return cluster;
  throw new FlotillaError('NOT_READY', 'the cluster is still forming; nothing was changed');
}

/** The cluster's own group, or a stream, where this node leads it. */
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
 * The streams that may hold up a removal: only a majority of a stream can copy it to another member, or say that it has
 * moved. The member that leaves counts, if it runs. The catalogue does not say whether a move has ended, so a stream
 * whose places are down is asked. `isLost` of the machine can't ask, and guesses that former members still vote; a
 * removal can't be taken back, and must not rest on that.
 */
async function stuckStreams(view: MembersView, leaving: ActorId, hasMajority: HasMajority): Promise<CatalogueEntry[]> {
  const cluster = requireCluster(view);
  const unreachable = cluster.unreachableBy(view.isLinked);
  const doubted = cluster.state.streams.filter((entry) => {
    if (entry.placement === undefined || !mayListMember(entry, leaving)) return false;
    const { replicas } = entry.placement;
    return 2 * replicas.filter((actor) => !unreachable.includes(actor)).length <= replicas.length;
  });
  // One is enough for a refusal, and each further one might cost a time-out.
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

/** Each group that names a member must be able to go on without it. */
function requireQuorumWithout(view: MembersView, actor: ActorId): void {
  for (const { membership } of groupsOfAllMembers(view)) {
    if (!membership.members.some((seat) => seat.actor === actor)) continue;
    const { voters, learners } = membership;
    if (isJoint(membership) || (voters.length === 1 && voters.includes(actor) && learners.length > 0))
      throw new FlotillaError(
        'MEMBERSHIP_CHANGING',
        'another membership change is in progress; nothing was changed: try again',
      );
    requireQuorum(changeConfiguration(membership, [{ actor, to: 'removed' }]), membership, view, actor);
  }
}

/** Both before and after the change, a majority of those that vote in a group must be there to decide. */
function requireQuorum(next: Configuration, membership: Membership, view: MembersView, leaving: ActorId): void {
  const { self, isLinked } = view;
  const isThere = (actor: ActorId): boolean =>
    actor === self.actor || membership.members.some((seat) => seat.actor === actor && isLinked(seat));
  if (isQuorum(next, isThere)) return;
  // It may be the leaving one itself that the voters before the change lack for a majority.
  const voters = [...new Set([...next.voters, ...next.outgoing])].sort((a, b) => a - b);
  const away = voters.filter((actor) => !isThere(actor));
  const wayOut = away.some((actor) => actor !== leaving) ? 'bring them back, or remove them first' : 'bring it back';
  throw new FlotillaError(
    'QUORUM_AT_RISK',
    `removing actor ${leaving} would leave no majority: of the voters (${voters.join(', ')}), ` +
      `${away.map((each) => `actor ${each}`).join(', ')} can't be reached. Nothing was changed: ${wayOut}`,
  );
}

export function asActor(id: number): ActorId {
  if (Number.isInteger(id) && id >= 1 && id <= LIMITS.actorIdMax) return actorId(id);
  throw invalidArgument(`actor_id: ${id} is not a valid actor id; use 1 to ${LIMITS.actorIdMax}`);
}
