import { LIMITS, type Seat, type Term } from '../base/index.js';
import { clusterCommand } from '../machine/cluster/index.js';
import type { Cluster } from './cluster.js';
import { LeaderLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.js';

export interface AwayReconcilerOptions extends ReconcilingLoopOptions {
  readonly cluster: Cluster;
  readonly isLinked: (seat: Seat) => boolean;
  /** How long a member is gone before others get its replicas; undefined: they never do. */
  readonly replaceAfterMs: number | undefined;
}

/**
 * Notes in the cluster's state, while this node leads group 0, which members it has not been linked with for long, and
 * when one of them is there again. Each leader begins to count anew: it may have other links than the one before. It
 * also balances the streams again when a member is back that held back the last balancing.
 */
export class AwayReconciler extends LeaderLoop {
  private readonly options: AwayReconcilerOptions;
  /** In which term this node leads, and when it was last linked with each instance. */
  private seen: { readonly term: Term | undefined; readonly linkedMs: ReadonlyMap<string, number> };

  constructor(options: AwayReconcilerOptions) {
    super({ ...options, group: options.cluster.group });
    this.options = options;
    this.seen = { term: undefined, linkedMs: new Map() };
  }

  /** Nobody tells how long a link has been down. */
  protected override get retryMs(): number {
    return LIMITS.awayCheckMs;
  }

  protected override async step(): Promise<StepOutcome> {
    const { cluster, isLinked, replaceAfterMs = Number.POSITIVE_INFINITY, clock, logger } = this.options;
    const { self, term } = cluster.group;
    const members = cluster.state.members.filter(({ isLeaving }) => isLeaving !== true);
    const awaitsSomebody = cluster.state.awaited !== undefined || members.some(({ isAway }) => isAway);
    if (replaceAfterMs === Number.POSITIVE_INFINITY && !awaitsSomebody) return 'nothing';
    const nowMs = clock.nowMs();
    // This node may have come back as the leader.
    const isThere = (member: Seat): boolean => member.actor === self || isLinked(member);
    const before = this.seen.term === term ? this.seen.linkedMs : new Map<string, number>();
    const linkedMs = new Map(
      members.map((member) => [member.instance, isThere(member) ? nowMs : (before.get(member.instance) ?? nowMs)]),
    );
    this.seen = { term, linkedMs };
    const changed = members.find((member) =>
      member.isAway ? isThere(member) : nowMs - (linkedMs.get(member.instance) ?? nowMs) >= replaceAfterMs,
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

  /** A stream that had no majority has stayed where it was, and a member that was down has got less than its share. */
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
