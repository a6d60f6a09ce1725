import type { CounterRange } from '../../../state-machines/stream/index.ts';
import type { Coverage } from '../keys/posting.ts';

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
  /** Runs `mergeRuns` or `flushTable` on another thread. Undefined if the disk is simulated. */
  readonly writeInThread: ((job: MergeJob | FlushJob, signal: AbortSignal) => Promise<FileEntry[]>) | undefined;
}

export type IndexReader = Pick<IndexFolder, 'list' | 'read'>;

/** The part of a log that a run covers. */
export interface RunCoverage extends Coverage {
  readonly incarnation: string;
  /** Whether some keys lack their tag names because a table had too many. Indexing again may yield other keys. */
  readonly omitsTagNames?: boolean | undefined;
  /** Whether some tags only list events that they are to hold copies of. See tag-copies.ts. */
  readonly awaitsCopies?: boolean | undefined;
}

/** What a reader must know about the B-tree in a file. */
export interface TreeLayout {
  /** The number of levels above the leaves. */
  readonly height: number;
  /** The root is the last block of the file. */
  readonly rootOffset: number;
  readonly bytes: number;
  /** The approximate size without compression. */
  readonly plainBytes: number;
  readonly hasUnlistedTags: boolean;
  readonly hasLinks: boolean;
}

/** The postings that a file holds. The files of a run are ordered by key and then by log index, and do not overlap. */
export interface FileRange {
  readonly firstKey: string;
  readonly firstIndex: number;
  readonly lastKey: string;
  readonly lastIndex: number;
  /** The number of events of `lastKey` in this file. */
  readonly lastKeyEvents: number;
  /** The lowest and the highest log index of any posting. */
  readonly minIndex: number;
  readonly maxIndex: number;
}

/** A file of a run. */
export interface FileEntry extends TreeLayout, FileRange {
  readonly name: string;
  /** The seed of its checksums. */
  readonly seed: number;
}

/** Where and how to write postings. */
export interface RunTarget {
  readonly coverage: RunCoverage;
  /** The prefix of the files' names. */
  readonly output: string;
  /** A file ends at this uncompressed size. */
  readonly fileBytes: number;
  readonly compresses: boolean;
}

/** The bytes of a memory table: `count` entries in log order, and the postings that they point at. */
export interface TableContent {
  readonly entries: Uint8Array;
  readonly postings: Uint8Array;
  readonly count: number;
}

export interface FlushJob extends RunTarget {
  readonly table: TableContent;
}

export interface MergeJob extends RunTarget {
  /** The files of each run to merge. The runs are consecutive, oldest first. */
  readonly inputs: readonly (readonly FileEntry[])[];
  /** Retention has removed the records up to this log index. */
  readonly removedThrough: number;
  /** The share of one CPU core that the job may use on the merge thread. Default: 1. */
  readonly share?: number;
  /** Erased data to remove during the merge. If set, `inputs` must contain a single file. */
  readonly purge?: Purge | undefined;
  /** The files with the namespaces of the only input, if the job is to copy their events under its tags. */
  readonly namespaceFiles?: readonly FileEntry[];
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
  /** `corrupt`: the file must be rebuilt. `unavailable`: the operation may succeed later. */
  readonly kind: 'corrupt' | 'unavailable';
  /** The name of the file at fault, if it is known. */
  readonly file: string | undefined;

  constructor(
    kind: IndexFault['kind'],
    message: string,
    options?: ErrorOptions & { readonly file?: string | undefined },
  ) {
    super(message, options);
    this.kind = kind;
    this.file = options?.file;
  }
}
