import { systemCodeOf } from '../../platform/index.ts';
import type { HandlePool } from './handle-pool.ts';

/**
 * The disk operations that the storage layer needs. The server uses `nodeDisk`. The simulator's implementation loses
 * and corrupts data as real disks do.
 *
 * Paths use `/` or the host's separator. No method creates parent directories. Calls reject with the operating system's
 * error, after which the node stops, because the state of the written data is unknown.
 */
export interface Disk {
  /** Returns the whole file, or undefined if it does not exist. */
  readFile(path: string): Promise<Uint8Array | undefined>;
  /** Creates or overwrites a file and fsyncs its content. Its name is durable only after {@link syncDirectory}. */
  writeFile(path: string, content: Uint8Array): Promise<void>;
  /** Opens an existing file for in-place writes. Returns undefined if it does not exist. */
  openFile(path: string, options?: FileOptions): Promise<DiskFile | undefined>;
  /** Replaces any existing file at `to`. Durable only after {@link syncDirectory} of the parent. */
  rename(from: string, to: string): Promise<void>;
  /** @internal Like `DiskFile.readInline`, for a file that is not open. Also returns undefined if it cannot be read. */
  readInline?(path: string, bytes: number, position: number): Uint8Array | undefined;
  /** Removes a file or a directory tree. Does nothing if the path does not exist. */
  remove(path: string): Promise<void>;
  makeDirectory(path: string): Promise<void>;
  /** Returns the names in a directory. Rejects if it does not exist. */
  list(path: string): Promise<string[]>;
  /** Fsyncs a directory, which makes all earlier creations, renames and removals in it durable. */
  syncDirectory(path: string): Promise<void>;
  /** Durably creates an empty database in a directory that does not exist yet. */
  createDatabase(path: string, options: DatabaseOptions): Promise<DiskDatabase>;
  /** Rejects with DATA_LOSS if the database is missing or the engine finds it corrupt. */
  openDatabase(path: string, options: DatabaseOptions): Promise<DiskDatabase>;
  /** Whether a database is empty or missing, judging by its files without opening it. */
  databaseIsEmpty(path: string): Promise<boolean>;
  /** Prepares reads of a closed database, if its files allow that. The reader holds no file open. */
  openReader?(path: string): Promise<DatabaseReader | undefined>;
  /**
   * Verifies a database's files without opening it. If it is open, a concurrent flush can cause a false positive, which
   * a second call does not repeat.
   */
  checkDatabase?(path: string, required: IndexRange): Promise<DatabaseFault | undefined>;
  /** @internal Returns a text that changes if a file with entries is written or replaced. It reads no file. */
  fingerprintDatabase?(path: string): Promise<string>;
  /** @internal The number of keys ever put or deleted, or undefined if the database has not been flushed since. */
  countDatabaseWrites?(path: string): Promise<number | undefined>;
  /** Whether paths refer to the host's file system, so that other threads can open them. */
  readonly isOfHost?: boolean;
  /** Without a budget, replicas keep their files open. */
  readonly budget?: DiskBudget;
}

/** Limits the files that all users of a disk keep open. */
export interface DiskBudget {
  readonly databases: HandlePool;
  /**
   * Limits the replicas that have their hard state and marker files open, at one slot per replica. Acquire this slot
   * before a slot for a database.
   */
  readonly replicaFiles: HandlePool;
  readonly indexFiles: number;
}

export type FileSystem = Omit<Disk, 'createDatabase' | 'openDatabase' | 'databaseIsEmpty'>;

export interface DatabaseFault {
  readonly problem: string;
  /**
   * Whether the fault is in a LevelDB table. An open database would read the corrupt block without verifying it, so the
   * database must be reopened.
   */
  readonly isInTable: boolean;
}

export interface DatabaseReader {
  /** Part of the released types. The node uses `read`. */
  get(index: number): Promise<Uint8Array | undefined>;
  /** @internal Like `DiskDatabase.read`, but also stops before corruption. The values may share a buffer. */
  read?(from: number, to: number, maxBytes: number): Promise<Uint8Array[]>;
  /** @internal Reads about `maxBytes` of intact blocks without decompressing them, if they hold only current values. */
  readStored?(from: number, to: number, maxBytes: number): Promise<BlockRange | undefined>;
}

/** Adjacent blocks of a LevelDB table, as they are stored. */
export interface StoredBlocks {
  readonly data: Uint8Array;
  /** The size of each block, including its trailer. */
  readonly sizes: readonly number[];
}

/** The entries from a requested index to `last`. */
export interface BlockRange {
  readonly last: number;
  /** Absent if the requested index is in the middle of a block, which ends at `last`. */
  readonly blocks?: StoredBlocks;
}

export interface FileOptions {
  /** Set for the journal file. After a crash, startup needs enough space to write its contents a second time. */
  readonly isJournal?: boolean;
}

/** A file that is overwritten in place. */
export interface DiskFile {
  /** Reads `bytes` bytes from `position` (default 0). Returns fewer if the file ends earlier. */
  read(bytes: number, position?: number): Promise<Uint8Array>;
  /** Reads on the event loop. Returns undefined if that might block it, or if the file is too short. */
  readInline?(bytes: number, position: number): Uint8Array | undefined;
  /**
   * Writes synchronously to the operating system. The bytes survive a process crash, and after {@link sync} also a
   * power failure.
   */
  write(content: Uint8Array, position: number): void;
  /** Resolves when everything written before is on disk. */
  sync(): Promise<void>;
  close(): Promise<void>;
}

export interface DatabaseOptions {
  /** Writes stay in the engine's write-ahead log until they reach this size. */
  readonly writeBufferBytes: number;
  /**
   * Records known to have been written. If the engine's recovery would discard some of them, opening rejects with
   * DATA_LOSS and changes no file. Omit it only for a disposable copy.
   */
  readonly required?: IndexRange;
  /** Allows merging small tables on opening, which needs disk space for a copy of them. */
  readonly mayMerge?: boolean;
}

/** Both ends are inclusive. The range is empty if `last` is below `first`. */
export interface IndexRange {
  readonly first: number;
  readonly last: number;
}

/** A key and its value. Entries read from a database must be verified before use. */
export interface DatabaseEntry {
  readonly index: number;
  readonly bytes: Uint8Array;
}

/** A key-value store keyed by log index. Reads may run concurrently with a write, but writes must be serialized. */
export interface DiskDatabase {
  /** Atomically and durably deletes the keys `deleteFrom`..`deleteTo` and then puts `entries`. */
  write(entries: readonly DatabaseEntry[], deleteFrom: number, deleteTo: number): Promise<void>;
  /**
   * Returns the values of `from`..`to` in order. Stops at the first missing key, after about `maxBytes`, or at the
   * maximum number of entries in a chunk.
   */
  read(from: number, to: number, maxBytes: number): Promise<Uint8Array[]>;
  /** Visits all entries in order, one chunk at a time. An unreadable entry has empty bytes. */
  scan(visit: (entries: readonly DatabaseEntry[]) => void): Promise<void>;
  /** Flushes the write-ahead log to a table, which is cheaper to open and read. The contents do not change. */
  settle(): Promise<void>;
  close(): Promise<void>;
}

export { systemCodeOf };
