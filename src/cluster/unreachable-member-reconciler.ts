import { LIMITS, type NodeInstance, type Term } from '../base/index.ts';
import { clusterCommand } from '../state-machines/cluster/index.ts';
import type { Cluster } from './cluster.ts';
import { LeaderLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.ts';

export interface AwayReconcilerOptions extends ReconcilingLoopOptions {
  readonly cluster: Cluster;
  readonly isLinked: (node: NodeInstance) => boolean;
  /** How long a member may be unreachable before its replicas are moved. If undefined, they never are. */
  readonly replaceAfterMs: number | undefined;
}

/**
 * Runs on the leader of group 0, and marks members as away after they have been unreachable for too long, or as back
 * when they return. Each leader restarts the timers, because its links may differ from its predecessor's. It also
 * rebalances the streams when a member that blocked the last rebalancing returns.
 */
export class UnreachableMemberReconciler extends LeaderLoop {
  private readonly options: AwayReconcilerOptions;
  /** The leader's term, and when it was last connected to each instance. */
  private seen: { readonly term: Term | undefined; readonly linkedMs: ReadonlyMap<string, number> };

  constructor(options: AwayReconcilerOptions) {
    super({ ...options, group: options.cluster.group });
    this.options = options;
    this.seen = { term: undefined, linkedMs: new Map() };
  }

  /** Polls, because no event fires when a link has been down for long enough. */
  protected override get retryMs(): number {
    return LIMITS.awayCheckMs;
  }

  protected override async step(): Promise<StepOutcome> {
    const { cluster, isLinked, replaceAfterMs = Number.POSITIVE_INFINITY, clock, logger } = this.options;
    const { self, term } = cluster.group;
    const members = cluster.state.members.filter(({ isLeaving }) => isLeaving !== true);
    const awaitsMember = cluster.state.awaited !== undefined || members.some(({ isAway }) => isAway);
    if (replaceAfterMs === Number.POSITIVE_INFINITY && !awaitsMember) return 'nothing';
    const nowMs = clock.nowMs();
    // This node itself may have been marked as away before it became the leader.
    const isReachable = (member: NodeInstance): boolean => member.actor === self || isLinked(member);
    const before = this.seen.term === term ? this.seen.linkedMs : new Map<string, number>();
    const linkedMs = new Map(
      members.map((member) => [member.instance, isReachable(member) ? nowMs : (before.get(member.instance) ?? nowMs)]),
    );
    this.seen = { term, linkedMs };
    const changed = members.find((member) =>
      member.isAway ? isReachable(member) : nowMs - (linkedMs.get(member.instance) ?? nowMs) >= replaceAfterMs,
    );
    if (changed === undefined) return await this.resumeBalancing();
    const { actor, instance, isAway: wasAway = false } = changed;
    const unreachable = cluster.unreachableBy(isLinked);
    await cluster.group.execute(
      clusterCommand('member-away', self, { actor, instance, isAway: !wasAway, unreachable }),
    );
    logger.info(
      { member: actor },
      wasAway
        ? 'a member is reachable again; rebalancing streams'
        : 'a member is unreachable; moving its replicas to other members',
    );
    return 'done';
  }

  /**
   * Rebalances when an awaited member returns. While it was unreachable, streams without a majority could not move, and
   * the member got too few replicas.
   */
  private async resumeBalancing(): Promise<StepOutcome> {
    const { cluster, isLinked, logger } = this.options;
    const unreachable = cluster.unreachableBy(isLinked);
    const { awaited = [] } = cluster.state;
    const back = awaited.filter((actor) => !unreachable.includes(actor));
    if (back.length === 0) return 'later';
    await cluster.balance({ unreachable });
    logger.info({ members: back }, 'members that blocked replica moves are reachable again; rebalancing streams');
    return 'done';
  }
}
