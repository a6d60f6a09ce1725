import { type Caller, FlotillaError, LIMITS } from '../../base/index.ts';
import type { Stream } from '../../stream/index.ts';
import { knownStream, NoLocalReplicaError, type Streams } from '../context/streams.ts';

/** The other nodes to which a client may send its reads of a stream. */
export interface ReadTargets {
  /** HOST:PORT of each. */
  readonly replicas: readonly string[];
  /** Whether the responding node is the leader. */
  readonly isLeader: boolean;
  /** Whether the responding node has little CPU time to spare. */
  readonly isBusy: boolean;
  /** HOST:PORT of the leader, or empty if it is unknown or the responding node. */
  readonly leader: string;
}

/** The share of the time that a busy node's event loop runs, and the shortest period over which it is measured. */
const BUSY_SHARE = 0.9;
const SAMPLE_MS = 250;

/** Lets clients spread their reads over the replicas of a stream. */
export class ReadSpreading {
  private readonly streams: Streams;
  private sample = performance.eventLoopUtilization();
  private cpuSample = process.cpuUsage();
  private isBusy = false;

  constructor(streams: Streams) {
    this.streams = streams;
  }

  /**
   * Lists the other voters, or on the leader those that are up to date. Returns undefined if the caller has a rate
   * limit, because limits are per node and spreading would multiply them.
   */
  targetsFor({ meter, via }: Caller, { group }: Stream): ReadTargets | undefined {
    if (meter !== undefined || via !== undefined) return undefined;
    const matched = group.matchIndexes();
    const oldest = group.commitIndex - LIMITS.spreadLagRecords;
    const replicas = group.membership.voters
      .filter((actor) => actor !== group.self && (matched === undefined || (matched.get(actor) ?? 0) >= oldest))
      .flatMap((leader) => this.streams.leaderAddress({ group: { leader } }) ?? []);
    const isLeader = matched !== undefined;
    const leader = isLeader ? '' : (this.streams.leaderAddress({ group }) ?? '');
    return { replicas, isLeader, leader, isBusy: this.measureLoad() };
  }

  /**
   * Returns the local replica for a spread read. If the replica is missing, has no contact with a leader or has a
   * lagging index, this throws NOT_READY instead of forwarding or serving the read, because the client can use another
   * node.
   */
  currentReplica(name: string): Stream {
    const stream = this.localReplica(name);
    if (stream?.group.hasLeaderContact === true && stream.index.actionFor('spread') !== 'refuse') return stream;
    throw new FlotillaError('NOT_READY', 'this node has no up-to-date replica of the stream; use another node');
  }

  private localReplica(name: string): Stream | undefined {
    try {
      return knownStream(this.streams, name);
    } catch (error) {
      if (error instanceof NoLocalReplicaError) return undefined;
      throw error;
    }
  }

  private measureLoad(): boolean {
    const now = performance.eventLoopUtilization();
    const { idle, active, utilization } = performance.eventLoopUtilization(now, this.sample);
    if (idle + active < SAMPLE_MS) return this.isBusy;
    this.sample = now;
    const { user, system } = process.cpuUsage(this.cpuSample);
    this.cpuSample = process.cpuUsage();
    // An event loop also counts as active while it waits for a core, which the other replicas may be using.
    this.isBusy = Math.min(utilization, (user + system) / 1000 / (idle + active)) > BUSY_SHARE;
    return this.isBusy;
  }
}
