import type { ActorId } from '../../base/index.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';
import type { Clients } from '../workloads/clients.ts';
import type { Operators } from '../workloads/operators.ts';
import { spareableHosts } from './can-spare.ts';
import { corrupt } from './corruption.ts';

/** A fault and its relative frequency. */
interface Fault {
  readonly weight: number;
  readonly strike: () => void;
}

/** A leader is deposed after leading for this duration. */
const LEADERSHIP_MS_MAX = 2000;

/**
 * Injecting corruption is retried, because it is often unsafe to corrupt a disk: a node is down, or membership is
 * changing.
 */
const DAMAGE_TRIES = 20;
const DAMAGE_RETRY_MS = 50;

export interface RandomFaultsOptions {
  readonly cluster: SimulatedCluster;
  readonly clients: Clients;
  readonly operators: Operators;
  readonly gapMsMax: number;
  /**
   * The fraction of leaders that are deposed soon after their election. This spreads uncommitted records from old terms
   * (Raft dissertation, figure 3.7).
   */
  readonly huntRate: number;
  /** The maximum delay before such a leader is deposed. */
  readonly huntMsMax: number;
  /** Whether to inject disk corruption. */
  readonly damages: boolean;
}

/** Injects random crashes, pauses, partitions and disk faults, along with operator actions that compound them. */
export class RandomFaults {
  private readonly cluster: SimulatedCluster;
  private readonly options: RandomFaultsOptions;
  private readonly table: readonly Fault[];
  private readonly weights: number;

  constructor(options: RandomFaultsOptions) {
    this.options = options;
    this.cluster = options.cluster;
    const { cluster, operators } = options;
    this.table = [
      { weight: 20, strike: () => this.crash(cluster.any(), false) },
      { weight: 15, strike: () => this.crash(cluster.any(), true) },
      { weight: 5, strike: () => this.crashAll(true) },
      { weight: 3, strike: () => this.crashAll(false) },
      { weight: 4, strike: () => this.restartStorm(cluster.any()) },
      { weight: 5, strike: () => this.restart(cluster.any()) },
      { weight: 14, strike: () => this.pause(cluster.random() < 0.5 ? cluster.anyLeader() : cluster.any()) },
      { weight: 8, strike: () => operators.transfer() },
      { weight: 8, strike: () => this.cut(isolationOf(new Set([cluster.any().actor]))) },
      { weight: 6, strike: () => this.cut(isolationOf(this.half())) },
      { weight: 6, strike: () => this.cut(() => cluster.random() < 0.3) },
      { weight: 3, strike: () => this.cut(ringOf([...cluster.hosts.keys()])) },
      { weight: 3, strike: () => this.cut(bridgeOf(this.half(), cluster.any().actor)) },
      { weight: 14, strike: () => operators.changeSettings() },
      { weight: 4, strike: () => this.failSync(cluster.any()) },
      { weight: 3, strike: () => this.fillDisk(cluster.any()) },
      { weight: 5, strike: () => this.slowDisk(cluster.any()) },
      { weight: options.damages ? 6 : 0, strike: () => this.corruptDisk(cluster.any()) },
    ];
    this.weights = this.table.reduce((sum, { weight }) => sum + weight, 0);
  }

  begin(): void {
    this.cluster.after(this.cluster.between(50, 200), () => this.act());
    this.cluster.onElected = (host) => {
      this.limitLeadership(host);
      this.deposeEarly(host);
    };
  }

  private act(): void {
    const { cluster } = this;
    if (cluster.calm) return;
    cluster.after(cluster.between(10, this.options.gapMsMax), () => this.act());
    let choice = cluster.random() * this.weights;
    const disaster = this.table.find(({ weight }) => {
      choice -= weight;
      return choice < 0;
    });
    disaster?.strike();
  }

  private crash(host: SimulatedHost, power: boolean): void {
    this.cluster.crash(host, power);
    this.cluster.restartAfter(this.cluster.between(10, 600), host);
  }

  private crashAll(power: boolean): void {
    for (const host of this.cluster.hosts.values()) this.crash(host, power);
  }

  /** Crashes a node repeatedly during startup. */
  private restartStorm(host: SimulatedHost): void {
    for (let atMs = 0; atMs < 60; atMs += this.cluster.between(3, 20)) {
      this.cluster.after(atMs, () => {
        if (this.cluster.calm) return;
        this.cluster.crash(host, this.cluster.random() < 0.5);
        this.cluster.start(host);
      });
    }
  }

  /** Restarts a node gracefully, after flushing and closing its storage. */
  private restart(host: SimulatedHost): void {
    const { cluster } = this;
    cluster.scheduler.inputAfter(0, host, (process) => {
      const end = (): void => {
        if (host.process !== process) return;
        cluster.crash(host, false);
        cluster.restartAfter(cluster.between(5, 100), host);
      };
      process.stop().then(end, end);
    });
  }

  /** Pauses a process, sometimes for longer than every timeout. On resuming, it gets a read before its timers fire. */
  private pause(host: SimulatedHost): void {
    const { cluster } = this;
    const drawnMs = cluster.between(20, 600);
    const untilMs = cluster.queue.nowMs + (drawnMs < 550 ? drawnMs : (drawnMs - 549) * 400);
    // Never shorten a pause, because events that wait for its end are not rescheduled.
    host.pausedUntilMs = Math.max(host.pausedUntilMs, untilMs);
    this.options.clients.read(host);
  }

  private cut(cuts: (from: ActorId, to: ActorId) => boolean): void {
    this.cluster.links.cutWhere(cuts);
    this.cluster.after(this.cluster.between(20, 500), () => this.cluster.links.heal());
  }

  private half(): Set<ActorId> {
    return new Set([...this.cluster.hosts.keys()].filter(() => this.cluster.random() < 0.5));
  }

  private failSync({ disk }: SimulatedHost): void {
    disk.faults.syncFails = true;
  }

  private fillDisk({ disk }: SimulatedHost): void {
    disk.faults.full = true;
    this.cluster.after(this.cluster.between(50, 800), () => {
      disk.faults.full = false;
    });
  }

  private slowDisk({ disk }: SimulatedHost): void {
    const { cluster } = this;
    if (cluster.random() < 0.1) disk.faults.stallMs = cluster.between(1000, 10_000);
    else disk.faults.slowRate = 0.3;
    cluster.after(cluster.between(50, 800), () => {
      disk.faults.stallMs = 0;
      disk.faults.slowRate = 0;
    });
  }

  /**
   * Corrupts one disk at a time, and only if the other nodes are a quorum in every configuration that may be in effect.
   * Every committed record then survives on an intact host.
   */
  private corruptDisk(drawn: SimulatedHost, tries = DAMAGE_TRIES): void {
    const { cluster } = this;
    if (cluster.calm || this.options.operators.broken !== undefined) return;
    const spareable = spareableHosts(cluster, this.options.operators.staying);
    const host = spareable.includes(drawn) ? drawn : spareable[0];
    if (host === undefined) {
      if (tries > 1) cluster.after(DAMAGE_RETRY_MS, () => this.corruptDisk(drawn, tries - 1));
      return;
    }
    cluster.crash(host, false);
    if (corrupt(host.disk, cluster.random) !== undefined) {
      cluster.stats.damages++;
      host.condition = 'damaged';
    }
    cluster.restartAfter(cluster.between(10, 200), host);
    // Check that the data that the node still serves is correct.
    for (let reads = 0; reads < 8; reads++)
      cluster.after(cluster.between(100, 1500), () => this.options.clients.read(host));
  }

  /** Deposes a long-lived leader. Otherwise one might survive a whole run, which would not test elections. */
  private limitLeadership(host: SimulatedHost): void {
    const { cluster } = this;
    const { stream } = host;
    const term = stream?.group.term;
    cluster.after(LEADERSHIP_MS_MAX, () => {
      if (cluster.calm || stream === undefined || host.stream !== stream) return;
      if (stream.group.role !== 'leader' || stream.group.term !== term) return;
      this.depose(host);
      this.limitLeadership(host);
    });
  }

  private deposeEarly(host: SimulatedHost): void {
    const { cluster } = this;
    if (cluster.calm || cluster.random() > this.options.huntRate) return;
    cluster.after(cluster.between(1, this.options.huntMsMax), () => {
      if (!cluster.calm && cluster.hosts.has(host.actor)) this.depose(host);
    });
  }

  private depose(host: SimulatedHost): void {
    if (this.cluster.random() < 0.5) this.crash(host, this.cluster.random() < 0.5);
    else this.cut(isolationOf(new Set([host.actor])));
  }
}

function isolationOf(inside: ReadonlySet<ActorId>): (from: ActorId, to: ActorId) => boolean {
  return (from, to) => inside.has(from) !== inside.has(to);
}

/** A partition in which every host reaches only its two neighbors. */
function ringOf(actors: readonly ActorId[]): (from: ActorId, to: ActorId) => boolean {
  return (from, to) => {
    const distance = Math.abs(actors.indexOf(from) - actors.indexOf(to));
    return distance !== 1 && distance !== actors.length - 1;
  };
}

/** A partition into two halves, with one host that reaches both. */
function bridgeOf(half: ReadonlySet<ActorId>, bridge: ActorId): (from: ActorId, to: ActorId) => boolean {
  return (from, to) => from !== bridge && to !== bridge && half.has(from) !== half.has(to);
}
