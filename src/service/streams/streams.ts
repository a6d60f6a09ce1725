import {
  type ActorId,
  errorFromRecord,
  errorToRecord,
  FlotillaError,
  type GroupId,
  type Member,
} from '../../base/index.js';
import { checkStreamName, DEFAULT_STREAM } from '../../event/index.js';
import { type CatalogueEntry, isHeldBy } from '../../machine/cluster/index.js';
import type { StreamSettings } from '../../machine/stream/index.js';
import type { Stream, StreamGroup } from '../../stream/index.js';

/** What one of its members leads: a stream, or the cluster. */
export interface LeaderScope {
  readonly group: Pick<StreamGroup, 'self' | 'role' | 'leader'> & {
    readonly state: Pick<StreamGroup['state'], 'appliedIndex' | 'reachedByProposal'>;
  };
}

interface WithLeader {
  readonly group: Pick<StreamGroup, 'leader'>;
}

/** This node has no replica of the stream, or one that has not caught up, and others have. */
export class NoLocalReplicaError extends FlotillaError {
  readonly stream: string;
  readonly group: GroupId;
  /** The members that the catalogue names. */
  readonly holders: readonly ActorId[];
  /** The rest: a stream that moves may still be there. */
  readonly others: readonly ActorId[];

  /** `members`: all but this node, those first that can be reached. */
  constructor(entry: CatalogueEntry, members: readonly Member[]) {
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
  }
}

/** The streams that this node serves. */
export interface Streams {
  /**
   * The stream, where this node has it; undefined where it knows of none, or not yet: see {@link seek}. Throws
   * {@link NoLocalReplicaError}, and NOT_READY while the cluster is still forming.
   */
  find(name: string): Stream | undefined;
  /**
   * The same, once this node knows all streams that there were before this call. Rejects with NOT_FOUND where there is
   * none, and with NO_LEADER where no majority can say so.
   */
  seek(name: string): Promise<Stream>;
  /** HOST:PORT of the leader, where it is known. */
  leaderAddress(led: WithLeader): string | undefined;
  /** HOST:PORT of every member. */
  memberAddresses(): string[];
}

/** How requests call the settings. */
export const SETTING_FIELDS: Readonly<Record<keyof StreamSettings, string>> = {
  maxEvents: 'settings.max_events',
  maxBytes: 'settings.max_bytes',
  maxAgeMs: 'settings.max_age_ms',
};

/** The stream that a request names, as `Streams.find` does; the empty name is the default one. */
export function knownStream(streams: Streams, name: string): Stream | undefined {
  if (name === '') return streams.find(DEFAULT_STREAM);
  checkStreamName(name, 'stream');
  return streams.find(name);
}

/** The stream that a request names. That there is none is final: it is said only where a majority has confirmed it. */
export async function findStream(streams: Streams, name: string): Promise<Stream> {
  return knownStream(streams, name) ?? (await streams.seek(name));
}

/** A refusal that sends the client to the leader says where that is. */
export function withLeader(error: unknown, streams: Streams, led: WithLeader): unknown {
  const isForLeader = error instanceof FlotillaError && (error.code === 'NOT_LEADER' || error.code === 'NO_LEADER');
  if (!isForLeader || error.leader !== undefined) return error;
  return errorFromRecord({ ...errorToRecord(error), leader: streams.leaderAddress(led) }, error);
}

/** Runs it, and adds where the leader is to its refusal. */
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

/** A position of another incarnation is one of another history. The empty one is not asked for. */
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
  );
}
