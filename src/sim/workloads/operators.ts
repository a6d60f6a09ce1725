import { type ActorId, sameSeat } from '../../base/index.js';
import type { Cluster as ClusterChanges } from '../../cluster/index.js';
import { NO_BOUND, type SettingsChanges } from '../../machine/stream/index.js';
import type { Cluster } from '../runtime/cluster.js';
import { memberOf, type SimulatedHost } from '../runtime/simulated-host.js';

export interface OperatorsOptions {
  /** Whether they change the members for no reason, too. */
  readonly busy: boolean;
  readonly gapMsMax: number;
  /** Where there are fewer, one is taken in. */
  readonly membersLeast: number;
}

/** Operators take nodes in and out and hand leadership over, now and then two of them at once. */
export class Operators {
  private readonly cluster: Cluster;
  private readonly options: OperatorsOptions;
  /** Nodes that an operator has asked to take out: the command may take effect at any time. */
  private readonly dismissed = new Set<ActorId>();
  private signed = 0;

  constructor(cluster: Cluster, options: OperatorsOptions) {
    this.cluster = cluster;
    this.options = options;
  }

  begin(): void {
    this.cluster.after(this.cluster.between(50, 400), () => this.act());
  }

  /** The host that is not what it was and has to be replaced, if there is one. */
  get broken(): SimulatedHost | undefined {
    return [...this.cluster.hosts.values()].find(({ condition }) => condition !== 'whole');
  }

  /** The members that have a host, and that nobody has asked to take out. */
  get staying(): ActorId[] {
    const { state, hosts } = this.cluster;
    return state.members.map(({ actor }) => actor).filter((actor) => hosts.has(actor) && !this.dismissed.has(actor));
  }

  /** Of the stream, or of the group of the cluster. */
  transfer(): void {
    const { cluster } = this;
    const to = cluster.random() < 0.5 ? undefined : cluster.any().actor;
    const of = cluster.random() < 0.2 ? 'cluster' : 'stream';
    cluster.turns.inputAfter(0, cluster.anyLeader(of), (process) => {
      const group = process[of]?.group;
      if (group?.role !== 'leader') return;
      cluster.figures.transfers++;
      void group.handOver(cluster.between(100, 400), to);
    });
  }

  /** Less is kept, or more. A node that lacks what is given up needs a snapshot. */
  changeSettings(): void {
    const { cluster } = this;
    const changes: SettingsChanges = {
      maxEvents: cluster.random() < 0.7 ? cluster.between(1, 60) : NO_BOUND,
      maxBytes: cluster.random() < 0.3 ? cluster.between(1, 10_000) : NO_BOUND,
      maxAgeMs: cluster.random() < 0.3 ? cluster.between(50, 3000) : NO_BOUND,
    };
    cluster.turns.inputAfter(0, cluster.anyLeader(), ({ stream }) => {
      stream?.changeSettings(changes).catch(cluster.expectRefusal);
    });
  }

  private act(): void {
    const { cluster, broken } = this;
    cluster.after(cluster.between(20, cluster.calm ? 100 : this.options.gapMsMax), () => this.act());
    if (cluster.state.clusterId === '') return;
    this.exchangeHosts();
    // One that was taken in again by a command that was under way when it was carried away.
    const missing = cluster.state.members.find(({ actor }) => !cluster.hosts.has(actor));
    if (missing !== undefined) this.remove(missing.actor);
    // One that still runs, whatever is wrong with its disk, is left alone for a while.
    else if (broken?.condition === 'lost' || (broken !== undefined && (cluster.calm || cluster.random() < 0.2)))
      this.remove(broken.actor);
    else if (this.options.busy && !cluster.calm) {
      this.changeAtRandom();
      if (cluster.random() < 0.2) this.changeAtRandom();
    }
  }

  /** A node that has left does not come back: its host gives way to an empty one, which is taken in where one lacks. */
  private exchangeHosts(): void {
    const { cluster } = this;
    for (const host of cluster.hosts.values()) {
      const isBroken = host.condition !== 'whole';
      if (this.isMember(host) || !(isBroken || cluster.left.has(host.actor))) continue;
      cluster.figures.left++;
      if (isBroken) cluster.figures.replacements++;
      cluster.retire(host);
      cluster.addHost();
    }
    const spare = [...cluster.hosts.values()].find((host) => !this.isMember(host));
    const { members } = cluster.state;
    const isDeserted = members.every(({ actor, isLeaving }) => isLeaving === true || !cluster.hosts.has(actor));
    if (spare !== undefined && (isDeserted || members.length < this.options.membersLeast)) this.takeIn(spare);
  }

  private isMember({ speaker }: SimulatedHost): boolean {
    return this.cluster.state.members.some((member) => sameSeat(member, speaker));
  }

  private changeAtRandom(): void {
    const { cluster } = this;
    const host = cluster.any();
    if (cluster.left.has(host.actor)) return;
    if (!this.isMember(host)) this.takeIn(host);
    // Nobody takes out a second node while one is broken: of three members the one that is left would be no majority.
    else if (cluster.random() < 0.5 && this.broken === undefined) this.remove(host.actor);
  }

  private takeIn({ actor }: SimulatedHost): void {
    const member = memberOf(actor);
    const voucher = { actor, instance: member.instance, index: ++this.signed, by: 'an operator', signature: '' };
    this.change((changes) => changes.takeIn(member, voucher));
  }

  private remove(actor: ActorId): void {
    this.change((changes) => {
      // With a replica lost, a further removal could leave no majority.
      if (this.cluster.replicaLosses?.isHealing && this.cluster.hosts.has(actor)) return Promise.resolve();
      this.dismissed.add(actor);
      return changes.remove(memberOf(actor));
    });
  }

  /** By a command to group 0, whose leader then brings all groups in line. */
  private change(make: (changes: ClusterChanges) => Promise<unknown>): void {
    const { cluster } = this;
    cluster.turns.inputAfter(0, cluster.anyLeader('cluster'), (process) => {
      if (process.cluster !== undefined) make(process.cluster).catch(cluster.expectRefusal);
    });
  }
}
