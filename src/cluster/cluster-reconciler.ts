import { type ActorId, LIMITS, type Member, type Seat, sameSeat } from '../base/index.js';
import {
  type ClusterCommand,
  type ClusterState,
  clusterCommand,
  type Founding,
  isDrained,
  type KeyPins,
  standingOf,
  successorsOf,
  UNPINNED,
} from '../machine/cluster/index.js';
import type { Clock, Logger } from '../raft-group/index.js';
import type { StreamGroup } from '../stream/index.js';
import type { Membership, VersionRange } from '../wire/index.js';
import { CLUSTER_GROUP, type Cluster } from './cluster.js';
import { LeaderLoop, type StepOutcome } from './reconciling-loop.js';

/** What a member says of itself, as its process runs now. */
export interface Speaker extends Member {
  readonly versions: VersionRange;
}

export interface ClusterReconcilerOptions {
  readonly cluster: Cluster;
  /** The other groups of this node. */
  readonly groups: () => readonly StreamGroup[];
  /** What a cluster without a record begins with. */
  readonly founding: Founding;
  readonly self: Speaker;
  /** Whether no stream names a member any more. */
  readonly isLetGo: (seat: Seat) => Promise<boolean>;
  /** The others that are linked with this node now. */
  readonly others: () => readonly Speaker[];
  /** The keys that this node has pinned for migrated members. */
  readonly pins: () => KeyPins;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Brings the cluster's state, while this node leads group 0, in line with what is: founds it, notes where the members
 * are and which version all of them speak, and forgets a member that no configuration names any more; a leader that is
 * to leave, or to lead nothing, hands over first. Each member tells those that it dials; the leader puts it into the
 * log, from which all others, and the clients, have it.
 */
export class ClusterReconciler extends LeaderLoop {
  private readonly options: ClusterReconcilerOptions;
  private handOvers = 0;

  constructor(options: ClusterReconcilerOptions) {
    super({ ...options, group: options.cluster.group });
    this.options = options;
  }

  protected override async step(): Promise<StepOutcome> {
    const { cluster, founding, self, isLetGo, logger } = this.options;
    if ((await this.tryHandOver()) || this.isLeaving) return 'later';
    const command = cluster.state.clusterId === '' ? clusterCommand('cluster', self.actor, founding) : this.next();
    if (command?.kind === 'member-left' && !(await isLetGo(command.content))) return 'later';
    if (command === undefined) return this.awaitsSomething ? 'later' : 'nothing';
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

  /** Nobody tells when a configuration without a member is committed, or when a successor is ready. */
  private get awaitsSomething(): boolean {
    const { cluster, self } = this.options;
    return cluster.state.members.some(({ isLeaving }) => isLeaving) || isDrained(cluster.state, self.actor);
  }

  private get isLeaving(): boolean {
    const { cluster, self } = this.options;
    return cluster.state.members.some((member) => sameSeat(member, self) && member.isLeaving);
  }

  /**
   * The members that may lead the cluster instead. A node that leaves might never hear that a group has committed
   * that: another leader has to take it out.
   */
  private get successors(): Seat[] {
    const { cluster, self, others } = this.options;
    const { state, group } = cluster;
    const candidates = this.isLeaving
      ? standingOf(state.members).staying
      : successorsOf(state, CLUSTER_GROUP, self.actor);
    // Seats of the configuration, not members of the state: a node that replaces another one has no vote yet.
    const seats = group.members.successorsAmong(candidates);
    return seats.filter((seat) => others().some((other) => sameSeat(other, seat)));
  }

  /** False where there is no successor. Each attempt tries the next one: the last may not hear this node. */
  private async tryHandOver(): Promise<boolean> {
    const { successors } = this;
    const successor = successors[this.handOvers % successors.length];
    if (successor === undefined) return false;
    this.handOvers++;
    await this.options.cluster.group.handOver(LIMITS.transferMs, successor.actor);
    return true;
  }
}

/** What the state lacks, by the configurations of all groups and by what members say; undefined: nothing. */
export function nextCommand(
  self: ActorId,
  state: ClusterState,
  configurations: readonly Membership[],
  said: readonly Speaker[],
): ClusterCommand | undefined {
  const { members, activeVersion } = state;
  const speakers = said.filter((speaker) => members.some((member) => sameSeat(member, speaker)));
  const moved = speakers.find((speaker) =>
    members.some((member) => sameSeat(member, speaker) && member.address !== speaker.address),
  );
  if (moved !== undefined) {
    const { actor, instance, address } = moved;
    return clusterCommand('member-address', self, { actor, instance, address });
  }
  const isNamed = (seat: Seat): boolean =>
    configurations.some((configuration) => configuration.members.some((each) => sameSeat(each, seat)));
  const gone = members.find((member) => member.isLeaving === true && !isNamed(member));
  if (gone !== undefined) return clusterCommand('member-left', self, { actor: gone.actor, instance: gone.instance });
  const version = commonVersion(members, speakers);
  return version > activeVersion ? clusterCommand('active-version', self, { version }) : undefined;
}

/**
 * The highest version that every member speaks, learners included: each gets every record. 0 while one is not there to
 * say so, for it may come back with another version than it had.
 */
function commonVersion(members: readonly Member[], speakers: readonly Speaker[]): number {
  const spoken = new Map(speakers.map(({ actor, versions }) => [actor, versions.highest]));
  return Math.min(...members.map(({ actor }) => spoken.get(actor) ?? 0));
}
