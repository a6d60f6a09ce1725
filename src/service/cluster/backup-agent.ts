import type { GroupId } from '../../base/index.ts';
import type { ErasureTerms } from '../../codecs/index.ts';
import type { BackupSearch, ErasureCounts, Stream } from '../../stream/index.ts';

export interface ReplicaHead {
  readonly group: GroupId;
  readonly commitIndex: number;
  readonly isLeader: boolean;
  readonly lastCounter: number;
  readonly erasureIndex: number;
  readonly hasRetention: boolean;
}

export interface StreamLag {
  readonly stream: string;
  /** The age of the oldest event that is not backed up. */
  readonly lagMs: number;
}

export interface UploaderState {
  /** Empty if the node has no `--backup-url`. */
  readonly url: string;
  /** False if the node has no URL, or could not use it the last time. */
  readonly canUpload: boolean;
  readonly problems: readonly string[];
  /** Set if the node's directory may be a copy, so that it cannot confirm the move of another member. */
  readonly isCopy?: true;
}

/** Selects the events that only the continuous backup holds. It is never stored or logged. */
export interface ExpiredErasure {
  readonly stream: string;
  readonly incarnation: string;
  /** The stream searches the events from this one on. */
  readonly firstCounter: number;
  readonly terms: ErasureTerms;
  /** The erasure in the stream, and how many more events it may cover. Without it, the events are only counted. */
  readonly erasure: Parameters<BackupSearch>[0];
}

/** The part that one node plays in the cluster's backups. It also responds while the node is stopping. */
export interface BackupAgent {
  state(): UploaderState;
  heads(): ReplicaHead[];
  /** Omits the replicas whose events are all backed up. */
  lags(): Promise<StreamLag[]>;
  /** Throws if this node does not serve the stream. */
  replica(name: string, incarnation: string): Stream;
  /**
   * Compares the bucket with the cluster's record, and waits briefly for the result. Never rejects. After `pending`, a
   * state without problems proves nothing.
   */
  recheck(): Promise<'checked' | 'pending'>;
  /** Unlike problems, these describe states that may be intended. */
  warnings(): Promise<string[]>;
  /** Whether the operator has confirmed that the cluster no longer needs a backup. */
  isTurnedOff(): boolean;
  /** Returns a call of `eraseExpired` on a member that uploads, or undefined if there is no backup to search. */
  findEraser(): Promise<((request: ExpiredErasure) => Promise<ErasureCounts>) | undefined>;
  eraseExpired(request: ExpiredErasure): Promise<ErasureCounts>;
  /** On the leader of group 0, tries briefly to upload a stream's last records, and records its end. */
  prepareDeletion(name: string): Promise<void>;
}
