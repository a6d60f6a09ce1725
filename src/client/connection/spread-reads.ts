import { LIMITS, toFlotillaError } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { callNode } from './call-with-retry.ts';
import type { ClientContext } from './client-context.ts';
import type { Responses } from './plain-calls.ts';
import type { ReadTarget } from './read-spreader.ts';
import { eventResponses, laneOf, type ReadAttempt } from './read-transports.ts';

type Response = proto.ReadResponse | undefined;

/** Opens a read on the attempt's node or, if it is small and that node is loaded, on another replica. */
export function spreadResponses(
  attempt: ReadAttempt,
  request: proto.ReadRequest,
  isOfAggregate: boolean,
): Responses<proto.ReadResponse> {
  return mayLeaveHome(attempt) && laneOf(request) === 'reads'
    ? new SpreadRead(attempt, request, isOfAggregate)
    : eventResponses(attempt, request);
}

/** Whether the attempt uses the home node of a client that may use other nodes too. */
export function mayLeaveHome({ context, address }: ReadAttempt): boolean {
  return context.followLeader && address === context.hosts.preferred;
}

/** Records the response to `listTargets`. With `follows`, a client on a follower moves to the leader. */
export function recordTargets(
  context: ClientContext,
  home: ReadTarget,
  { targets }: proto.ReadStarted,
  follows: boolean,
): void {
  if (targets !== undefined) targets.replicas = targets.replicas.filter((address) => context.hosts.allows(address));
  context.spreader.listed(home, targets, context.clock.nowMs());
  const leader = context.spreader.leaderToFollow(context.pool.nodes);
  if (leader !== undefined && follows) void moveHome(context, home, leader);
}

/** A read that falls back to the home node if a replica fails to start it, which costs the caller no retry. */
class SpreadRead implements Responses<proto.ReadResponse> {
  private readonly attempt: ReadAttempt;
  private readonly request: proto.ReadRequest;
  private readonly home: ReadTarget;
  private readonly asks: boolean;
  private target: ReadTarget;
  private responses: Responses<proto.ReadResponse>;
  private hasBegun = false;

  constructor(attempt: ReadAttempt, request: proto.ReadRequest, isOfAggregate: boolean) {
    const { context } = attempt;
    const { spreader } = context;
    const nowMs = context.clock.nowMs();
    const isLocal = request.consistency === proto.Consistency.LOCAL;
    this.attempt = attempt;
    this.request = request;
    this.home = spreader.homeAt(attempt.address);
    this.asks = spreader.needsReplicaList(nowMs);
    // A local load belongs to a command. A replica would first have to learn of the previous command's commit.
    const staysHome = this.asks || (isLocal && isOfAggregate && !spreader.isHomeBusy);
    this.target = staysHome ? this.home : spreader.choose(isLocal, nowMs, (replica) => void probe(context, replica));
    this.responses = this.target === this.home ? this.openAtHome() : this.openAtReplica(isLocal);
    this.target.inFlight++;
  }

  buffered(): Response {
    return this.hasBegun ? this.responses.buffered?.() : undefined;
  }

  next(): Promise<Response> {
    const next = this.responses.next();
    const isFirst = !this.hasBegun;
    this.hasBegun = true;
    if (this.target !== this.home) return next.catch((error) => this.replicaFailed(error, isFirst));
    return this.asks && isFirst ? next.then((response) => this.recordTargets(response)) : next;
  }

  close(): void {
    this.target.inFlight--;
    this.responses.close();
  }

  private openAtHome(): Responses<proto.ReadResponse> {
    return eventResponses(this.attempt, this.asks ? { ...this.request, listTargets: true } : this.request, 'reads');
  }

  private openAtReplica(isLocal: boolean): Responses<proto.ReadResponse> {
    const { attempt, request } = this;
    const { incarnation } = attempt.context;
    const timeoutMs = Math.min(attempt.connectTimeoutMs, LIMITS.clientSpreadMs);
    return eventResponses(
      { ...attempt, address: this.target.address, connectTimeoutMs: timeoutMs, beginTimeoutMs: timeoutMs },
      {
        ...request,
        incarnation: request.incarnation || incarnation.first,
        spread: { minCounter: isLocal ? incarnation.knownCounter : 0 },
      },
    );
  }

  private recordTargets(response: Response): Response {
    if (response?.content?.$case !== 'started') return response;
    const follows = this.request.consistency !== proto.Consistency.LOCAL;
    recordTargets(this.attempt.context, this.home, response.content.value, follows);
    return response;
  }

  /**
   * Handles a failure of the replica. If the read has started, the error is rethrown and the read resumes as usual.
   * Otherwise the read is repeated on the home node, whose result is final.
   */
  private replicaFailed(error: unknown, isFirst: boolean): Promise<Response> {
    const { code, reason, retryable, uncertain } = toFlotillaError(error);
    if (code === 'CANCELLED') throw error;
    if (retryable || uncertain || code === 'FOREIGN_NODE' || reason === 'INCARNATION_MISMATCH')
      avoid(this.attempt.context, this.target);
    if (!isFirst) throw error;
    const responses = this.openAtHome();
    this.close();
    this.responses = responses;
    this.target = this.home;
    this.target.inFlight++;
    return responses.next();
  }
}

/** Makes the leader the home node if it can be reached, because a follower must ask it to confirm each read. */
async function moveHome(context: ClientContext, home: ReadTarget, leader: ReadTarget): Promise<void> {
  await probe(context, leader);
  if (leader.state === 'usable' && context.hosts.preferred === home.address) context.hosts.prefer(leader.address);
}

/** Connects in the background, because a replica's address may be unreachable from here, as in a container network. */
async function probe(context: ClientContext, replica: ReadTarget): Promise<void> {
  if (!context.pool.nodes.isFit(replica.address)) return;
  replica.state = 'probing';
  try {
    const call = { timeoutMs: LIMITS.clientSpreadMs, signal: undefined };
    await callNode(context, replica.address, proto.ClusterServiceDefinition, 'listMembers', {}, call);
    replica.state = 'usable';
  } catch {
    avoid(context, replica);
  }
}

function avoid({ pool }: ClientContext, replica: ReadTarget): void {
  replica.state = 'unknown';
  pool.nodes.mark(replica.address, 'unfit');
}
