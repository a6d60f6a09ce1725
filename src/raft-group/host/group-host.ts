import { type ActorId, type GroupId, LIMITS, type LogIndex, type NodeInstance } from '../../base/index.ts';
import type { ClockMessage, LogRecord } from '../../codecs/index.ts';
import type { DiskPressure, Message } from '../../raft/index.ts';
import type { Command, StateMachine } from '../../state-machines/index.ts';
import type { LogCopying, MachineOptions, OwnOptions, SharedOptions } from '../group-parts.ts';
import { CacheBudget } from '../log/record-cache.ts';
import type { Members } from '../members.ts';
import type { GroupsEvents, GroupsTransport, LinkState, Logger, LogPart, RoundRequest } from '../ports.ts';
import { RaftGroup } from '../raft-group.ts';
import { ClockMonitor } from '../time/clock-monitor.ts';
import { Deadlines } from '../time/deadlines.ts';
import { CLOCK_CHECKS, type ClockChecks, PeerClocks } from '../time/peer-clocks.ts';
import { Campaigns } from './campaigns.ts';
import { NodeHeartbeats } from './node-heartbeats.ts';

export interface GroupHostOptions
  extends Omit<SharedOptions, 'cache' | 'campaigns' | 'clocks' | 'copying' | 'deadlines' | 'transport'> {
  /** The memory limit for the cached log tails of all Raft groups together. */
  readonly cacheBytes: number;
  readonly transport: GroupsTransport;
  /** Default: {@link CLOCK_CHECKS}. */
  readonly clockChecks?: ClockChecks;
  /** Default: `LIMITS.logCopyBacklogBytes`. */
  readonly logCopyBacklogBytes?: number | undefined;
  /** Receives warnings about clock skew. If absent, they are not logged. */
  readonly logger?: Logger;
  /** Called for each message to a Raft group that is not on this node. The message is dropped. */
  readonly onUnknownGroup: (group: GroupId) => void;
}

/** The part of a Raft group that its host uses, independent of the state machine. */
export type HostedGroup = Pick<
  RaftGroup<never, StateMachine>,
  | ('id' | 'begin' | 'commitIndex' | 'tail' | 'time' | 'isQuiesced' | 'watchedPeers' | 'role' | 'term' | 'leader')
  | ('membership' | 'start' | 'stop' | 'close' | 'onMessage' | 'onLink' | 'onPresence' | 'onClocks' | 'onDiskPressure')
  | ('roleChanged' | 'transferLeadership' | 'leave' | 'read' | 'self' | 'divergence' | 'serveCopy')
> & {
  readonly members: Pick<Members, 'committed' | 'configuredNode' | 'isAdmitted'>;
  readonly state: { readonly appliedIndex: LogIndex };
  readonly isWithdrawn: boolean;
  withdrawFor(healthyPeers: ReadonlySet<ActorId>): void;
};

/**
 * Hosts all Raft groups of a node, which share its peer links and one timer. Routes each message to its group, and
 * broadcasts node-level events to all groups. See docs/internals/multi-raft.md.
 */
export class GroupHost implements GroupsEvents {
  private readonly options: GroupHostOptions;
  readonly deadlines: Deadlines;
  private readonly cache: CacheBudget;
  private readonly campaigns = new Campaigns();
  private readonly nodeHeartbeats: NodeHeartbeats;
  readonly clocks: PeerClocks;
  private readonly clockWatch: ClockMonitor;
  private readonly groups = new Map<GroupId, HostedGroup>();
  private readonly links = new Map<ActorId, LinkState>();
  private readonly copying: LogCopying | undefined;
  private diskPressure: DiskPressure;
  private started = false;

  constructor(options: GroupHostOptions) {
    const { clock, settings, transport } = options;
    this.options = options;
    this.diskPressure = options.diskPressure ?? 'ok';
    this.cache = new CacheBudget(options.cacheBytes - Math.min(LIMITS.uncollectedBytes, (options.cacheBytes * 3) / 4));
    this.copying = transport.copyLog && {
      backlogBytes: options.logCopyBacklogBytes ?? LIMITS.logCopyBacklogBytes,
      running: new Set(),
      peers: () => [...this.links].flatMap(([peer, state]) => (state === 'open' ? [peer] : [])),
      fetch: transport.copyLog.bind(transport),
    };
    this.deadlines = new Deadlines(clock, settings.heartbeatIntervalMs / 2);
    this.nodeHeartbeats = new NodeHeartbeats({
      clock,
      deadlines: this.deadlines,
      silenceMs: settings.electionTimeoutMs,
      watched: () => [...this.links.keys()].filter((peer) => this.isWatched(peer)),
      heartbeat: (to) => transport.heartbeat(to),
      onPresence: (peer, state) => {
        for (const group of this.groups.values()) group.onPresence(peer, state);
      },
    });
    this.clocks = new PeerClocks({
      clock,
      deadlines: this.deadlines,
      checks: options.clockChecks ?? CLOCK_CHECKS,
      ask: (peer, question) => transport.sendClock(peer, question),
    });
    this.clockWatch = new ClockMonitor({
      clocks: this.clocks,
      groups: () => this.groups.values(),
      logger: options.logger,
    });
    this.clocks.listen((isNewPeer) => {
      // While the clocks agree there is nothing to do, so avoid running a turn in every quiesced group.
      if (this.clockWatch.check() || isNewPeer) for (const group of this.groups.values()) group.onClocks();
    });
  }

  get electionTimeoutMs(): number {
    return this.options.settings.electionTimeoutMs;
  }

  /** The current clock problems, one sentence each. */
  get clockWarnings(): readonly string[] {
    return this.clockWatch.warnings;
  }

  /**
   * Adds a Raft group that exists in storage. It starts with {@link start}, or immediately if `start` has already been
   * called.
   */
  add<C extends Command, M extends StateMachine>(own: OwnOptions, machine: MachineOptions<C, M>): RaftGroup<C, M> {
    const { clocks, deadlines, campaigns, cache, copying, diskPressure } = this;
    const node = { ...this.options, clocks, deadlines, campaigns, cache, copying, diskPressure };
    const group = new RaftGroup<C, M>({ ...own, ...machine, node });
    this.groups.set(group.id, group);
    if (this.started) this.begin(group);
    return group;
  }

  /** Closes a Raft group and removes it from this host. */
  remove(id: GroupId): void {
    this.groups.get(id)?.close();
    this.groups.delete(id);
  }

  start(): void {
    this.started = true;
    this.clocks.start();
    for (const group of this.groups.values()) this.begin(group);
  }

  private begin(group: HostedGroup): void {
    group.start();
    for (const [peer, state] of this.links) group.onLink(peer, state);
  }

  /** Returns undefined if the Raft group is not on this node. */
  group(id: GroupId): HostedGroup | undefined {
    return this.groups.get(id);
  }

  /** The memory used by the cached log tails of all Raft groups. */
  get cachedBytes(): number {
    return this.cache.bytes;
  }

  get all(): Iterable<HostedGroup> {
    return this.groups.values();
  }

  // Peer events

  onHeard(from: ActorId): void {
    this.nodeHeartbeats.heard(from);
  }

  onMessage(from: ActorId, id: GroupId, message: Message, records: readonly LogRecord[]): void {
    const group = this.groups.get(id);
    if (group === undefined) this.options.onUnknownGroup(id);
    else group.onMessage(from, message, records);
  }

  configuredNode(id: GroupId, actor: ActorId): NodeInstance | undefined {
    return this.groups.get(id)?.members.configuredNode(actor);
  }

  onClock(from: ActorId, message: ClockMessage): void {
    const { clock, transport } = this.options;
    const { requestId } = message;
    if (message.type === 'clock-answer') this.clocks.onResponse(from, requestId, message.utcMs);
    else transport.sendClock(from, { type: 'clock-answer', requestId, utcMs: clock.utcMs() });
  }

  /**
   * Whether any Raft group relies on node heartbeats with this peer. The search usually ends at the first Raft group.
   */
  private isWatched(peer: ActorId): boolean {
    for (const group of this.groups.values()) if (group.watchedPeers.includes(peer)) return true;
    return false;
  }

  async onFetch(id: GroupId, from: LogIndex, to: LogIndex, erasureIndex = 0): Promise<LogRecord[]> {
    const group = this.groups.get(id);
    if (group === undefined || group.divergence !== undefined) return [];
    if (from <= group.begin.index || from > group.commitIndex) return [];
    if (group.state.appliedIndex < erasureIndex) return [];
    return await group.read(from, to, LIMITS.appendMessageBytes);
  }

  async *onCopy({ group, after, through }: RoundRequest): AsyncIterable<LogPart> {
    yield* this.groups.get(group)?.serveCopy(after, through) ?? [];
  }

  onLink(peer: ActorId, state: LinkState): void {
    this.links.set(peer, state);
    this.clocks.onLink(peer, state);
    if (!this.started) return;
    for (const group of this.groups.values()) group.onLink(peer, state);
  }

  // Disk events

  /** Notifies all Raft groups of this node's new disk pressure. */
  diskPressureChanged(level: DiskPressure): void {
    this.diskPressure = level;
    for (const group of this.groups.values()) group.onDiskPressure(level);
  }

  // Stopping

  stop(): void {
    this.nodeHeartbeats.stop();
    this.clocks.stop();
    for (const group of this.groups.values()) group.stop();
  }
}
