import { randomUUID } from 'node:crypto';
import { FlotillaError } from '../../src/base/index.ts';
import type { Finding, FlotillaClient, NodeStatus, StreamInfo, StreamSummary } from '../../src/client/index.ts';

/** The maximum number of committed entries that a replica may lag behind a busy leader and count as caught up. */
const BUSY_LAG_ENTRIES = 64;
const CONCURRENT_STREAMS = 16;
const BLOCKING_CHECKS = ['node', 'link', 'quorum', 'divergence', 'fsync'];

export interface StopVerdict {
  /** Why the member must keep running. Empty if it is safe to stop. */
  readonly reasons: readonly string[];
  /** Streams with too few replicas to stay available without the member. */
  readonly interruptedStreams: readonly string[];
}

type ClusterCalls = Pick<FlotillaClient, 'status' | 'diagnose' | 'streams'> & {
  forStream(name: string): Pick<FlotillaClient, 'stream' | 'close'>;
};

/**
 * Checks that all members except one are up, linked and caught up. Call {@link run} repeatedly: a replica counts as
 * caught up once any run has found it caught up.
 */
export class StopCheck {
  private readonly client: ClusterCalls;
  private readonly actor: number;
  /** Whether an interrupted stream blocks the stop. By default it does not, or a single node could never restart. */
  private readonly isStrict: boolean;
  /** The previous sample of each stream, by incarnation. */
  private readonly samples = new Map<string, StreamInfo>();
  /** The actors whose replicas have caught up, by incarnation. */
  private readonly caughtUp = new Map<string, Set<number>>();

  constructor(client: ClusterCalls, actor: number, { isStrict = false } = {}) {
    this.client = client;
    this.actor = actor;
    this.isStrict = isStrict;
  }

  /** Rejects with NOT_FOUND if the actor is not a member, and with PERMISSION_DENIED if a stream is hidden. */
  async run(): Promise<StopVerdict> {
    const members = await this.client.status();
    const before = await this.memberProblems(members);
    const streams = before.length === 0 ? await this.sampleStreams(members) : [];
    // Check the members again: with many streams, one may have failed while the streams were being sampled.
    const ofMembers = before.length === 0 ? await this.memberProblems(await this.client.status()) : before;
    if (ofMembers.length > 0) this.caughtUp.clear();
    const reasons = [...ofMembers, ...streams.flatMap((stream) => this.streamProblems(stream))];
    const interruptedStreams = streams.filter((stream) => this.needsMember(stream)).map(({ name }) => name);
    if (this.isStrict)
      for (const name of interruptedStreams) reasons.push(`stream "${name}" has fewer than three replicas`);
    return { reasons, interruptedStreams };
  }

  private async memberProblems(members: readonly NodeStatus[]): Promise<string[]> {
    if (!members.some(({ actorId }) => actorId === this.actor))
      throw new FlotillaError('NOT_FOUND', `actor ${this.actor} is not a member of the cluster`);
    const problems = members.filter(({ actorId }) => actorId !== this.actor).flatMap(problemsOfMember);
    if (problems.length > 0) return problems;
    const findings = await this.client.diagnose();
    return findings.filter((finding) => this.blocks(finding)).map(({ evidence }) => evidence);
  }

  /**
   * Whether a finding blocks the stop. The member's own failures do not, because stopping it cannot make them worse.
   */
  private blocks({ severity, check, node }: Finding): boolean {
    // An upgraded member that is still building its index could not take over conditional appends at full speed.
    if (check === 'index') return node !== this.actor;
    return severity === 'failure' && BLOCKING_CHECKS.includes(check) && node !== this.actor;
  }

  private async sampleStreams(members: readonly NodeStatus[]): Promise<StreamInfo[]> {
    const listed = await this.client.streams();
    if (!members.every((member) => hasOnlyReplicasOf(listed, member))) await this.requireAllReadable();
    const names = listed.map(({ name }) => name);
    const streams: StreamInfo[] = [];
    for (let at = 0; at < names.length; at += CONCURRENT_STREAMS) {
      const some = names.slice(at, at + CONCURRENT_STREAMS).map((name) => this.sample(name));
      streams.push(...(await Promise.all(some)).flat());
    }
    return streams;
  }

  /** The listing omits unreadable streams. Only a caller that may read all streams may look up an arbitrary name. */
  private async requireAllReadable(): Promise<void> {
    try {
      await this.sample(`check-${randomUUID()}`);
    } catch (cause) {
      if (!(cause instanceof FlotillaError) || cause.code !== 'PERMISSION_DENIED') throw cause;
      throw new FlotillaError(
        'PERMISSION_DENIED',
        'the members may hold streams that the caller cannot check; ' +
          'use an account with the read permission for all streams',
      );
    }
  }

  /** Returns nothing if the stream has just been deleted. */
  private async sample(name: string): Promise<StreamInfo[]> {
    const client = this.client.forStream(name);
    try {
      return [await client.stream()];
    } catch (error) {
      if (error instanceof FlotillaError && error.code === 'NOT_FOUND') return [];
      throw error;
    } finally {
      await client.close();
    }
  }

  private streamProblems(stream: StreamInfo): string[] {
    const { name, incarnation, replicas } = stream;
    const previous = this.samples.get(incarnation);
    const caughtUp = this.caughtUp.getOrInsert(incarnation, new Set());
    this.samples.set(incarnation, stream);
    const others = replicas.filter(({ actorId }) => actorId !== this.actor);
    if (others.some(({ lag }) => lag === null)) return [`stream "${name}" has no reachable leader`];
    return others.flatMap(({ actorId, voter, lag }) => {
      if (!voter) return `actor ${actorId} is still copying stream "${name}"`;
      if (lag === 0 || keepsPace(actorId, previous, stream)) caughtUp.add(actorId);
      else if (Number(lag) > BUSY_LAG_ENTRIES) caughtUp.delete(actorId);
      return caughtUp.has(actorId) ? [] : `actor ${actorId} lags behind in stream "${name}" (entries: ${lag})`;
    });
  }

  private needsMember({ replicas }: StreamInfo): boolean {
    const voters = replicas.filter(({ voter }) => voter);
    return voters.length <= 2 && voters.some(({ actorId }) => actorId === this.actor);
  }
}

function hasOnlyReplicasOf(listed: readonly StreamSummary[], { actorId, reachable, streams }: NodeStatus): boolean {
  // An unreachable member is the one to stop. Any stream that is still available has a replica on another member.
  return !reachable || streams === listed.filter(({ actorIds }) => actorIds.includes(actorId)).length;
}

function problemsOfMember({ actorId, reachable, quarantinedReplicas = [] }: NodeStatus): string[] {
  if (!reachable) return [`actor ${actorId} is unreachable`];
  return quarantinedReplicas.length > 0 ? [`actor ${actorId} is replacing a quarantined replica`] : [];
}

/**
 * Whether a replica keeps pace with a busy leader. Under load, the slower follower may never show a lag of 0, but only
 * a stalled replica's lag grows with every commit.
 */
function keepsPace(actor: number, earlier: StreamInfo | undefined, later: StreamInfo): boolean {
  const lagIn = (sample?: StreamInfo) => sample?.replicas.find(({ actorId }) => actorId === actor)?.lag ?? Number.NaN;
  const hasGrown = earlier !== undefined && later.nextCounter > earlier.nextCounter;
  return hasGrown && lagIn(later) <= Math.min(lagIn(earlier), BUSY_LAG_ENTRIES);
}
