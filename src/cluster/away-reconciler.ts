import { LIMITS, type Seat, type Term } from '../base/index.js';
import { canReplaceAway, clusterCommand } from '../machine/cluster/index.js';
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
 * when one of them is there again. Each leader begins to count anew: it may have other links than the one before.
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
    if (replaceAfterMs === Number.POSITIVE_INFINITY && !members.some(({ isAway }) => isAway)) return 'nothing';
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
    if (changed === undefined) return members.some(({ isAway }) => isAway) ? await this.replaceLate() : 'later';
    const { actor, instance, isAway: wasAway = false } = changed;
    const unreachable = cluster.unreachableBy(isLinked);
    await cluster.group.execute(
      clusterCommand('member-away', self, { actor, instance, isAway: !wasAway, unreachable }),
    );
    logger.info(
      { member: actor },
      wasAway ? 'a member is back: it takes its share of the streams' : 'a member is away: others take its replicas',
    );
    return 'done';
  }

  /** A stream that had no majority when a member was noted as away has kept its replica there. */
  private async replaceLate(): Promise<StepOutcome> {
    const { cluster, isLinked } = this.options;
    const unreachable = cluster.unreachableBy(isLinked);
    if (!canReplaceAway(cluster.state, unreachable)) return 'later';
    await cluster.balance({ unreachable });
    return 'done';
  }
}
