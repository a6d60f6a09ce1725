import {
  type ActorId,
  FlotillaError,
  type GroupId,
  type Member,
  type NodeInstance,
  sameInstance,
} from '../base/index.ts';
import { DEFAULT_STREAM } from '../event/index.ts';
import { Deadlines, type GroupDirectory, GroupHost, type GroupHostOptions, type Logger } from '../raft-group/index.ts';
import {
  type CatalogueEntry,
  CLUSTER_KIND,
  isHeldBy,
  type KeyPins,
  mayListMember,
  streamOf,
} from '../state-machines/cluster/index.ts';
import { STREAM_KIND } from '../state-machines/stream/index.ts';
import {
  DEFAULT_GROUP,
  type HostedStream,
  type IndexTransport,
  type NodeTransport,
  type Stream,
  type StreamGroup,
  StreamHost,
  type StreamStorage,
} from '../stream/index.ts';
import { ChangeLimiter } from './change-limiter.ts';
import { CLUSTER_GROUP, Cluster, type ClusterOptions } from './cluster.ts';
import { ClusterReconciler, type MemberReport } from './cluster-reconciler.ts';
import { CopyLimiter } from './copy-limiter.ts';
import { LeaderReconciler } from './leader-reconciler.ts';
import { isListedIn, isRemovalCommitted } from './member-removal.ts';
import { MembershipReconciler } from './membership-reconciler.ts';
import { isTrueInTime, type ReconcilingLoop } from './reconciling-loop.ts';
import { RejoinReconciler } from './rejoin-reconciler.ts';
import { ReplicaReconciler } from './replica-reconciler.ts';
import { UnreachableMemberReconciler } from './unreachable-member-reconciler.ts';

/** The state machine kinds of a node's Raft groups, keyed by the name stored on disk. */
export const MACHINES = { [CLUSTER_KIND.name]: CLUSTER_KIND, [STREAM_KIND.name]: STREAM_KIND };

/** Returns which of group 0 and the `default` stream are not stored. Every member must have both from the start. */
export function missingGroups(stored: readonly GroupId[]): GroupId[] {
  return [CLUSTER_GROUP, DEFAULT_GROUP].filter((group) => !stored.includes(group));
}

/** The replica of group 0 was quarantined while the node ran. All components use it, so the node must reopen. */
export class ClusterReplicaLost extends FlotillaError {
  constructor(corruption: FlotillaError) {
    super('DATA_LOSS', corruption.message, { cause: corruption });
  }
}

export interface ReplicationOptions
  extends Omit<GroupHostOptions, 'self' | 'instance'>,
    Pick<ClusterOptions, 'missingMembers'> {
  readonly self: MemberReport;
  /** Stores group 0 and the Raft groups of streams. */
  readonly storage: StreamStorage & GroupDirectory;
  readonly transport: NodeTransport;
  /** If absent, every replica indexes its own log. */
  readonly indexTransport?: IndexTransport | undefined;
  /** Returns the options specific to one Raft group. */
  readonly hosted: (group: GroupId) => HostedStream;
}

/** The dependencies of a node's reconcilers. */
export interface ReconcilingOptions {
  /** The initial cluster state, used if there is no founding record yet. */
  readonly founding: { readonly clusterId: string; readonly members: readonly Member[] };
  readonly links: {
    /** Whether the link to this exact instance is open. */
    isLinkedWith(node: NodeInstance): boolean;
    /** Returns the addresses and versions that the connected peers report. */
    callers(): readonly MemberReport[];
    pins?(): KeyPins;
    /** Calls {@link Replication.confirmsRemoval} on another member. May be absent if every stream is on every node. */
    confirmsRemoval?(actor: ActorId, node: NodeInstance, group?: GroupId): Promise<boolean>;
  };
  /** How long a member may be unreachable before its replicas are moved. If absent, they never are. */
  readonly replaceAfterMs?: number | undefined;
  readonly logger: Logger;
}

/**
 * The loops that reconcile a node's Raft groups with the cluster state, and the cluster state with the members'
 * reports.
 */
interface Reconcilers {
  readonly cluster: ClusterReconciler;
  readonly unreachable: UnreachableMemberReconciler;
  readonly replicas: ReplicaReconciler;
  readonly leaders: LeaderReconciler;
  readonly rejoin: RejoinReconciler;
  /** One membership reconciler for each Raft group on this node. */
  readonly memberships: Map<GroupId, MembershipReconciler>;
  readonly membershipOf: (group: StreamGroup) => MembershipReconciler;
}

/**
 * The core of a node, on top of its storage, transport, clock and randomness. It runs the replicas that the catalogue
 * assigns to it, and reconciles the configurations of the Raft groups that it leads.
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
    this.cluster = new Cluster({
      ...options,
      group: this.groups.add(this.hosted(CLUSTER_GROUP), { kind: CLUSTER_KIND }),
    });
    const time = streamClock && { clock: streamClock, deadlines: new Deadlines(streamClock, Number.POSITIVE_INFINITY) };
    this.streams = new StreamHost({ ...options, ...time, groups: this.groups });
    // Start the stored streams without waiting for a leader of group 0. Only a stream that is missing from the local
    // catalogue after a crash must wait, because the catalogue has its initial settings.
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
      gone: (group, corruption) => {
        this.groups.group(group)?.stop();
        if (group === CLUSTER_GROUP) onFatal(new ClusterReplicaLost(corruption));
        this.reconcilers?.replicas.check();
        this.reconcilers?.rejoin.check();
      },
    });
  }

  /** Starts all Raft groups. */
  start(): void {
    this.groups.start();
  }

  /**
   * Starts the reconcilers. They keep this node's replicas in sync with the catalogue and, for the Raft groups that it
   * leads, keep the cluster state and the configurations in sync with the members.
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
      reconcilers.unreachable.check();
      reconcilers.replicas.check();
      reconcilers.leaders.check();
      for (const membership of reconcilers.memberships.values()) membership.check();
    });
    for (const reconciler of this.allReconcilers) reconciler.start();
  }

  /** Called when a peer has reported its address and versions. */
  peerCalled(): void {
    this.reconcilers?.cluster.check();
  }

  /**
   * Looks up a stream by its name in the catalogue. Returns undefined if this node does not know it or has no replica.
   * See {@link catchUp}.
   */
  streamNamed(name: string): Stream | undefined {
    const entry = this.cluster.streamNamed(name);
    return entry === undefined ? undefined : this.streams.get(entry.group);
  }

  /**
   * Resolves when this node knows all previously created streams and has created its replicas, except for any that
   * failed and await a retry. Rejects with NO_LEADER if no majority of the cluster responds.
   */
  async catchUp(): Promise<void> {
    await this.cluster.group.confirmReadIndex();
    await this.reconcilers?.replicas.idle();
  }

  /**
   * Whether this node has all of its assigned replicas, they are up to date, and none of them lists `node`. If `only`
   * is set, checks only that Raft group.
   */
  async confirmsRemoval(node: NodeInstance, only?: GroupId): Promise<boolean> {
    // Skip this for a single group, or two nodes that query each other could deadlock.
    if (only === undefined) await this.catchUp();
    const { cluster, streams } = this;
    const { self, clock } = this.options;
    const concerned =
      only === undefined
        ? this.streamsNaming(node).filter(({ restoredBy }) => restoredBy === undefined)
        : cluster.state.streams.filter(({ group }) => group === only);
    const held = concerned.filter((entry) => isHeldBy(entry, self.actor));
    const groups = held.flatMap((entry) => streams.get(entry.group)?.group ?? []);
    const isHere = groups.length === held.length && (only === undefined || groups.length === 1);
    return isHere && (await isRemovalCommitted(groups, node, clock));
  }

  /** Whether a majority of the stream's replicas confirms a leader. May reject instead of returning false. */
  async hasMajority(entry: CatalogueEntry, links: ReconcilingOptions['links']): Promise<boolean> {
    const here = this.streams.get(entry.group)?.group;
    if (here?.leader !== undefined) return await here.confirmReadIndex().then(() => true);
    // The stream may have removed this node. Another replica reports that only after a majority confirms it.
    const { self } = this.options;
    const holder = this.cluster.state.members.find(
      (member) => member.actor !== self.actor && isHeldBy(entry, member.actor) && links.isLinkedWith(member),
    );
    return holder !== undefined && (await links.confirmsRemoval?.(holder.actor, self, entry.group)) === true;
  }

  /**
   * Returns the streams that were ever placed on a member. Only these are checked, so that an unrelated stream without
   * a majority cannot block the member's removal.
   */
  private streamsNaming({ actor }: NodeInstance): CatalogueEntry[] {
    return this.cluster.state.streams.filter((entry) => mayListMember(entry, actor));
  }

  private isReplicaInUse(group: GroupId): boolean {
    const replica = this.streams.get(group)?.group;
    // A diverged replica may hold the only copy of acknowledged events, so it is never retired.
    return replica !== undefined && (replica.members.isParticipating || replica.divergence !== undefined);
  }

  /** Whether another replica confirms that the stream no longer needs this node's replica. */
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
    const isRemoved = await isTrueInTime(
      clock,
      async () => (await links.confirmsRemoval?.(holder.actor, self, group)) === true,
    );
    // Recheck locally, because the stream may have moved back here and this replica may have acknowledged records.
    return isRemoved && here.tail.index === index && here.tail.checksum === checksum && !this.isReplicaInUse(group);
  }

  /**
   * Whether the streams have removed a node. A leaving node stays in group 0 until no stream needs it. A replaced node
   * never returns, so its successor must not wait for a stream that lost its majority along with it.
   */
  private async isRemovedFromStreams(node: NodeInstance, options: ReconcilingOptions): Promise<boolean> {
    const { clock } = this.options;
    const groups = this.streamsNaming(node).flatMap(({ group }) => this.streams.get(group)?.group ?? []);
    if (!this.cluster.state.members.some((member) => sameInstance(member, node)))
      return await isRemovalCommitted(
        groups.filter(({ id }) => id === DEFAULT_GROUP),
        node,
        clock,
      );
    if (isListedIn(groups, node)) return false;
    return (await this.isRemovedFromRemoteStreams(node, options)) && (await this.confirmsRemoval(node));
  }

  /** Checks the streams that have no replica on this node, by asking a member that has a replica. */
  private async isRemovedFromRemoteStreams(node: NodeInstance, { links }: ReconcilingOptions): Promise<boolean> {
    const { members } = this.cluster.state;
    const { self, clock } = this.options;
    const queried = new Set<ActorId>();
    for (const entry of this.streamsNaming(node)) {
      const holders = members.filter(({ actor, isLeaving }) => isLeaving !== true && isHeldBy(entry, actor));
      if (holders.some(({ actor }) => actor === self.actor || queried.has(actor))) continue;
      const holder = holders.find((member) => links.isLinkedWith(member));
      if (holder === undefined) return false;
      if (!(await isTrueInTime(clock, async () => (await links.confirmsRemoval?.(holder.actor, node)) === true)))
        return false;
      queried.add(holder.actor);
    }
    return true;
  }

  stop(): void {
    for (const reconciler of this.allReconcilers) reconciler.stop();
    this.groups.stop();
  }

  private get allReconcilers(): readonly ReconcilingLoop[] {
    if (this.reconcilers === undefined) return [];
    const { cluster, unreachable, replicas, leaders, rejoin, memberships } = this.reconcilers;
    return [cluster, unreachable, ...memberships.values(), replicas, leaders, rejoin];
  }

  private reconcilersOf(options: ReconcilingOptions): Reconcilers {
    const { founding, links, replaceAfterMs, logger } = options;
    const { cluster, streams } = this;
    const { self, clock, storage, onFatal } = this.options;
    const isLinked = (node: NodeInstance): boolean => links.isLinkedWith(node);
    const changeLimiter = new ChangeLimiter();
    const shared = { cluster, clock, logger, copyLimiter: new CopyLimiter(), isLinked };
    const groups = (): StreamGroup[] => [...streams.all].map(({ group }) => group);
    const isRemovalComplete = (node: NodeInstance): Promise<boolean> => this.isRemovedFromStreams(node, options);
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
        isRemovalComplete,
      }),
      unreachable: new UnreachableMemberReconciler({ ...shared, replaceAfterMs }),
      replicas: new ReplicaReconciler({
        ...shared,
        self,
        storage,
        begin: (group) => this.begin(group),
        end: (group) => this.end(group),
        isReplicaInUse: (group) => this.isReplicaInUse(group),
        canDelete: (entry) => this.isDispensable(entry, links),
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
      memberships: new Map([
        [CLUSTER_GROUP, new MembershipReconciler({ ...shared, group: cluster.group, isRemovalComplete })],
      ]),
      membershipOf: (group) =>
        new MembershipReconciler({
          ...shared,
          group,
          changeLimiter: group.id === DEFAULT_GROUP ? undefined : changeLimiter,
        }),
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
