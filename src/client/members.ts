import { proto } from '../wire/index.js';
import { checkActor, checkOptions, checkTexts } from './arguments.js';
import { askInTurn } from './connection/ask-in-turn.js';
import type { ClientContext } from './connection/attempts.js';
import { type CallOptions, signalOf } from './connection/signals.js';

const CLUSTER = proto.ClusterServiceDefinition;

/** A member of the cluster, as the node that was asked sees it. */
export interface NodeStatus {
  readonly actorId: number;
  /** HOST:PORT that others are told. */
  readonly address: string;
  /** Undefined where the node could not be reached. */
  readonly role: 'leader' | 'follower' | 'candidate' | 'learner' | undefined;
  readonly term: number;
  readonly commitIndex: number;
  readonly lastIndex: number;
  /** Entries that the leader has committed and this node does not yet know of. */
  readonly lag: number;
  readonly reachable: boolean;
  readonly version: string;
  /** Streams that it has a replica of; role, term and log are those of `default`. */
  readonly streams: number;
  readonly ledStreams: number;
  /** Streams that it has a replica of and knows no leader of. */
  readonly leaderlessStreams: number;
  /** What its replicas of all streams take on its disk. */
  readonly storedBytes: number;
  /** It leads nothing, until its drain is ended. */
  readonly drained: boolean;
  /** It has been gone for so long that others got its replicas of streams. */
  readonly away: boolean;
}

const ROLES: Readonly<Record<proto.NodeRole, NodeStatus['role']>> = {
  [proto.NodeRole.UNSPECIFIED]: undefined,
  [proto.NodeRole.LEADER]: 'leader',
  [proto.NodeRole.FOLLOWER]: 'follower',
  [proto.NodeRole.CANDIDATE]: 'candidate',
  [proto.NodeRole.LEARNER]: 'learner',
};

export function nodeStatusFrom(message: proto.NodeStatus): NodeStatus {
  return { ...message, role: ROLES[message.role] };
}

/** Where a stream moves. */
export interface StreamMove {
  readonly stream: string;
  /** Actor ids of members that give their replica away, and of those that get one. */
  readonly from: readonly number[];
  readonly to: readonly number[];
  /** Equal to `leader` where that stays. */
  readonly formerLeader: number;
  readonly leader: number;
}

export interface BalanceOptions {
  /** Nothing moves; the answer is what would. */
  readonly dryRun?: boolean | undefined;
}

export async function formCluster(
  context: ClientContext,
  without: readonly string[],
  options: CallOptions,
): Promise<number[]> {
  checkTexts(without, 'without');
  const request = { withoutAddresses: [...without] };
  return (await askInTurn(context, CLUSTER, 'formCluster', request, { signal: signalOf(options) })).voters;
}

export async function removeMember(context: ClientContext, actor: number, options: CallOptions): Promise<number[]> {
  checkActor(actor, 'actor');
  return (await askInTurn(context, CLUSTER, 'removeMember', { actorId: actor }, { signal: signalOf(options) })).voters;
}

export async function transferLeadership(
  context: ClientContext,
  actor: number,
  options: CallOptions,
): Promise<number | undefined> {
  checkActor(actor, 'actor', 0);
  const asked = { signal: signalOf(options) };
  const { leaderActorId } = await askInTurn(context, CLUSTER, 'transferLeadership', { actorId: actor }, asked);
  return leaderActorId === 0 ? undefined : leaderActorId;
}

export async function drainMember(
  context: ClientContext,
  request: proto.DrainMemberRequest,
  options: CallOptions,
): Promise<string[]> {
  checkActor(request.actorId, 'actor');
  return (await askInTurn(context, CLUSTER, 'drainMember', request, { signal: signalOf(options) })).ledStreams;
}

export async function balanceStreams(
  context: ClientContext,
  options: BalanceOptions & CallOptions,
): Promise<StreamMove[]> {
  checkOptions(options, { dryRun: 'boolean' });
  const { dryRun = false } = options;
  const asked = { isRead: dryRun, signal: signalOf(options) };
  const { moves } = await askInTurn(context, CLUSTER, 'balanceStreams', { dryRun }, asked);
  return moves.map((move) => ({
    stream: move.stream,
    from: move.fromActorIds,
    to: move.toActorIds,
    formerLeader: move.formerLeaderActorId,
    leader: move.leaderActorId,
  }));
}
