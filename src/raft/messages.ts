import type { ActorId, LogIndex, Term } from '../base/index.ts';
import type { Configuration } from './configuration.ts';

/** How full a server's disk is, as reported by its driver. */
export type DiskPressure = 'ok' | 'low' | 'full';

/** The metadata of a log entry. The consensus core never sees its body. */
export interface EntryInfo {
  readonly index: LogIndex;
  readonly term: Term;
  /** Size of the whole record, for the replication window. */
  readonly bytes: number;
  /** Set if the entry contains events. A server with a full disk rejects it (disk-pressure.ts). */
  readonly holdsEvents?: true;
  /** Set if this is a configuration entry. */
  readonly configuration?: Configuration;
}

/** RequestVote (dissertation, section 3.4), or a pre-vote request (section 9.6). */
export interface VoteRequest {
  readonly type: 'vote-request';
  /** The candidate's term. In a pre-vote, the term that it would campaign in. */
  readonly term: Term;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly preVote: boolean;
  /** Set if the leader requested this election (section 3.10), so voters skip the check for a recent leader. */
  readonly leadershipTransfer: boolean;
}

export interface VoteResponse {
  readonly type: 'vote-response';
  readonly term: Term;
  readonly granted: boolean;
  readonly preVote: boolean;
}

/** AppendEntries (section 3.5). The record bodies are sent alongside the message. */
export interface Append {
  readonly type: 'append';
  readonly term: Term;
  readonly previousIndex: LogIndex;
  readonly previousTerm: Term;
  readonly commitIndex: LogIndex;
  readonly entries: readonly EntryInfo[];
}

export interface AppendResult {
  readonly type: 'append-result';
  readonly term: Term;
  readonly accepted: boolean;
  /**
   * If accepted, the last durable index that matches the leader's log. If rejected, the `previousIndex` that did not
   * match.
   */
  readonly index: LogIndex;
  /** If rejected, the highest index up to the rejected one at which the follower's log may still match. */
  readonly hintIndex: LogIndex;
  /** If rejected, the follower's term at `hintIndex`. */
  readonly hintTerm: Term;
  /** Set if nobody on the sender's node waits for new entries (passive-followers.ts). Default: false. */
  readonly passive?: boolean;
  /** The number of committed entries up to `index` that a learner has not applied. The driver adds it. */
  readonly unapplied?: number;
}

export interface Heartbeat {
  readonly type: 'heartbeat';
  readonly term: Term;
  /** Never above the receiver's match index. */
  readonly commitIndex: LogIndex;
  /** Increases within a term. A response to a round shows that the sender was still the leader when the round began. */
  readonly round: number;
  /** Asks the receiver to quiesce, because the Raft group is idle (quiescence.ts). */
  readonly quiesce: boolean;
  /** Set if the next round may take a whole election timeout (sparse-heartbeats.ts). Default: false. */
  readonly sparse?: boolean;
}

export interface HeartbeatResult {
  readonly type: 'heartbeat-result';
  readonly term: Term;
  /** The round being acknowledged, or 0 if the sender wants a heartbeat, has a later term, or has stepped down. */
  readonly round: number;
  /** Whether the sender has quiesced as requested. */
  readonly quiesced: boolean;
  /** The sender's disk pressure. Absent means `ok`, or unspecified if `round` is 0. */
  readonly diskPressure?: DiskPressure;
}

/** Tells the receiver to campaign immediately (leadership transfer, section 3.10). */
export interface TimeoutNow {
  readonly type: 'timeout-now';
  readonly term: Term;
}

/** A follower asks the leader for an index that is safe to read at (section 6.4). */
export interface ReadIndexRequest {
  readonly type: 'read-index-request';
  readonly term: Term;
  readonly requestId: number;
}

export interface ReadIndexResponse {
  readonly type: 'read-index-response';
  readonly term: Term;
  readonly requestId: number;
  /** 0 if the read could not be confirmed and should be retried. */
  readonly index: LogIndex;
}

/**
 * A chunk of a snapshot (InstallSnapshot, section 5.2), which covers everything before the leader's first retained
 * entry. Later entries follow as appends.
 */
export interface SnapshotChunk {
  readonly type: 'snapshot';
  readonly term: Term;
  /** The index of the last entry that the snapshot covers. */
  readonly index: LogIndex;
  /** The term of that entry. */
  readonly indexTerm: Term;
  /** The byte offset of `data` in the snapshot. */
  readonly offset: number;
  readonly totalBytes: number;
  /** SHA-256 over the whole snapshot, 64 hexadecimal digits. */
  readonly digest: string;
  /** Opaque to the consensus core. */
  readonly data: Uint8Array;
}

export interface SnapshotResult {
  readonly type: 'snapshot-result';
  readonly term: Term;
  /** The snapshot's index. */
  readonly index: LogIndex;
  /**
   * The number of bytes received so far. A complete snapshot is instead acknowledged with an append result, once it is
   * durable.
   */
  readonly receivedBytes: number;
}

/**
 * Announces that the sender has replaced its replica and waits to be added to the Raft group again. It takes no part in
 * consensus until then.
 */
export interface ReplicaNotice {
  readonly type: 'replica-notice';
  /** Always 0: the notice belongs to no term. */
  readonly term: Term;
  /** The replica id in the message that was rejected, 0 for the original replica. Absent in an announcement. */
  readonly rejected?: number | undefined;
}

/** Replica ids, which the driver adds and checks. An absent id means the node's original replica. */
export interface ReplicaAddress {
  readonly fromReplica?: number | undefined;
  readonly toReplica?: number | undefined;
}

export type Message = MessageBody & ReplicaAddress;

type MessageBody =
  | ReplicaNotice
  | VoteRequest
  | VoteResponse
  | Append
  | AppendResult
  | Heartbeat
  | HeartbeatResult
  | TimeoutNow
  | ReadIndexRequest
  | ReadIndexResponse
  | SnapshotChunk
  | SnapshotResult;

const FROM_LEADERS: ReadonlySet<Message['type']> = new Set([
  'vote-request',
  'append',
  'heartbeat',
  'snapshot',
  'timeout-now',
  'read-index-response',
]);

/** Whether only a leader or candidate sends this message type. The other types may count towards a quorum. */
export function isFromLeaderOrCandidate({ type }: Message): boolean {
  return FROM_LEADERS.has(type);
}

/** Whether this is a pre-vote request or grant, whose term is hypothetical and must not be adopted. */
export function isPreVote(message: Message): boolean {
  return (
    (message.type === 'vote-request' && message.preVote) ||
    (message.type === 'vote-response' && message.preVote && message.granted)
  );
}

/** Returns the sender if the message shows that it is the leader of its term. */
export function leaderOf(from: ActorId, message: Message): ActorId | undefined {
  return message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot' ? from : undefined;
}
