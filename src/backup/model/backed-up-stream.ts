import type { Checkpoint, LogRecord, LogTail } from '../../codecs/index.ts';
import type { Ancestry } from '../../state-machines/stream/index.ts';

export interface StreamIdentity {
  readonly incarnation: string;
  readonly ancestry: Ancestry;
}

/** One incarnation of a stream, in a directory or a bucket. */
export interface BackedUpStream<Run extends BackedUpRun = BackedUpRun> extends StreamIdentity {
  /** Oldest first, and never empty. Each gap in the backup starts a new one. */
  readonly runs: readonly Run[];
}

/** A checkpoint and the records that follow it without a gap. */
export interface BackedUpRun {
  readonly begin: LogTail;
  readonly tail: LogTail;
  /** A cluster version that can apply the records. */
  readonly version: number;
  readonly mayHaveAddedTags: boolean;
  /** Whether a later erasure is known to be missing, so that the run may hold erased events. */
  readonly lacksErasures?: boolean;
  checkpoint(): Promise<Checkpoint>;
  /** Throws DATA_LOSS when it reaches a corrupt chunk. The records before it are intact. */
  records(): AsyncIterable<LogRecord[]>;
}
