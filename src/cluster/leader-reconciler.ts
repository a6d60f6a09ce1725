import { type GroupId, LIMITS, type NodeInstance, type Term } from '../base/index.ts';
import { isDrained, successorsOf } from '../state-machines/cluster/index.ts';
import type { StreamGroup } from '../stream/index.ts';
import type { Cluster } from './cluster.ts';
import { isTrueInTime, ReconcilingLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.ts';

export interface LeaderReconcilerOptions extends ReconcilingLoopOptions {
  readonly self: NodeInstance;
  readonly cluster: Pick<Cluster, 'state' | 'group'>;
  /** Returns the Raft groups of this node's streams. */
  readonly groups: () => readonly StreamGroup[];
  readonly isLinked: (node: NodeInstance) => boolean;
}

/**
 * Transfers the streams that this node leads to their preferred leaders in the catalogue, one at a time. This restores
 * the balance after a failover. A drained node transfers every stream that another member can lead.
 */
export class LeaderReconciler extends ReconcilingLoop {
  private readonly options: LeaderReconcilerOptions;
  /** The Raft groups that this node leads, and since when. */
  private led = new Map<GroupId, { readonly term: Term; readonly sinceMs: number }>();

  constructor(options: LeaderReconcilerOptions) {
    super(options);
    this.options = options;
  }

  /** Schedules a check whenever this node becomes the leader of `group`. */
  async follow(group: StreamGroup): Promise<void> {
    for (; !this.ended.aborted; await group.roleChanged()) if (group.role === 'leader') this.checkLater();
  }

  /** Polls, because no event fires when another member has returned and caught up. */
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
      if (!leadsNothing && this.isMemberJoining) break;
      const successor = this.successorOf(group);
      // After becoming the leader, wait a while before transferring leadership, so that it does not bounce between
      // nodes.
      const sinceMs = this.led.get(group.id)?.sinceMs ?? nowMs;
      if (successor === undefined || (!leadsNothing && nowMs - sinceMs < LIMITS.leaderReturnMs)) continue;
      await group.transferLeadership(LIMITS.transferMs, successor.actor);
      // This node steps down before the successor is elected. Without this wait, a slow disk would leave many streams
      // without a leader at once.
      if (!leadsNothing && group.leader === undefined)
        await isTrueInTime(clock, () => group.roleChanged().then(() => true));
    }
    return misplaced.length === 0 ? 'nothing' : 'later';
  }

  /** Whether a running member has yet to be added to group 0. Elections would compete with that for the disk. */
  private get isMemberJoining(): boolean {
    const { cluster, isLinked } = this.options;
    const { members } = cluster.group.members.committed;
    return cluster.state.members.some(
      (member) =>
        !member.isLeaving && isLinked(member) && !members.some(({ instance }) => instance === member.instance),
    );
  }

  /** Returns the preferred leader, if it can take over without stalling the stream. */
  private successorOf(group: StreamGroup): NodeInstance | undefined {
    const { cluster, isLinked } = this.options;
    return group.members.successorsAmong(successorsOf(cluster.state, group.id, group.self)).find(isLinked);
  }
}
