import { posix } from 'node:path';
import type { ActorId, Random } from '../../base/index.ts';
import { between, pick } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { Inode, SimulatedDirectory } from '../runtime/disk-tree.ts';
import type { SimulatedHost } from '../runtime/simulated-host.ts';
import type { Clients } from '../workloads/clients.ts';
import type { Operators } from '../workloads/operators.ts';
import { spareableHosts } from './can-spare.ts';
import { writeBackMarkers } from './corruption.ts';

/** The number of recent boots for which each host keeps one disk copy. */
const COPIES_PER_HOST = 3;
const JOURNAL = /\/journal$/;

/** A copy of a host's whole disk. */
interface Copy {
  /** The boot counter when the copy was taken. */
  readonly boot: number;
  /** The number of durable stream records at that time. */
  readonly records: number;
  readonly inodes: ReadonlyMap<string, Inode>;
}

/**
 * Stops a node and restores an old copy of one file or directory, alone or with its marker file. The copy is from
 * before the node's last start, and the original may have been deleted since. The node must either detect the stale
 * copy or lose no data.
 */
export class StaleFiles {
  private readonly cluster: SimulatedCluster;
  private readonly operators: Operators;
  private readonly clients: Clients;
  private readonly random: Random;
  private readonly copies = new Map<ActorId, Copy[]>();

  constructor(cluster: SimulatedCluster, operators: Operators, clients: Clients, random: Random) {
    this.cluster = cluster;
    this.operators = operators;
    this.clients = clients;
    this.random = random;
  }

  begin(): void {
    this.cluster.after(between(this.random, 10, 80), () => this.act());
  }

  private act(): void {
    const { cluster, random, operators } = this;
    if (cluster.calm) return;
    this.begin();
    const host = pick(random, cluster.hosts.values());
    if (host.hasGroups && random() < 0.5) this.takeCopy(host);
    if (operators.broken !== undefined || cluster.replicaLosses?.isRecovering === true) return;
    const spareable = spareableHosts(cluster, operators.staying).filter(({ actor }) => this.copies.has(actor));
    const restarted = spareable.filter((each) => this.staleCopiesOf(each).length > 0);
    // A copy is most dangerous if it lacks records that the node has acknowledged.
    const victims = restarted.filter((each) =>
      this.staleCopiesOf(each).every(({ records }) => records < this.recordsOf(each.actor)),
    );
    if (random() < 0.5) return;
    if (victims.length > 0) this.strike(pick(random, victims));
    else if (spareable.length > 0 && restarted.length === 0) this.restart(pick(random, spareable));
  }

  /** Copies the disk of a stopped or running node, as a file system snapshot does. */
  private takeCopy({ actor, disk, boots }: SimulatedHost): void {
    const inodes = new Map(inodesBelow(disk.root.copy()));
    const copy = { boot: boots.bootCounter, records: this.recordsOf(actor), inodes };
    const earlier = (this.copies.get(actor) ?? []).filter(({ boot }) => boot < copy.boot);
    this.copies.set(actor, [...earlier, copy].slice(-COPIES_PER_HOST));
  }

  /**
   * Returns the copies from before the last start that opened the storage. A node cannot detect a copy that was taken
   * during its last run.
   */
  private staleCopiesOf({ actor, boots }: SimulatedHost): Copy[] {
    return (this.copies.get(actor) ?? []).filter(({ boot }) => boot < (boots.stampedBoot ?? 0));
  }

  private recordsOf(actor: ActorId): number {
    return this.cluster.streamGroup.replicaOf(actor).stored.length;
  }

  private restart(host: SimulatedHost): void {
    this.cluster.crash(host, false);
    this.cluster.restartAfter(between(this.random, 1, 40), host);
  }

  private strike(host: SimulatedHost): void {
    const { cluster, random } = this;
    const { inodes } = pick(random, this.staleCopiesOf(host));
    this.restart(host);
    const path = this.choose(host, inodes);
    if (path === undefined) return;
    writeBackMarkers(host.disk);
    for (const each of random() < 0.5 ? [path] : [path, markerOf(path)]) {
      const inode = inodes.get(each);
      const parent = host.disk.find(posix.dirname(each));
      if (inode === undefined || parent?.kind !== 'directory') continue;
      parent.make(posix.basename(each), inode.copy());
      parent.sync();
      host.stalePaths.push(each);
    }
    cluster.stats.staleFiles++;
    if (JOURNAL.test(path)) cluster.stats.staleJournals++;
    host.condition = 'damaged';
    // Some stale files are only found by a read.
    for (let reads = 0; reads < 8; reads++) cluster.after(between(random, 100, 1500), () => this.clients.read(host));
  }

  /** Picks a kind of file first, so that the many segment files do not crowd out the others. */
  private choose({ disk }: SimulatedHost, inodes: Copy['inodes']): string | undefined {
    const { random } = this;
    const changed = [...inodes]
      .filter(([path, inode]) => disk.find(posix.dirname(path))?.kind === 'directory' && !inode.equals(disk.find(path)))
      .map(([path]) => path);
    const journal = changed.find((path) => JOURNAL.test(path));
    // Favor the journal, because it is the only file that holds the newest records of all Raft groups.
    if (journal !== undefined && random() < 0.6) return journal;
    if (changed.length === 0) return undefined;
    const kind = pick(random, new Set(changed.map(kindOf)));
    return pick(
      random,
      changed.filter((path) => kindOf(path) === kind),
    );
  }
}

function kindOf(path: string): string {
  return path.replaceAll(/\d+/g, '#');
}

/** The marker that records the expected state of a path, or the path itself if there is none. */
function markerOf(path: string): string {
  return JOURNAL.test(path) ? `${path}.marker` : path.replace(/(\/groups\/\d+)\/.*/, '$1/marker');
}

function inodesBelow(directory: SimulatedDirectory, path = ''): [string, Inode][] {
  return [...directory.entries].flatMap(([name, inode]): [string, Inode][] => [
    [`${path}/${name}`, inode],
    ...(inode.kind === 'directory' ? inodesBelow(inode, `${path}/${name}`) : []),
  ]);
}
