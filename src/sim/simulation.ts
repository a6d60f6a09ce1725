import { type ActorId, FlotillaError, type LogIndex, logIndex, type Random, seededRandom } from '../base/index.ts';
import type { LogRecord } from '../codecs/index.ts';
import { membersOf } from '../raft/index.ts';
import { DEFAULT_GROUP, type Stream } from '../stream/index.ts';
import { Violation } from './checks/violation.ts';
import { IndexCopies } from './faults/index-copies.ts';
import { Outsiders } from './faults/outsiders.ts';
import { RandomFaults } from './faults/random-faults.ts';
import { ReplicaLosses } from './faults/replica-losses.ts';
import { SlowDisks } from './faults/slow-disks.ts';
import { StaleFiles } from './faults/stale-files.ts';
import { SETTINGS, SimulatedCluster } from './runtime/cluster.ts';
import type { PlantedBug } from './runtime/cluster-options.ts';
import type { SimulatedHost } from './runtime/simulated-host.ts';
import { emptyStats } from './stats.ts';
import { ChannelChanges } from './workloads/channel-changes.ts';
import { Clients } from './workloads/clients.ts';
import { ConditionalClients } from './workloads/conditional-clients.ts';
import { SimulatedConsumers } from './workloads/consumers.ts';
import { Erasures } from './workloads/erasures.ts';
import { GlobTails } from './workloads/glob-tails.ts';
import { Operators } from './workloads/operators.ts';
import { SnapshotSaves } from './workloads/snapshot-saves.ts';
import { TaggedCommands } from './workloads/tagged-commands.ts';

/**
 * Seed offsets. Each optional workload or fault has a separate random stream, so that enabling it does not change the
 * random choices of the others.
 */
const GLOB_TAILS = 0x676c6f62;
const SLOW_DISKS = 0x736c6f77;
const OUTSIDERS = 0x6f757473;
const CONDITIONS = 0x636f6e64;
const TAGS = 0x74616773;
const ORDERS = 0x0dde_75a1;
const GROUPS = 0x67726f75;
const LOSSES = 0x6c6f7373;
const CHANNELS = 0x6368616e;
const SAVES = 0x736e6170;
const STALE_FILES = 0x7374616c;
const ERASURES = 0x65726173;
const HOLDS = 0x401d;
const INDEX_COPIES = 0x636f7079;
/** The share of runs that have erasures. */
const ERASURE_SHARE = 0.25;

/** The number of events scheduled per event loop iteration. Promises settle after each one. */
const EVENTS_PER_ITERATION = 256;

/** The maximum delay before an expired event is deleted. */
const LATE_MS = 1500;

export interface SimulationOptions {
  readonly seed: number;
  readonly bug?: PlantedBug | undefined;
}

/** In some runs, every replica that is behind tries to copy the log. Small segments let it find a checkpoint. */
function logOptionsOf(seed: number, bug: PlantedBug | undefined, random: Random) {
  const copiesLogs = bug === undefined ? seed % 5 < 2 : bug.concernsLogCopies === true;
  if (copiesLogs) return { segmentBytes: Math.floor(512 * 2 ** (2 * random())), logCopyBacklogBytes: 1 };
  return { segmentBytes: Math.floor(1024 * 2 ** (1 + 5 * random())) };
}

/** A simulated cluster with its clients, operators and faults. The seed determines the whole run. */
export class Simulation {
  readonly stats = emptyStats();
  readonly cluster: SimulatedCluster;
  private readonly random: Random;
  private readonly quiescence: boolean;
  private readonly clients: Clients;
  private readonly globTails: GlobTails;
  private readonly groupMembers: SimulatedConsumers;
  private readonly losses: ReplicaLosses | undefined;
  private readonly erasures: Erasures | undefined;

  constructor({ seed, bug }: SimulationOptions) {
    this.random = seededRandom(seed);
    this.quiescence = this.random() < 0.7;
    const storm = this.random() < 0.25;
    const spares = this.random() < 0.6 ? 2 : 0;
    const founders = this.random() < 0.3 ? 5 : 3;
    const staleRandom = seededRandom(seed ^ STALE_FILES);
    const withStaleFiles = (share: number): boolean =>
      bug === undefined ? staleRandom() < share : bug.concernsStaleFiles === true;
    const hasStaleFiles = withStaleFiles(0.5);
    this.cluster = new SimulatedCluster({
      seed,
      random: this.random,
      founders,
      spares,
      ...logOptionsOf(seed, bug, this.random),
      cacheBytes: Math.floor(512 * 2 ** (10 * this.random())),
      quiescence: this.quiescence,
      sparseHeartbeats: seed % 4 === 3,
      passiveAfterMs: seed % 3 === 0 ? undefined : 2,
      usesJournal: withStaleFiles(hasStaleFiles ? 0.8 : 0.3),
      copiesIndexes: bug === undefined || bug.concernsIndexCopies === true,
      stats: this.stats,
      bug,
    });
    const { cluster } = this;
    this.clients = new Clients(cluster);
    const holds = bug === undefined && seed % 3 === 1 ? seededRandom(seed ^ HOLDS) : undefined;
    const gapMsMax = storm ? 200 : 500;
    const operators = new Operators(cluster, { busy: spares > 0, gapMsMax, membersMin: founders, holds });
    const faults = {
      cluster,
      clients: this.clients,
      operators,
      gapMsMax: cluster.between(200, 1500),
      huntRate: storm ? 0.8 : this.random() ** 2,
      huntMsMax: storm ? 20 : 60,
      damages: this.random() < 0.5,
    };
    this.clients.begin();
    operators.begin();
    new RandomFaults(faults).begin();
    if (!faults.damages && (bug === undefined || bug.concernsQuarantine === true))
      this.losses = new ReplicaLosses(cluster, operators, seededRandom(seed ^ LOSSES));
    this.losses?.begin();
    if (hasStaleFiles) new StaleFiles(cluster, operators, this.clients, staleRandom).begin();
    this.globTails = new GlobTails(cluster, seededRandom(seed ^ GLOB_TAILS));
    this.globTails.begin();
    new SlowDisks(cluster, seededRandom(seed ^ SLOW_DISKS)).begin();
    new Outsiders(cluster, seededRandom(seed ^ OUTSIDERS), bug).begin();
    if (bug === undefined || bug.concernsTags === true)
      new TaggedCommands(cluster, seededRandom(seed ^ TAGS)).begin(bug !== undefined);
    this.groupMembers = new SimulatedConsumers(cluster, seededRandom(seed ^ GROUPS), seededRandom(seed ^ ORDERS));
    this.erasures = beginErasuresAndCopies(cluster, { seed, bug });
    if (bug === undefined || bug.concernsClients === true) {
      new ConditionalClients(cluster, seededRandom(seed ^ CONDITIONS)).begin();
      this.groupMembers.begin();
      new ChannelChanges(cluster, seededRandom(seed ^ CHANNELS)).begin();
    }
    if (bug === undefined || bug.concernsErasure) new SnapshotSaves(cluster, seededRandom(seed ^ SAVES)).begin();
    cluster.clocks.begin();
  }

  get steps(): number {
    return this.cluster.scheduler.steps;
  }

  get traceHash(): number {
    return this.cluster.traceHash;
  }

  /** Runs for the given number of steps. Rejects with the first violation. */
  async runSteps(steps: number): Promise<void> {
    const end = this.cluster.scheduler.steps + steps;
    await this.runWhile(() => this.cluster.scheduler.steps < end);
  }

  /** Stops all faults, then checks liveness: a leader must be elected, and all logs must converge. */
  async heal(): Promise<void> {
    const { cluster } = this;
    cluster.calm = true;
    cluster.links.calm();
    cluster.clocks.end();
    for (const host of cluster.hosts.values()) host.disk.heal();
    cluster.links.heal();
    const slowUntilMs = Math.max(
      ...[...cluster.hosts.values()].map(({ disk, pausedUntilMs }) => Math.max(disk.busyUntilMs, pausedUntilMs)),
    );
    await this.runWhile(() => cluster.queue.nextMs <= slowUntilMs);
    for (const host of cluster.hosts.values()) cluster.start(host);
    cluster.links.heal();
    const { streamGroup, clusterGroup } = cluster;
    for (const group of [streamGroup, clusterGroup])
      await this.within(10, 'a leader is elected after faults stop', () => group.leader !== undefined);
    await this.within(50, 'every quarantined replica is replaced', () => this.losses?.isRecovering !== true);
    const isLost = (actor: ActorId): boolean => cluster.hosts.get(actor)?.condition === 'lost';
    await this.within(50, 'logs converge after faults stop', () =>
      [streamGroup, clusterGroup].every((group) => group.areLogsEqual(isLost)),
    );
    await this.within(50, 'all Raft configurations match the cluster membership', () => this.membersAreAgreed());
    await this.within(
      200,
      'every replica purges erased events',
      () => this.erasures?.arePurged(this.members) !== false,
    );
    this.erasures?.end();
    await this.readEverything();
    await this.within(50, 'filtered tails receive all committed matches', () => this.globTails.haveAll);
    this.globTails.end();
    await this.within(200, 'consumer groups receive all events', () => this.groupMembers.haveAll);
    this.groupMembers.end();
    await this.within(100, 'expired events are deleted once clocks are correct', () => this.nothingIsTooOld());
    if (this.quiescence) await this.checkQuiescence();
    if (this.losses !== undefined) await this.loseMajority(this.losses);
  }

  /** A stream that has lost half of its replicas must wait for an operator, even though all its nodes are running. */
  private async loseMajority(losses: ReplicaLosses): Promise<void> {
    const { cluster, stats } = this;
    for (const host of cluster.hosts.values()) cluster.start(host);
    const isSettled = (): boolean => this.membersAreAgreed() && cluster.streamGroup.areLogsEqual(() => false);
    await this.within(50, 'members converge after a restart', isSettled);
    const { members } = this;
    const lost = members.slice(Math.floor(members.length / 2)).flatMap((actor) => cluster.hosts.get(actor) ?? []);
    for (const host of lost) losses.destroy(host, DEFAULT_GROUP);
    const { elections } = stats;
    const untilMs = cluster.queue.nowMs + 8 * SETTINGS.electionTimeoutMs;
    await this.runWhile(() => cluster.queue.nextMs <= untilMs);
    if (stats.elections > elections || lost.some(({ stream }) => stream?.group.members.isAdmitted))
      throw new Violation('replacements do not count towards a majority before they are admitted', this.describe());
  }

  /** Checks that an idle Raft group quiesces, and that it elects a new leader if the current one crashes. */
  private async checkQuiescence(): Promise<void> {
    const { cluster, members } = this;
    const whole = members.every((actor) => cluster.hosts.get(actor)?.condition === 'whole');
    if (!whole || members.length < 3) return;
    const isQuiet = (actor: ActorId): boolean => cluster.hosts.get(actor)?.stream?.group.isQuiesced === true;
    // An operator command from before the faults stopped may still change the membership.
    await this.within(20, 'an idle Raft group quiesces', () => this.members.length > 0 && this.members.every(isQuiet));
    const { leader } = this;
    if (leader === undefined || this.members.length < 3) return;
    cluster.crash(leader, true);
    await this.within(10, 'a quiesced Raft group replaces a failed leader', () => this.leader !== undefined);
  }

  describe(): string {
    return this.cluster.describe();
  }

  private async within(electionTimeouts: number, property: string, holds: () => boolean): Promise<void> {
    const untilMs = this.cluster.queue.nowMs + electionTimeouts * SETTINGS.electionTimeoutMs;
    await this.runWhile(() => {
      if (holds()) return false;
      if (this.cluster.queue.nextMs > untilMs)
        throw new Violation(property, `not satisfied within ${electionTimeouts} election timeouts: ${this.describe()}`);
      return true;
    });
  }

  private get leader(): SimulatedHost | undefined {
    const { leader } = this.cluster.streamGroup;
    return leader && this.cluster.hosts.get(leader.actor);
  }

  /** The members in the stream leader's configuration, or none if there is no leader. */
  private get members(): ActorId[] {
    const membership = this.leader?.stream?.group.membership;
    return membership === undefined ? [] : membersOf(membership);
  }

  /** Whether the voters of each Raft group are exactly the cluster's members. */
  private membersAreAgreed(): boolean {
    const { state, streamGroup, clusterGroup } = this.cluster;
    const members = state.members.map(({ actor }) => actor);
    return [streamGroup, clusterGroup].every(({ leader }) => {
      const { voters = [], outgoing, learners } = leader?.group?.membership ?? {};
      return (
        outgoing?.length === 0 && learners?.length === 0 && [...voters].sort((a, b) => a - b).join() === members.join()
      );
    });
  }

  /** Whether the leader has deleted all events older than `maxAgeMs`, regardless of earlier clock faults. */
  private nothingIsTooOld(): boolean {
    const { cluster } = this;
    const { leader } = cluster.streamGroup;
    const stream = leader?.stream;
    if (leader === undefined || stream === undefined) return false;
    const { first } = stream;
    const { settings } = stream.state;
    if (settings?.maxAgeMs === undefined || stream.retention.hold !== undefined) return true;
    const isKept = (record: LogRecord): boolean =>
      record.kind === 'events' && record.firstCounter + record.eventCount > first.firstCounter;
    const oldest = leader.records.find(isKept);
    return (
      oldest === undefined ||
      (cluster.clocks.appendTimes.ageMs(oldest, cluster.queue.nowMs) ?? 0) <= settings.maxAgeMs + LATE_MS
    );
  }

  /** Checks that every intact member serves all retained committed records. */
  private async readEverything(): Promise<void> {
    const { cluster } = this;
    const checks = this.members.flatMap((actor) => {
      const host = cluster.hosts.get(actor);
      return host?.condition === 'whole' ? [this.readAll(host)] : [];
    });
    let reading = true;
    const read = Promise.all(checks).finally(() => {
      reading = false;
    });
    // A violation is rethrown below, once the current step has ended.
    read.catch(() => undefined);
    await this.runWhile(() => reading);
    await read;
  }

  private async readAll(host: SimulatedHost): Promise<void> {
    const { stream } = host;
    for (let next = (stream?.group.begin.index ?? 0) + 1; stream !== undefined && next <= stream.group.commitIndex;) {
      if (next <= stream.group.begin.index) {
        // Retention can advance during the read.
        next = stream.group.begin.index + 1;
        continue;
      }
      const { appliedIndex } = stream.state;
      const found = await readOrRemoved(stream, logIndex(next));
      if (found === 'removed') continue;
      this.clients.compare(host, logIndex(next), found, appliedIndex);
      next += found.length;
    }
  }

  /**
   * Runs events one at a time while a condition holds. Each event gets a separate `setImmediate`, because Node.js
   * settles promises between immediates. An event's continuations therefore finish before it is checked and the next
   * one runs.
   */
  private runWhile(shouldContinue: () => boolean): Promise<void> {
    const { cluster } = this;
    return new Promise((resolve, reject) => {
      let ended = false;
      const turn = (last: boolean): void => {
        if (ended) return;
        try {
          cluster.afterEvent();
          if (shouldContinue()) cluster.runNext();
          else ended = true;
        } catch (error) {
          ended = true;
          reject(error);
        }
        if (ended) resolve();
        else if (last) plan();
      };
      const plan = (): void => {
        for (let planned = 1; planned <= EVENTS_PER_ITERATION; planned++)
          setImmediate(turn, planned === EVENTS_PER_ITERATION);
      };
      plan();
    });
  }
}

/** Copies of indexes are disturbed by erasures, if the run has any. */
function beginErasuresAndCopies(cluster: SimulatedCluster, { seed, bug }: SimulationOptions): Erasures | undefined {
  const random = seededRandom(seed ^ ERASURES);
  const erases = bug === undefined ? random() < ERASURE_SHARE : bug.concernsErasure === true;
  const erasures = erases ? new Erasures(cluster, random) : undefined;
  erasures?.begin();
  const copyRandom = seededRandom(seed ^ INDEX_COPIES);
  if (bug === undefined ? copyRandom() < 0.5 : bug.concernsIndexCopies === true)
    new IndexCopies(cluster, copyRandom, erasures).begin();
  return erasures;
}

/** Retention may delete records between the request and the disk read. */
async function readOrRemoved(stream: Stream, from: LogIndex): Promise<readonly LogRecord[] | 'removed'> {
  try {
    return await stream.group.read(from, stream.group.commitIndex, 64 * 1024);
  } catch (error) {
    if (error instanceof FlotillaError && error.code === 'POSITION_REMOVED' && from <= stream.group.begin.index)
      return 'removed';
    throw error;
  }
}
