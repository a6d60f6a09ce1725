import { type ActorId, FlotillaError, type GroupId, type Member, type Seat, sameSeat } from '../base/index.js';
import { DEFAULT_STREAM } from '../event/index.js';
import {
  type CatalogueEntry,
  CLUSTER_KIND,
  isHeldBy,
  type KeyPins,
  mayName,
  streamOf,
} from '../machine/cluster/index.js';
import { STREAM_KIND } from '../machine/stream/index.js';
import { Deadlines, type GroupFolder, GroupHost, type GroupHostOptions, type Logger } from '../raft-group/index.js';
import {
  DEFAULT_GROUP,
  type HostedStream,
  type NodeTransport,
  type Stream,
  type StreamGroup,
  StreamHost,
  type StreamStorage,
} from '../stream/index.js';
import { AwayReconciler } from './away-reconciler.js';
import { CLUSTER_GROUP, Cluster } from './cluster.js';
import { ClusterReconciler, type Speaker } from './cluster-reconciler.js';
import { LeaderReconciler } from './leader-reconciler.js';
import { haveLetGo, isNamedIn } from './letting-go.js';
import { Copying, MembershipReconciler } from './membership-reconciler.js';
import { isTrueInTime, type ReconcilingLoop } from './reconciling-loop.js';
import { RejoinReconciler } from './rejoin-reconciler.js';
import { ReplicaReconciler } from './replica-reconciler.js';

/** The kinds of state machine that a node's groups run, by the names that stand in their files. */
export const MACHINES = { [CLUSTER_KIND.name]: CLUSTER_KIND, [STREAM_KIND.name]: STREAM_KIND };

/** Every member has the group of the cluster and that of `default` from its first day on: those that are not stored. */
export function missingGroups(stored: readonly GroupId[]): GroupId[] {
  return [CLUSTER_GROUP, DEFAULT_GROUP].filter((group) => !stored.includes(group));
}

/** The replica of group 0 was quarantined while the node ran. All components use it, so the node must reopen. */
export class ClusterReplicaLost extends FlotillaError {
  constructor(damage: FlotillaError) {
    super('DATA_LOSS', damage.message, { cause: damage });
  }
}

export interface ReplicationOptions extends Omit<GroupHostOptions, 'self' | 'instance'> {
  readonly self: Speaker;
  /** Has the group of the cluster, and those of streams. */
  readonly storage: StreamStorage & GroupFolder;
  readonly transport: NodeTransport;
  /** What differs from group to group. */
  readonly hosted: (group: GroupId) => HostedStream;
}

/** What a node needs to bring the groups that it leads in line with the cluster. */
export interface ReconcilingOptions {
  /** What the cluster begins with, where it has no record yet. */
  readonly founding: { readonly clusterId: string; readonly members: readonly Member[] };
  readonly links: {
    /** Whether this node's link to this very node is open. */
    isLinkedWith(seat: Seat): boolean;
    /** What the other nodes that are linked with this one say of themselves. */
    callers(): readonly Speaker[];
    pins?(): KeyPins;
    /**
     * Asks a member for {@link Replication.hasLetGo}. Absent: every stream is on every node, and nobody has to be
     * asked.
     */
    hasLetGo?(actor: ActorId, seat: Seat, group?: GroupId): Promise<boolean>;
  };
  /** How long a member is gone before others get its replicas; absent: they never do. */
  readonly replaceAfterMs?: number | undefined;
  readonly logger: Logger;
}

/** What brings the groups of a node in line with the cluster, and the cluster with its members. */
interface Reconcilers {
  readonly cluster: ClusterReconciler;
  readonly away: AwayReconciler;
  readonly replicas: ReplicaReconciler;
  readonly leaders: LeaderReconciler;
  readonly rejoin: RejoinReconciler;
  /** Of each group that the node has. */
  readonly memberships: Map<GroupId, MembershipReconciler>;
  readonly membershipOf: (group: StreamGroup) => MembershipReconciler;
}

/**
 * What a node does between its ports, which are storage, transport, clock and random numbers: it takes part in the
 * groups that the catalogue of the cluster gives it, and brings those that it leads in line with the members.
 */
export class Replication {
  readonly groups: GroupHost;
  readonly cluster: Cluster;
  readonly streams: StreamHost;
  private readonly options: ReplicationOptions;
  private reconcilers: Reconcilers | undefined;

  constructor(options: ReplicationOptions) {
    const { self, storage, clock, onFatal } = options;
    const { streamClock } = clock;
    this.options = options;
    this.groups = new GroupHost({ ...options, self: self.actor, instance: self.instance });
    this.cluster = new Cluster({ group: this.groups.add(this.hosted(CLUSTER_GROUP), { kind: CLUSTER_KIND }), clock });
    const time = streamClock && { clock: streamClock, deadlines: new Deadlines(streamClock, Number.POSITIVE_INFINITY) };
    this.streams = new StreamHost({ ...options, ...time, groups: this.groups });
    // Streams go on without a leader of the cluster. Only a stream of which a crash has made this node forget waits for
    // the catalogue, which has its first settings.
    const { state } = this.cluster;
    for (const group of storage.groups()) {
      const entry = streamOf(state, group);
      const isKnown = entry === undefined ? state.clusterId === '' : entry.restoredBy === undefined;
      if (group !== CLUSTER_GROUP && isKnown) this.streams.add(this.hostedStream(group));
    }
    storage.quarantine?.listen({
      stop: (group) => {
        this.reconcilers?.memberships.get(group)?.stop();
        this.groups.group(group)?.stop();
      },
      gone: (group, damage) => {
        this.groups.group(group)?.stop();
        if (group === CLUSTER_GROUP) onFatal(new ClusterReplicaLost(damage));
        this.reconcilers?.replicas.check();
        this.reconcilers?.rejoin.check();
      },
    });
  }

  /** Takes part in all groups from now on. */
  start(): void {
    this.groups.start();
  }

  /**
   * From now on the state of the cluster is kept in line with what members say of themselves, the groups of this node
   * with the catalogue, and the configurations of all groups with the members, as far as this node leads them.
   */
  reconcile(options: ReconcilingOptions): void {
    const { cluster, streams } = this;
    const reconcilers = this.reconcilersOf(options);
    this.reconcilers = reconcilers;
    for (const { group } of streams.all) {
      reconcilers.memberships.set(group.id, reconcilers.membershipOf(group));
      void reconcilers.leaders.follow(group);
    }
    cluster.onChange(() => {
      this.peerCalled();
      reconcilers.away.check();
      reconcilers.replicas.check();
      reconcilers.leaders.check();
      for (const membership of reconcilers.memberships.values()) membership.check();
    });
    for (const reconciler of this.allReconcilers) reconciler.start();
  }

  /** A peer has said what it is and where. */
  peerCalled(): void {
    this.reconcilers?.cluster.check();
  }

  /**
   * The stream of this name, by the catalogue. Undefined where this node knows of none, or does not take part in it:
   * see {@link catchUp}.
   */
  streamNamed(name: string): Stream | undefined {
    const entry = this.cluster.streamNamed(name);
    return entry === undefined ? undefined : this.streams.get(entry.group);
  }

  /**
   * Resolves when this node knows all streams that were made before, and has those that it is to have, unless that
   * fails and is tried again. Rejects with NO_LEADER where no majority of the cluster answers.
   */
  async catchUp(): Promise<void> {
    await this.cluster.group.confirmReadIndex();
    await this.reconcilers?.replicas.idle();
  }

  /**
   * Whether this node has all the groups that it is to have, with their latest members, and none of them names another
   * node any more; `only`: whether that holds for this group.
   */
  async hasLetGo(seat: Seat, only?: GroupId): Promise<boolean> {
    // Nodes that ask each other about one group must not wait for each other's questions to end.
    if (only === undefined) await this.catchUp();
    const { cluster, streams } = this;
    const { self, clock } = this.options;
    const concerned =
      only === undefined
        ? this.streamsNaming(seat).filter(({ restoredBy }) => restoredBy === undefined)
        : cluster.state.streams.filter(({ group }) => group === only);
    const asked = concerned.filter((entry) => isHeldBy(entry, self.actor));
    const groups = asked.flatMap((entry) => streams.get(entry.group)?.group ?? []);
    const isHere = groups.length === asked.length && (only === undefined || groups.length === 1);
    return isHere && (await haveLetGo(groups, seat, clock));
  }

  /** Whether a majority of a stream confirms a leader. May reject where none does. */
  async hasMajority(entry: CatalogueEntry, links: ReconcilingOptions['links']): Promise<boolean> {
    const here = this.streams.get(entry.group)?.group;
    if (here?.leader !== undefined) return await here.confirmReadIndex().then(() => true);
    // The stream may go on without this node, which another member says only once a majority has confirmed it.
    const { self } = this.options;
    const holder = this.cluster.state.members.find(
      (member) => member.actor !== self.actor && isHeldBy(entry, member.actor) && links.isLinkedWith(member),
    );
    return holder !== undefined && (await links.hasLetGo?.(holder.actor, self, entry.group)) === true;
  }

  /** Those that have ever been placed on a member: one without a majority must not hold up the others' leaving. */
  private streamsNaming({ actor }: Seat): CatalogueEntry[] {
    return this.cluster.state.streams.filter((entry) => mayName(entry, actor));
  }

  private takesPart(group: GroupId): boolean {
    const replica = this.streams.get(group)?.group;
    // A diverged replica may hold the only copy of acknowledged events, so it is never retired.
    return replica !== undefined && (replica.members.takesPart || replica.divergence !== undefined);
  }

  /** Whether the others do without this node's replica of a stream, as one of them says. */
  private async isDispensable(
    { group, placement }: CatalogueEntry,
    links: ReconcilingOptions['links'],
  ): Promise<boolean> {
    const holders = this.cluster.state.members.filter(({ actor }) => placement?.replicas.includes(actor));
    const holder = holders.find((member) => links.isLinkedWith(member));
    const here = this.streams.get(group)?.group;
    if (holder === undefined || here === undefined) return false;
    const { index, checksum } = here.tail;
    const { self, clock } = this.options;
    const isLetGo = await isTrueInTime(clock, async () => (await links.hasLetGo?.(holder.actor, self, group)) === true);
    // Where the stream has come back to this node meanwhile, it may have acknowledged records again.
    return isLetGo && here.tail.index === index && here.tail.checksum === checksum && !this.takesPart(group);
  }

  /**
   * Whether the streams do without a node. One that leaves stays in group 0 until no stream needs it. One that
   * was replaced never speaks again: its successor must not wait for a stream that has lost its majority with it.
   */
  private async isLetGo(seat: Seat, options: ReconcilingOptions): Promise<boolean> {
    const { clock } = this.options;
    const groups = this.streamsNaming(seat).flatMap(({ group }) => this.streams.get(group)?.group ?? []);
    if (!this.cluster.state.members.some((member) => sameSeat(member, seat)))
      return await haveLetGo(
        groups.filter(({ id }) => id === DEFAULT_GROUP),
        seat,
        clock,
      );
    if (isNamedIn(groups, seat)) return false;
    return (await this.isLetGoElsewhere(seat, options)) && (await this.hasLetGo(seat));
  }

  /** Of the streams that this node does not have, each is answered for by one that has it. */
  private async isLetGoElsewhere(seat: Seat, { links }: ReconcilingOptions): Promise<boolean> {
    const { members } = this.cluster.state;
    const { self, clock } = this.options;
    const asked = new Set<ActorId>();
    for (const entry of this.streamsNaming(seat)) {
      const holders = members.filter(({ actor, isLeaving }) => isLeaving !== true && isHeldBy(entry, actor));
      if (holders.some(({ actor }) => actor === self.actor || asked.has(actor))) continue;
      const holder = holders.find((member) => links.isLinkedWith(member));
      if (holder === undefined) return false;
      if (!(await isTrueInTime(clock, async () => (await links.hasLetGo?.(holder.actor, seat)) === true))) return false;
      asked.add(holder.actor);
    }
    return true;
  }

  stop(): void {
    for (const reconciler of this.allReconcilers) reconciler.stop();
    this.groups.stop();
  }

  private get allReconcilers(): readonly ReconcilingLoop[] {
    if (this.reconcilers === undefined) return [];
    const { cluster, away, replicas, leaders, rejoin, memberships } = this.reconcilers;
    return [cluster, away, ...memberships.values(), replicas, leaders, rejoin];
  }

  private reconcilersOf(options: ReconcilingOptions): Reconcilers {
    const { founding, links, replaceAfterMs, logger } = options;
    const { cluster, streams } = this;
    const { self, clock, storage, onFatal } = this.options;
    const isLinked = (seat: Seat): boolean => links.isLinkedWith(seat);
    const shared = { cluster, clock, logger, copying: new Copying(), isLinked };
    const groups = (): StreamGroup[] => [...streams.all].map(({ group }) => group);
    const isLetGo = (seat: Seat): Promise<boolean> => this.isLetGo(seat, options);
    const founded = groups()
      .filter(({ id }) => id === DEFAULT_GROUP)
      .map(({ id, incarnation }) => ({ name: DEFAULT_STREAM, group: id, incarnation }));
    return {
      cluster: new ClusterReconciler({
        ...shared,
        self,
        groups,
        founding: { ...founding, streams: founded },
        others: () => links.callers(),
        pins: () => links.pins?.() ?? {},
        isLetGo,
      }),
      away: new AwayReconciler({ ...shared, replaceAfterMs }),
      replicas: new ReplicaReconciler({
        ...shared,
        self,
        storage,
        begin: (group) => this.begin(group),
        end: (group) => this.end(group),
        takesPart: (group) => this.takesPart(group),
        isLetGo: (entry) => this.isDispensable(entry, links),
        onFatal,
      }),
      leaders: new LeaderReconciler({ ...shared, self, groups }),
      rejoin: new RejoinReconciler({
        ...shared,
        quarantine: storage.quarantine,
        replicaOf: (group) => (group === CLUSTER_GROUP ? cluster.group : streams.get(group)?.group),
        peers: () => links.callers().map(({ actor }) => actor),
        onFatal,
      }),
      memberships: new Map([[CLUSTER_GROUP, new MembershipReconciler({ ...shared, group: cluster.group, isLetGo })]]),
      membershipOf: (group) => new MembershipReconciler({ ...shared, group }),
    };
  }

  private begin(group: GroupId): void {
    if (this.streams.get(group) !== undefined) return;
    const stream = this.streams.add(this.hostedStream(group));
    const membership = this.reconcilers?.membershipOf(stream.group);
    if (membership === undefined) return;
    this.reconcilers?.memberships.set(group, membership);
    membership.start();
    void this.reconcilers?.leaders.follow(stream.group);
  }

  private end(group: GroupId): void {
    this.reconcilers?.memberships.get(group)?.stop();
    this.reconcilers?.memberships.delete(group);
    this.streams.remove(group);
  }

  private hosted(group: GroupId): HostedStream {
    const { hosted, storage, onFatal } = this.options;
    const onFailure = (error: unknown): void => {
      if (storage.quarantine?.contain(group, error) !== true) onFatal(error);
    };
    return { ...hosted(group), onFatal: onFailure };
  }

  private hostedStream(group: GroupId): HostedStream {
    const { initialSettings } = streamOf(this.cluster.state, group) ?? {};
    return { ...this.hosted(group), ...(initialSettings === undefined ? {} : { initialSettings }) };
  }
}
