import { type ActorId, type Random, sameInstance } from '../../base/index.ts';
import type { Cluster as ClusterChanges } from '../../cluster/index.ts';
import { NO_BOUND, type SettingsChanges } from '../../state-machines/stream/index.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import { memberOf, type SimulatedHost } from '../runtime/simulated-host.ts';

export interface OperatorsOptions {
  /** Whether the operators also change the membership at random. */
  readonly busy: boolean;
  readonly gapMsMax: number;
  /** A node is added if the cluster has fewer members than this. */
  readonly membersMin: number;
  /** Decides whether new limits keep unfinished events. Undefined if they never do. */
  readonly holds: Random | undefined;
}

/** Simulates operators who add and remove nodes and transfer leadership, sometimes concurrently. */
export class Operators {
  private readonly cluster: SimulatedCluster;
  private readonly options: OperatorsOptions;
  /** The nodes whose removal has been requested. It may take effect at any time. */
  private readonly dismissed = new Set<ActorId>();
  private signed = 0;

  constructor(cluster: SimulatedCluster, options: OperatorsOptions) {
    this.cluster = cluster;
    this.options = options;
  }

  begin(): void {
    this.cluster.after(this.cluster.between(50, 400), () => this.act());
  }

  /** The host with corrupt or lost data that must be replaced, if any. */
  get broken(): SimulatedHost | undefined {
    return [...this.cluster.hosts.values()].find(({ condition }) => condition !== 'whole');
  }

  /** The members that have a host and whose removal has not been requested. */
  get staying(): ActorId[] {
    const { state, hosts } = this.cluster;
    return state.members.map(({ actor }) => actor).filter((actor) => hosts.has(actor) && !this.dismissed.has(actor));
  }

  /** Transfers leadership of the stream or of group 0. */
  transfer(): void {
    const { cluster } = this;
    const to = cluster.random() < 0.5 ? undefined : cluster.any().actor;
    const of = cluster.random() < 0.2 ? 'cluster' : 'stream';
    cluster.scheduler.inputAfter(0, cluster.anyLeader(of), (process) => {
      const group = process[of]?.group;
      if (group?.role !== 'leader') return;
      cluster.stats.transfers++;
      void group.transferLeadership(cluster.between(100, 400), to);
    });
  }

  /** Changes the retention limits. A node that lacks compacted records then needs a snapshot. */
  changeSettings(): void {
    const { cluster } = this;
    const limits = {
      maxEvents: cluster.random() < 0.7 ? cluster.between(1, 60) : NO_BOUND,
      maxBytes: cluster.random() < 0.3 ? cluster.between(1, 10_000) : NO_BOUND,
      maxAgeMs: cluster.random() < 0.3 ? cluster.between(50, 3000) : NO_BOUND,
    };
    const drawn = this.options.holds?.() ?? 1;
    const changes: SettingsChanges = { ...limits, keepUnfinished: drawn < 0.5 ? null : drawn < 0.8 };
    cluster.scheduler.inputAfter(0, cluster.anyLeader(), ({ stream }) => {
      stream?.changeSettings(changes).catch(cluster.expectRefusal);
    });
  }

  private act(): void {
    const { cluster, broken } = this;
    cluster.after(cluster.between(20, cluster.calm ? 100 : this.options.gapMsMax), () => this.act());
    if (cluster.state.clusterId === '') return;
    this.exchangeHosts();
    // A command that was in flight when a host was retired may have added it again.
    const missing = cluster.state.members.find(({ actor }) => !cluster.hosts.has(actor));
    if (missing !== undefined) this.remove(missing.actor);
    // A corrupt node that is still running is left alone for a while.
    else if (broken?.condition === 'lost' || (broken !== undefined && (cluster.calm || cluster.random() < 0.2)))
      this.remove(broken.actor);
    else if (this.options.busy && !cluster.calm) {
      this.changeAtRandom();
      if (cluster.random() < 0.2) this.changeAtRandom();
    }
  }

  /** Replaces the hosts of removed nodes with empty ones, and adds a spare if the cluster needs a member. */
  private exchangeHosts(): void {
    const { cluster } = this;
    for (const host of cluster.hosts.values()) {
      const isBroken = host.condition !== 'whole';
      if (this.isMember(host) || !(isBroken || cluster.left.has(host.actor))) continue;
      cluster.stats.left++;
      if (isBroken) cluster.stats.replacements++;
      cluster.retire(host);
      cluster.addHost();
    }
    const spare = [...cluster.hosts.values()].find((host) => !this.isMember(host));
    const { members } = cluster.state;
    const isDeserted = members.every(({ actor, isLeaving }) => isLeaving === true || !cluster.hosts.has(actor));
    if (spare !== undefined && (isDeserted || members.length < this.options.membersMin)) this.addMember(spare);
  }

  private isMember({ identity }: SimulatedHost): boolean {
    return this.cluster.state.members.some((member) => sameInstance(member, identity));
  }

  private changeAtRandom(): void {
    const { cluster } = this;
    const host = cluster.any();
    if (cluster.left.has(host.actor)) return;
    if (!this.isMember(host)) this.addMember(host);
    // Never remove a second node while one is broken. With three members, the remaining one is not a majority.
    else if (cluster.random() < 0.5 && this.broken === undefined) this.remove(host.actor);
  }

  private addMember({ actor }: SimulatedHost): void {
    const member = memberOf(actor);
    const voucher = { actor, instance: member.instance, index: ++this.signed, by: 'an operator', signature: '' };
    this.change((changes) => changes.addMember(member, voucher));
  }

  private remove(actor: ActorId): void {
    this.change((changes) => {
      // With a replica lost, a further removal could leave no majority.
      if (this.cluster.replicaLosses?.isRecovering && this.cluster.hosts.has(actor)) return Promise.resolve();
      this.dismissed.add(actor);
      return changes.remove(memberOf(actor));
    });
  }

  /** Sends a command to group 0, whose leader then reconciles all Raft groups. */
  private change(make: (changes: ClusterChanges) => Promise<unknown>): void {
    const { cluster } = this;
    cluster.scheduler.inputAfter(0, cluster.anyLeader('cluster'), (process) => {
      if (process.cluster !== undefined) make(process.cluster).catch(cluster.expectRefusal);
    });
  }
}
