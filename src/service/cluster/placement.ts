import { type ActorId, type Caller, FlotillaError, LIMITS, messageOf } from '../../base/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { HostedGroup } from '../../raft-group/index.ts';
import {
  availabilityOf,
  balanced,
  movesBetween,
  type StreamMove,
  streamOf,
  successorsOf,
} from '../../state-machines/cluster/index.ts';
import type { Call, Dispatcher, NodeRequest } from '../context/dispatcher.ts';
import { findMember, type MembersView, requireCluster } from '../context/members.ts';

/** The node state that placement changes need. */
interface PlacementView extends Pick<MembersView, 'self' | 'cluster' | 'isLinked'> {
  /** This node's Raft groups, including the metadata group. */
  readonly groups: readonly Pick<HostedGroup, 'id' | 'role' | 'roleChanged'>[];
}

interface DrainRequest {
  /** The request is cluster-wide. */
  readonly stream?: never;
  readonly actor: ActorId;
  readonly isDrained: boolean;
}

export interface BalanceRequest {
  /** The request covers all streams. */
  readonly stream?: never;
  /** Report the moves without making them. */
  readonly dryRun: boolean;
}

/** Operator commands that move replicas and leadership: drain and balance. */
export class Placement {
  /** Spreads replicas and leaders evenly across the members and returns the moves. */
  readonly balance: Call<BalanceRequest, readonly StreamMove[]>;
  private readonly setDrained: Call<DrainRequest, void>;
  private readonly handedOver: Call<NodeRequest, readonly string[]>;
  private readonly view: () => PlacementView;

  constructor(view: () => PlacementView, dispatcher: Dispatcher) {
    this.view = view;
    this.balance = dispatcher.register(OPERATIONS.balanceStreams, ({ cluster }, request) =>
      balance(cluster, request, view()),
    );
    this.setDrained = dispatcher.register(OPERATIONS.drainMember, ({ cluster }, request) =>
      this.setDrainedHere(cluster, request),
    );
    this.handedOver = dispatcher.register(OPERATIONS.awaitDrain, () => this.waitForTransfers());
  }

  /**
   * Moves all leadership off a member until {@link endDrain}. Resolves once that is done, with the names of the streams
   * that it still leads because no other eligible member has a replica. Rejects with QUORUM_AT_RISK if no other member
   * could lead, and with OUTCOME_UNKNOWN on a timeout.
   */
  async drain(caller: Caller, actor: ActorId): Promise<readonly string[]> {
    await this.setDrained(caller, { actor, isDrained: true });
    try {
      return await this.handedOver(caller, { stream: '', actor });
    } catch (cause) {
      const message = `actor ${actor} is drained, and may still lead: ${messageOf(cause)}`;
      throw new FlotillaError('OUTCOME_UNKNOWN', message, { cause });
    }
  }

  async endDrain(caller: Caller, actor: ActorId): Promise<void> {
    await this.setDrained(caller, { actor, isDrained: false });
  }

  private async setDrainedHere(cluster: Cluster, { actor, isDrained }: DrainRequest): Promise<void> {
    const { instance } = await findMember(cluster, actor);
    const { self, isLinked } = this.view();
    const { fit } = availabilityOf(cluster.state.members);
    const successors = cluster.state.members.filter(
      (member) =>
        member.actor !== actor && fit.includes(member.actor) && (member.actor === self.actor || isLinked(member)),
    );
    if (isDrained && successors.length === 0)
      throw new FlotillaError(
        'QUORUM_AT_RISK',
        `without actor ${actor} no member could lead: ` +
          "every other member is drained, leaving, or can't be reached. Nothing was changed",
      );
    await cluster.drain({ actor, instance, isDrained });
  }

  /** Waits until this node has transferred all the leadership that it can. Returns the streams that it still leads. */
  private async waitForTransfers(): Promise<readonly string[]> {
    const cluster = requireCluster(this.view());
    // This node may not have applied the drain yet.
    await cluster.group.confirmReadIndex();
    const late = AbortSignal.timeout(LIMITS.memberChangeMs);
    for (;;) {
      const { state, group } = cluster;
      const led = this.view().groups.filter(({ role }) => role === 'leader');
      const [next, ...others] = led.filter(({ id }) => successorsOf(state, id, group.self).length > 0);
      if (next === undefined) return led.flatMap(({ id }) => streamOf(state, id)?.name ?? []);
      await next.roleChanged(late);
      if (late.aborted)
        throw new FlotillaError('NOT_READY', `${others.length + 1} Raft groups have not transferred leadership yet`);
    }
  }
}

async function balance(
  cluster: Cluster,
  { dryRun }: BalanceRequest,
  { isLinked }: PlacementView,
): Promise<readonly StreamMove[]> {
  const before = cluster.state;
  const unreachable = cluster.unreachableBy(isLinked);
  const moves = movesBetween(before, balanced(before, unreachable));
  if (dryRun || moves.length === 0) return moves;
  await cluster.balance({ unreachable });
  return movesBetween(before, cluster.state);
}
