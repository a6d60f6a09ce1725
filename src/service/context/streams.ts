import {
  type ActorId,
  errorFromRecord,
  errorToRecord,
  FlotillaError,
  type GroupId,
  logIndex,
  type Member,
} from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { checkStreamName, DEFAULT_STREAM } from '../../event/index.ts';
import { type CatalogueEntry, isHeldBy } from '../../state-machines/cluster/index.ts';
import type { LimitName } from '../../state-machines/stream/index.ts';
import type { Stream, StreamGroup } from '../../stream/index.ts';

/** Something that has a Raft leader: a stream or the cluster's metadata. */
export interface LeaderScope {
  readonly group: Pick<StreamGroup, 'self' | 'role' | 'leader'> & {
    readonly state: Pick<StreamGroup['state'], 'appliedIndex' | 'reachedByProposal'>;
  };
}

interface WithLeader {
  readonly group: Pick<StreamGroup, 'leader'>;
}

/** Thrown if other nodes have the stream but this node has no replica, or its replica has not caught up. */
export class NoLocalReplicaError extends FlotillaError {
  readonly stream: string;
  readonly group: GroupId;
  /** The members to which the catalogue assigns the stream. */
  readonly holders: readonly ActorId[];
  /** The remaining members, which may still have the stream during a move. */
  readonly others: readonly ActorId[];
  /** A function, because the replica may be created while a relayed call is open. */
  private readonly findReplica: (() => Stream | undefined) | undefined;

  /** `members` lists all other members, reachable ones first. */
  constructor(entry: CatalogueEntry, members: readonly Member[], findReplica?: () => Stream | undefined) {
    const holders = members.filter(({ actor }) => isHeldBy(entry, actor));
    const named = holders.length > 0 ? holders : members;
    const where = named.map(({ actor, address }) => `actor ${actor} (${address})`).join(', ');
    super('NOT_LEADER', `stream "${entry.name}" is not on this node; nothing was done: ask one of ${where}`, {
      leader: named[0]?.address,
    });
    this.stream = entry.name;
    this.group = entry.group;
    this.holders = holders.map(({ actor }) => actor);
    this.others = members.map(({ actor }) => actor).filter((actor) => !this.holders.includes(actor));
    this.findReplica = findReplica;
  }

  /** The replica that this node has but does not serve, if any. */
  get replica(): Stream | undefined {
    return this.findReplica?.();
  }

  /** Await this before relaying a write's result, so that later reads on this node include it. */
  observeWrite(index: number): Promise<void> | undefined {
    const group = this.replica?.group;
    group?.expectCommits();
    return group?.members.observeRelayedWrite(logIndex(index));
  }
}

/** The streams that this node serves. */
export interface Streams {
  /**
   * Returns the local replica, or undefined if this node does not know the stream yet (see {@link seek}). Throws {@link
   * NoLocalReplicaError} if only other nodes have it, and NOT_READY while the cluster is still forming.
   */
  find(name: string): Stream | undefined;
  /**
   * Like {@link find}, but first catches up on all streams created before this call. Rejects with NOT_FOUND if the
   * stream does not exist, and with NO_LEADER if no majority can confirm that.
   */
  seek(name: string): Promise<Stream>;
  /** Returns the leader's address as HOST:PORT, if known. */
  leaderAddress(led: WithLeader): string | undefined;
  /** Returns every member's address as HOST:PORT. */
  memberAddresses(): string[];
}

/** The request field name of each setting, for error messages. */
export const SETTING_FIELDS: Readonly<Record<LimitName, string>> = {
  maxEvents: 'settings.max_events',
  maxBytes: 'settings.max_bytes',
  maxAgeMs: 'settings.max_age_ms',
};

/** Validates a stream name and looks it up with `Streams.find`. An empty name means the default stream. */
export function knownStream(streams: Streams, name: string): Stream | undefined {
  if (name === '') return streams.find(DEFAULT_STREAM);
  checkStreamName(name, 'stream');
  return streams.find(name);
}

/** Finds a stream by name. Clients do not retry NOT_FOUND, so it is reported only after a majority confirms it. */
export async function findStream(streams: Streams, name: string): Promise<Stream> {
  return knownStream(streams, name) ?? (await streams.seek(name));
}

/** Adds the leader's address to a NOT_LEADER or NO_LEADER error that lacks one. */
export function withLeader(error: unknown, streams: Streams, led: WithLeader): unknown {
  const isForLeader = error instanceof FlotillaError && (error.code === 'NOT_LEADER' || error.code === 'NO_LEADER');
  if (!isForLeader || error.leader !== undefined) return error;
  return errorFromRecord({ ...errorToRecord(error), leader: streams.leaderAddress(led) }, error);
}

/** Runs a function and adds a leader hint to its error. See {@link withLeader}. */
export async function withLeaderHint<Result>(
  streams: Streams,
  led: WithLeader,
  run: () => Promise<Result>,
): Promise<Result> {
  try {
    return await run();
  } catch (error) {
    throw withLeader(error, streams, led);
  }
}

/** Rejects a position from another incarnation, which has a different history. An empty incarnation skips the check. */
export function requireIncarnation(stream: Stream, incarnation: string, field = 'incarnation'): void {
  if (incarnation === '' || incarnation === stream.group.incarnation) return;
  if (!stream.group.hasLeaderContact)
    throw new FlotillaError(
      'NO_LEADER',
      `${field}: does not match this node's, ` +
        'but the node has no leader and may have missed that the stream was recreated',
    );
  throw new FlotillaError(
    'POSITION_MISMATCH',
    `${field}: the stream has incarnation ${stream.group.incarnation}, ` +
      `not ${incarnation}; it was recreated or restored`,
    { reason: 'INCARNATION_MISMATCH' },
  );
}

/** Undefined unless the stream was restored or recovered. */
export function ancestryOf({ state }: Stream): proto.StreamAncestry | undefined {
  return state.ancestry.counterGaps.length === 0 ? undefined : { ancestors: state.ancestry.ancestors };
}
