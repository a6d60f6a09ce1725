import { proto } from '../../codecs/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { checkActor, checkTexts } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';

const CLUSTER = proto.ClusterServiceDefinition;

/** A cluster member's status according to the responding node. */
export interface NodeStatus {
  readonly actorId: number;
  /** The advertised HOST:PORT. */
  readonly address: string;
  /** Undefined if the node is unreachable. */
  readonly role: 'leader' | 'follower' | 'candidate' | 'learner' | undefined;
  readonly term: number;
  readonly commitIndex: number;
  readonly lastIndex: number;
  /** Entries that the leader has committed and this node does not yet know of. */
  readonly lag: number;
  readonly reachable: boolean;
  readonly version: string;
  /** The number of replicas on this node. The role, term and log fields describe the stream `default`. */
  readonly streams: number;
  readonly ledStreams: number;
  /** The number of this node's replicas that have no known leader. */
  readonly leaderlessStreams: number;
  /** The disk space used by all replicas on this node. */
  readonly storedBytes: number;
  /** True while the member is drained of leadership. */
  readonly drained: boolean;
  /** True if the member was unreachable long enough for its replicas to move to other members. */
  readonly away: boolean;
  /** Absent if the node has no quarantined replicas. */
  readonly quarantinedReplicas?: readonly QuarantinedReplica[];
}

/** A corrupt replica whose replacement is not a voter yet. */
export interface QuarantinedReplica {
  /** Empty for the cluster metadata, or if the node does not know the name yet. */
  readonly stream: string;
  /** The Raft group. Group 0 holds the cluster metadata. */
  readonly group: number;
  /** `waiting` until a majority admits the replacement, then `catching-up`. */
  readonly state: string;
  /** The corruption that was found. */
  readonly reason: string;
  /** The directory on the node that holds the quarantined files. */
  readonly path: string;
  /** Unix time in milliseconds when the replica was quarantined. */
  readonly sinceMs: number;
}

const ROLES: Readonly<Record<proto.NodeRole, NodeStatus['role']>> = {
  [proto.NodeRole.UNSPECIFIED]: undefined,
  [proto.NodeRole.LEADER]: 'leader',
  [proto.NodeRole.FOLLOWER]: 'follower',
  [proto.NodeRole.CANDIDATE]: 'candidate',
  [proto.NodeRole.LEARNER]: 'learner',
};

export function nodeStatusFrom({ quarantinedReplicas, ...message }: proto.NodeStatus): NodeStatus {
  return { ...message, role: ROLES[message.role], ...(quarantinedReplicas.length > 0 && { quarantinedReplicas }) };
}

/** A change in a stream's placement. */
export interface StreamMove {
  readonly stream: string;
  /** The actor ids of the members that lose a replica. */
  readonly from: readonly number[];
  readonly to: readonly number[];
  /** Equal to `leader` if the leader does not change. */
  readonly formerLeader: number;
  readonly leader: number;
}

export interface BalanceOptions {
  /** Return the planned moves without making them. */
  readonly dryRun?: boolean | undefined;
}

export async function formCluster(
  context: ClientContext,
  without: readonly string[],
  options: CallOptions,
): Promise<number[]> {
  checkTexts(without, 'without');
  const request = { withoutAddresses: [...without] };
  return (await callWithRetry(context, CLUSTER, 'formCluster', request, { signal: signalOf(options) })).voters;
}

export async function removeMember(context: ClientContext, actor: number, options: CallOptions): Promise<number[]> {
  checkActor(actor, 'actor');
  return (await callWithRetry(context, CLUSTER, 'removeMember', { actorId: actor }, { signal: signalOf(options) }))
    .voters;
}

export async function transferLeadership(
  context: ClientContext,
  actor: number,
  options: CallOptions,
): Promise<number | undefined> {
  checkActor(actor, 'actor', 0);
  const callOptions = { signal: signalOf(options) };
  const { leaderActorId } = await callWithRetry(
    context,
    CLUSTER,
    'transferLeadership',
    { actorId: actor },
    callOptions,
  );
  return leaderActorId === 0 ? undefined : leaderActorId;
}

export async function drainMember(
  context: ClientContext,
  request: proto.DrainMemberRequest,
  options: CallOptions,
): Promise<string[]> {
  checkActor(request.actorId, 'actor');
  return (await callWithRetry(context, CLUSTER, 'drainMember', request, { signal: signalOf(options) })).ledStreams;
}

const checkBalance = optionsCheck<BalanceOptions & CallOptions>({ dryRun: 'boolean', signal: 'signal' });

export async function balanceStreams(
  context: ClientContext,
  options: BalanceOptions & CallOptions,
): Promise<StreamMove[]> {
  checkBalance(options);
  const { dryRun = false } = options;
  const callOptions = { isRead: dryRun, signal: options.signal };
  const { moves } = await callWithRetry(context, CLUSTER, 'balanceStreams', { dryRun }, callOptions);
  return moves.map((move) => ({
    stream: move.stream,
    from: move.fromActorIds,
    to: move.toActorIds,
    formerLeader: move.formerLeaderActorId,
    leader: move.leaderActorId,
  }));
}
