import type { ActorId, GroupId, LogIndex } from '../../../base/index.ts';
import type { LogRecord } from '../../../codecs/index.ts';
import type { Clock, CurrentRedaction, GroupLog } from '../../../raft-group/index.ts';
import type { Ancestry, LinkDirectory } from '../../../state-machines/stream/index.ts';
import type { PeerIndexes } from '../copy/peer-indexes.ts';
import type { CountedLog } from '../links/events-at.ts';
import type { IndexBudget } from '../tree/budget.ts';
import type { IndexFolder } from '../tree/folder.ts';
import type { BuildKind } from './build-progress.ts';

/** The parts of a stream's Raft group that its index uses. */
export interface IndexedLog extends CountedLog {
  readonly id: GroupId;
  readonly self: ActorId;
  readonly leader: ActorId | undefined;
  readonly hasLeaderContact: boolean;
  readonly membership: { readonly voters: readonly ActorId[] };
  /** See `RaftGroup.isCopyingLog`. */
  readonly isCopyingLog: boolean;
  readonly members: { readonly leaderCommitIndex: number; readonly initialBacklogEnd: number };
  /** See `RaftGroup.avoidLeading`. */
  avoidLeading(avoids: boolean): void;
  /** See `RaftGroup.cachedRecordAt`. */
  cachedRecordAt(index: LogIndex): LogRecord | undefined;
  readonly incarnation: string;
  readonly storedBytes: number;
  /** The erased events that the index may still hold. */
  readonly redaction: () => CurrentRedaction;
  readonly state: {
    readonly appliedIndex: LogIndex;
    readonly appliedBytes: number;
    readonly machine: {
      readonly nextCounter: number;
      readonly erasureIndex: number;
      readonly links?: LinkDirectory | undefined;
      readonly ancestry: Ancestry;
    };
  };
}

export interface IndexObserver {
  /** Called periodically during a build or a repair, and with 0 at its end. */
  progress(kind: BuildKind, remainingEvents: number, progress?: string): void;
  /** Called when the index is corrupt and will be rebuilt. */
  discarded(reason: string): void;
  /** Called when one file is corrupt and will be rebuilt. */
  fileCorrupt(reason: string): void;
  /** Called when the index temporarily cannot be updated. */
  paused(reason: string): void;
  /** Called for each file that was fetched from a peer. */
  fileCopied?(bytes: number): void;
  /** Called when runs of a peer have become part of the index. */
  copied?(peer: ActorId, bytes: number): void;
  /** Called when a copy has ended early. Another peer or the log provides the rest. */
  copyFailed?(peer: ActorId, reason: string): void;
}

export interface EventIndexOptions {
  readonly log: IndexedLog;
  readonly stored: Pick<GroupLog, 'read'> & { readonly indexFolder: IndexFolder };
  readonly budget: IndexBudget;
  readonly clock: Clock;
  readonly observer: IndexObserver | undefined;
  readonly onFatal: (error: unknown) => void;
  /**
   * Returns the log index of the last erasure whose purge has finished, as stored with the log. Runs from before that
   * purge are deleted. Default: 0.
   */
  readonly purgedThrough?: () => number;
  /** Returns undefined while peers cannot send their indexes. */
  readonly peerIndexes?: () => PeerIndexes | undefined;
}
