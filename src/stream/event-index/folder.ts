import type { CounterRange } from '../../machine/stream/index.js';

/** A file that is being written. */
export interface IndexOutput {
  write(content: Uint8Array, position: number): void;
}

/** The directory that holds one stream's index. Storage implements it, and rejects with {@link IndexFault}. */
export interface IndexFolder {
  /**
   * The size of a log segment. The size of index runs scales with it, so that retention frees both at a similar rate.
   */
  readonly segmentBytes: number;
  /** Whether the disk would keep its minimum free space after writing this many bytes. */
  readonly hasSpaceFor: (bytes: number) => boolean;
  list(): Promise<string[]>;
  /** Reads exactly `bytes` bytes. */
  read(name: string, position: number, bytes: number): Uint8Array | Promise<Uint8Array>;
  /** Creates or replaces a file, runs `fill`, and fsyncs the content. */
  write(name: string, fill: (output: IndexOutput) => Promise<void>): Promise<void>;
  /** Renames a file, and makes all names in the directory durable. */
  rename(from: string, to: string): Promise<void>;
  remove(name: string): Promise<void>;
  /** Makes the creation and removal of files durable. */
  sync(): Promise<void>;
  /** Closes the files that were kept open for reading. */
  closeFiles(): void;
  /** Registers the check that the scrub runs. It resolves with the fault that it found, if any. */
  onScrub(check: (files: IndexReader) => Promise<string | undefined>): void;
  /** Runs `mergeRuns` on another thread. Undefined if the disk is simulated. */
  readonly mergeInThread: ((job: MergeJob, signal: AbortSignal) => Promise<void>) | undefined;
}

export type IndexReader = Pick<IndexFolder, 'list' | 'read'>;

export interface MergeJob {
  /** The file names of the runs to merge. They are consecutive, oldest first. */
  readonly inputs: readonly string[];
  readonly output: string;
  /** Retention has removed the records up to this log index. */
  readonly removedThrough: number;
  /** The log index of the last erasure that the output is free of. It is recorded in the output run. */
  readonly purgedThrough: number;
  /** Erased data to remove during the merge. If set, `inputs` must contain a single run. */
  readonly purge?: Purge | undefined;
}

/** The data that erasures have removed from a log. */
export interface Purge {
  /** The log index of the last of these erasures. The aggregate snapshots before it are removed too. */
  readonly through: number;
  /** The erased events. The ranges are sorted and disjoint. */
  readonly counters: readonly CounterRange[];
}

/** An index file cannot be used. Callers never see this error, because the log can answer every query. */
export class IndexFault extends Error {
  /** `corrupt`: the index must be rebuilt. `unavailable`: the operation may succeed later. */
  readonly kind: 'corrupt' | 'unavailable';

  constructor(kind: IndexFault['kind'], message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}
