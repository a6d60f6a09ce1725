import {
  type ActorId,
  FlotillaError,
  type GroupId,
  groupId,
  LIMITS,
  logIndex,
  type Member,
  type Seat,
  sameSeat,
  type Voucher,
} from '../base/index.js';
import {
  type ApiKey,
  type Balancing,
  type CatalogueEntry,
  type ClusterCommand,
  ClusterMachine,
  type ClusterState,
  clusterCommand,
  type DrainedMember,
  memberCommand,
  type NewPassword,
  type NewSecret,
  type NewStream,
  type RestoredStream,
  type User,
} from '../machine/cluster/index.js';
import type { Clock, Group } from '../raft-group/index.js';

/** The group of the cluster's own state: it is on every member. */
export const CLUSTER_GROUP = groupId(0);

/** What stands for a stream's name in the incarnation of group 0; no stream has it. */
export const CLUSTER_GROUP_NAME = '';

const ACTIVATION_WAIT_MS = 2000;

const UNKNOWN_STATE = ClusterMachine.initial().state;

export interface ClusterOptions {
  /** It has not begun. */
  readonly group: Group<ClusterCommand, ClusterMachine>;
  readonly clock: Clock;
}

interface Joining extends Balancing {
  /** The instance whose seat the node may take. */
  readonly predecessor?: string | undefined;
}

/** The cluster, as one node has it: what group 0 says of members, versions and streams, and the changes of it. */
export class Cluster {
  readonly group: Group<ClusterCommand, ClusterMachine>;
  private readonly clock: Clock;
  private readonly listeners: ((state: ClusterState) => void)[] = [];
  private seen: ClusterState;
  /** Names in lower case, as of the catalogue that it was made from. */
  private names: { readonly of: ClusterState['streams']; readonly entries: ReadonlyMap<string, CatalogueEntry> };

  constructor({ group, clock }: ClusterOptions) {
    this.group = group;
    this.clock = clock;
    this.seen = this.state;
    this.names = namesIn(this.state);
    group.listen({ turned: () => this.notice() });
  }

  /**
   * The applied state, which is a new object after each change. It is empty while a replacement replica replays the
   * log, because old states would bring back revoked keys and removed members.
   */
  get state(): ClusterState {
    return this.group.members.isAdmitted ? this.group.state.machine.state : UNKNOWN_STATE;
  }

  /** Whether this node knows that a cluster version is active. Once true, it stays true. */
  isActive(version: number): boolean {
    return this.state.activeVersion >= version;
  }

  /**
   * Rejects with UPGRADE_NEEDED unless a cluster version is active. It waits briefly first, because a cluster that has
   * just formed, or whose last member was just upgraded, takes a moment to activate the version.
   */
  async requireVersion(version: number, feature: string): Promise<void> {
    if (this.isActive(version)) return;
    await this.group.confirmReadIndex();
    const late = new AbortController();
    const timer = this.clock.after(ACTIVATION_WAIT_MS, () => late.abort());
    try {
      await this.until(() => this.isActive(version), late.signal);
    } catch (error) {
      if (!late.signal.aborted) throw error;
      throw new FlotillaError(
        'UPGRADE_NEEDED',
        `${feature} requires cluster version ${version}, but version ${this.state.activeVersion} is active; upgrade ` +
          'and start every member',
      );
    } finally {
      timer.cancel();
    }
  }

  /** The stream of this name, without regard to case, as far as this node knows. */
  streamNamed(name: string): CatalogueEntry | undefined {
    const { state } = this;
    if (state.streams !== this.names.of) this.names = namesIn(state);
    return this.names.entries.get(name.toLowerCase());
  }

  /** The other members with which this node is not linked. */
  unreachableBy(isLinked: (seat: Seat) => boolean): ActorId[] {
    const others = this.state.members.filter(({ actor }) => actor !== this.group.self);
    return others.filter((member) => !isLinked(member)).map(({ actor }) => actor);
  }

  /** Called within a turn of the group, with each new state. */
  onChange(listener: (state: ClusterState) => void): void {
    this.listeners.push(listener);
  }

  /**
   * Takes a node in, on the leader: it is a member when this resolves, and is brought into each group's configuration
   * from then on. Rejects with FOREIGN_NODE where its actor id belongs to another node, with MEMBERSHIP_CHANGING where
   * another node was taken in at the same time, and as `Group.execute` does.
   */
  async takeIn(member: Member, voucher: Voucher, { predecessor, ...balancing }: Joining = {}): Promise<ClusterState> {
    await this.group.execute(memberCommand(this.group.self, { member, voucher, ...balancing }, predecessor));
    return this.state;
  }

  /**
   * Takes a member out, on the leader; resolves when it is none any more and no group's configuration names it. Rejects
   * with INVALID_ARGUMENT where there is no such member or no other, with OUTCOME_UNKNOWN where it takes too long, and
   * as `Group.execute` does.
   */
  async remove(seat: Seat, balancing: Balancing = {}): Promise<void> {
    await this.group.execute(clusterCommand('member-leaving', this.group.self, { ...seat, ...balancing }));
    const late = new AbortController();
    const timer = this.clock.after(LIMITS.memberChangeMs, () => late.abort());
    try {
      await (seat.actor === this.group.self ? this.selfHasLeft(late.signal) : this.hasLeft(seat, late.signal));
    } catch (cause) {
      const message = `the removal of actor ${seat.actor} is still in progress; check "flotilla cluster status"`;
      throw new FlotillaError('OUTCOME_UNKNOWN', message, { cause });
    } finally {
      timer.cancel();
    }
  }

  /**
   * Puts a stream into the catalogue, on the leader; its replicas are made from then on. Rejects with ALREADY_EXISTS,
   * with LIMIT_REACHED, and as `Group.execute` does.
   */
  async createStream(created: NewStream): Promise<void> {
    await this.group.execute(clusterCommand('stream', this.group.self, created));
  }

  /**
   * Takes a stream out of the catalogue, on the leader; its replicas go from then on. Rejects with NOT_FOUND, with
   * INVALID_ARGUMENT where it belongs to the cluster, and as `Group.execute` does.
   */
  async deleteStream(group: GroupId): Promise<void> {
    await this.group.execute(clusterCommand('stream-deleted', this.group.self, { group }));
  }

  /**
   * Says on the leader what has become of a stream that was being restored. Rejects with NOT_FOUND where it is not
   * being restored any more, and as `Group.execute` does.
   */
  async endRestore(restored: RestoredStream): Promise<void> {
    await this.group.execute(clusterCommand('stream-restored', this.group.self, restored));
  }

  /** Has a member lead nothing, or lets it lead again, on the leader. Rejects as `Group.execute` does. */
  async drain(member: DrainedMember): Promise<void> {
    await this.group.execute(clusterCommand('member-drained', this.group.self, member));
  }

  /** Gives the members an even share of the streams, on the leader. Rejects as `Group.execute` does. */
  async balance(balancing: Balancing = {}): Promise<void> {
    await this.group.execute(clusterCommand('balance', this.group.self, balancing));
  }

  /** Makes an API key, on the leader. Rejects with ALREADY_EXISTS, with LIMIT_REACHED, and as `Group.execute` does. */
  async createApiKey(apiKey: ApiKey): Promise<void> {
    await this.group.execute(clusterCommand('api-key', this.group.self, apiKey));
  }

  /** Gives one another secret, on the leader. Rejects with NOT_FOUND, and as `Group.execute` does. */
  async rotateApiKey(secret: NewSecret): Promise<void> {
    await this.group.execute(clusterCommand('api-key-secret', this.group.self, secret));
  }

  /** Revokes one, on the leader. Rejects with NOT_FOUND, and as `Group.execute` does. */
  async revokeApiKey(name: string): Promise<void> {
    await this.group.execute(clusterCommand('api-key-revoked', this.group.self, { name }));
  }

  /** Makes a user, on the leader. Rejects with ALREADY_EXISTS, with LIMIT_REACHED, and as `Group.execute` does. */
  async createUser(user: User): Promise<void> {
    await this.group.execute(clusterCommand('user', this.group.self, user));
  }

  /**
   * Gives one another password, on the leader. Rejects with NOT_FOUND, with UNAUTHENTICATED where it replaces one that
   * is not in force any more, and as `Group.execute` does.
   */
  async setPassword(password: NewPassword): Promise<void> {
    await this.group.execute(clusterCommand('user-password', this.group.self, password));
  }

  /** Deletes one, on the leader. Rejects with NOT_FOUND, and as `Group.execute` does. */
  async deleteUser(name: string): Promise<void> {
    await this.group.execute(clusterCommand('user-deleted', this.group.self, { name }));
  }

  private async hasLeft(seat: Seat, signal: AbortSignal): Promise<void> {
    await this.until(() => !this.state.members.some((member) => sameSeat(member, seat)), signal);
  }

  private async until(condition: () => boolean, signal: AbortSignal): Promise<void> {
    while (!condition()) {
      const next = logIndex(this.group.state.appliedIndex + 1);
      await this.group.waitCommitted(next, signal);
      await this.group.state.reached(next);
    }
  }

  /** A node that takes itself out hears of no more than the configuration that does not name it. */
  private async selfHasLeft(signal: AbortSignal): Promise<void> {
    while (!this.group.members.hasLeft) {
      await this.group.roleChanged(signal);
      signal.throwIfAborted();
    }
  }

  private notice(): void {
    const { state } = this;
    if (state === this.seen) return;
    this.seen = state;
    for (const listener of this.listeners) listener(state);
  }
}

function namesIn({ streams }: ClusterState): Cluster['names'] {
  return { of: streams, entries: new Map(streams.map((entry) => [entry.name.toLowerCase(), entry])) };
}
