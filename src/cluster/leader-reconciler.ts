import { type GroupId, LIMITS, type Seat, type Term } from '../base/index.js';
import { isDrained, successorsOf } from '../machine/cluster/index.js';
import type { StreamGroup } from '../stream/index.js';
import type { Cluster } from './cluster.js';
import { ReconcilingLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.js';

export interface LeaderReconcilerOptions extends ReconcilingLoopOptions {
  readonly self: Seat;
  readonly cluster: Pick<Cluster, 'state'>;
  /** The streams of this node. */
  readonly groups: () => readonly StreamGroup[];
  readonly isLinked: (seat: Seat) => boolean;
}

/**
 * Hands the streams that this node leads to the members that the catalogue gives them as leaders, one after another:
 * those that lead after a failure are not those among which the work was shared. A drained node hands over all that
 * another member may lead.
 */
export class LeaderReconciler extends ReconcilingLoop {
  private readonly options: LeaderReconcilerOptions;
  /** Since when this node leads which group. */
  private led = new Map<GroupId, { readonly term: Term; readonly sinceMs: number }>();

  constructor(options: LeaderReconcilerOptions) {
    super(options);
    this.options = options;
  }

  /** Looks again whenever this node has come to lead the group. */
  async follow(group: StreamGroup): Promise<void> {
    for (; !this.ended.aborted; await group.roleChanged()) if (group.role === 'leader') this.checkLater();
  }

  /** Nobody tells when another member is there again and has caught up. */
  protected override get retryMs(): number {
    return LIMITS.leaderReturnCheckMs;
  }

  protected override async step(): Promise<StepOutcome> {
    const { cluster, self, groups, clock } = this.options;
    const leadsNothing = isDrained(cluster.state, self.actor);
    if (!leadsNothing && cluster.state.streams.every(({ placement }) => placement === undefined)) return 'nothing';
    const nowMs = clock.nowMs();
    const ours = groups().filter(({ role }) => role === 'leader');
    this.led = new Map(
      ours.map(({ id, term }) => {
        const known = this.led.get(id);
        return [id, known?.term === term ? known : { term, sinceMs: nowMs }];
      }),
    );
    const misplaced = ours.filter(({ id }) => successorsOf(cluster.state, id, self.actor).length > 0);
    for (const group of misplaced) {
      const successor = this.successorOf(group);
      // Leadership that has just come here, perhaps from there, is not sent back at once.
      const sinceMs = this.led.get(group.id)?.sinceMs ?? nowMs;
      if (successor !== undefined && (leadsNothing || nowMs - sinceMs >= LIMITS.leaderReturnMs))
        await group.handOver(LIMITS.transferMs, successor.actor);
    }
    return misplaced.length === 0 ? 'nothing' : 'later';
  }

  /** The member that is to lead, where it can take over without holding up the stream. */
  private successorOf(group: StreamGroup): Seat | undefined {
    const { cluster, isLinked } = this.options;
    return group.members.successorsAmong(successorsOf(cluster.state, group.id, group.self)).find(isLinked);
  }
}
