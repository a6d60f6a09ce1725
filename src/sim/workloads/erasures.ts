import type { ActorId, Random } from '../../base/index.ts';
import { compileErasureSelector, type PackedBody, packBody } from '../../codecs/index.ts';
import type { Stream } from '../../stream/index.ts';
import { markerOf } from '../checks/erasure-history.ts';
import { below } from '../draws.ts';
import type { SimulatedCluster } from '../runtime/cluster.ts';
import type { Inode } from '../runtime/disk-tree.ts';
import { SequencedClient } from './sequenced-client.ts';

const PEOPLE = 6;
const SEARCH_INTERVAL_MS = 100;

/** Appends batches that mix the events of several people, erases one person at a time, and searches the disks. */
export class Erasures {
  private readonly cluster: SimulatedCluster;
  private readonly random: Random;
  private readonly producer: SequencedClient;
  /** For each node, the erasure record that had been purged when its disk was last searched. */
  private readonly searched = new Map<ActorId, number>();
  private markers = 0;
  private isEnded = false;

  constructor(cluster: SimulatedCluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
    this.producer = new SequencedClient(cluster, 'people', () => this.newBody());
  }

  begin(): void {
    const gapMs = (): number => 10 + below(this.random, 80);
    this.cluster.repeat(gapMs, () => this.act());
    this.watch();
  }

  /** Whether all intact replicas of these nodes have purged every committed erasure. */
  arePurged(actors: readonly ActorId[]): boolean {
    const { hosts, erasureHistory } = this.cluster;
    return actors.every((actor) => {
      const host = hosts.get(actor);
      return host?.condition !== 'whole' || host.stream?.purge.progress.purgedThrough === erasureHistory.lastIndex;
    });
  }

  end(): void {
    this.isEnded = true;
    this.searched.clear();
    this.search();
  }

  eraseSomebody(): void {
    const { cluster } = this;
    cluster.scheduler.inputAfter(0, cluster.anyLeader(), ({ stream }) => stream && this.erase(stream));
  }

  /** Has a node's disk searched again, because it has received files. */
  suspect(actor: ActorId): void {
    this.searched.delete(actor);
  }

  private act(): void {
    const { cluster } = this;
    const erases = this.random() < 0.08;
    cluster.scheduler.inputAfter(0, cluster.anyLeader(), ({ stream }) => {
      if (stream !== undefined && erases) this.erase(stream);
      else if (stream !== undefined) this.producer.act(stream);
    });
  }

  private erase({ eraser }: Stream): void {
    const selector = compileErasureSelector({ filter: { globs: [this.somebody()] } });
    eraser
      .erase({ selector, account: 'operator', reason: '' })
      .then(() => void this.cluster.stats.erasures++, this.cluster.expectRefusal);
  }

  private watch(): void {
    this.cluster.after(SEARCH_INTERVAL_MS, () => {
      if (this.isEnded) return;
      this.watch();
      this.cluster.defer(() => this.search());
    });
  }

  private search(): void {
    const { hosts, erasureHistory, stats } = this.cluster;
    for (const { actor, stream, disk, stalePaths } of hosts.values()) {
      const through = stream?.purge.progress.purgedThrough ?? 0;
      // Skip disks with a stale copy of a file, which may hold erased data. The reads check that such data is not
      // served.
      if (through === 0 || through === this.searched.get(actor) || stalePaths.length > 0) continue;
      this.searched.set(actor, through);
      stats.purges++;
      for (const [path, bytes] of contentsOf('', disk.root)) erasureHistory.requirePurged(actor, path, bytes, through);
    }
  }

  private newBody(): PackedBody {
    const newEvent = () => ({ namespace: this.somebody(), data: Buffer.from(markerOf(this.markers++)) });
    return packBody(Array.from({ length: 1 + below(this.random, 4) }, newEvent));
  }

  private somebody(): string {
    return `/w/people/${below(this.random, PEOPLE)}`;
  }
}

/** Includes the overwritten values in write-ahead logs. */
export function* contentsOf(path: string, inode: Inode): Generator<readonly [string, Uint8Array], void, void> {
  if (inode.kind === 'file') yield [path, inode.content];
  else if (inode.kind === 'directory')
    for (const [name, child] of inode.entries) yield* contentsOf(`${path}/${name}`, child);
  else {
    for (const bytes of inode.tables.values()) yield [path, bytes];
    for (const { entries } of inode.log) for (const { bytes } of entries) yield [path, bytes];
  }
}
