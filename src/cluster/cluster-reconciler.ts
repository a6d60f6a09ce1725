import { type ActorId, LIMITS, type Member, type NodeInstance, sameInstance } from '../base/index.ts';
import type { Membership, VersionRange } from '../codecs/index.ts';
import type { Clock, Logger } from '../raft-group/index.ts';
import {
  availabilityOf,
  type ClusterCommand,
  type ClusterState,
  clusterCommand,
  type Founding,
  isDrained,
  type KeyPins,
  successorsOf,
  UNPINNED,
} from '../state-machines/cluster/index.ts';
import type { StreamGroup } from '../stream/index.ts';
import { CLUSTER_GROUP, type Cluster } from './cluster.ts';
import { LeaderLoop, type StepOutcome } from './reconciling-loop.ts';

/** The address and versions that a member's running process reports. */
export interface MemberReport extends Member {
  readonly versions: VersionRange;
}

export interface ClusterReconcilerOptions {
  readonly cluster: Cluster;
  /** Returns the Raft groups of this node's streams. */
  readonly groups: () => readonly StreamGroup[];
  /** The content of the cluster's founding record. */
  readonly founding: Founding;
  readonly self: MemberReport;
  /** Whether every stream has removed this member from its Raft configuration. */
  readonly isRemovalComplete: (node: NodeInstance) => Promise<boolean>;
  /** Returns the other members that are currently connected to this node. */
  readonly others: () => readonly MemberReport[];
  /** The keys that this node has pinned for migrated members. */
  readonly pins: () => KeyPins;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Runs on the leader of group 0 and keeps the cluster state up to date. It writes the founding record, records the
 * members' addresses and their common version, and deletes a leaving member once no Raft configuration lists it. A
 * leader that is leaving or drained transfers leadership first. Members report their address and versions in their
 * hello, and the log distributes them to all nodes and clients.
 */
export class ClusterReconciler extends LeaderLoop {
  private readonly options: ClusterReconcilerOptions;
  private transferAttempts = 0;

  constructor(options: ClusterReconcilerOptions) {
    super({ ...options, group: options.cluster.group });
    this.options = options;
  }

  protected override async step(): Promise<StepOutcome> {
    const { cluster, founding, self, isRemovalComplete, logger } = this.options;
    if ((await this.tryTransferLeadership()) || this.isLeaving) return 'later';
    const command = cluster.state.clusterId === '' ? clusterCommand('cluster', self.actor, founding) : this.next();
    if (command?.kind === 'member-left' && !(await isRemovalComplete(command.content))) return 'later';
    if (command === undefined) return this.needsPolling ? 'later' : 'nothing';
    await cluster.group.execute(command);
    if (command.kind === 'member-address') {
      const { actor, address } = command.content;
      logger.info({ member: actor, address }, "a member's address changed");
    }
    return 'done';
  }

  private next(): ClusterCommand | undefined {
    const { cluster, groups, self, others } = this.options;
    const configurations = [cluster.group, ...groups()].flatMap(({ membership, members }) => [
      membership,
      members.committed,
    ]);
    return nextCommand(self.actor, cluster.state, configurations, [self, ...others()]) ?? this.nextPin();
  }

  private nextPin(): ClusterCommand | undefined {
    const { cluster, self, pins } = this.options;
    for (const [instance, fingerprint] of Object.entries(pins())) {
      if (fingerprint !== UNPINNED && cluster.state.migratedKeys?.[instance] === UNPINNED)
        return clusterCommand('member-key', self.actor, { instance, fingerprint });
    }
    return undefined;
  }

  /** Whether to poll, because no event fires when a removal commits or a successor becomes ready. */
  private get needsPolling(): boolean {
    const { cluster, self } = this.options;
    return cluster.state.members.some(({ isLeaving }) => isLeaving) || isDrained(cluster.state, self.actor);
  }

  private get isLeaving(): boolean {
    const { cluster, self } = this.options;
    return cluster.state.members.some((member) => sameInstance(member, self) && member.isLeaving);
  }

  /**
   * The members that could take over group 0. A leaving node must be removed by another leader, because it might never
   * learn that its own removal has committed.
   */
  private get successors(): NodeInstance[] {
    const { cluster, self, others } = this.options;
    const { state, group } = cluster;
    const candidates = this.isLeaving
      ? availabilityOf(state.members).staying
      : successorsOf(state, CLUSTER_GROUP, self.actor);
    // Use the Raft configuration, not the cluster state, because a replacement node is not a voter yet.
    const nodes = group.members.successorsAmong(candidates);
    return nodes.filter((node) => others().some((other) => sameInstance(other, node)));
  }

  /**
   * Transfers the leadership of group 0. Returns false if there is no successor. Attempts rotate through the
   * successors, in case one of them cannot hear this node.
   */
  private async tryTransferLeadership(): Promise<boolean> {
    const { successors } = this;
    const successor = successors[this.transferAttempts % successors.length];
    if (successor === undefined) return false;
    this.transferAttempts++;
    await this.options.cluster.group.transferLeadership(LIMITS.transferMs, successor.actor);
    return true;
  }
}

/** Returns the next update that the cluster state needs, given all configurations and members' reports, if any. */
export function nextCommand(
  self: ActorId,
  state: ClusterState,
  configurations: readonly Membership[],
  allReports: readonly MemberReport[],
): ClusterCommand | undefined {
  const { members, activeVersion } = state;
  const reports = allReports.filter((report) => members.some((member) => sameInstance(member, report)));
  const moved = reports.find((report) =>
    members.some((member) => sameInstance(member, report) && member.address !== report.address),
  );
  if (moved !== undefined) {
    const { actor, instance, address } = moved;
    return clusterCommand('member-address', self, { actor, instance, address });
  }
  const isNamed = (node: NodeInstance): boolean =>
    configurations.some((configuration) => configuration.members.some((each) => sameInstance(each, node)));
  const gone = members.find((member) => member.isLeaving === true && !isNamed(member));
  if (gone !== undefined) return clusterCommand('member-left', self, { actor: gone.actor, instance: gone.instance });
  const version = commonVersion(members, reports);
  return version > activeVersion ? clusterCommand('active-version', self, { version }) : undefined;
}

/**
 * Returns the highest version that all members support, including learners, which also receive every record. Returns 0
 * if any member is disconnected, because it may restart with a different version.
 */
function commonVersion(members: readonly Member[], reports: readonly MemberReport[]): number {
  const highestVersions = new Map(reports.map(({ actor, versions }) => [actor, versions.highest]));
  return Math.min(...members.map(({ actor }) => highestVersions.get(actor) ?? 0));
}
