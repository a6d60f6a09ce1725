import { LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import type { NodeRecords } from './node-records.ts';

/** A node that serves some of a client's small reads. */
export interface ReadTarget {
  readonly address: string;
  inFlight: number;
  /** `unknown` until a probe has shown that the client can reach it. */
  state: 'unknown' | 'probing' | 'usable';
}

/** This many consecutive reads go to the same node, so that they can still share messages. */
const RUN_READS = 8;

/** The list of replicas is requested after this many reads, so that a client with few reads never spreads them. */
const READS_PER_LISTING = 32;
/** The first list comes sooner, because it also names the leader. */
const READS_BEFORE_FIRST_LISTING = 8;
const LISTING_INTERVAL_MS = 1000;
const LISTING_LIFETIME_MS = 5000;

/**
 * Chooses the node for each small read of one stream. The client's preferred node, called the home node, serves most of
 * them unless it is busy or has many in flight. Further reads then go to the replicas that the home node has listed.
 */
export class ReadSpreader {
  private home = targetAt('');
  private replicas: readonly ReadTarget[] = [];
  private listing: Omit<proto.ReadTargets, 'replicas'> = { isLeader: false, isBusy: false, leader: '' };
  private listedMs = Number.NEGATIVE_INFINITY;
  private refreshedMs = Number.NEGATIVE_INFINITY;
  private readsSinceRefresh = READS_PER_LISTING - READS_BEFORE_FIRST_LISTING;

  get isHomeBusy(): boolean {
    return this.listing.isBusy;
  }

  /** A hint, which is outdated after an election until the next listing. */
  get isHomeLeader(): boolean {
    return this.listing.isLeader;
  }

  homeAt(address: string): ReadTarget {
    if (address !== this.home.address) {
      this.home = targetAt(address);
      this.replicas = [];
    }
    return this.home;
  }

  /** Counts a read. Returns true if it must go to the home node and request the list of replicas. */
  needsReplicaList(nowMs: number): boolean {
    if (++this.readsSinceRefresh < READS_PER_LISTING || nowMs < this.refreshedMs + LISTING_INTERVAL_MS) return false;
    this.readsSinceRefresh = 0;
    this.refreshedMs = nowMs;
    return true;
  }

  listed(home: ReadTarget, listing: proto.ReadTargets | undefined, nowMs: number): void {
    if (home !== this.home) return;
    const addresses = listing?.replicas.slice(0, LIMITS.streamReplicas) ?? [];
    const kept = this.replicas.filter(({ address }) => addresses.includes(address));
    // Shuffle the replicas, so that clients with one read in flight do not all choose the same one.
    for (const address of addresses)
      if (!kept.some((each) => each.address === address))
        kept.splice(Math.floor(Math.random() * (kept.length + 1)), 0, targetAt(address));
    this.replicas = kept;
    this.listing = listing ?? this.listing;
    this.listedMs = nowMs;
  }

  /** Returns the leader if it is another node than the home node, and is worth probing. */
  leaderToFollow(nodes: NodeRecords): ReadTarget | undefined {
    const leader = this.replicas.find(({ address }) => address === this.listing.leader);
    return leader !== undefined && leader.state !== 'probing' && nodes.isFit(leader.address) ? leader : undefined;
  }

  /** Returns the least loaded node. Calls `probe` for replicas that are needed but have not been reached yet. */
  choose(isLocal: boolean, nowMs: number, probe: (target: ReadTarget) => void): ReadTarget {
    const { home, listing } = this;
    // Spread local reads only if the home node is the leader, which is never behind a replica. A follower could later
    // return fewer events than the replica just did.
    if (nowMs > this.listedMs + LISTING_LIFETIME_MS || (isLocal && !listing.isLeader)) return home;
    let best = home;
    let minRuns = runsOf(home) + Number(listing.isBusy);
    for (const replica of this.replicas) {
      if (runsOf(replica) >= minRuns) continue;
      if (replica.state === 'unknown') probe(replica);
      if (replica.state !== 'usable') continue;
      best = replica;
      minRuns = runsOf(replica);
    }
    return best;
  }
}

function targetAt(address: string): ReadTarget {
  return { address, inFlight: 0, state: 'unknown' };
}

function runsOf({ inFlight }: ReadTarget): number {
  return Math.floor(inFlight / RUN_READS);
}
