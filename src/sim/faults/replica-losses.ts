import { posix } from 'node:path';
import { FlotillaError, type GroupId, type Random } from '../../base/index.ts';
import { CLUSTER_GROUP } from '../../cluster/index.ts';
import { DEFAULT_GROUP } from '../../stream/index.ts';
import { between, pick } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';
import type { Operators } from '../workloads/operators.ts';
import { canSpare } from './can-spare.ts';

/** A replica cannot vote if any of these files is missing. The empty name stands for its whole directory. */
const VITAL_FILES = ['hard-state', 'marker', 'segments', ''];

/**
 * Destroys single replicas, on stopped and on running nodes. Each Raft group keeps a majority, so the cluster must heal
 * without an operator. The two groups may lose replicas on different nodes at once.
 */
export class ReplicaLosses {
  private readonly cluster: SimulatedCluster;
  private readonly operators: Operators;
  private readonly random: Random;
  private readonly recovering = new Map<GroupId, SimulatedHost>();

  constructor(cluster: SimulatedCluster, operators: Operators, random: Random) {
    this.cluster = cluster;
    this.operators = operators;
    this.random = random;
  }

  /** Whether a lost replica has no voting replacement yet. */
  get isRecovering(): boolean {
    return this.recovering.size > 0;
  }

  begin(): void {
    this.cluster.replicaLosses = this;
    this.cluster.after(between(this.random, 20, 300), () => this.act());
  }

  /** Kills the host's process, deletes a vital file of one replica, and restarts it. */
  destroy(host: SimulatedHost, group: GroupId): void {
    this.cluster.crash(host, false);
    const path = posix.join(host.pathOf(group), pick(this.random, VITAL_FILES));
    const parent = host.disk.find(posix.dirname(path));
    if (parent?.kind === 'directory') {
      parent.remove(posix.basename(path));
      parent.sync();
    }
    this.cluster.restartAfter(between(this.random, 1, 40), host);
  }

  private act(): void {
    const { cluster, random } = this;
    this.begin();
    for (const [group, host] of this.recovering) this.checkRecovered(group, host);
    if (cluster.calm || this.operators.broken !== undefined) return;
    const group = random() < 0.6 ? DEFAULT_GROUP : CLUSTER_GROUP;
    const host = this.victimIn(group);
    if (host === undefined || !host.hasGroups) return;
    this.recovering.set(group, host);
    if (random() < 0.5 || host.stream === undefined || host.pausedUntilMs > cluster.queue.nowMs)
      this.destroy(host, group);
    else host.storage?.quarantine.contain(group, new FlotillaError('DATA_LOSS', 'simulated corruption'));
    if (random() < 0.4) cluster.after(100 * random(), () => this.interrupt(host));
  }

  /**
   * Chooses the host whose replica to destroy. Prefers the leader, and sometimes picks a replacement replica before it
   * has become a voter.
   */
  private victimIn(group: GroupId): SimulatedHost | undefined {
    const { cluster, random } = this;
    if (this.recovering.has(group)) return random() < 0.1 ? this.recovering.get(group) : undefined;
    const observed = cluster.observed(group);
    if (cluster.state.members.length === 0 || random() < 0.5) return undefined;
    const { actor } = (random() < 0.4 && observed.leader) || pick(random, cluster.state.members);
    return canSpare(cluster, observed, actor, this.operators.staying) ? cluster.hosts.get(actor) : undefined;
  }

  /** Crashes the node while it quarantines the replica, creates the replacement or rejoins. */
  private interrupt(host: SimulatedHost): void {
    if (this.cluster.calm) return;
    this.cluster.crash(host, this.random() < 0.5);
    this.cluster.restartAfter(between(this.random, 1, 40), host);
  }

  private checkRecovered(group: GroupId, { actor, stream, storage }: SimulatedHost): void {
    if (this.cluster.hosts.has(actor)) {
      if (stream === undefined || storage?.quarantine.notes.has(group) || storage?.quarantine.isMarkedCorrupt(group))
        return;
      this.cluster.stats.rejoins++;
    }
    this.recovering.delete(group);
  }
}
