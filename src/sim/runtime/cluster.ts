import {
  type ActorId,
  assert,
  FlotillaError,
  type GroupId,
  type Member,
  messageOf,
  present,
  type Random,
  seededRandom,
} from '../../base/index.ts';
import { CLUSTER_GROUP, ClusterReplicaLost, missingGroups, NO_MEMBERS } from '../../cluster/index.ts';
import type { LogRecord, Membership } from '../../codecs/index.ts';
import type { Settings } from '../../raft/index.ts';
import type { LogPart } from '../../raft-group/index.ts';
import { ClusterMachine, type ClusterState } from '../../state-machines/cluster/index.ts';
import { decodeLogBegin } from '../../state-machines/stream/index.ts';
import type { QuarantinePolicy } from '../../storage/index.ts';
import {
  DEFAULT_GROUP,
  type IndexRequest,
  type IndexResponse,
  type Stream,
  type StreamObserver,
} from '../../stream/index.ts';
import { AcknowledgementChecker } from '../checks/acknowledgement-checker.ts';
import { ErasureHistory, observingLosses } from '../checks/erasure-history.ts';
import { GroupHistory } from '../checks/group-history.ts';
import { ObservedGroup } from '../checks/observed-group.ts';
import { type ObservedReplica, observedStorage } from '../checks/observed-replica.ts';
import { Violation } from '../checks/violation.ts';
import { between, pick } from '../draws.ts';
import { ClockFaults, SIMULATED_CLOCK_CHECKS } from '../faults/clock-faults.ts';
import { FaultyLinks } from '../faults/faulty-links.ts';
import { CommittedHistory, type Invariant, invariantsOfGroup, invariantsOfStream } from '../invariants/index.ts';
import { emptyStats, type SimulationStats } from '../stats.ts';
import type { SimulatedClusterOptions } from './cluster-options.ts';
import { type Host, type NodeMessage, Process, type ProcessLinks, ProcessScheduler } from './process.ts';
import { CLUSTER_ID, GROUPS, memberOf, SimulatedHost } from './simulated-host.ts';
import { EventQueue, HostClock } from './time.ts';

const CONDITION_LABELS = { whole: 'data intact', damaged: 'data corrupt', lost: 'data lost' };

/** Short timeouts, so that a run includes many elections. */
export const SETTINGS: Settings = {
  electionTimeoutMs: 150,
  heartbeatIntervalMs: 30,
  replicationWindow: { bytes: 4000, messages: 6 },
};
const RETENTION_CHECK_MS = 40;
const CORRUPT_PART_SHARE = 0.03;

/** A request of a copy of an index, which has not been sent yet. */
export interface IndexFetch {
  readonly host: SimulatedHost;
  readonly peer: SimulatedHost | undefined;
  readonly request: IndexRequest;
  send(): Promise<IndexResponse>;
}

/** The simulated hosts, their processes and the network between them, all driven by one event queue. */
export class SimulatedCluster {
  readonly queue = new EventQueue();
  readonly scheduler = new ProcessScheduler(this.queue);
  readonly random: Random;
  readonly stats: SimulationStats;
  readonly links: FaultyLinks;
  readonly hosts = new Map<ActorId, SimulatedHost>();
  readonly acknowledgements: AcknowledgementChecker;
  readonly erasureHistory = new ErasureHistory();
  readonly groupHistory = new GroupHistory((counter) => this.erasureHistory.isErased(counter));
  readonly clocks: ClockFaults;
  /** The stream's Raft group, and group 0. */
  readonly streamGroup: ObservedGroup;
  readonly clusterGroup: ObservedGroup;
  /** Whether fault injection has stopped. */
  calm = false;
  /** Undefined if a node with a corrupt replica is replaced as a whole, as before cluster version 4. */
  replicaLosses: { readonly isRecovering: boolean } | undefined;
  private lastReplicaId = 0;
  /** A hash of the whole execution, for checking determinism. */
  traceHash = 0;
  /** Called when a node has become leader of the stream. */
  onElected: (host: SimulatedHost) => void = () => undefined;
  /** Sends a request of a replica that copies an index. */
  onIndexFetch = (fetch: IndexFetch): Promise<IndexResponse> => fetch.send();
  private readonly options: SimulatedClusterOptions;
  private readonly founders: Membership;
  /** The state after applying the committed records of group 0. */
  private readonly machine = ClusterMachine.initial();
  /** The nodes that have been removed from the cluster. */
  readonly left = new Set<ActorId>();
  private lastActor = 0;
  /** Checks that must run after the current event's commits have been observed. */
  private deferred: (() => void)[] = [];
  private violation: unknown;

  constructor(options: SimulatedClusterOptions) {
    const { random, stats } = options;
    this.options = options;
    this.random = random;
    this.stats = stats;
    this.acknowledgements = new AcknowledgementChecker(stats);
    this.clocks = new ClockFaults({ ...options, queue: this.queue });
    const ofStream = new CommittedHistory((record) => this.committed(record));
    const ofCluster = new CommittedHistory((record) => this.clusterChanged(record));
    this.streamGroup = this.observe(DEFAULT_GROUP, ofStream, invariantsOfStream(ofStream, this.clocks));
    this.clusterGroup = this.observe(CLUSTER_GROUP, ofCluster, []);
    const { queue, scheduler, hosts } = this;
    const onReceived = (envelope: NodeMessage, process: Process): void => this.received(envelope, process);
    this.links = new FaultyLinks({ random, queue, scheduler, hosts, onReceived });
    const members = Array.from({ length: options.founders }, (_, position) => memberOf(position + 1));
    this.founders = { voters: members.map(({ actor }) => actor), outgoing: [], learners: [], members };
    for (let made = 0; made < options.founders + options.spares; made++) this.addHost();
  }

  // Time

  /** Runs the next event. Promises that it settles continue only after the caller returns to the event loop. */
  runNext(): void {
    this.queue.runNext();
  }

  /** Checks the effects of the last event and its continuations. Throws the first violation. */
  afterEvent(): void {
    const touched = this.scheduler.takeTouched();
    if (touched !== undefined) this.inspect(touched);
    for (const check of this.deferred.splice(0)) check();
    if (this.violation !== undefined) throw this.violation;
  }

  after(delayMs: number, run: () => void): void {
    this.queue.after(delayMs, run);
  }

  /** Runs `act` repeatedly until the cluster is calm. `gapMs` draws the delay before each run. */
  repeat(gapMs: () => number, act: () => void): void {
    this.after(gapMs(), () => {
      if (this.calm) return;
      this.repeat(gapMs, act);
      act();
    });
  }

  /** Schedules a check to run after the current event's invariant checks. */
  defer(check: () => void): void {
    this.deferred.push(check);
  }

  /** The error handler for background requests. A FlotillaError is expected, and any other error fails the run. */
  readonly expectRefusal = (error: unknown): void => {
    if (error instanceof FlotillaError) return;
    this.defer(() => {
      throw error;
    });
  };

  between(low: number, high: number): number {
    return between(this.random, low, high);
  }

  // Hosts

  /** The cluster state according to the committed records of group 0. */
  get state(): ClusterState {
    return this.machine.state;
  }

  addHost(): SimulatedHost {
    const host = new SimulatedHost(memberOf(++this.lastActor), this.queue, this.random);
    this.hosts.set(host.actor, host);
    this.start(host);
    return host;
  }

  /** Removes a host permanently. */
  retire(host: SimulatedHost): void {
    this.end(host);
    this.hosts.delete(host.actor);
  }

  start(host: SimulatedHost): void {
    if (host.process !== undefined || host.condition === 'lost' || !this.hosts.has(host.actor)) return;
    const { actor } = host;
    const process: Process = new Process({
      ...this.options,
      host,
      scheduler: this.scheduler,
      clockOn: (schedule) =>
        new HostClock({
          queue: this.queue,
          schedule,
          rate: host.clockRate,
          offsetMs: () => this.clocks.offsetMs(actor),
        }),
      clockChecks: SIMULATED_CLOCK_CHECKS,
      random: seededRandom(Math.floor(this.random() * 2 ** 31)),
      settings: {
        ...SETTINGS,
        quiescence: this.options.quiescence,
        passiveAfterMs: this.options.passiveAfterMs,
        ...(this.options.sparseHeartbeats && { sparseAbove: 0 }),
      },
      founding: {
        clusterId: CLUSTER_ID,
        members: this.founders.members.map(({ actor: founder }) => memberOf(founder)),
      },
      hosted: (group) => ({
        group,
        observer: this.observed(group).replicaOf(actor).observer(),
        streamObserver: this.streamObserverOf(actor),
        retentionCheckMs: RETENTION_CHECK_MS,
      }),
      links: {
        send: (envelope) => this.send(envelope, process),
        sendClockMessage: (to, message) => this.clocks.carry(() => this.links.sendClockMessage(actor, to, message)),
        forward: (to, batch) => this.links.forward(process, to, batch),
        copyLog: (to, request, take, signal) =>
          this.links.copyLog(process, to, request, (part) => take(this.inTransit(part)), signal),
        fetchIndex: this.options.copiesIndexes === true ? this.indexFetchesOf(host, () => process) : undefined,
      },
      onUnknownGroup: (group) => assert(false, `message for unknown Raft group ${group}`),
      // Defer the failure, because the same write may have committed records of the stream, which the checks must see
      // first.
      onFailed: (error) =>
        error instanceof ClusterReplicaLost ? this.defer(() => this.failed(host, error)) : this.failed(host, error),
    });
    host.process = process;
    host.disk.attach(process.schedule);
    void this.begin(host, process);
  }

  private streamObserverOf(actor: ActorId): StreamObserver {
    const ignore = (): void => undefined;
    const copied = (): void => void this.stats.indexCopies++;
    const index = { progress: ignore, discarded: ignore, fileCorrupt: ignore, paused: ignore, copied };
    const onViolation = (violation: Violation): void => {
      this.violation ??= violation;
    };
    return { ...observingLosses(actor, onViolation), index };
  }

  private indexFetchesOf(host: SimulatedHost, process: () => Process): ProcessLinks['fetchIndex'] {
    return (from, request) => {
      const send = (): Promise<IndexResponse> => this.links.fetchIndex(process(), from, request);
      return this.onIndexFetch({ host, peer: this.hosts.get(from), request, send });
    };
  }

  /** Kills a host's process. If `power` is set, unsynced writes can also be lost. */
  crash(host: SimulatedHost, power: boolean): void {
    if (host.process === undefined) return;
    this.stats.crashes++;
    this.end(host);
    if (host.disk.crash(power)) this.stats.lostWrites++;
    this.links.notifyExit(host);
  }

  restartAfter(delayMs: number, host: SimulatedHost): void {
    this.after(delayMs, () => this.start(host));
  }

  /** A random host that believes it leads the stream or group 0, or any host if there is none. */
  anyLeader(of: 'stream' | 'cluster' = 'stream'): SimulatedHost {
    const leaders = [...this.hosts.values()].filter(({ process }) => process?.[of]?.group.role === 'leader');
    return leaders.length > 0 ? this.pick(leaders) : this.any();
  }

  any(): SimulatedHost {
    return pick(this.random, this.hosts.values());
  }

  pick<Item>(items: readonly Item[]): Item {
    return pick(this.random, items);
  }

  // Messages

  private send(envelope: NodeMessage, process: Process): boolean {
    const { bug } = this.options;
    const { stream } = process;
    if (envelope.message === undefined) return this.links.send(envelope);
    const isOfStream = envelope.group === DEFAULT_GROUP && stream !== undefined;
    const packet = isOfStream ? (bug?.sending?.(stream, envelope) ?? envelope) : envelope;
    this.observed(packet.group).sent(packet, process.clock.nowMs());
    return this.links.send(packet);
  }

  /** Flips a bit in some parts of a copy, which no other checksum protects on their way from the peer's disk. */
  private inTransit(part: LogPart): LogPart {
    this.stats.copiedParts++;
    if (this.calm || this.random() >= CORRUPT_PART_SHARE) return part;
    const data = Uint8Array.from(part.data);
    const at = Math.floor(this.random() * data.byteLength);
    data[at] = (data[at] ?? 0) ^ 1;
    this.stats.corruptParts++;
    return { ...part, data };
  }

  private received(envelope: NodeMessage, { clock, stream }: Process): void {
    if (envelope.message === undefined || stream === undefined) return;
    this.observed(envelope.group).received(envelope, clock.nowMs());
    if (envelope.group === DEFAULT_GROUP) this.options.bug?.beforeStep?.(stream, envelope);
  }

  // Process lifecycle

  /** Boots a process. Never rejects, because an error fails the process instead. */
  private async begin(host: SimulatedHost, process: Process): Promise<void> {
    const { segmentBytes, usesJournal, bug } = this.options;
    try {
      const storage = await host.openStorage({
        clock: process.clock,
        segmentBytes,
        sharingGroups: usesJournal ? 1 : undefined,
        opening: bug?.opening,
        membership: this.founders.voters.includes(host.actor) ? this.founders : NO_MEMBERS,
        onFailure: (error) => process.fail(error),
        quarantine: this.quarantinePolicyOf(host),
      });
      const replicas = this.replicasOf(host.actor);
      const lost = replicas.map((replica) => replica.recovered(storage.group(replica.id).recovered));
      if (lost.includes(true)) this.stats.lostWrites++;
      const { cluster, streams } = process.loadGroups(observedStorage(storage, process, replicas, bug?.storing));
      this.streamStarted(host.actor, present(streams.get(DEFAULT_GROUP), 'default stream not found'));
      this.clusterGroup.started(host.actor, cluster.group);
      if (host.condition === 'damaged') for (const { id, stored } of replicas) host.requireOpenSegmentWhole(id, stored);
      storage.heal(this.links.recordSourceOf(process));
      this.links.open(host);
      process.start();
    } catch (error) {
      process.fail(error);
    }
  }

  private quarantinePolicyOf(host: SimulatedHost): QuarantinePolicy {
    return {
      allows: () => this.replicaLosses !== undefined,
      missing: (stored) => (host.hasGroups ? missingGroups(stored) : []),
      newReplicaId: () => ++this.lastReplicaId,
      onQuarantined: (group) => {
        this.stats.quarantines++;
        this.observed(group).replicaOf(host.actor).ended();
      },
    };
  }

  private streamStarted(actor: ActorId, stream: Stream): void {
    this.options.bug?.started?.(stream, present(this.hosts.get(actor)?.storage, 'storage is not open'));
    this.streamGroup.started(actor, stream.group, stream);
  }

  private end(host: SimulatedHost): void {
    host.process?.kill();
    host.process = undefined;
    for (const replica of this.replicasOf(host.actor)) replica.ended();
  }

  /** Handles a process that stopped itself. It is a violation unless an injected fault explains it. */
  private failed(host: SimulatedHost, error: unknown): void {
    this.end(host);
    host.disk.crash(false);
    this.links.notifyExit(host);
    const code = error instanceof FlotillaError ? error.code : undefined;
    if (error instanceof ClusterReplicaLost) {
      this.restartAfter(1, host);
    } else if (code === 'DATA_LOSS' && host.condition !== 'whole') {
      this.stats.damagesRefused++;
      host.condition = 'lost';
    } else if (isDiskFailure(error)) {
      this.stats.failStops++;
      this.restartAfter(this.between(10, 400), host);
    } else {
      this.violation ??=
        error instanceof Violation
          ? error
          : new Violation('nodes do not stop unexpectedly', `${host.actor}: ${messageOf(error)}`);
    }
  }

  // Observation

  private observe(id: GroupId, history: CommittedHistory, more: readonly Invariant[]): ObservedGroup {
    const kind = present(GROUPS.get(id), 'Raft group has no state machine');
    const invariants = [...invariantsOfGroup(history, kind, SETTINGS.electionTimeoutMs), ...more];
    return new ObservedGroup({ id, history, invariants, stats: id === DEFAULT_GROUP ? this.stats : emptyStats() });
  }

  observed(group: GroupId): ObservedGroup {
    return group === DEFAULT_GROUP ? this.streamGroup : this.clusterGroup;
  }

  private replicasOf(actor: ActorId): ObservedReplica[] {
    return [this.clusterGroup.replicaOf(actor), this.streamGroup.replicaOf(actor)];
  }

  private committed(record: LogRecord): void {
    if (record.kind === 'configuration') this.stats.memberChanges++;
    if (record.kind === 'log-begin') this.stats.retentions++;
    if (record.kind === 'log-begin' && decodeLogBegin(record.payload).finishedBefore) this.stats.finishedRetentions++;
    if (record.kind === 'log-time') this.stats.logTimesSetBack++;
    this.stats.committed++;
    this.acknowledgements.committed(record);
    this.groupHistory.committed(record);
    this.erasureHistory.committed(record);
  }

  private clusterChanged(record: LogRecord): void {
    const { members } = this.state;
    this.machine.apply(record);
    const isIn = ({ actor }: Member): boolean => this.state.members.some((member) => member.actor === actor);
    for (const member of members) if (!isIn(member)) this.left.add(member.actor);
    if (record.kind === 'member') this.stats.joined++;
  }

  private inspect(host: Host): void {
    const { actor, stream } = host;
    if (stream === undefined) return;
    const isReplacement = stream !== this.streamGroup.replicaOf(actor).stream && !stream.group.members.isStopped;
    if (isReplacement) this.streamStarted(actor, stream);
    this.options.bug?.afterInput?.(stream);
    const isElected = this.streamGroup.stepped(actor);
    this.clusterGroup.stepped(actor);
    for (const { group } of this.replicasOf(actor)) {
      if (group === undefined) continue;
      const seen = actor + 31 * group.term + 101 * group.commitIndex + group.tail.checksum;
      this.traceHash = Math.imul(this.traceHash ^ (seen + Math.floor(1000 * this.queue.nowMs)), 0x01000193) | 0;
    }
    const elected = isElected ? this.hosts.get(actor) : undefined;
    if (elected !== undefined) this.onElected(elected);
  }

  describe(): string {
    const stale = [...this.hosts.values()].flatMap(({ actor, stalePaths }) =>
      stalePaths.map((path) => `${actor} had a stale ${path}`),
    );
    return [...this.hosts.values()]
      .map(({ actor, condition, process }) =>
        process === undefined
          ? `${actor} down (${CONDITION_LABELS[condition]})`
          : `${actor} ${this.replicasOf(actor)
              .map((replica) => replica.describe())
              .join(' and ')}`,
      )
      .concat(stale)
      .join(', ');
  }
}

function isDiskFailure(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    if ('code' in cause && (cause.code === 'EIO' || cause.code === 'ENOSPC')) return true;
  }
  return false;
}
