import {
  type ActorId,
  FIRST_VERSION,
  FlotillaError,
  type GroupId,
  groupId,
  LIMITS,
  logIndex,
  type Member,
  type NodeInstance,
  sameInstance,
  UNKNOWN_VERSION,
  type Voucher,
  versionError,
} from '../base/index.ts';
import { type ActiveVersion, BASELINE, type Feature, versionHas } from '../operations/index.ts';
import type { Clock, RaftGroup } from '../raft-group/index.ts';
import {
  type ApiKey,
  type BackupChange,
  type BackupPosition,
  type Backups,
  type Balancing,
  type CatalogueEntry,
  type ClusterCommand,
  ClusterMachine,
  type ClusterState,
  clusterCommand,
  type DrainedMember,
  type KeyChange,
  memberCommand,
  type NewPassword,
  type NewSecret,
  type NewStream,
  type RestoredStream,
  type User,
} from '../state-machines/cluster/index.ts';

/** The Raft group that holds the cluster state. Every member has a replica. */
export const CLUSTER_GROUP = groupId(0);

/** Used in place of a stream name in the incarnation of group 0. No stream can have this name. */
export const CLUSTER_GROUP_NAME = '';

/** Shorter than the silence after which a client abandons a node and must treat a write's outcome as unknown. */
const ACTIVATION_WAIT_MS = 300;

const UNKNOWN_STATE = ClusterMachine.initial().state;

export interface ClusterOptions {
  /** Raft group 0, which must not have been started yet. */
  readonly group: RaftGroup<ClusterCommand, ClusterMachine>;
  readonly clock: Clock;
  /** The version that this node has adopted. After a restart, it can be ahead of the applied state. */
  readonly activeVersion: ActiveVersion;
  /** The other members that are not connected with a supported release. */
  readonly missingMembers?: () => readonly Member[];
}

interface Joining extends Balancing {
  /** The instance that the joining node may replace. */
  readonly predecessor?: string | undefined;
}

/** One node's view of the cluster state in group 0 (members, versions and streams), and operations to change it. */
export class Cluster {
  readonly group: RaftGroup<ClusterCommand, ClusterMachine>;
  private readonly clock: Clock;
  private readonly options: ClusterOptions;
  private readonly listeners: ((state: ClusterState) => void)[] = [];
  private seen: ClusterState;
  private versionFromPeers = FIRST_VERSION;
  /** The streams by lowercase name, and the catalogue from which this index was built. */
  private names: { readonly of: ClusterState['streams']; readonly entries: ReadonlyMap<string, CatalogueEntry> };

  constructor(options: ClusterOptions) {
    const { group, clock } = options;
    this.options = options;
    this.group = group;
    this.clock = clock;
    this.seen = this.state;
    this.names = namesIn(this.state);
    group.listen({ turned: () => this.onTurn() });
  }

  /**
   * The applied state, which is a new object after each change. It is empty while a replacement replica replays the
   * log, because old states would bring back revoked keys and removed members.
   */
  get state(): ClusterState {
    return this.group.members.isAdmitted ? this.group.state.machine.state : UNKNOWN_STATE;
  }

  /**
   * The highest cluster version that this node knows to be active. A node that is fetching the cluster state, as after
   * a resync, relies on its peers, and has UNKNOWN_VERSION until one of them reports an activation.
   */
  get activeVersion(): number {
    const { activeVersion, clusterId } = this.state;
    const version = Math.max(activeVersion, this.versionFromPeers);
    if (version > FIRST_VERSION || clusterId !== '') return version;
    const { isAdmitted, votes } = this.group.members;
    return isAdmitted && votes ? version : UNKNOWN_VERSION;
  }

  /** Records a version that an authenticated member reports as active. */
  observeActiveVersion(version: number): void {
    this.versionFromPeers = Math.max(this.versionFromPeers, version);
  }

  /** Whether this node knows that a feature is active. Once true, it stays true. */
  has(feature: Feature): boolean {
    return this.options.activeVersion.has(feature) || versionHas(this.activeVersion, feature);
  }

  /** Why the baseline version is not active on this node, and what to do about it. Undefined once it is active. */
  get baselineProblem(): string | undefined {
    if (this.has(BASELINE)) return undefined;
    const waiting = `cluster version ${BASELINE.version} is not active yet`;
    const missing = this.missingMembers;
    if (missing.length === 0) return waiting;
    const named = missing.map(({ actor, address }) => `actor ${actor} (${address})`).join(', ');
    const actor = missing.length === 1 ? missing[0]?.actor : 'ACTOR';
    return (
      `${waiting}, because it needs every member. Missing: ${named}. Start each missing member with this release ` +
      `or, if it is lost, run "flotilla cluster remove ${actor}"`
    );
  }

  /**
   * Rejects unless a feature is active: with NOT_READY before the baseline version, and otherwise with UPGRADE_NEEDED.
   * It waits briefly first, because a cluster that has just formed, or whose last member was just upgraded, takes a
   * moment to activate the version.
   */
  async requireFeature(feature: Feature): Promise<void> {
    if (this.has(feature)) return;
    // UPGRADE_NEEDED is final, so it must not rest on an outdated state.
    if (this.has(BASELINE)) await this.group.confirmReadIndex();
    // Nothing is activated while a member is missing.
    if (this.missingMembers.length > 0) throw this.refusalOf(feature);
    const late = new AbortController();
    const timer = this.clock.after(ACTIVATION_WAIT_MS, () => late.abort());
    try {
      await this.until(() => this.has(feature), late.signal);
    } catch (error) {
      if (!late.signal.aborted) throw error;
      if (!this.has(feature)) throw this.refusalOf(feature);
    } finally {
      timer.cancel();
    }
  }

  /** Looks up a stream in this node's copy of the catalogue, ignoring case. */
  streamNamed(name: string): CatalogueEntry | undefined {
    const { state } = this;
    if (state.streams !== this.names.of) this.names = namesIn(state);
    return this.names.entries.get(name.toLowerCase());
  }

  get backups(): Backups {
    return this.group.state.machine.backups;
  }

  /** The end of a stream's continuous backup at `url`. If that is empty, the end of its newest backup. */
  backupPosition(group: GroupId, url: string): BackupPosition | undefined {
    const { backups } = this;
    const uploaded = backups.uploaded[group];
    const copied = backups.copied[group];
    if (url !== '') return url === backups.url ? uploaded : undefined;
    return (uploaded?.index ?? -1) > (copied?.index ?? -1) ? uploaded : copied;
  }

  /** Leader only. Rejects like `execute`. */
  async changeBackups(change: BackupChange): Promise<void> {
    await this.group.execute(clusterCommand('backup', this.group.self, change));
  }

  /** Returns the other members to which this node is not connected. */
  unreachableBy(isLinked: (node: NodeInstance) => boolean): ActorId[] {
    const others = this.state.members.filter(({ actor }) => actor !== this.group.self);
    return others.filter((member) => !isLinked(member)).map(({ actor }) => actor);
  }

  /** Calls `listener` with each new state, within a turn of the Raft group. */
  onChange(listener: (state: ClusterState) => void): void {
    this.listeners.push(listener);
  }

  /**
   * Adds a member. Leader only. It is then added to each Raft configuration in the background. Rejects with
   * FOREIGN_NODE if its actor id belongs to another node, with MEMBERSHIP_CHANGING if another node was added
   * concurrently, or like `execute`.
   */
  async addMember(
    member: Member,
    voucher: Voucher,
    { predecessor, ...balancing }: Joining = {},
  ): Promise<ClusterState> {
    await this.group.execute(memberCommand(this.group.self, { member, voucher, ...balancing }, predecessor));
    return this.state;
  }

  /**
   * Removes a member. Leader only. Resolves when it is gone from the cluster state and all Raft configurations. Rejects
   * with INVALID_ARGUMENT if it is unknown or the last member, with OUTCOME_UNKNOWN on timeout, or like `execute`.
   */
  async remove(node: NodeInstance, balancing: Balancing = {}): Promise<void> {
    await this.group.execute(clusterCommand('member-leaving', this.group.self, { ...node, ...balancing }));
    const late = new AbortController();
    const timer = this.clock.after(LIMITS.memberChangeMs, () => late.abort());
    try {
      await (node.actor === this.group.self ? this.selfHasLeft(late.signal) : this.hasLeft(node, late.signal));
    } catch (cause) {
      const message = `the removal of actor ${node.actor} is still in progress; check "flotilla cluster status"`;
      throw new FlotillaError('OUTCOME_UNKNOWN', message, { cause });
    } finally {
      timer.cancel();
    }
  }

  /**
   * Adds a stream to the catalogue. Leader only. Its replicas are then created in the background. Rejects with
   * ALREADY_EXISTS, with LIMIT_REACHED, or like `execute`.
   */
  async createStream(created: NewStream): Promise<void> {
    await this.group.execute(clusterCommand('stream', this.group.self, created));
  }

  /**
   * Removes a stream from the catalogue. Leader only. Its replicas are then deleted in the background. Rejects with
   * NOT_FOUND, with INVALID_ARGUMENT for a built-in stream, or like `execute`.
   */
  async deleteStream(group: GroupId): Promise<void> {
    await this.group.execute(clusterCommand('stream-deleted', this.group.self, { group }));
  }

  /**
   * Records the outcome of a stream's restore. Leader only. Rejects with NOT_FOUND if the stream is no longer being
   * restored, or like `execute`.
   */
  async endRestore(restored: RestoredStream): Promise<void> {
    await this.group.execute(clusterCommand('stream-restored', this.group.self, restored));
  }

  /** Sets whether a member is drained, so that it leads no Raft groups. Leader only. Rejects like `execute`. */
  async drain(member: DrainedMember): Promise<void> {
    await this.group.execute(clusterCommand('member-drained', this.group.self, member));
  }

  /** Spreads the streams evenly over the members. Leader only. Rejects like `execute`. */
  async balance(balancing: Balancing = {}): Promise<void> {
    await this.group.execute(clusterCommand('balance', this.group.self, balancing));
  }

  /** Creates an API key. Leader only. Rejects with ALREADY_EXISTS, with LIMIT_REACHED, or like `execute`. */
  async createApiKey(apiKey: ApiKey): Promise<void> {
    await this.group.execute(clusterCommand('api-key', this.group.self, apiKey));
  }

  /** Changes an API key's permissions or rate limits. Leader only. Rejects with NOT_FOUND, or like `execute`. */
  async setApiKey(change: KeyChange): Promise<void> {
    await this.group.execute(clusterCommand('api-key-changed', this.group.self, change));
  }

  /** Rotates an API key's secret. Leader only. Rejects with NOT_FOUND, or like `execute`. */
  async rotateApiKey(secret: NewSecret): Promise<void> {
    await this.group.execute(clusterCommand('api-key-secret', this.group.self, secret));
  }

  /** Revokes an API key. Leader only. Rejects with NOT_FOUND, or like `execute`. */
  async revokeApiKey(name: string): Promise<void> {
    await this.group.execute(clusterCommand('api-key-revoked', this.group.self, { name }));
  }

  /** Creates a user. Leader only. Rejects with ALREADY_EXISTS, with LIMIT_REACHED, or like `execute`. */
  async createUser(user: User): Promise<void> {
    await this.group.execute(clusterCommand('user', this.group.self, user));
  }

  /**
   * Changes a user's password. Leader only. Rejects with NOT_FOUND, with UNAUTHENTICATED if the password being replaced
   * is no longer current, or like `execute`.
   */
  async setPassword(password: NewPassword): Promise<void> {
    await this.group.execute(clusterCommand('user-password', this.group.self, password));
  }

  /** Deletes a user. Leader only. Rejects with NOT_FOUND, or like `execute`. */
  async deleteUser(name: string): Promise<void> {
    await this.group.execute(clusterCommand('user-deleted', this.group.self, { name }));
  }

  private get missingMembers(): readonly Member[] {
    return this.options.missingMembers?.() ?? [];
  }

  private refusalOf(feature: Feature): FlotillaError {
    const problem = this.baselineProblem;
    return problem === undefined ? versionError(feature, this.activeVersion) : new FlotillaError('NOT_READY', problem);
  }

  private async hasLeft(node: NodeInstance, signal: AbortSignal): Promise<void> {
    await this.until(() => !this.state.members.some((member) => sameInstance(member, node)), signal);
  }

  private async until(condition: () => boolean, signal: AbortSignal): Promise<void> {
    while (!condition()) {
      const next = logIndex(this.group.state.appliedIndex + 1);
      await this.group.waitCommitted(next, signal);
      await this.group.state.reached(next);
    }
  }

  /**
   * Waits until this node has left. A node that removes itself receives nothing after the configuration that omits it,
   * so it waits only for that configuration.
   */
  private async selfHasLeft(signal: AbortSignal): Promise<void> {
    while (!this.group.members.hasLeft) {
      await this.group.roleChanged(signal);
      signal.throwIfAborted();
    }
  }

  private onTurn(): void {
    const { state } = this;
    if (state === this.seen) return;
    this.seen = state;
    for (const listener of this.listeners) listener(state);
  }
}

function namesIn({ streams }: ClusterState): Cluster['names'] {
  return { of: streams, entries: new Map(streams.map((entry) => [entry.name.toLowerCase(), entry])) };
}
